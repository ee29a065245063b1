//! The configuration of a member.

mod limits;

pub use self::limits::{Limits, WatchLimits};

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use data_dir::Paths;
use membership::Url;
use proto::version::{self, Version};
use tokio::sync::SetOnce;

/// The IDs under which a member without data would start.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Candidate {
    /// The cluster's ID.
    pub cluster: types::ClusterId,
    /// The local member's ID.
    pub member: types::MemberId,
    /// All members, including the local one.
    pub members: Vec<membership::Member>,
}

impl Candidate {
    /// Whether `members` shows that this ID has run: it publishes its client URLs before it serves.
    pub fn has_run_among(&self, members: &[membership::Member]) -> bool {
        members.iter().any(|member| member.id == self.member && member.has_published())
    }
}

/// The configuration of a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Options {
    /// `--name`.
    pub name: String,
    /// `--data-dir` and `--wal-dir`.
    pub paths: Paths,
    /// `--initial-cluster`.
    pub initial_cluster: String,
    /// `--initial-advertise-peer-urls`.
    pub peer_urls: Vec<Url>,
    /// `--listen-peer-urls`.
    pub listen_peer_urls: Vec<Url>,
    /// `--initial-cluster-token`.
    pub initial_cluster_token: String,
    /// `--initial-cluster-state`.
    pub cluster_state: ClusterState,
    /// The response to the member's own `MemberAdd`. A lagging peer could still list the member that
    /// had the same peer URLs before, so the ID must not be looked up by URL.
    pub added: Option<Candidate>,
    /// The IDs with which the member may create its WAL, if that was decided before it is opened.
    pub confirmed: Option<Candidate>,
    /// `--allow-empty-start`.
    pub allow_empty_start: bool,
    /// Whether a new cluster creates its root user by itself, as with `ETCD_ROOT_PASSWORD`.
    pub has_root_password: bool,
    /// `--advertise-client-urls`.
    pub client_urls: Vec<String>,
    /// `--election-timeout`, as a multiple of [`Settings::tick`].
    pub election_ticks: u32,
    /// `--pre-vote`.
    pub pre_vote: bool,
    /// `--slow-leader-handover`.
    pub slow_leader_handover: bool,
    /// `--snapshot-count`.
    pub snapshot_count: u64,
    /// `--snapshot-catchup-entries`.
    pub catchup_entries: u64,
    /// `--max-wals` and `--max-snapshots`.
    pub keep: Keep,
    /// `--backend-batch-interval`.
    pub batch_interval: Duration,
    /// The age below which a batch of only keys and leases is not committed after an interval.
    pub batch_age: Duration,
    /// `--backend-batch-limit`.
    pub batch_limit: usize,
    /// The size of a WAL segment. Only tests deviate from etcd's.
    pub segment_bytes: u64,
    /// `--unsafe-no-fsync`.
    pub unsafe_no_fsync: bool,
    /// `--auto-compaction-*`.
    pub retention: Retention,
    /// `--auto-defrag`.
    pub auto_defrag: bool,
    /// Whether a backup reads the WAL, so that a trim waits for it from the start.
    pub has_backup: bool,
    /// `--compaction-batch-limit`.
    pub compaction_batch: usize,
    /// `--compaction-sleep-interval`.
    pub compaction_sleep: Duration,
    /// `--watch-progress-notify-interval`.
    pub watch_progress_interval: Duration,
    /// `--auth-token`.
    pub auth_token: String,
    /// `--auth-token-ttl`.
    pub auth_token_ttl: Duration,
    /// Checkpoint the remaining TTL of leases (feature `LeaseCheckpoint`).
    pub lease_checkpoints: bool,
    /// Persist lease checkpoints (feature `LeaseCheckpointPersist`).
    pub persist_checkpoints: bool,
    /// `--enforce-agreement`.
    pub enforce_agreement: bool,
    /// The enabled corruption checks.
    pub checks: Checks,
    /// The pause between two scrubs of the database and WAL.
    pub scrub_interval: Duration,
    /// `--downgrade-check-time`.
    pub downgrade_check: Option<Duration>,
    /// `--force-new-cluster`.
    pub force_new_cluster: bool,
    /// `--force-new-cluster-bump-amount`; 0 for no bump. Without it, a forced start bumps the revision
    /// if it removes other voters.
    pub force_new_cluster_bump: Option<u64>,
    /// The start sets this when it begins a repair, which can take minutes.
    pub repair_began: Arc<SetOnce<()>>,
    /// `--initial-election-tick-advance`.
    pub skip_first_ticks: bool,
    /// Bounds that no flag sets.
    pub limits: Limits,
    /// The options consulted at run time.
    pub settings: Settings,
}

