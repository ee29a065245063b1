//! The handlers for locks and elections, which run with the caller's permissions.

use proto::{v3electionpb as epb, v3lockpb as lpb};

use crate::server::Server;
use crate::server::authorize::Principal;
use service::recipes;
use service::{Error, Replies};

macro_rules! recipe {
    ($( $name:ident($request:ty) -> $reply:ty; )*) => {
        $(
            pub(crate) async fn $name(
                server: &Server,
                principal: &Principal,
                request: $request,
            ) -> Result<$reply, Error> {
                recipes::$name(server, &principal.caller, request).await
            }
        )*
    };
}

recipe! {
    unlock(lpb::UnlockRequest) -> lpb::UnlockResponse;
    proclaim(epb::ProclaimRequest) -> epb::ProclaimResponse;
    leader(epb::LeaderRequest) -> epb::LeaderResponse;
    observe(epb::LeaderRequest) -> Replies<epb::LeaderResponse>;
    resign(epb::ResignRequest) -> epb::ResignResponse;
}

pub(crate) async fn lock(
    server: &Server,
    principal: &Principal,
    request: lpb::LockRequest,
) -> Result<lpb::LockResponse, Error> {
    while_in_service(server, Box::pin(recipes::lock(server, &principal.caller, request))).await
}

pub(crate) async fn campaign(
    server: &Server,
    principal: &Principal,
    request: epb::CampaignRequest,
) -> Result<epb::CampaignResponse, Error> {
    while_in_service(server, Box::pin(recipes::campaign(server, &principal.caller, request))).await
}

/// Aborts a call that can wait without limit when the member stops or goes out of service. Its code
/// is `Unknown`, like that of every error of these calls, so clients do not retry it automatically.
async fn while_in_service<T>(
    server: &Server,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    tokio::select! {
        biased;
        response = call => response,
        error = server.leaves_service() => Err(error.into_unknown()),
    }
}
