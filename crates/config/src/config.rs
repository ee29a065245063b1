//! The typed configuration of a member, and the flags that are its fields. New flags go here.

use crate::declare::{FlagType, declare_config};
use crate::discovery::{self, Discovery};
use crate::flag::Kind;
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

declare_config! {
    /// The configuration of a member.
    ///
    /// Invariants after [`parse`](crate::parse): `0 < heartbeat`,
    /// `5 * heartbeat <= election <= 50 s`; no list of URLs is empty; listeners have IP addresses
    /// or `localhost`.
    pub struct Config;

    // field: type = flag(heading in the help, name, default, help text)
    flags {
        /// The human-readable name, which also identifies the member in
        /// [`initial_cluster`](Self::initial_cluster).
        name: String = flag(Member, "name", "default",
            "Member name"),
        /// The directory that contains `member/`.
        data_dir: PathBuf = flag(Member, "data-dir", "",
            "Data directory (empty = <name>.etcd)"),
        /// The WAL directory, if it is outside the data directory.
        wal_dir: Option<PathBuf> = flag(Member, "wal-dir", "",
            "Dedicated WAL directory"),
        /// The URLs to listen on for peers.
        listen_peer_urls: Vec<Url> = flag(Member, "listen-peer-urls", "http://localhost:2380",
            "Peer listeners"),
        /// The URLs to listen on for clients.
        listen_client_urls: Vec<Url> = flag(Member, "listen-client-urls", "http://localhost:2379",
            "Client listeners (gRPC and HTTP)"),
        /// The URLs to listen on for clients' plain HTTP, if that is separate from gRPC.
        listen_client_http_urls: Vec<Url> = flag(Member, "listen-client-http-urls", "",
            "HTTP-only client listeners, separate from gRPC"),
        /// Skips most ticks of the first election timeout.
        initial_election_tick_advance: bool = flag(Member, "initial-election-tick-advance", "true",
            "Skip most election ticks on boot"),
        /// Applied entries between raft snapshots.
        snapshot_count: u64 = flag(Member, "snapshot-count", "10000",
            "Applied entries between raft snapshots (0 = 10000)"),
        /// Entries kept for slow followers after a snapshot.
        snapshot_catchup_entries: u64 = flag(Member, "snapshot-catchup-entries", "5000",
            "Raft entries kept after compaction for slow followers (0 = 5000)"),
        /// The limit on the database's size.
        quota: Quota = flag(Member, "quota-backend-bytes", "0",
            "Database size quota in bytes (0 = 2GiB, negative = off)"),
        /// The most operations in one list of a transaction.
        max_txn_ops: u64 = flag(Member, "max-txn-ops", "128",
            "Maximum operations in one list of a transaction"),
        /// The maximum size of a request, in bytes.
        max_request_bytes: u64 = flag(Member, "max-request-bytes", "1572864",
            "Maximum size of a client request in bytes"),
        /// The memory that the budgets for requests and responses are sized by; 0 to detect it.
        max_memory_bytes: u64 = flag(Member, "max-memory-bytes", "0",
            "Memory that request and response budgets are sized by (0 = the cgroup's limit, or else the machine's memory; oxetcd only)"),
        /// The most concurrent streams on one client connection.
        max_concurrent_streams: u32 = flag(Member, "max-concurrent-streams", "4294967295",
            "HTTP/2 streams allowed per client connection (0 = no limit)"),
        /// Locks the process's memory. The `etcd` program applies this; an embedded server does
        /// not.
        memory_mlock: bool = flag(Member, "memory-mlock", "false",
            "Keep the process's memory out of swap; needs CAP_IPC_LOCK or an unlimited RLIMIT_MEMLOCK"),
        /// Client listeners serve the JSON gateway.
        enable_grpc_gateway: bool = flag(Member, "enable-grpc-gateway", "true",
            "Serve JSON gateway under /v3/"),

        /// Where the continuous backup is stored; empty for none. The server checks it at its start.
        backup_url: String = flag(Backup, "backup-url", "",
            "Back up continuously to file:///dir or s3://bucket/prefix"),
        /// The interval between full snapshots; zero for the default.
        backup_full_interval: Duration = flag(Backup, "backup-full-interval", "6h",
            "Interval between full snapshots (0 = 6h)"),
        /// The interval between uploads of committed entries; zero for the default.
        backup_log_interval: Duration = flag(Backup, "backup-log-interval", "5s",
            "Interval between uploads of committed entries (0 = 5s)"),
        /// How long a point stays restorable; zero for ever.
        backup_retention: Duration = flag(Backup, "backup-retention", "168h",
            "How long a point stays restorable (0 = remove nothing)"),
        /// Comma-separated age public keys; empty for no encryption.
        backup_recipient: String = flag(Backup, "backup-recipient", "",
            "Encrypt uploads to these comma-separated age public keys"),
        /// The age private keys for `restore_from_backup`.
        backup_identity_file: Option<PathBuf> = flag(Backup, "backup-identity-file", "",
            "File with the age private keys that --restore-from-backup decrypts with"),
        /// What a new cluster does if its store holds a backup.
        restore_from_backup: RestoreFromBackup = flag(Backup, "restore-from-backup", "",
            "If all initial members are empty beside a backup: restore it (auto), wait, or start empty (never)"),

        /// The URLs at which peers reach this member.
        advertise_peer_urls: Vec<Url> =
            flag(Clustering, "initial-advertise-peer-urls", "http://localhost:2380",
            "Peer URLs advertised to the cluster"),
        /// The URLs at which clients reach this member.
        advertise_client_urls: Vec<Url> =
            flag(Clustering, "advertise-client-urls", "http://localhost:2379",
            "Client URLs published to other members and clients"),
        /// Whether the member bootstraps a new cluster or joins an existing one.
        cluster_state: ClusterState = flag(Clustering, "initial-cluster-state", "new",
            "Bootstrap a cluster (new) or join one (existing)"),
        /// Seeds the cluster ID and the member IDs.
        initial_cluster_token: String = flag(Clustering, "initial-cluster-token", "etcd-cluster",
            "Token that seeds the cluster and member IDs"),
        /// Rejects membership changes that would lose the quorum.
        strict_reconfig_check: bool = flag(Clustering, "strict-reconfig-check", "true",
            "Refuse membership changes that would lose quorum"),
        /// Enables raft's pre-vote phase.
        pre_vote: bool = flag(Clustering, "pre-vote", "true",
            "Enable the raft pre-vote phase"),
        /// The highest cluster version that this member agrees to.
        max_cluster_version: MaxClusterVersion = flag(Clustering, "max-cluster-version", "auto",
            "Highest cluster version this member agrees to; auto keeps a 3.5 cluster at 3.5 (oxetcd only)"),
        /// Defragments online whenever much of the database file is free.
        auto_defrag: bool = flag(Clustering, "auto-defrag", "false",
            "Defragment online whenever much of the database file is free; never compacts"),
        /// Whether a leader with a slow disk transfers its leadership.
        slow_leader_handover: bool = flag(Clustering, "slow-leader-handover", "true",
            "Transfer the leadership while this member's disk is much slower than its followers'"),
        /// Whether a member goes out of service while its data is not the quorum's.
        enforce_agreement: bool = flag(Clustering, "enforce-agreement", "true",
            "Serve no clients while this member's data is unconfirmed or differs from the majority's"),

        /// How long a certificate generated by auto-TLS is valid.
        self_signed_cert_validity_years: u64 = flag(Security, "self-signed-cert-validity", "1",
            "Validity of self-signed certificates in years"),
        /// The token type with its options. If it is empty, no user can log in.
        auth_token: String = flag(Security, "auth-token", "simple",
            "Auth token type and options (simple or jwt,...)"),

        /// Additional URLs that serve metrics and health.
        listen_metrics_urls: Vec<Url> = flag(Observing, "listen-metrics-urls", "",
            "Extra listeners for metrics and health"),
        /// Client listeners serve the console.
        enable_ui: bool = flag(Observing, "enable-ui", "false",
            "Serve a read-only web console at /ui/ on client URLs"),
        /// An apply or read that takes longer than this logs a warning.
        warning_apply_duration: Duration = flag(Observing, "warning-apply-duration", "100ms",
            "Log applies slower than this"),

        /// Rewrites the membership to contain only this member.
        force_new_cluster: bool = flag(Tuning, "force-new-cluster", "false",
            "Force a new cluster with this member as its only member"),
        /// Skips every fsync, so a crash can lose data.
        unsafe_no_fsync: bool = flag(Tuning, "unsafe-no-fsync", "false",
            "Skip fsync calls"),

        /// Serve the v2 API, which holds the cluster version at 3.5.
        enable_v2: bool = flag(Legacy, "enable-v2", "false",
            "Serve the v2 client API; holds the cluster version at 3.5"),
    }

    // Computed from the flags in `table/`.
    derived(
        settings,
        logging: Logging,
        feature_gates: FeatureGates,
        auto_compaction: Option<AutoCompaction>
    ) {
        /// `name=url` pairs, given or derived from the defaults. Used only at the member's first
        /// start.
        initial_cluster: String = discovery::initial_cluster(settings),
        /// If set, it provides the initial cluster, and `initial_cluster` is empty.
        discovery: Option<Discovery> = Discovery::from_settings(settings),
        /// If set, a member without a WAL adds itself to a cluster.
        join: Option<crate::Join> = crate::Join::from_settings(settings),
        /// The settings for running as a v2 proxy instead of a member.
        proxy: Proxy = Proxy::from_settings(settings),
        /// The most learners that the cluster may have.
        max_learners: usize = usize::try_from(settings.int("max-learners")).unwrap_or(0),
        /// The heartbeat interval, which is one raft tick.
        heartbeat: Duration = settings.millis("heartbeat-interval"),
        /// The election timeout: how long a follower waits for its leader before it campaigns.
        election: Duration = settings.millis("election-timeout"),
        /// The intervals of the periodic checks.
        check_intervals: CheckIntervals = CheckIntervals::from_settings(settings),
        /// The read timeout of a stream from a peer.
        raft_read_timeout: Duration = settings.at_least("raft-read-timeout", RAFT_TIMEOUT_MIN),
        /// The write timeout of a stream to a peer.
        raft_write_timeout: Duration = settings.at_least("raft-write-timeout", RAFT_TIMEOUT_MIN),
        /// WAL files kept; `None` keeps all.
        max_wals: Option<u64> = unless_zero(settings.uint("max-wals")),
        /// Snapshot files kept; `None` keeps all.
        max_snapshots: Option<u64> = unless_zero(settings.uint("max-snapshots")),
        /// The batch sizes and intervals of database commits and compaction.
        batching: Batching = Batching::from_settings(settings),
        /// The database is defragmented at startup if that frees at least this many bytes; `None`
        /// disables this.
        bootstrap_defrag: Option<u64> =
            megabytes(settings.uint("bootstrap-defrag-threshold-megabytes")),
        /// The keep-alive pings on client connections.
        client_pings: Pings = Pings::from_settings(settings),
        /// The shortest interval between a client's pings.
        ping_min_time: Duration = ping_min_time(settings),
        /// The options of TCP listeners.
        sockets: SocketOptions = SocketOptions::from_settings(settings),
        /// The automatic compaction policy; `None` disables it.
        auto_compaction: Option<AutoCompaction> = auto_compaction,
        /// The interval between progress notifications, for watches that request them.
        watch_progress_notify_interval: Duration = progress_interval(settings),
        /// TLS for the client and metrics listeners.
        client_tls: Tls = Tls::for_clients(settings),
        /// TLS for the peer listeners and for dialling peers.
        peer_tls: Tls = Tls::for_peers(settings),
        /// The origins allowed for cross-origin requests; `*` allows all.
        cors: Vec<String> = settings.texts("cors"),
        /// The `Host` headers allowed on plain-text HTTP; `*` allows all.
        host_whitelist: Vec<String> = settings.texts("host-whitelist"),
        /// How long a simple token stays valid.
        auth_token_ttl: Duration = Duration::from_secs(settings.uint("auth-token-ttl")),
        /// bcrypt's cost, 4 to 31.
        bcrypt_cost: u32 = bcrypt_cost(settings.uint("bcrypt-cost")).unwrap_or(BCRYPT_COST_DEFAULT),
        /// A unary call that takes longer than this logs a warning.
        warning_unary_request_duration: Duration = slow_call_duration(settings),
        /// Enables per-method latency histograms.
        extensive_metrics: bool = settings.text("metrics") == "extensive",
        /// The log level, format and outputs.
        logging: Logging = logging,
        /// Profiling and tracing.
        diagnostics: telemetry::Diagnostics = crate::logging::diagnostics(settings),
        /// Set if the configuration was read from a file.
        file: Option<crate::ConfigFile> = None,
        /// The state of the feature gates.
        feature_gates: FeatureGates = feature_gates,
    }
}