impl Options {
    /// Whether this is a forced start for which the operator has requested a revision bump.
    #[must_use]
    pub const fn is_takeover(&self) -> bool {
        self.force_new_cluster && matches!(self.force_new_cluster_bump, Some(1..))
    }
}

impl Default for Options {
    /// The options of `etcd` without flags. A test in `server` compares the two.
    fn default() -> Self {
        Self {
            name: "default".to_owned(),
            paths: Paths::new(Path::new("default.etcd"), None),
            initial_cluster: "default=http://localhost:2380".to_owned(),
            peer_urls: vec!["http://localhost:2380".parse().expect("a valid URL")],
            listen_peer_urls: vec!["http://localhost:2380".parse().expect("a valid URL")],
            initial_cluster_token: "etcd-cluster".to_owned(),
            added: None,
            confirmed: None,
            allow_empty_start: false,
            has_root_password: false,
            cluster_state: ClusterState::New,
            client_urls: vec!["http://localhost:2379".to_owned()],
            election_ticks: 10,
            pre_vote: true,
            slow_leader_handover: true,
            snapshot_count: 10_000,
            catchup_entries: 5000,
            keep: Keep { wals: Some(5), snapshots: Some(5) },
            batch_interval: Duration::from_millis(100),
            batch_age: Duration::from_secs(5),
            batch_limit: 10_000,
            segment_bytes: wal::SEGMENT_BYTES,
            unsafe_no_fsync: false,
            retention: Retention::Off,
            auto_defrag: false,
            has_backup: false,
            compaction_batch: 1000,
            compaction_sleep: Duration::from_millis(10),
            watch_progress_interval: Duration::from_secs(600),
            auth_token: "simple".to_owned(),
            auth_token_ttl: Duration::from_secs(300),
            lease_checkpoints: false,
            persist_checkpoints: false,
            enforce_agreement: true,
            checks: Checks::default(),
            scrub_interval: SCRUB_INTERVAL,
            downgrade_check: Some(Duration::from_secs(5)),
            force_new_cluster: false,
            force_new_cluster_bump: None,
            repair_began: Arc::default(),
            skip_first_ticks: true,
            limits: Limits::default(),
            settings: Settings::default(),
        }
    }
}

/// The options that a member consults while it runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Settings {
    /// The request timeout: 5 s plus two election timeouts.
    pub request_timeout: Duration,
    /// `--heartbeat-interval`.
    pub tick: Duration,
    /// `--election-timeout`.
    pub election: Duration,
    /// `--max-request-bytes`.
    pub request_bytes_max: usize,
    /// `--max-memory-bytes`, or the detected limit. Budgets are fractions of it.
    pub memory_bytes: u64,
    /// `--quota-backend-bytes`.
    pub quota: apply::Quota,
    /// `--strict-reconfig-check`.
    pub strict_reconfig_check: bool,
    /// `--max-learners`.
    pub learners_max: usize,
    /// `--max-cluster-version`.
    pub max_cluster_version: MaxClusterVersion,
    /// `--leader-priority`.
    pub leader_priority: u32,
    /// `--enable-v2`.
    pub enable_v2: bool,
    /// `--warning-apply-duration`.
    pub warning_apply: Duration,
    /// `--warning-unary-request-duration`.
    pub warning_unary: Duration,
    /// The feature gates that change how a member treats requests.
    pub gates: Gates,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            request_timeout: Duration::from_secs(7),
            tick: Duration::from_millis(100),
            election: Duration::from_secs(1),
            request_bytes_max: 1_572_864,
            memory_bytes: 1 << 30,
            quota: apply::Quota::Bytes(2 << 30),
            strict_reconfig_check: true,
            learners_max: 1,
            max_cluster_version: MaxClusterVersion::Auto,
            leader_priority: fitness::Rank::DEFAULT.priority,
            enable_v2: false,
            warning_apply: Duration::from_millis(100),
            warning_unary: Duration::from_millis(300),
            gates: Gates::default(),
        }
    }
}

