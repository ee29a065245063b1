//! The typed configuration of a member.

use crate::discovery::{self, Discovery};
use crate::gates::FeatureGates;
use crate::logging::Logging;
use crate::pacing::{Batching, CheckIntervals};
use crate::proxy::Proxy;
use crate::security::Tls;
use crate::settings::Settings;
use membership::Url;
use std::path::PathBuf;
use std::time::Duration;

/// The default of `--name`.
pub const DEFAULT_NAME: &str = "default";

/// The minimum of `--raft-read-timeout` and `--raft-write-timeout`; smaller values are raised to
/// it.
pub const RAFT_TIMEOUT_MIN: Duration = Duration::from_secs(5);

/// The value used if `--warning-unary-request-duration` is zero.
const WARNING_UNARY_DEFAULT: Duration = Duration::from_millis(300);

/// The default quota: 2 GiB.
pub const QUOTA_DEFAULT_BYTES: u64 = 2 * 1024 * 1024 * 1024;

/// The configuration of a member.
///
/// Invariants after [`parse`](crate::parse): `0 < heartbeat`, `5 * heartbeat <= election <= 50 s`;
/// no list of URLs is empty; listeners have IP addresses or `localhost`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Config {
    /// The human-readable name, which also identifies the member in
    /// [`initial_cluster`](Self::initial_cluster).
    pub name: String,
    /// The directory that contains `member/`.
    pub data_dir: PathBuf,
    /// The WAL directory, if it is outside the data directory.
    pub wal_dir: Option<PathBuf>,

    /// The URLs to listen on for peers.
    pub listen_peer_urls: Vec<Url>,
    /// The URLs to listen on for clients.
    pub listen_client_urls: Vec<Url>,
    /// The URLs to listen on for clients' plain HTTP, if that is separate from gRPC.
    pub listen_client_http_urls: Vec<Url>,
    /// Additional URLs that serve metrics and health.
    pub listen_metrics_urls: Vec<Url>,
    /// The URLs at which peers reach this member.
    pub advertise_peer_urls: Vec<Url>,
    /// The URLs at which clients reach this member.
    pub advertise_client_urls: Vec<Url>,

    /// `name=url` pairs, given or derived from the defaults. Used only at the member's first start.
    pub initial_cluster: String,
    /// If set, it provides the initial cluster, and `initial_cluster` is empty.
    pub discovery: Option<Discovery>,
    /// The settings for running as a v2 proxy instead of a member.
    pub proxy: Proxy,
    /// Whether the member bootstraps a new cluster or joins an existing one.
    pub cluster_state: ClusterState,
    /// Seeds the cluster ID and the member IDs.
    pub initial_cluster_token: String,
    /// Skips most ticks of the first election timeout.
    pub initial_election_tick_advance: bool,
    /// Rejects membership changes that would lose the quorum.
    pub strict_reconfig_check: bool,
    /// The most learners that the cluster may have.
    pub max_learners: usize,
    /// Enables raft's pre-vote phase.
    pub pre_vote: bool,
    /// The highest cluster version that this member agrees to.
    pub max_cluster_version: MaxClusterVersion,
    /// Serve the v2 API, which holds the cluster version at 3.5.
    pub enable_v2: bool,

    /// The heartbeat interval, which is one raft tick.
    pub heartbeat: Duration,
    /// The election timeout: how long a follower waits for its leader before it campaigns.
    pub election: Duration,

    /// Rewrites the membership to contain only this member.
    pub force_new_cluster: bool,
    /// The intervals of the periodic checks.
    pub check_intervals: CheckIntervals,
    /// The read timeout of a stream from a peer.
    pub raft_read_timeout: Duration,
    /// The write timeout of a stream to a peer.
    pub raft_write_timeout: Duration,

    /// Applied entries between raft snapshots.
    pub snapshot_count: u64,
    /// Entries kept for slow followers after a snapshot.
    pub snapshot_catchup_entries: u64,
    /// WAL files kept; `None` keeps all.
    pub max_wals: Option<u64>,
    /// Snapshot files kept; `None` keeps all.
    pub max_snapshots: Option<u64>,

    /// The limit on the database's size.
    pub quota: Quota,
    /// The batch sizes and intervals of database commits and compaction.
    pub batching: Batching,
    /// The database is defragmented at startup if that frees at least this many bytes; `None`
    /// disables this.
    pub bootstrap_defrag: Option<u64>,
    /// Defragments online whenever much of the database file is free.
    pub auto_defrag: bool,
    /// Skips every fsync, so a crash can lose data.
    pub unsafe_no_fsync: bool,

    /// The most operations in one list of a transaction.
    pub max_txn_ops: u64,
    /// The maximum size of a request, in bytes.
    pub max_request_bytes: u64,
    /// The most concurrent streams on one client connection.
    pub max_concurrent_streams: u32,
    /// The keep-alive pings on client connections.
    pub client_pings: Pings,
    /// The shortest interval between a client's pings.
    pub ping_min_time: Duration,
    /// The options of TCP listeners.
    pub sockets: SocketOptions,
    /// Locks the process's memory. The `etcd` program applies this; an embedded server does not.
    pub memory_mlock: bool,

    /// The automatic compaction policy; `None` disables it.
    pub auto_compaction: Option<AutoCompaction>,
    /// The interval between progress notifications, for watches that request them.
    pub watch_progress_notify_interval: Duration,

    /// TLS for the client and metrics listeners.
    pub client_tls: Tls,
    /// TLS for the peer listeners and for dialling peers.
    pub peer_tls: Tls,
    /// How long a certificate generated by auto-TLS is valid.
    pub self_signed_cert_validity_years: u64,
    /// Client listeners serve the JSON gateway.
    pub enable_grpc_gateway: bool,
    /// Client listeners serve the console.
    pub enable_ui: bool,
    /// The origins allowed for cross-origin requests; `*` allows all.
    pub cors: Vec<String>,
    /// The `Host` headers allowed on plain-text HTTP; `*` allows all.
    pub host_whitelist: Vec<String>,

    /// The token type with its options. If it is empty, no user can log in.
    pub auth_token: String,
    /// How long a simple token stays valid.
    pub auth_token_ttl: Duration,
    /// bcrypt's cost, 4 to 31.
    pub bcrypt_cost: u32,

    /// An apply or read that takes longer than this logs a warning.
    pub warning_apply_duration: Duration,
    /// A unary call that takes longer than this logs a warning.
    pub warning_unary_request_duration: Duration,
    /// Enables per-method latency histograms.
    pub extensive_metrics: bool,
    /// The log level, format and outputs.
    pub logging: Logging,
    /// Profiling and tracing.
    pub diagnostics: telemetry::Diagnostics,
    /// The state of the feature gates.
    pub feature_gates: FeatureGates,
}

