//! [`Node`], the handle through which the API and the transport use a running member.

mod activity;
mod peer_handler;
mod supervision;

pub use self::supervision::OnPanic;

use std::sync::Arc;
use std::time::Duration;

use apply::View;
use auth::Identity;
use bytes::Bytes;
use env::Monotonic;
use member_base::{Failure, Options};
use peer_api::{Incoming, PeerRequest, PeerResponse, serve};
use proto::error::Status;
use proto::etcdserverpb::InternalRaftRequest;
use service::stream::Boxed;
use service::{Attempt, Caller, ConnectionId};
use types::{ClusterId, Index, MemberId, Term};

use crate::agreement::{AgreementService, HashChecks, Provenance};
use crate::cluster::{Claims, ClusterService};
use crate::decisions::Decisions;
use crate::disk::DiskGuard;
use crate::inspection::InspectionService;
use crate::leases::LeaseService;
use crate::maintenance::MaintenanceService;
use crate::metrics::Metrics;
use crate::passwords::PasswordService;
use crate::pipeline::watch::{WatchRequests, WatchStream, WatchStreams};
use crate::pipeline::{ApplyResult, Lifecycle, Owners};
use crate::raft_client::{MEMBER, RaftClient, call_hash};
use crate::repair::RepairSource;
use crate::state::{Context, Leadership, Outages, PublishedState, RaftStatus};
use crate::tokens::TokenService;
use crate::v2::V2Service;

/// How long a removed member keeps running, at the default election timeout.
const REMOVAL_DELAY: Duration = Duration::from_secs(1);

/// A running member. Cheap to clone.
///
/// It serves proposals, reads and the lifecycle itself, and hands out a service for each other
/// subject.
#[derive(Clone)]
pub struct Node(Arc<Inner>);

struct Inner {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    lifecycle: Arc<Lifecycle>,
    streams: Arc<WatchStreams>,
    raft: Arc<RaftClient>,
    leases: LeaseService,
    agreement: AgreementService,
    cluster: ClusterService,
    hash_checks: HashChecks,
    disk_guard: DiskGuard,
    maintenance: MaintenanceService,
    inspection: InspectionService,
    tokens: TokenService,
    passwords: PasswordService,
    v2: V2Service,
    repair: RepairSource,
    decisions: Arc<Decisions>,
    /// No later entry of the recovered raft log restricts access.
    auth_index: Index,
}

impl Node {
    /// Builds the services over the shared state.
    pub(crate) fn new(
        owners: &Owners,
        options: &Options,
        auth_index: Index,
        provenance: Provenance,
        claims: Claims,
    ) -> Self {
        let raft = Arc::new(RaftClient::new(owners));
        let disk_guard = DiskGuard::new(owners, &raft, options);
        let maintenance = MaintenanceService::new(owners, &raft, &disk_guard);
        let agreement = AgreementService::new(owners, options, provenance);
        let cluster = ClusterService::new(owners, &raft, claims);

        Self(Arc::new(Inner {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            lifecycle: Arc::clone(&owners.lifecycle),
            streams: Arc::clone(&owners.streams),
            leases: LeaseService::new(owners, &raft),
            decisions: Decisions::new(owners, &raft, options, &agreement, &cluster, &disk_guard),
            agreement,
            cluster,
            inspection: InspectionService::new(owners, &raft, options),
            tokens: TokenService::new(owners, &raft),
            passwords: PasswordService::new(&owners.context),
            v2: V2Service::new(owners, &raft, &disk_guard),
            repair: RepairSource::new(owners, &raft),
            hash_checks: HashChecks::new(owners, &raft),
            disk_guard,
            maintenance,
            raft,
            auth_index,
        }))
    }

    pub(crate) fn decisions(&self) -> Arc<Decisions> {
        Arc::clone(&self.0.decisions)
    }

    pub(crate) fn hash_checks(&self) -> &HashChecks {
        &self.0.hash_checks
    }

    /// The free disk space: reservations, the NOSPACE alarm, and the backup's hold on the WAL.
    #[must_use]
    pub fn disk_guard(&self) -> &DiskGuard {
        &self.0.disk_guard
    }

    /// Lease renewal and time to live.
    #[must_use]
    pub fn leases(&self) -> &LeaseService {
        &self.0.leases
    }

    /// The comparison of this member's data with its peers', and resyncs.
    #[must_use]
    pub fn agreement(&self) -> &AgreementService {
        &self.0.agreement
    }

    /// Membership changes, leadership transfer and versions.
    #[must_use]
    pub fn cluster(&self) -> &ClusterService {
        &self.0.cluster
    }

    /// Database sizes, snapshots, compaction and defragmentation.
    #[must_use]
    pub fn maintenance(&self) -> &MaintenanceService {
        &self.0.maintenance
    }

    /// The member's report and samples, for operators.
    #[must_use]
    pub fn inspection(&self) -> &InspectionService {
        &self.0.inspection
    }

    /// Issuing and verifying auth tokens.
    #[must_use]
    pub fn tokens(&self) -> &TokenService {
        &self.0.tokens
    }

