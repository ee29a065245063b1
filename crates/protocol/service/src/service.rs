//! The API as one trait, with a method for each RPC.
//!
//! A member implements it on top of `node`, and the gRPC proxy on top of a client. The futures are
//! boxed, so each handler is compiled once, in its own crate, and a transport once for all
//! implementations.

use std::pin::Pin;

use crate::Error;
use crate::caller::Caller;
use crate::health::{Health, Read, Versions};
use crate::stream::Requests;
use crate::table::types::*;

/// The future of a [`Service`] method.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The two halves of a watch stream.
pub type WatchStream = (Requests<pb::WatchRequest>, Replies<raw::WatchResponse>);

/// An attempt of a unary call whose client repeats it after [`CUT_OFF`](proto::error::CUT_OFF).
#[derive(Debug)]
pub struct Attempt<'a> {
    /// The credentials and metadata.
    pub caller: &'a Caller,
    /// A unary method.
    pub method: crate::Method,
    /// The encoded message.
    pub request: &'a bytes::Bytes,
    /// The time that is left until the call's deadline.
    pub timeout: Option<std::time::Duration>,
    /// Go's client gives up after 100 attempts. oxetcd's client limits the refusals by itself.
    pub is_limited: bool,
}

macro_rules! signatures {
    ($($service:literal { $(
        $method:ident($grpc_name:literal, $kind:ident, $($columns:tt)*)
        $(=> $name:ident($request:ty) -> $reply:ty, $handler:path, $proxy:ident)?;
    )* })*) => {
        $($($(
            #[doc = concat!("`", $service, ".", $grpc_name, "`.")]
            fn $name<'a>(&'a self, caller: &'a Caller, request: $request)
                -> Boxed<'a, Result<$reply, Error>>;
        )?)*)*
    };
}

/// Every RPC that an etcd member serves. Each method validates the request, authorizes the caller,
/// and returns a response with a filled header or an error with etcd's code and text.
pub trait Service: Send + Sync + 'static {
    crate::with_rpc_table!(signatures);

    /// One message of `Lease.LeaseKeepAlive`. The response for an unknown lease has a TTL of 0.
    fn lease_keep_alive<'a>(
        &'a self,
        caller: &'a Caller,
        request: pb::LeaseKeepAliveRequest,
    ) -> Boxed<'a, Result<pb::LeaseKeepAliveResponse, Error>>;

    /// Several messages of `Lease.LeaseKeepAlive`, served concurrently. The results are in request
    /// order, and may stop after an error.
    fn lease_keep_alives<'a>(
        &'a self,
        caller: &'a Caller,
        requests: Vec<pb::LeaseKeepAliveRequest>,
    ) -> Boxed<'a, Vec<Result<pb::LeaseKeepAliveResponse, Error>>> {
        let renew = |request| self.lease_keep_alive(caller, request);
        Box::pin(futures_util::future::join_all(requests.into_iter().map(renew)))
    }

    /// `Watch.Watch`: takes create, cancel and progress requests, and yields responses and events
    /// until the caller drops the [`Replies`].
    fn watch<'a>(&'a self, caller: &'a Caller) -> Boxed<'a, Result<WatchStream, Error>>;

    /// Checks that this member can serve a new stream: it is in service, is not a learner, and has
    /// or expects a leader if the caller requires one.
    /// A caller made by [`Caller::for_stream`] may be logged in here.
    ///
    /// # Errors
    /// The member's outage, `etcdserver: no leader`, `etcdserver: rpc not supported for learner`.
    fn check_stream(&self, caller: &Caller) -> Result<(), Error>;

    /// Resolves when this caller's endless streams must be aborted: the server stops or goes out
    /// of service, or the caller requires a leader and there has been none for three election
    /// timeouts.
    fn stream_aborted<'a>(&'a self, caller: &'a Caller) -> Boxed<'a, Error>;

    /// `--max-txn-ops`, for [`encoded_txn`](crate::check::encoded_txn). A proxy does not know it.
    fn txn_ops_max(&self) -> usize {
        usize::MAX
    }

    /// Takes memory for a transport's own copies of a response. `None` if the budget has no room
    /// now. The default has no budget.
    fn reserve_response(&self, _: &Caller, _bytes: usize) -> Option<crate::Share> {
        None
    }

    /// The member's state, for the health endpoints.
    fn health(&self) -> Health;

    /// Waits while a short election is under way.
    fn wait_for_election(&self) -> Boxed<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// The wait that precedes a call, if it needs a leader and there is none. The call must not
    /// begin if the wait fails.
    fn hold_without_leader(&self, _: &Attempt<'_>) -> Option<Boxed<'static, Result<(), Error>>> {
        None
    }

    /// Resolves when [`Health::is_defragmenting`] has this value. The default is for a service in
    /// which it never changes.
    fn wait_for_defragmenting(&self, _: bool) -> Boxed<'_, ()> {
        Box::pin(std::future::pending())
    }

    /// Performs a read with root's permissions, for the health endpoints.
    fn try_read(&self, read: Read) -> Boxed<'_, Result<(), Error>>;

    /// The versions that `/version` reports.
    fn versions(&self) -> Versions;

    /// Raft's state as JSON, for `/debug/vars`; `None` while the member stops.
    fn raft_json(&self) -> Boxed<'_, Option<String>>;
}