/// Whether the member bootstraps a new cluster or joins an existing one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterState {
    /// The members of `--initial-cluster` bootstrap the cluster together.
    New,
    /// The member joins a cluster to which it was already added.
    Existing,
}

/// The highest cluster version that a member agrees to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MaxClusterVersion {
    /// 3.7, unless the cluster is already running at 3.5 or below.
    Auto,
    /// 3.5.
    V3_5,
    /// 3.6.
    V3_6,
    /// 3.7.
    V3_7,
}

/// The limit on the database's size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Quota {
    /// At most this many bytes.
    Bytes(u64),
    /// No limit.
    Unlimited,
}

/// The options of TCP listeners.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SocketOptions {
    /// `SO_REUSEADDR` was requested. As in Go, listeners set it in any case.
    pub reuse_address: bool,
    /// Listeners set `SO_REUSEPORT`.
    pub reuse_port: bool,
}

impl SocketOptions {
    fn from_settings(settings: Settings<'_>) -> Self {
        Self {
            reuse_address: settings.bool("socket-reuse-address"),
            reuse_port: settings.bool("socket-reuse-port"),
        }
    }
}

/// As in Go, a value that is not positive means grpc-go's default.
fn ping_min_time(settings: Settings<'_>) -> Duration {
    let given = settings.duration_or_zero("grpc-keepalive-min-time");
    if given.is_zero() { Duration::from_mins(5) } else { given }
}