    /// Hashing and checking passwords.
    #[must_use]
    pub fn passwords(&self) -> &PasswordService {
        &self.0.passwords
    }

    /// Reads, writes and waits on the v2 store.
    #[must_use]
    pub fn v2(&self) -> &V2Service {
        &self.0.v2
    }

    /// Opens a watch stream and returns its two sides.
    #[must_use]
    pub fn open_watch(&self) -> (WatchRequests, WatchStream) {
        self.0.streams.open()
    }

    /// Reports that a linearizable read found `key` missing at `revision`, which may prompt
    /// [progress notifications](watch::Probes) on its connection. Does not wait for them.
    pub fn record_watch_probe(&self, connection: ConnectionId, key: Bytes, revision: i64) {
        self.0.streams.record_probe(connection, key, revision);
    }

    /// The ID of the member's cluster.
    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        self.0.context.cluster_id()
    }

    /// The member's own ID.
    #[must_use]
    pub fn member_id(&self) -> MemberId {
        self.0.context.member_id()
    }

    /// The member's metrics.
    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        self.0.context.metrics()
    }

    /// The time on the member's monotonic clock.
    #[must_use]
    pub fn now(&self) -> Monotonic {
        self.0.context.now()
    }

    /// Resolves after `duration` on the member's clock.
    pub async fn sleep(&self, duration: Duration) {
        self.0.context.sleep(duration).await;
    }

    /// A new request ID that is unique in the cluster.
    #[must_use]
    pub fn next_id(&self) -> u64 {
        self.0.context.next_id()
    }

    /// Runs `work` on a blocking thread. Returns `None` if the runtime has shut down.
    ///
    /// # Panics
    /// If `work` panics.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        self.0.context.blocking(work).await
    }

    /// The budgets that `--max-memory-bytes` sizes, and their use.
    #[must_use]
    pub fn memory(&self) -> &flow::MemoryPlan {
        self.0.context.memory()
    }

    /// The latest applied state.
    #[must_use]
    pub fn view(&self) -> Arc<View> {
        self.0.state.view()
    }

    /// Raft's latest published status.
    #[must_use]
    pub fn raft(&self) -> RaftStatus {
        self.0.state.raft_status()
    }

    /// Raft's status as JSON in etcd's format; `None` if the raft queue is full or the member is
    /// stopping.
    pub async fn raft_json(&self) -> Option<String> {
        self.0.raft.raft_json().await
    }

    /// The current raft term. Response headers have [`View::term`] instead, which can be lower.
    #[must_use]
    pub fn term(&self) -> Term {
        self.raft().term
    }

    /// The current leader, and when it last changed.
    #[must_use]
    pub fn leadership(&self) -> Leadership {
        self.0.state.leadership()
    }

    /// Whether this member knows of a leader, and has the disk space to follow it.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.0.state.has_leader() && self.0.context.disk_space().check_not_paused().is_ok()
    }

    /// Whether there is a leader, or [one is expected](Leadership::expected_until).
    #[must_use]
    pub fn expects_leader(&self) -> bool {
        self.0.state.expects_leader()
    }

    /// Waits while there is no leader, but [one is expected](Leadership::expected_until).
    pub async fn wait_for_election(&self) {
        self.0.state.wait_for_election().await;
    }

    /// Resolves once no leader has been known or expected for `duration`.
    pub async fn leaderless_for(&self, duration: Duration) {
        self.0.state.leaderless_for(duration).await;
    }

    /// The reasons for which the member is out of service.
    #[must_use]
    pub fn outages(&self) -> &Outages {
        self.0.context.outages()
    }

    /// Whether this member is a learner.
    #[must_use]
    pub fn is_learner(&self) -> bool {
        let view = self.view();
        let id = self.0.context.member_id();
        view.cluster.is_member(id)
            && view.cluster.member(id).is_some_and(|member| member.is_learner)
    }

    /// Proposes a request on behalf of `identity` and waits until it is applied locally.
    ///
    /// # Errors
    /// The error from applying it; too many or too large requests; or a timeout.
    pub fn propose(
        &self,
        identity: Identity,
        request: InternalRaftRequest,
    ) -> impl Future<Output = Result<ApplyResult, Status>> + Send + '_ {
        self.propose_for(&MEMBER, identity, request)
    }

    /// Like [`propose`](Self::propose), in turn with the other proposals of the caller's
    /// connection.
    ///
    /// # Errors
    /// See [`propose`](Self::propose).
    pub fn propose_for<'a>(
        &'a self,
        caller: &'a Caller,
        identity: Identity,
        request: InternalRaftRequest,
    ) -> impl Future<Output = Result<ApplyResult, Status>> + Send + 'a {
        self.0.raft.propose(caller, identity, request)
    }

    /// Like [`propose`](Self::propose), on behalf of the member itself.
    ///
    /// # Errors
    /// See [`propose`](Self::propose).
    pub fn propose_as_root(
        &self,
        request: InternalRaftRequest,
    ) -> impl Future<Output = Result<ApplyResult, Status>> + Send + '_ {
        self.0.raft.propose_as_root(request)
    }

    /// Waits until a read from [`view`](Self::view) is linearizable.
    ///
    /// # Errors
    /// On timeout, or if the member is stopping.
    pub async fn linearize(&self) -> Result<(), Status> {
        self.0.context.disk_space().check_not_paused()?;
        self.0.raft.linearize().await
    }

    /// Waits for a leader before a call begins. Fails with [`CUT_OFF`](proto::error::CUT_OFF) after
    /// two election timeouts without one, unless the call has come back for a second.
    #[must_use]
    pub fn wait_for_leader_or_refuse(&self, call: &Attempt) -> Boxed<'static, Result<(), Status>> {
        let request = (call.method.path(), call.request);
        let limited = call.is_limited.then(|| call_hash(request, self.now(), call.timeout));
        let node = self.clone();
        Box::pin(async move { node.0.raft.wait_or_refuse(limited).await })
    }

    /// Passes a message or event from the transport to raft.
    pub fn receive(&self, incoming: Incoming) {
        self.0.raft.receive(incoming);
    }

    /// Like [`receive`](Self::receive) for each, but an idle raft processes them on the calling
    /// thread. That never waits for a disk. The caller must hold no lock of the transport, and
    /// `batch` must not block.
    pub fn receive_all(&self, batch: impl Iterator<Item = Incoming>) {
        self.0.raft.receive_all(batch);
    }

    /// Whether forwarded proposals can be accepted: there is a leader, and room in the raft queue.
    #[must_use]
    pub fn takes_proposals(&self) -> bool {
        self.0.raft.takes_proposals()
    }

    /// Resolves when [`takes_proposals`](Self::takes_proposals) may be true.
    pub async fn proposals_wanted(&self) {
        self.0.raft.proposals_wanted().await;
    }

    /// Serves a request to one of the peer endpoints.
    pub async fn serve_peer(&self, request: PeerRequest) -> PeerResponse {
        match self.serve_peer_at_once(&request) {
            Some(response) => response,
            None => serve(self, self.0.context.cluster_id(), request).await,
        }
    }

    /// Serves a forwarded renewal that needs no wait, so that it can stay on the peers' thread.
    /// Returns `None` for any request that needs [`serve_peer`](Self::serve_peer).
    #[must_use]
    pub fn serve_peer_at_once(&self, request: &PeerRequest) -> Option<PeerResponse> {
        let renew = |renewal| self.leases().renew_at_once(renewal);
        peer_api::serve_renewal(self.0.context.cluster_id(), request, renew)
    }

    /// Resolves once the member has published its name and client URLs, and may serve clients.
    pub async fn ready(&self) {
        self.0.lifecycle.ready().await;
    }

    /// Whether the member has stopped applying entries, because its WAL hangs on some that a quorum
    /// has stored, or it is the sole voter. Linearizable reads succeed until another entry commits.
    #[must_use]
    pub fn is_wal_stalled(&self) -> bool {
        self.0.context.signals().is_wal_stalled()
    }

    /// Whether the view grants no access that an entry in this member's WAL revokes, or that was
    /// revoked before it was added. Only needed until the member is [ready](Self::ready).
    #[must_use]
    pub fn has_recovered_auth(&self) -> bool {
        self.0.state.applied() >= self.0.auth_index.max(Index(1))
            && self.view().cluster.is_member(self.0.context.member_id())
    }

    /// Resolves shortly after this member is removed from the cluster. The delay lets its last
    /// messages reach the other members.
    pub async fn removed(&self) {
        self.0.lifecycle.removed().await;
        self.0.context.sleep(self.0.context.settings().scaled(REMOVAL_DELAY)).await;
        tracing::warn!("the member has been permanently removed from the cluster");
        tracing::warn!("data-dir used by this member must be removed");
    }

    /// Starts the shutdown: streams close, and pending proposals fail.
    pub fn begin_stop(&self) {
        self.0.lifecycle.begin_stop();
    }

    /// Whether [`stopped`](Self::stopped) has resolved.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.0.lifecycle.is_stopping()
    }

    /// Resolves once the member is stopping.
    pub async fn stopped(&self) {
        self.0.lifecycle.stopped().await;
    }

    /// Fails the member after a fatal error, such as an unreadable database page. Nothing is
    /// acknowledged from now on, and the process should exit.
    pub fn fail(&self, reason: String) {
        self.0.lifecycle.fail(reason);
    }

    /// The fatal error, if the member has failed.
    #[must_use]
    pub fn failure(&self) -> Option<String> {
        self.0.lifecycle.failure()
    }

    /// Resolves once the member has failed, with what should follow.
    pub async fn failed(&self) -> Failure {
        let failure = self.0.lifecycle.failed().await;

        // Both a repair and a resync copy the data of a peer.
        if self.0.state.other_members().is_empty() {
            return Failure::Fatal(failure.to_string());
        }

        // Whichever read finds a corrupt page marks the database, and fails with its own error.
        let is_corrupt =
            self.view().read.committed().is_damaged() || self.0.lifecycle.has_corrupt_file();
        match failure {
            Failure::Fatal(reason) if is_corrupt => Failure::Repair(reason),
            failure => failure,
        }
    }
}
