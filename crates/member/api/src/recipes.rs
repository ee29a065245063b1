//! The handlers for locks and elections, which run with the caller's permissions.

use proto::{v3electionpb as epb, v3lockpb as lpb};

use crate::Server;
use crate::authorize::Principal;
use service::recipes;
use service::{Error, Replies};

macro_rules! recipe {
    ($( $name:ident($request:ty) -> $reply:ty; )*) => {
        $(
            pub(crate) async fn $name(
                server: &Server,
                principal: &Principal<'_>,
                request: $request,
            ) -> Result<$reply, Error> {
                recipes::$name(server, principal.caller, request).await
            }
        )*
    };
}

recipe! {
    lock(lpb::LockRequest) -> lpb::LockResponse;
    unlock(lpb::UnlockRequest) -> lpb::UnlockResponse;
    campaign(epb::CampaignRequest) -> epb::CampaignResponse;
    proclaim(epb::ProclaimRequest) -> epb::ProclaimResponse;
    leader(epb::LeaderRequest) -> epb::LeaderResponse;
    observe(epb::LeaderRequest) -> Replies<epb::LeaderResponse>;
    resign(epb::ResignRequest) -> epb::ResignResponse;
}