fn slow_call_duration(settings: Settings<'_>) -> Duration {
    settings.duration_or("warning-unary-request-duration", WARNING_UNARY_DEFAULT)
}

fn progress_interval(settings: Settings<'_>) -> Duration {
    settings.duration_or("watch-progress-notify-interval", Duration::from_mins(10))
}

/// The keep-alive pings of an HTTP/2 connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Pings {
    /// The idle time before a ping is sent.
    pub interval: Duration,
    /// How long to wait for the acknowledgement.
    pub timeout: Duration,
}

impl Pings {
    /// As in Go, the flags apply only if both are positive, and the interval is at least one
    /// second.
    fn from_settings(settings: Settings<'_>) -> Self {
        let interval = settings.duration_or_zero("grpc-keepalive-interval");
        let timeout = settings.duration_or_zero("grpc-keepalive-timeout");
        if interval.is_zero() || timeout.is_zero() {
            return Self::default();
        }
        Self { interval: interval.max(Duration::from_secs(1)), timeout }
    }
}

impl Default for Pings {
    fn default() -> Self {
        Self { interval: Duration::from_secs(7200), timeout: Duration::from_secs(20) }
    }
}

/// The automatic compaction policy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AutoCompaction {
    /// Compacts revisions older than this.
    Periodic(Duration),
    /// Keeps this many of the newest revisions.
    Revision(i64),
}

impl Config {
    /// Builds the configuration from flags that [`crate::validate`] has accepted.
    pub(crate) fn from_settings(
        settings: Settings<'_>,
        logging: Logging,
        feature_gates: FeatureGates,
        auto_compaction: Option<AutoCompaction>,
    ) -> Self {
        Self {
            name: settings.text("name"),
            data_dir: PathBuf::from(settings.text("data-dir")),
            wal_dir: settings.path("wal-dir"),
            listen_peer_urls: settings.urls("listen-peer-urls"),
            listen_client_urls: settings.urls("listen-client-urls"),
            listen_client_http_urls: settings.urls("listen-client-http-urls"),
            listen_metrics_urls: settings.urls("listen-metrics-urls"),
            advertise_peer_urls: settings.urls("initial-advertise-peer-urls"),
            advertise_client_urls: settings.urls("advertise-client-urls"),
            initial_cluster: discovery::initial_cluster(settings),
            discovery: Discovery::from_settings(settings),
            proxy: Proxy::from_settings(settings),
            cluster_state: cluster_state(&settings.text("initial-cluster-state")),
            initial_cluster_token: settings.text("initial-cluster-token"),
            initial_election_tick_advance: settings.bool("initial-election-tick-advance"),
            strict_reconfig_check: settings.bool("strict-reconfig-check"),
            max_learners: usize::try_from(settings.int("max-learners")).unwrap_or(0),
            pre_vote: settings.bool("pre-vote"),
            max_cluster_version: max_cluster_version(&settings.text("max-cluster-version")),
            enable_v2: settings.bool("enable-v2"),
            force_new_cluster: settings.bool("force-new-cluster"),
            check_intervals: CheckIntervals::from_settings(settings),
            raft_read_timeout: settings.at_least("raft-read-timeout", RAFT_TIMEOUT_MIN),
            raft_write_timeout: settings.at_least("raft-write-timeout", RAFT_TIMEOUT_MIN),
            heartbeat: settings.millis("heartbeat-interval"),
            election: settings.millis("election-timeout"),
            snapshot_count: settings.uint("snapshot-count"),
            snapshot_catchup_entries: settings.uint("snapshot-catchup-entries"),
            max_wals: unless_zero(settings.uint("max-wals")),
            max_snapshots: unless_zero(settings.uint("max-snapshots")),
            quota: quota(settings.int("quota-backend-bytes")),
            batching: Batching::from_settings(settings),
            bootstrap_defrag: megabytes(settings.uint("bootstrap-defrag-threshold-megabytes")),
            auto_defrag: settings.bool("auto-defrag"),
            unsafe_no_fsync: settings.bool("unsafe-no-fsync"),
            max_txn_ops: settings.uint("max-txn-ops"),
            max_request_bytes: settings.uint("max-request-bytes"),
            max_concurrent_streams: settings.uint32("max-concurrent-streams"),
            client_pings: Pings::from_settings(settings),
            ping_min_time: ping_min_time(settings),
            sockets: SocketOptions::from_settings(settings),
            memory_mlock: settings.bool("memory-mlock"),
            auto_compaction,
            watch_progress_notify_interval: progress_interval(settings),
            client_tls: Tls::for_clients(settings),
            peer_tls: Tls::for_peers(settings),
            self_signed_cert_validity_years: settings.uint("self-signed-cert-validity"),
            enable_grpc_gateway: settings.bool("enable-grpc-gateway"),
            enable_ui: settings.bool("enable-ui"),
            cors: settings.texts("cors"),
            host_whitelist: settings.texts("host-whitelist"),
            auth_token: settings.text("auth-token"),
            auth_token_ttl: Duration::from_secs(settings.uint("auth-token-ttl")),
            bcrypt_cost: bcrypt_cost(settings.uint("bcrypt-cost")).unwrap_or(BCRYPT_COST_DEFAULT),
            warning_apply_duration: settings.duration_or_zero("warning-apply-duration"),
            warning_unary_request_duration: slow_call_duration(settings),
            extensive_metrics: settings.text("metrics") == "extensive",
            logging,
            diagnostics: crate::logging::diagnostics(settings),
            feature_gates,
        }
    }

