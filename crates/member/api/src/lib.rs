//! A member's implementation of [`service::Service`], on top of `node`.
//!
//! Validates requests, applies the authorization table, fills response headers and returns etcd's
//! error texts. Does not know gRPC or HTTP.
//!
//! [`Service`] is implemented from [`service::table`]: each method checks the rule of its row and
//! then calls the row's handler, so no RPC is served without a rule or past the audit log.
//!
//! Invariants: a method without a row in the authorization table does not compile; a response is
//! sent only after the node has returned the result.
//!
//! # Minor differences from Go etcd
//!
//! | case | Go | oxetcd |
//! |---|---|---|
//! | `raftTerm` of `Status` | the term of the last applied entry, as in every header | raft's current term, to which `leader` belongs; headers are as in Go |
//! | the keys of `LeaseTimeToLive` | in any order | sorted |
//! | a short list by `RangeStream` | chunks of 10, 20, 40 keys and so on | usually one chunk |
//! | `LeaseTimeToLive` with keys, through a lagging follower | checks permissions on the keys that the follower knows | checks all keys in the response |
//! | a malformed or denied write that does not fit into the database | raises `NOSPACE` | gets its own error, and raises no alarm |
//! | a write that no longer fits when it is applied | is stored, and returns `database space exceeded` | is stored, and returns its result; both raise `NOSPACE` |
//! | a write at a second full member, while `NOSPACE` is active | adds that member's alarm | is refused, and adds no alarm |
//! | `MemberList` at a learner, with the metadata `oxetcd-accepts-learner: true` | refused | served to root, so that `etcdctl snapshot save` can confirm that it is current |
//! | the code of `rpc not supported for learner` | `Unavailable` up to 3.5, then `FailedPrecondition` | that of the client's `client-api-version`, or without one, of the cluster version |
//! | `dbSizeInUse` after a compaction | falls only with later writes | falls at once |
//! | `HashKV` at the revision of an earlier compaction | returns the hash of any of the last 10 | the same, but beyond the last two only as far back as about 900,000 deleted revisions |
//! | a user name longer than 32 KiB | crashes every member | is rejected |
//! | a lagging member gets the request to remove itself | can fail with `server stopped`, although it is removed | succeeds; in a restored cluster, only after three election timeouts |
//! | `downgrade cancel` times out in the server | reports success | returns the error |
//! | a stream reaches its `grpc-timeout` | 3.7 resets it with `CANCEL` | finishes it with `DeadlineExceeded`, as 3.5 does |
//! | the response to a gzip request | is compressed | is compressed, except for a message below 1 KiB or above the free memory budget, or if the client does not accept gzip |

mod auditing;
mod auth;
mod authorize;
mod availability;
mod browse;
mod cluster;
mod cut_off;
mod downgrade;
mod header;
mod inspect;
mod kv;
mod large_response;
mod lease;
mod lease_use;
mod maintenance;
mod prefix_quota;
mod producer;
mod read;
mod recipes;
mod response_budget;
mod snapshot;
mod stream_login;
mod token_refusals;
mod watch;
mod watch_keys;
mod write;

pub use self::availability::is_for_operators;
pub use self::browse::LeaseKeys;
pub use self::inspect::Deployment;
pub use self::prefix_quota::Quotas;

use std::sync::Arc;
use std::time::Duration;

use ::auth::password::Cost;
use flow::{Capacity, MemoryPlan, Pool};
use node::Node;
use service::stream::Boxed;
use service::table::types::*;
use service::{Attempt, Caller, Error, Health, Method, Read, Rule, Service, Versions, WatchStream};

use crate::response_budget::ResponseBudget;
use crate::watch_keys::WatchKeys;

/// The flags that configure the API.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// `--max-txn-ops`.
    pub txn_ops_max: usize,
    /// `--max-request-bytes`.
    pub request_bytes_max: usize,
    /// `--bcrypt-cost`.
    pub bcrypt_cost: Cost,
    /// `--election-timeout`.
    pub election: Duration,
}