/// The feature gates that a member consults while it runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Gates {
    /// `StopGRPCServiceOnDefrag`: a defragmentation is reported to the health service.
    pub stop_grpc_on_defrag: bool,
}

impl Settings {
    /// Whether the v2 API is served at a cluster version.
    pub fn serves_v2(&self, cluster: Option<Version>) -> bool {
        self.enable_v2 && apply::V2::is_supported(cluster)
    }

    /// The highest cluster version that this member accepts, given the current one.
    pub fn ceiling(&self, cluster: Option<Version>) -> Version {
        self.version_limit(cluster).ceiling(cluster)
    }

    /// `--max-cluster-version`, except that serving v2 holds the cluster at 3.5.
    pub fn version_limit(&self, cluster: Option<Version>) -> MaxClusterVersion {
        if self.serves_v2(cluster) {
            return MaxClusterVersion::At(version::V3_5);
        }
        self.max_cluster_version
    }

    /// Scales a peer timeout that suits the default election timeout of 1 s to a longer one.
    pub fn scaled(&self, timeout: Duration) -> Duration {
        timeout.mul_f64(self.election.as_secs_f64().max(1.0))
    }

    /// How long a small request to a peer may take, connecting included: etcd's dial timeout.
    pub fn peer_timeout(&self) -> Duration {
        Duration::from_secs(1) + self.election.max(Duration::from_secs(1))
    }
}

/// `--initial-cluster-state`: what a member without a WAL does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterState {
    /// Bootstrap a new cluster.
    New,
    /// Join an existing cluster.
    Existing,
}

/// The highest cluster version that this member accepts (`--max-cluster-version`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MaxClusterVersion {
    /// The version that the cluster has, and at least 3.5. A new cluster gets 3.7.
    Auto,
    /// A fixed version.
    At(Version),
}

impl MaxClusterVersion {
    /// The highest cluster version that this member accepts, given the highest that it has seen.
    #[must_use]
    pub fn ceiling(self, seen: Option<Version>) -> Version {
        // A new cluster is at the minimum until all of its members have run.
        let decided = seen.filter(|seen| *seen > version::MIN_CLUSTER);
        match (self, decided) {
            (Self::At(ceiling), _) => ceiling,
            (Self::Auto, Some(seen)) => seen.without_patch().clamp(version::V3_5, version::V3_7),
            (Self::Auto, None) => version::V3_7,
        }
    }

    /// The server version to report to peers: the newest patch release of the
    /// [`ceiling`](Self::ceiling)'s minor version, which is what tools expect.
    #[must_use]
    pub fn advertised_version(self, seen: Option<Version>) -> Version {
        match self.ceiling(seen) {
            version::V3_5 => Version::new(3, 5, 33),
            version::V3_6 => Version::new(3, 6, 14),
            _ => version::SERVER,
        }
    }
}

/// Which corruption checks are enabled.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Checks {
    /// Check before serving (feature `InitialCorruptCheck`).
    pub initial: bool,
    /// `--corrupt-check-time`.
    pub period: Option<Duration>,
    /// `--compact-hash-check-time`, with the feature `CompactHashCheck`.
    pub compaction: Option<Duration>,
}

/// How much history auto-compaction keeps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retention {
    /// Everything: auto-compaction is off.
    Off,
    /// Revisions younger than this.
    Period(Duration),
    /// This many revisions.
    Revisions(i64),
}

/// How many files a purge keeps; `None` keeps all.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Keep {
    /// WAL segments (`--max-wals`).
    pub wals: Option<usize>,
    /// Snapshot files (`--max-snapshots`).
    pub snapshots: Option<usize>,
}

/// The pause between two scrubs. Tests use a shorter one.
pub const SCRUB_INTERVAL: Duration = Duration::from_secs(600);