    /// Ticks in an election timeout.
    #[must_use]
    pub fn election_ticks(&self) -> u64 {
        (self.election.as_millis() / self.heartbeat.as_millis()) as u64
    }

    /// The request timeout: 5 s for the work, plus two election timeouts.
    #[must_use]
    pub fn request_timeout(&self) -> Duration {
        let ticks = u32::try_from(self.election_ticks()).unwrap_or(u32::MAX);
        Duration::from_secs(5) + 2 * ticks * self.heartbeat
    }

    /// `<data-dir>/member`.
    #[must_use]
    pub fn member_dir(&self) -> PathBuf {
        self.data_dir.join("member")
    }

    /// The WAL directory.
    #[must_use]
    pub fn wal_path(&self) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| self.member_dir().join("wal"))
    }

    /// The directory of the snapshots and the database file.
    #[must_use]
    pub fn snap_dir(&self) -> PathBuf {
        self.member_dir().join("snap")
    }

    /// The database file.
    #[must_use]
    pub fn backend_path(&self) -> PathBuf {
        self.snap_dir().join("db")
    }
}

const BCRYPT_COST_DEFAULT: u32 = 10;

/// The cost, if it is in bcrypt's range.
pub fn bcrypt_cost(cost: u64) -> Option<u32> {
    u32::try_from(cost).ok().filter(|cost| (4..=31).contains(cost))
}

fn cluster_state(text: &str) -> ClusterState {
    if text == "existing" { ClusterState::Existing } else { ClusterState::New }
}

fn max_cluster_version(text: &str) -> MaxClusterVersion {
    match text {
        "3.5" => MaxClusterVersion::V3_5,
        "3.6" => MaxClusterVersion::V3_6,
        "3.7" => MaxClusterVersion::V3_7,
        _ => MaxClusterVersion::Auto,
    }
}

fn quota(bytes: i64) -> Quota {
    match u64::try_from(bytes) {
        Ok(0) => Quota::Bytes(QUOTA_DEFAULT_BYTES),
        Ok(bytes) => Quota::Bytes(bytes),
        Err(_) => Quota::Unlimited,
    }
}

/// Converts mebibytes to bytes; `None` for zero.
fn megabytes(count: u64) -> Option<u64> {
    unless_zero(count.saturating_mul(1 << 20))
}

fn unless_zero(count: u64) -> Option<u64> {
    (count != 0).then_some(count)
}

/// A limit for which zero means `default`. A negative limit is reached immediately, so it
/// becomes 1.
pub(crate) fn limit_or(limit: i64, default: u64) -> u64 {
    match limit {
        0 => default,
        limit => limit.max(1).unsigned_abs(),
    }
}