/// A member's API. Cheap to clone.
#[derive(Clone)]
pub struct Server {
    node: Node,
    settings: Settings,
    /// Limits the reads that are too large for the network threads.
    large_reads: Arc<Pool>,
    /// Limits the reads of the chunks of responses that have begun.
    chunk_reads: Arc<Pool>,
    /// Limits the reads of a single key that wait for the disk.
    key_reads: Arc<Pool>,
    /// The memory for responses that are not sent yet.
    responses: Arc<ResponseBudget>,
    /// The most bytes of key-values in a chunk of a `RangeStream`, unless it has a single key.
    chunk_bytes_max: usize,
    watch_keys: Arc<WatchKeys>,
    /// Turns true when a graceful shutdown begins.
    is_draining: tokio::sync::watch::Sender<bool>,
    /// Absent for a member without listeners.
    deployment: Option<Arc<dyn Deployment>>,
    /// One permit, so that a file system that hangs holds only one thread.
    self_checks: Arc<Pool>,
    /// Absent without `--quota-file`.
    quotas: Option<Arc<Quotas>>,
    grants: Arc<lease_use::Grants>,
    token_refusals: Arc<token_refusals::TokenRefusals>,
}

impl Server {
    /// Whether authentication is enabled in this member's applied state.
    #[must_use]
    pub fn is_auth_enabled(&self) -> bool {
        self.node.view().auth.is_enabled()
    }

    /// Where the transports count this member's requests.
    #[must_use]
    pub fn counters(&self) -> Arc<::activity::Activity> {
        Arc::clone(self.node.activity())
    }

    /// Creates the API of a member.
    #[must_use]
    pub fn new(node: Node, settings: Settings) -> Self {
        // Its metric must exist before the first stream.
        node.jobs().get(producer::PRODUCER_JOB);
        let plan = node.memory();
        Self {
            settings,
            large_reads: read::large_reads(plan),
            chunk_reads: read::chunk_reads(plan),
            key_reads: plan.pool(None, Capacity::of(read::KEY_READS_MAX)),
            responses: Arc::new(ResponseBudget::new(plan)),
            chunk_bytes_max: settings.request_bytes_max,
            watch_keys: Arc::new(WatchKeys::new(plan)),
            is_draining: tokio::sync::watch::Sender::new(false),
            deployment: None,
            quotas: None,
            grants: Arc::default(),
            token_refusals: Arc::default(),
            self_checks: plan.pool(None, Capacity::of(1)),
            node,
        }
    }

    /// Sizes the budget for responses by other memory than the member's. For tests.
    #[must_use]
    pub fn with_memory(self, bytes: u64) -> Self {
        Self { responses: Arc::new(ResponseBudget::new(&MemoryPlan::new(bytes))), ..self }
    }

    /// Lowers the size of the chunks of a `RangeStream`. For tests.
    #[must_use]
    pub fn with_chunk_bytes_max(self, chunk_bytes_max: usize) -> Self {
        Self { chunk_bytes_max, ..self }
    }

    /// The bytes that large responses keep in memory, of what they could read again.
    #[must_use]
    pub fn response_cache_bytes(&self) -> usize {
        self.responses.memory.kept()
    }

    /// Adds the listeners and certificates to the member's reports.
    #[must_use]
    pub fn with_deployment(self, deployment: impl Deployment) -> Self {
        Self { deployment: Some(Arc::new(deployment)), ..self }
    }

    /// Enforces quotas on key prefixes.
    #[must_use]
    pub fn with_quotas(self, quotas: Option<Arc<Quotas>>) -> Self {
        Self { quotas, ..self }
    }

    /// Begins a graceful shutdown: aborts endless streams and lock waits. Other calls continue.
    pub fn drain(&self) {
        self.is_draining.send_replace(true);
    }

    /// Resolves when the server drains or the member stops.
    async fn draining(&self) {
        let mut is_draining = self.is_draining.subscribe();
        tokio::select! {
            biased;
            () = self.node.stopped() => {}
            _ = is_draining.wait_for(|is_draining| *is_draining) => {}
        }
    }
}

