//! What a member knows about itself, for operators: recent latencies, peers, events, and samples of
//! the last hour, and the times of its revisions. Nothing here proposes, and no report needs a leader.

mod revision_times;
mod samples;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::Monotonic;
use futures_util::future::join_all;
use member_base::{Options, Retention};
use membership::{InitialCluster, Member};
use peer_api::{NoBody, routes};
use proto::oxetcd::v1::{Peer, Reason, ReportResponse, SelfCheckResponse, stall};
use proto::self_check::{Subject, Timeouts};
use types::locked;

use self::revision_times::RevisionTimes;
use self::samples::Samples;
use crate::pipeline::Owners;
use crate::raft_client::RaftClient;
use crate::state::{Context, KnownPeers, PublishedState};

/// The period in which a report counts leader changes.
const ELECTIONS_PERIOD: Duration = Duration::from_hours(1);
/// How long a report waits for the peers and for the raft thread. It matters most when they stall.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// Reports on this member.
#[derive(Clone)]
pub struct InspectionService {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    peers: Arc<KnownPeers>,
    raft: Arc<RaftClient>,
    samples: Arc<Mutex<Samples>>,
    revision_times: Arc<Mutex<RevisionTimes>>,
    started_at: Monotonic,
    retention: Retention,
    auto_defrag: bool,
    initial_cluster: Arc<str>,
}

impl InspectionService {
    pub(crate) fn new(owners: &Owners, raft: &Arc<RaftClient>, options: &Options) -> Self {
        Self {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            peers: Arc::clone(&owners.peers),
            raft: Arc::clone(raft),
            samples: Arc::new(Mutex::new(Samples::new(&owners.context))),
            revision_times: Arc::default(),
            started_at: owners.context.now(),
            retention: options.retention,
            auto_defrag: options.auto_defrag,
            initial_cluster: options.initial_cluster.as_str().into(),
        }
    }

    /// `--auto-compaction-retention`.
    #[must_use]
    pub const fn retention(&self) -> Retention {
        self.retention
    }

    /// The member's report, without the header and the fields that etcd's API or the listeners
    /// supply.
    pub async fn report(&self) -> ReportResponse {
        let peers = self.peers().await;
        let view = self.state.view();
        let now = self.context.now();
        let settings = self.context.settings();
        let (wal_fsync, backend_commit) = locked(&self.samples).recent_latencies(&self.context);

        let millis = |duration: Duration| duration.as_millis() as u64;
        let (auto_compaction_period_ms, auto_compaction_revisions) = match self.retention {
            Retention::Off => (0, 0),
            Retention::Period(period) => (millis(period).max(1), 0),
            Retention::Revisions(revisions) => (0, revisions),
        };

        ReportResponse {
            now_unix_ms: self.context.clock().wall().unix_millis() as i64,
            uptime_ms: millis(now.since(self.started_at)),
            heartbeat_ms: millis(settings.tick),
            election_timeout_ms: millis(settings.election),
            cluster_version: view.cluster.version().map(|it| it.to_string()).unwrap_or_default(),
            advertised_version: self.state.advertised_version().to_string(),
            auth_enabled: view.auth.is_enabled(),
            wal_fsync: Some(wal_fsync),
            backend_commit: Some(backend_commit),
            peers,
            leader_changes: self.state.events().leader_changes(now, ELECTIONS_PERIOD) as u32,
            compact_revision: view.read.compact_revision(),
            keys: view.read.visible_keys(),
            auto_compaction_period_ms,
            auto_compaction_revisions,
            auto_defrag: self.auto_defrag,
            events: self.state.events().recent(),
            cpu: Some(self.context.activity().cpu_waits()),
            ..ReportResponse::default()
        }
    }