/// Whether the member bootstraps a new cluster or joins an existing one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterState {
    /// The members of `--initial-cluster` bootstrap the cluster together.
    New,
    /// The member joins a cluster to which it was already added.
    Existing,
}

impl FlagType for ClusterState {
    const KIND: Kind = Kind::Choice(&["new", "existing"]);

    fn read(settings: Settings<'_>, name: &str) -> Self {
        if settings.text(name) == "existing" { Self::Existing } else { Self::New }
    }
}

/// What a new cluster does if the store of `--backup-url` holds a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RestoreFromBackup {
    /// Starts empty, and reports that as an error.
    Unset,
    /// Restores the newest point.
    Auto,
    /// Waits for the operator.
    Wait,
    /// Starts empty.
    Never,
}

impl FlagType for RestoreFromBackup {
    const KIND: Kind = Kind::Choice(&["auto", "wait", "never"]);

    fn read(settings: Settings<'_>, name: &str) -> Self {
        match &*settings.text(name) {
            "auto" => Self::Auto,
            "wait" => Self::Wait,
            "never" => Self::Never,
            _ => Self::Unset,
        }
    }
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

impl FlagType for MaxClusterVersion {
    const KIND: Kind = Kind::Choice(&["auto", "3.5", "3.6", "3.7"]);

    fn read(settings: Settings<'_>, name: &str) -> Self {
        match settings.text(name).as_str() {
            "3.5" => Self::V3_5,
            "3.6" => Self::V3_6,
            "3.7" => Self::V3_7,
            _ => Self::Auto,
        }
    }
}

/// The limit on the database's size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Quota {
    /// At most this many bytes.
    Bytes(u64),
    /// No limit.
    Unlimited,
}

impl FlagType for Quota {
    const KIND: Kind = Kind::Int;

    fn read(settings: Settings<'_>, name: &str) -> Self {
        match u64::try_from(settings.int(name)) {
            Ok(0) => Self::Bytes(QUOTA_DEFAULT_BYTES),
            Ok(bytes) => Self::Bytes(bytes),
            Err(_) => Self::Unlimited,
        }
    }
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