macro_rules! serve {
    ($($service:literal { $(
        $method:ident $columns:tt
        $(=> $name:ident($request:ty) -> $reply:ty, $handler:path, $proxy:ident)?;
    )* })*) => {
        $($($(
            fn $name<'a>(&'a self, caller: &'a Caller, request: $request)
                -> Boxed<'a, Result<$reply, Error>>
            {
                let call = Box::pin(async move {
                    let audited = self.audit(caller, Method::$method, &request);
                    let authorized = self.authorize_call(audited.caller(), Method::$method).await;
                    let result = match authorized {
                        Ok(ref principal) => $handler(self, principal, request).await,
                        Err(error) => Err(error),
                    };
                    audited.finish(self, result.as_ref().err());
                    result
                });

                // A recount holds the locks of the quotas for longer than a heartbeat may wait.
                let is_charged = matches!(Method::$method, Method::Put | Method::Txn);
                if is_charged && self.quotas.is_some() {
                    return Box::pin(lend::on_runtime(call));
                }
                call
            }
        )?)*)*
    };
}

impl Service for Server {
    service::with_rpc_table!(serve);

    fn txn_ops_max(&self) -> usize {
        self.settings.txn_ops_max
    }

    fn reserve_response(&self, caller: &Caller, bytes: usize) -> Option<service::Share> {
        self.responses.copies(caller.connection, bytes)
    }

    fn lease_keep_alive<'a>(
        &'a self,
        caller: &'a Caller,
        request: pb::LeaseKeepAliveRequest,
    ) -> Boxed<'a, Result<pb::LeaseKeepAliveResponse, Error>> {
        Box::pin(async move {
            let audited = self.audit(caller, Method::LeaseKeepAlive, &request);
            let mut caller = audited.caller().clone();
            let result = match self.authorize_renewals(&mut caller).await {
                Ok(principal) => lease::keep_alive(self, &principal, request).await,
                Err(error) => Err(error),
            };
            audited.finish(self, result.as_ref().err());
            result
        })
    }

    fn lease_keep_alives<'a>(
        &'a self,
        caller: &'a Caller,
        requests: Vec<pb::LeaseKeepAliveRequest>,
    ) -> Boxed<'a, Vec<Result<pb::LeaseKeepAliveResponse, Error>>> {
        Box::pin(async move {
            let audited = self.audit(caller, Method::LeaseKeepAlive, &requests);
            let mut caller = audited.caller().clone();
            let results = match self.authorize_renewals(&mut caller).await {
                Ok(principal) => lease::keep_alives(self, &principal, requests).await,
                Err(error) => vec![Err(error)],
            };
            audited.finish(self, results.iter().find_map(|result| result.as_ref().err()));
            results
        })
    }

    fn watch<'a>(&'a self, caller: &'a Caller) -> Boxed<'a, Result<WatchStream, Error>> {
        Box::pin(async move {
            self.wait_until_in_service().await?;
            watch::open(self, caller)
        })
    }

    fn check_stream(&self, caller: &Caller) -> Result<(), Error> {
        if self.outage().is_some_and(service::Outage::is_startup) {
            // The call waits until the member is ready, and is checked then.
            return Ok(());
        }
        self.check_in_service()?;
        self.log_stream_in(caller);
        self.check_member(caller, Rule::Stream)
    }

    fn stream_aborted<'a>(&'a self, caller: &'a Caller) -> Boxed<'a, Error> {
        Box::pin(self.wait_for_abort(caller))
    }

    fn health(&self) -> Health {
        maintenance::health(self)
    }

    fn wait_for_election(&self) -> Boxed<'_, ()> {
        Box::pin(self.node.wait_for_election())
    }

    fn hold_without_leader(&self, call: &Attempt<'_>) -> Option<Boxed<'static, Result<(), Error>>> {
        // A member that is out of service has its own way to send clients on.
        let is_leaderless = !self.node.has_leader() && self.outage().is_none();
        let is_held = is_leaderless && (self.needs_leader(call) || self.has_unknown_token(call));
        is_held.then(|| self.node.wait_for_leader_or_refuse(call))
    }

    fn wait_for_defragmenting(&self, is_defragmenting: bool) -> Boxed<'_, ()> {
        Box::pin(async move {
            let mut reported = self.node.maintenance().reported_defrag();
            // The node owns the sender.
            let _ = reported.wait_for(|now| *now == is_defragmenting).await;
        })
    }

    fn try_read(&self, read: Read) -> Boxed<'_, Result<(), Error>> {
        Box::pin(kv::try_read(self, read))
    }

    fn versions(&self) -> Versions {
        maintenance::versions(self)
    }

    fn raft_json(&self) -> Boxed<'_, Option<String>> {
        Box::pin(self.node.raft_json())
    }
}