    /// The member's checks of itself, without the header and what the program around it knows.
    pub async fn self_check(&self) -> SelfCheckResponse {
        let mut check = SelfCheckResponse::default();
        let members = self.state.other_members();
        let silences = join_all(members.iter().map(|member| self.is_silent(member))).await;
        let silent = members.iter().zip(silences).filter(|(_, is_silent)| *is_silent);
        check.silent_peers = silent.map(|(member, _)| member.id.get()).collect();

        // The metrics count only finished syncs.
        if let Some(start) = self.context.stalls().began(stall::Kind::Sync) {
            check.wal_write_ms = self.context.now().since(start).as_millis() as u64;
        }
        let view = self.state.view();
        check.watch_lag_revisions = self.context.metrics().watches.lag(view.read.revision());

        let name = |id| match view.cluster.member(id).filter(|member| member.is_started()) {
            Some(member) => member.attributes.name.clone(),
            None => id.to_string(),
        };
        for reason in self.context.signals().conclusions().reasons {
            let subject = reason.subject().name().to_owned();
            check.reasons.push(Reason { subject, text: reason.text(&name) });
        }
        for text in self.context.jobs().problems() {
            let subject = Subject::Job.name().to_owned();
            check.reasons.push(Reason { subject, text });
        }

        check.purge_errors.clone_from(&locked(self.context.purge_errors()));
        if self.is_initial_cluster_ignored() {
            check.ignored_initial_cluster = self.initial_cluster.to_string();
        }
        check
    }

    /// Whether `--initial-cluster` lists more members than the cluster has ever had.
    #[must_use]
    pub fn is_initial_cluster_ignored(&self) -> bool {
        let listed = self.initial_cluster.parse::<InitialCluster>().ok();
        let listed = listed.and_then(|it| it.members("").ok()).unwrap_or_default();
        let view = self.state.view();
        // A member that is joining has not applied the whole membership yet.
        let has_joined = view.cluster.members().any(|it| it.id == self.context.member_id());
        has_joined && listed.len() > view.cluster.members_ever()
    }

    /// Whether the cluster is known to have begun with a restore.
    #[must_use]
    pub fn is_restored(&self) -> bool {
        let fence = self.context.fence();
        fence.own().directory != 0 || !fence.own().restore.is_empty()
    }

    /// The IDs of the other members to which there is no raft connection.
    #[must_use]
    pub fn unconnected_peers(&self) -> Vec<u64> {
        let members = self.state.other_members();
        let transport = self.peers.transport();
        let unconnected = members.iter().filter(|it| transport.active_since(it.id).is_none());
        unconnected.map(|member| member.id.get()).collect()
    }

    /// Whether the requests to all of a peer's URLs time out. A stopped member refuses them.
    async fn is_silent(&self, member: &Member) -> bool {
        let timeout = Timeouts::new(self.context.settings().election).query;
        let queries = member.peer_urls.iter().map(|url| {
            let query =
                self.context.peer_client(2 * timeout).query_url(routes::VERSION, url, &NoBody);
            self.context.timeout(timeout, query)
        });
        join_all(queries).await.iter().all(Result::is_err)
    }

    async fn peers(&self) -> Vec<Peer> {
        let members = self.state.other_members();
        let mut peers = join_all(members.iter().map(|member| self.peer(member))).await;

        if let Ok(Ok(Some(progress))) =
            self.context.timeout(QUERY_TIMEOUT, self.raft.progress()).await
        {
            for peer in &mut peers {
                let found = progress.iter().find(|(id, _)| id.get() == peer.id);
                peer.match_index = found.map(|(_, matched)| matched.get());
            }
        }
        peers
    }

    async fn peer(&self, member: &Member) -> Peer {
        let transport = self.peers.transport();
        let mut peer = Peer { id: member.id.get(), ..Peer::default() };
        peer.connected = transport.active_since(member.id).is_some();
        if peer.connected {
            peer.round_trip_us = transport.round_trip(member.id).map(|it| it.as_micros() as u64);
            let query = self.context.peer_client(QUERY_TIMEOUT).versions(member);
            if let Ok(Some(versions)) = self.context.timeout(QUERY_TIMEOUT, query).await {
                peer.version = versions.server;
            }
        }
        peer
    }
}
