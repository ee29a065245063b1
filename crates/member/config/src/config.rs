//! The typed configuration of a member, and every flag that has a value of its own.

use crate::declare::declare_config;
use crate::discovery::{self, Discovery, Fallback};
use crate::flag::{Flag, FlagType, Kind, Millis, Origins, Period, Set, Size, V2Stages, choices};
use crate::gates::FeatureGates;
use crate::logging::Logging;
use crate::pacing::{Batching, CheckIntervals};
use crate::proxy::{Proxy, ProxyMode};
use crate::security::Tls;
use go_format::GoDuration;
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

    // field: type [as syntax] = flag(heading in the help, name, default, help text)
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
        /// The directory that the `etcd` program changes to. An embedded server ignores it.
        work_dir: Option<PathBuf> = flag(Member, "work-dir", "",
            "Directory that relative paths start from; in a configuration file, relative to that file (oxetcd only)"),
        /// The URLs to listen on for peers.
        listen_peer_urls: Vec<Url> = flag(Member, "listen-peer-urls", "http://localhost:2380",
            "Peer listeners"),
        /// The URLs to listen on for clients.
        listen_client_urls: Vec<Url> = flag(Member, "listen-client-urls", "http://localhost:2379",
            "Client listeners (gRPC and HTTP)"),
        /// The URLs to listen on for clients' plain HTTP, if that is separate from gRPC.
        listen_client_http_urls: Vec<Url> = flag(Member, "listen-client-http-urls", "",
            "HTTP-only client listeners, separate from gRPC"),
        /// The election timeout: how long a follower waits for its leader before it campaigns.
        election: Duration as Millis = flag(Member, "election-timeout", "1000",
            "Election timeout in ms; >=5x heartbeat, max 50000"),
        /// The heartbeat interval, which is one raft tick.
        heartbeat: Duration as Millis = flag(Member, "heartbeat-interval", "100",
            "Heartbeat interval (one raft tick) in ms"),
        /// Snapshot files kept; `None` keeps all.
        max_snapshots: Option<u64> = flag(Member, "max-snapshots", "5",
            "Snapshot files kept (deprecated)"),
        /// WAL files kept; `None` keeps all.
        max_wals: Option<u64> = flag(Member, "max-wals", "5",
            "WAL files kept; 0 unlimited"),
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
        /// The file with the quotas of key prefixes.
        quota_file: Option<PathBuf> = flag(Member, "quota-file", "",
            "YAML list of quotas on the bytes, keys and write rate of key prefixes; reloaded when it changes (oxetcd only)"),
        /// The most operations in one list of a transaction.
        max_txn_ops: u64 = flag(Member, "max-txn-ops", "128",
            "Maximum operations in one list of a transaction"),
        /// The maximum size of a request, in bytes.
        max_request_bytes: u64 = flag(Member, "max-request-bytes", "1572864",
            "Maximum size of a client request in bytes"),
        /// The memory that the budgets for requests and responses are sized by; 0 to detect it.
        max_memory_bytes: u64 as Size = flag(Member, "max-memory-bytes", "0",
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
            "Back up continuously to file:///dir or s3://bucket/prefix (oxetcd only)"),
        /// Comma-separated age public keys; empty for no encryption.
        backup_recipient: String = flag(Backup, "backup-recipient", "",
            "Encrypt uploads to these comma-separated age public keys (oxetcd only)", protects Backup),
        /// The age private keys for `restore_from_backup`.
        backup_identity_file: Option<PathBuf> = flag(Backup, "backup-identity-file", "",
            "File with the age private keys that --restore-from-backup decrypts with (oxetcd only)"),
        /// What a new cluster does if its store holds a backup.
        restore_from_backup: RestoreFromBackup = flag(Backup, "restore-from-backup", "",
            "If all initial members are empty beside a backup: restore it (auto), start empty (never), or wait, as when it is not set (oxetcd only)"),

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
        /// The operator's word that a member without data has never run.
        allow_empty_start: bool = flag(Clustering, "allow-empty-start", "false",
            "Start a member without data although its peers are silent, or another cluster claims it. Set it for one start only (oxetcd only)"),
        /// Enables raft's pre-vote phase.
        pre_vote: bool = flag(Clustering, "pre-vote", "true",
            "Enable the raft pre-vote phase"),
        /// The highest cluster version that this member agrees to.
        max_cluster_version: MaxClusterVersion = flag(Clustering, "max-cluster-version", "auto",
            "Highest cluster version this member agrees to; auto keeps the stored one (oxetcd only)"),
        /// Defragments online whenever much of the database file is free.
        auto_defrag: bool = flag(Clustering, "auto-defrag", "false",
            "Defragment online whenever much of the database file is free; never compacts (oxetcd only)"),
        /// A leader hands over to a healthy voter with a higher priority.
        leader_priority: u32 = flag(Clustering, "leader-priority", "1",
            "A leader hands over to a healthy voter with a higher priority; Go members have 1 (oxetcd only)"),
        /// Whether a leader with a slow disk transfers its leadership.
        slow_leader_handover: bool = flag(Clustering, "slow-leader-handover", "true",
            "Transfer the leadership while this member's disk is much slower than its followers' (oxetcd only)"),
        /// Whether a member goes out of service while its data is not the quorum's.
        enforce_agreement: bool = flag(Clustering, "enforce-agreement", "true",
            "Serve no clients while this member's data is unconfirmed or differs from the majority's, or no majority agrees (oxetcd only)"),

        /// How long a certificate generated by auto-TLS is valid.
        self_signed_cert_validity_years: u64 = flag(Security, "self-signed-cert-validity", "1",
            "Validity of self-signed certificates in years"),
        /// The origins allowed for cross-origin requests; `*` allows all.
        cors: Vec<String> as Origins = flag(Security, "cors", "",
            "Origins whose web pages may use the JSON gateway and the v2 API; * for all"),
        /// The `Host` headers allowed on plain-text HTTP; `*` allows all.
        host_whitelist: Vec<String> as Set = flag(Security, "host-whitelist", "*",
            "Host header values allowed on plain HTTP"),
        /// The token type with its options. If it is empty, no user can log in.
        auth_token: String = flag(Security, "auth-token", "simple",
            "Auth token type and options (simple or jwt,...)"),

        /// Additional URLs that serve metrics and health.
        listen_metrics_urls: Vec<Url> = flag(Observing, "listen-metrics-urls", "",
            "Extra listeners for metrics and health"),
        /// Client listeners serve the console.
        enable_ui: bool = flag(Observing, "enable-ui", "false",
            "Serve a read-only web console at /ui/ on client URLs (oxetcd only)"),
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

    // Flags that are not fields of `Config`, because they are combined or checked first.
    inputs {
        force_new_cluster_bump_amount: u64 = flag(Tuning, "force-new-cluster-bump-amount", "0", "With --force-new-cluster, raise the revision by this amount and mark it compacted; if not set, by 1000000000 when other voters are removed (oxetcd only)"),
        backend_batch_interval: Option<Duration> = flag(Member, "backend-batch-interval", "0s", "Maximum time before the backend commits (0 = 5s for keys and leases, otherwise 100ms)"),
        backend_batch_limit: i64 = flag(Member, "backend-batch-limit", "0", "Maximum operations per backend commit (0 = 10000)"),
        grpc_keepalive_interval: Duration = flag(Member, "grpc-keepalive-interval", "2h0m0s", "Interval between keepalive pings to clients, at least 1s (0 = 2h)"),
        grpc_keepalive_min_time: Duration = flag(Member, "grpc-keepalive-min-time", "5s", "Minimum interval between a client's pings; a client that keeps breaking it is disconnected (0 = 5m)"),
        grpc_keepalive_timeout: Duration = flag(Member, "grpc-keepalive-timeout", "20s", "Timeout for a keepalive ping before the connection is closed (0 = 20s)"),
        raft_read_timeout: Duration = flag(Member, "raft-read-timeout", "5s", "Peer connection read timeout, at least 5s"),
        raft_write_timeout: Duration = flag(Member, "raft-write-timeout", "5s", "Peer connection write timeout, at least 5s"),
        socket_reuse_address: bool = flag(Member, "socket-reuse-address", "false", "Set SO_REUSEADDR on listeners; as in Go, it is set without this flag too"),
        socket_reuse_port: bool = flag(Member, "socket-reuse-port", "false", "Set SO_REUSEPORT on listeners, so that other processes can bind their ports"),

        auto_compaction_mode: String = flag(Clustering, "auto-compaction-mode", "periodic", "Unit of --auto-compaction-retention: periodic or revision"),
        auto_compaction_retention: String = flag(Clustering, "auto-compaction-retention", "0", "History kept by auto compaction; 0 turns it off"),
        discovery_cacert: Option<PathBuf> = flag(Clustering, "discovery-cacert", "", "CA for v3 discovery endpoints"),
        discovery_cert: Option<PathBuf> = flag(Clustering, "discovery-cert", "", "Client certificate for v3 discovery"),
        discovery_dial_timeout: Option<Duration> = flag(Clustering, "discovery-dial-timeout", "2s", "Dial timeout for v3 discovery"),
        discovery_endpoints: Vec<String> as Set = flag(Clustering, "discovery-endpoints", "", "V3 discovery gRPC endpoints"),
        discovery_fallback: Fallback = flag(Clustering, "discovery-fallback", "proxy", "What to do when the cluster of --discovery is full"),
        discovery_insecure_skip_tls_verify: bool = flag(Clustering, "discovery-insecure-skip-tls-verify", "false", "Do not verify v3 discovery server certificate"),
        discovery_insecure_transport: bool = flag(Clustering, "discovery-insecure-transport", "true", "Plain-text v3 discovery"),
        discovery_keepalive_time: Option<Duration> = flag(Clustering, "discovery-keepalive-time", "2s", "Keepalive ping interval for v3 discovery"),
        discovery_keepalive_timeout: Option<Duration> = flag(Clustering, "discovery-keepalive-timeout", "6s", "Keepalive timeout for v3 discovery"),
        discovery_key: Option<PathBuf> = flag(Clustering, "discovery-key", "", "Client key for v3 discovery"),
        discovery_password: String = flag(Clustering, "discovery-password", "", "Password for v3 discovery"),
        discovery_request_timeout: Option<Duration> = flag(Clustering, "discovery-request-timeout", "5s", "Request timeout for v3 discovery"),
        discovery_srv: String = flag(Clustering, "discovery-srv", "", "DNS domain holding SRV records of cluster"),
        discovery_srv_name: String = flag(Clustering, "discovery-srv-name", "", "Suffix of SRV service name"),
        discovery_token: String = flag(Clustering, "discovery-token", "", "Cluster token for v3 discovery"),
        discovery_user: String = flag(Clustering, "discovery-user", "", "User[:password] for v3 discovery"),
        initial_cluster: String = flag(Clustering, "initial-cluster", "default=http://localhost:2380", "Initial members for bootstrap, as name=peerURL pairs"),
        join: Vec<Url> = flag(Clustering, "join", "", "Client URLs of a cluster that this member adds itself to if it has no data (oxetcd only)"),
        join_as_learner: bool = flag(Clustering, "join-as-learner", "false", "Stay a learner after --join (oxetcd only)"),
        join_cacert: Option<PathBuf> = flag(Clustering, "join-cacert", "", "CA for the URLs of --join (oxetcd only)"),
        join_cert: Option<PathBuf> = flag(Clustering, "join-cert", "", "Client certificate for --join (oxetcd only)"),
        join_key: Option<PathBuf> = flag(Clustering, "join-key", "", "Client key for --join (oxetcd only)"),
        join_password_file: Option<PathBuf> = flag(Clustering, "join-password-file", "", "File with the password of --join-user (oxetcd only)"),
        join_user: String = flag(Clustering, "join-user", "", "User with the root role for --join (oxetcd only)"),
        max_learners: i64 = flag(Clustering, "max-learners", "1", "Maximum number of learners in the cluster"),

        auth_token_ttl: u64 = flag(Security, "auth-token-ttl", "300", "Seconds a simple token stays valid"),
        auto_tls: bool = flag(Security, "auto-tls", "false", "Serve clients with self-signed certificates"),
        bcrypt_cost: u64 = flag(Security, "bcrypt-cost", "10", "Password hashing cost, 4 to 31"),
        cert_file: Option<PathBuf> = flag(Security, "cert-file", "", "Client listener certificate"),
        cipher_suites: Vec<String> = flag(Security, "cipher-suites", "", "Allowed TLS cipher names, Go naming"),
        client_cert_allowed_cn: Vec<String> = flag(Security, "client-cert-allowed-cn", "", "Accepted common names in client certificates; Go has only the configuration file's key (oxetcd only)", protects Clients),
        client_cert_allowed_hostname: Vec<String> = flag(Security, "client-cert-allowed-hostname", "", "Accepted SAN hosts in client certificates", protects Clients),
        client_cert_auth: bool = flag(Security, "client-cert-auth", "false", "Require verified client certificates", protects Clients),
        client_cert_file: Option<PathBuf> = flag(Security, "client-cert-file", "", "Certificate that the console presents to other members, instead of --cert-file"),
        client_crl_file: Option<PathBuf> = flag(Security, "client-crl-file", "", "Revocation list for client certificates", protects Clients),
        client_key_file: Option<PathBuf> = flag(Security, "client-key-file", "", "Key of --client-cert-file"),
        key_file: Option<PathBuf> = flag(Security, "key-file", "", "Client listener key"),
        peer_auto_tls: bool = flag(Security, "peer-auto-tls", "false", "Peer TLS with self-signed certificates"),
        peer_cert_allowed_cn: Vec<String> = flag(Security, "peer-cert-allowed-cn", "", "Accepted peer certificate common names", protects Peers),
        peer_cert_allowed_hostname: Vec<String> = flag(Security, "peer-cert-allowed-hostname", "", "Accepted peer certificate SAN hosts", protects Peers),
        peer_cert_file: Option<PathBuf> = flag(Security, "peer-cert-file", "", "Peer listener certificate"),
        peer_client_cert_auth: bool = flag(Security, "peer-client-cert-auth", "false", "Require verified peer certificates", protects Peers),
        peer_client_cert_file: Option<PathBuf> = flag(Security, "peer-client-cert-file", "", "Certificate used when dialing peers"),
        peer_client_key_file: Option<PathBuf> = flag(Security, "peer-client-key-file", "", "Key used when dialing peers"),
        peer_crl_file: Option<PathBuf> = flag(Security, "peer-crl-file", "", "Revocation list for peer certificates", protects Peers),
        peer_key_file: Option<PathBuf> = flag(Security, "peer-key-file", "", "Peer listener key"),
        peer_skip_client_san_verification: bool = flag(Security, "peer-skip-client-san-verification", "false", "Skip SAN check of connecting peers"),
        peer_trusted_ca_file: Option<PathBuf> = flag(Security, "peer-trusted-ca-file", "", "CA for peer certificates", protects Peers),
        tls_max_version: String = flag(Security, "tls-max-version", "", "Highest TLS version: TLS1.2 or TLS1.3"),
        tls_min_version: String = flag(Security, "tls-min-version", "TLS1.2", "Lowest TLS version: TLS1.2 or TLS1.3"),
        trusted_ca_file: Option<PathBuf> = flag(Security, "trusted-ca-file", "", "CA for client certificates", protects Clients),

        distributed_tracing_address: String = flag(Observing, "distributed-tracing-address", "localhost:4317", "OTLP gRPC collector address"),
        distributed_tracing_instance_id: String = flag(Observing, "distributed-tracing-instance-id", "", "Trace instance id, unique per member"),
        distributed_tracing_sampling_rate: i64 = flag(Observing, "distributed-tracing-sampling-rate", "0", "Traced calls per million, of those without a trace context"),
        distributed_tracing_service_name: String = flag(Observing, "distributed-tracing-service-name", "etcd", "Trace service name"),
        enable_distributed_tracing: bool = flag(Observing, "enable-distributed-tracing", "false", "Turn on OpenTelemetry tracing"),
        audit_log: Option<PathBuf> = flag(Observing, "audit-log", "", "File, or stdout, that gets a JSON line for each change, administrative call, login and denial; rotated by --log-rotation-config-json (oxetcd only)"),
        audit_reads: Vec<String> = flag(Observing, "audit-reads", "", "Key prefixes whose reads and watches the audit log records too (oxetcd only)"),
        enable_log_rotation: bool = flag(Observing, "enable-log-rotation", "false", "Rotate the single log output file"),
        enable_pprof: bool = flag(Observing, "enable-pprof", "false", "Serve CPU profiles at /debug/pprof/profile on client URLs; Go's other profiles do not exist"),
        log_format: String = flag(Observing, "log-format", "json", "Log format: json or console"),
        log_level: String = flag(Observing, "log-level", "info", "Log level: debug, info, warn, error, panic or fatal"),
        log_outputs: Vec<String> as Set = flag(Observing, "log-outputs", "default", "Log targets: default, stderr, stdout, systemd/journal, files"),
        log_rotation_config_json: String = flag(Observing, "log-rotation-config-json", r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#, "Rotation settings as JSON: maxsize in MiB, maxage in days, maxbackups, localtime, compress"),
        logger: String = flag(Observing, "logger", "zap", "Logger type; only zap is supported"),
        metrics: String = flag(Observing, "metrics", "basic", "Metrics detail: basic or extensive (adds gRPC latency histograms)"),
        warning_unary_request_duration: Option<Duration> = flag(Observing, "warning-unary-request-duration", "300ms", "Log unary calls slower than this"),

        bootstrap_defrag_threshold_megabytes: u64 = flag(Tuning, "bootstrap-defrag-threshold-megabytes", "0", "Defrag at boot when this many MB could be freed"),
        compact_hash_check_time: GoDuration = flag(Tuning, "compact-hash-check-time", "1m0s", "Interval at which the leader compares compaction hashes with followers"),
        check_config: bool = flag(Tuning, "check-config", "false", "Check the settings and their files, and exit; has no variable or key (oxetcd only)"),
        compaction_batch_limit: i64 = flag(Tuning, "compaction-batch-limit", "1000", "Revisions removed per compaction step (0 = 1000)"),
        compaction_sleep_interval: Option<Duration> = flag(Tuning, "compaction-sleep-interval", "0s", "Pause between compaction steps (0 = 10ms)"),
        config_file: String = flag(Tuning, "config-file", "", "YAML file that replaces all flags and environment variables"),
        corrupt_check_time: Option<Duration> = flag(Tuning, "corrupt-check-time", "0s", "Interval between cluster-wide hash checks; 0 disables them"),
        downgrade_check_time: Option<Duration> = flag(Tuning, "downgrade-check-time", "5s", "Interval between downgrade status checks"),
        feature_gates: Vec<(String, bool)> = flag(Tuning, "feature-gates", "", "Feature gates, as Name=bool pairs"),
        version: bool = flag(Tuning, "version", "false", "Print the version and exit"),
        watch_progress_notify_interval: Duration = flag(Tuning, "watch-progress-notify-interval", "0s", "Interval between watch progress notifications (0 = 10m)"),

        debug: bool = flag(Legacy, "debug", "false", "Deprecated form of --log-level=debug, which overrides that flag"),
        discovery: String = flag(Legacy, "discovery", "", "V2 discovery URL"),
        discovery_proxy: String = flag(Legacy, "discovery-proxy", "", "HTTP proxy for v2 discovery"),
        proxy: ProxyMode = flag(Legacy, "proxy", "off", "V2 proxy mode: off, readonly, on"),
        proxy_dial_timeout: Duration as Millis = flag(Legacy, "proxy-dial-timeout", "1000", "V2 proxy dial timeout in ms"),
        proxy_failure_wait: Duration as Millis = flag(Legacy, "proxy-failure-wait", "5000", "V2 proxy wait before retrying a failed endpoint, in ms"),
        proxy_read_timeout: Duration as Millis = flag(Legacy, "proxy-read-timeout", "0", "V2 proxy read timeout in ms"),
        proxy_refresh_interval: Duration as Millis = flag(Legacy, "proxy-refresh-interval", "30000", "V2 proxy endpoint refresh interval in ms"),
        proxy_write_timeout: Duration as Millis = flag(Legacy, "proxy-write-timeout", "5000", "V2 proxy write timeout in ms"),
        v2_deprecation: () as V2Stages = flag(Legacy, "v2-deprecation", "", "V2store phase; value ignored since 3.7, default enforced"),

        backup_full_interval: GoDuration as Period = flag(Backup, "backup-full-interval", "6h", "Interval between full snapshots (0 = 6h; oxetcd only)"),
        backup_log_interval: GoDuration as Period = flag(Backup, "backup-log-interval", "5s", "Interval between uploads of committed entries (0 = 5s; oxetcd only)"),
        backup_retention: GoDuration as Period = flag(Backup, "backup-retention", "168h", "How long a point stays restorable (0 = remove nothing; oxetcd only)"),
    }

    derived(
        flags,
        logging: Logging,
        feature_gates: FeatureGates,
        auto_compaction: Option<AutoCompaction>
    ) {
        /// `name=url` pairs, given or derived from the defaults. Used only at the member's first
        /// start.
        initial_cluster: String = discovery::initial_cluster(flags),
        /// If set, it provides the initial cluster, and `initial_cluster` is empty.
        discovery: Option<Discovery> = Discovery::from_flags(flags),
        /// If set, a member without a WAL adds itself to a cluster.
        join: Option<crate::Join> = crate::Join::from_flags(flags),
        /// The settings for running as a v2 proxy instead of a member.
        proxy: Proxy = Proxy::from_flags(flags),
        /// The interval between full snapshots; zero for the default.
        backup_full_interval: Duration = flags.backup_full_interval.or_zero(),
        /// The interval between uploads of committed entries; zero for the default.
        backup_log_interval: Duration = flags.backup_log_interval.or_zero(),
        /// How long a point stays restorable; zero for ever, and if the value lacks its unit.
        backup_retention: Duration = backup_retention(flags),
        /// The most learners that the cluster may have.
        max_learners: usize = usize::try_from(flags.max_learners).unwrap_or(0),
        /// The intervals of the periodic checks.
        check_intervals: CheckIntervals = CheckIntervals::from_flags(flags),
        /// The read timeout of a stream from a peer.
        raft_read_timeout: Duration = flags.raft_read_timeout.max(RAFT_TIMEOUT_MIN),
        /// The write timeout of a stream to a peer.
        raft_write_timeout: Duration = flags.raft_write_timeout.max(RAFT_TIMEOUT_MIN),
        /// The batch sizes and intervals of database commits and compaction.
        batching: Batching = Batching::from_flags(flags),
        /// The database is defragmented at startup if that frees at least this many bytes; `None`
        /// disables this.
        bootstrap_defrag: Option<u64> =
            megabytes(flags.bootstrap_defrag_threshold_megabytes),
        /// The keep-alive pings on client connections.
        client_pings: Pings = Pings::from_flags(flags),
        /// The shortest interval between a client's pings.
        ping_min_time: Duration = ping_min_time(flags),
        /// The options of TCP listeners.
        sockets: SocketOptions = SocketOptions::from_flags(flags),
        /// The automatic compaction policy; `None` disables it.
        auto_compaction: Option<AutoCompaction> = auto_compaction,
        /// The interval between progress notifications, for watches that request them.
        watch_progress_notify_interval: Duration = watch_progress_interval(flags),
        /// TLS for the client and metrics listeners.
        client_tls: Tls = Tls::for_clients(flags),
        /// TLS for the peer listeners and for dialling peers.
        peer_tls: Tls = Tls::for_peers(flags),
        /// The protections that a setting asks for, but that would not be in force.
        unenforced: crate::Unenforced = crate::Unenforced::among(flags),
        /// How long a simple token stays valid.
        auth_token_ttl: Duration = Duration::from_secs(flags.auth_token_ttl),
        /// bcrypt's cost, 4 to 31.
        bcrypt_cost: u32 = bcrypt_cost(flags.bcrypt_cost).unwrap_or(BCRYPT_COST_DEFAULT),
        /// A unary call that takes longer than this logs a warning.
        warning_unary_request_duration: Duration =
            flags.warning_unary_request_duration.unwrap_or(WARNING_UNARY_DEFAULT),
        /// Enables per-method latency histograms.
        extensive_metrics: bool = flags.metrics == "extensive",
        /// The log level, format and outputs.
        logging: Logging = logging,
        /// `None` without `--audit-log`.
        audit: Option<crate::Audit> = crate::Audit::from_flags(flags).ok().flatten(),
        /// Profiling and tracing.
        diagnostics: telemetry::Diagnostics = crate::logging::diagnostics(flags),
        /// Set if the configuration was read from a file.
        file: Option<crate::ConfigFile> = None,
        /// One sentence for each unknown key or variable that resembles a setting, and for a backup
        /// retention that lacks its unit.
        misspelled_settings: Vec<String> = Vec::new(),
        /// One sentence for each mistake that a start accepts, but that endangers the backup or the
        /// way back to Go etcd.
        hazards: Vec<String> = Vec::new(),
        /// The password with which a new cluster enables authentication.
        root_password: Option<crate::RootPassword> = None,
        /// The variable that `root_password` comes from.
        root_password_variable: Option<&'static str> = None,
        /// How far each forced start raises the revision, if the flag is set; 0 for no bump.
        force_new_cluster_bump_amount: Option<u64> = flags
            .is_set(&Flag::force_new_cluster_bump_amount)
            .then_some(flags.force_new_cluster_bump_amount),
        /// Whether the server has cleared `force_new_cluster` and its bump amount, because they are
        /// left over from a finished takeover.
        has_stale_takeover_flags: bool = false,
        /// The state of the feature gates.
        feature_gates: FeatureGates = feature_gates,
    }
}

/// Whether the member bootstraps a new cluster or joins an existing one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ClusterState {
    /// The members of `--initial-cluster` bootstrap the cluster together.
    #[default]
    New,
    /// The member joins a cluster to which it was already added.
    Existing,
}

choices!(ClusterState: "new" => New, "existing" => Existing);

/// What a new cluster does if the store of `--backup-url` holds a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum RestoreFromBackup {
    /// Waits for the operator, but takes an absent directory for an empty store.
    #[default]
    Unset,
    /// Restores the newest point.
    Auto,
    /// Waits for the operator.
    Wait,
    /// Starts empty.
    Never,
}

choices!(RestoreFromBackup: "auto" => Auto, "wait" => Wait, "never" => Never);

/// The highest cluster version that a member agrees to.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum MaxClusterVersion {
    /// The version that the cluster has; 3.7 for a new cluster.
    #[default]
    Auto,
    /// 3.5.
    V3_5,
    /// 3.6.
    V3_6,
    /// 3.7.
    V3_7,
}

choices!(MaxClusterVersion: "auto" => Auto, "3.5" => V3_5, "3.6" => V3_6, "3.7" => V3_7);

/// The limit on the database's size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Quota {
    /// At most this many bytes.
    Bytes(u64),
    /// No limit.
    Unlimited,
}

impl Default for Quota {
    fn default() -> Self {
        Self::Bytes(QUOTA_DEFAULT_BYTES)
    }
}

impl FlagType for Quota {
    const KIND: Kind = Kind::Int;

    fn parse(text: &str) -> Result<Self, String> {
        Ok(match u64::try_from(i64::parse(text)?) {
            Ok(0) => Self::default(),
            Ok(bytes) => Self::Bytes(bytes),
            Err(_) => Self::Unlimited,
        })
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
    fn from_flags(flags: &Flags) -> Self {
        Self { reuse_address: flags.socket_reuse_address, reuse_port: flags.socket_reuse_port }
    }
}

/// As in Go, a value that is not positive means grpc-go's default.
fn ping_min_time(flags: &Flags) -> Duration {
    let given = flags.grpc_keepalive_min_time;
    if given.is_zero() { Duration::from_mins(5) } else { given }
}

/// As in Go, a value that is not positive means the default.
fn watch_progress_interval(flags: &Flags) -> Duration {
    let given = flags.watch_progress_notify_interval;
    if given.is_zero() { Duration::from_mins(10) } else { given }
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
    fn from_flags(flags: &Flags) -> Self {
        let interval = flags.grpc_keepalive_interval;
        let timeout = flags.grpc_keepalive_timeout;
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

    /// The locations of the member's files.
    #[must_use]
    pub fn paths(&self) -> data_dir::Paths {
        data_dir::Paths::new(&self.data_dir, self.wal_dir.as_deref())
    }

    /// `<data-dir>/member`.
    #[must_use]
    pub fn member_dir(&self) -> PathBuf {
        self.paths().member().to_path_buf()
    }

    /// The WAL directory.
    #[must_use]
    pub fn wal_path(&self) -> PathBuf {
        self.paths().wal
    }
}

const BCRYPT_COST_DEFAULT: u32 = 10;

/// The cost, if it is in bcrypt's range.
pub fn bcrypt_cost(cost: u64) -> Option<u32> {
    u32::try_from(cost).ok().filter(|cost| (4..=31).contains(cost))
}

/// Converts mebibytes to bytes; `None` for zero.
fn megabytes(count: u64) -> Option<u64> {
    (count != 0).then(|| count.saturating_mul(1 << 20))
}

/// A limit for which zero means `default`. A negative limit is reached immediately, so it
/// becomes 1.
pub(crate) fn limit_or(limit: i64, default: u64) -> u64 {
    match limit {
        0 => default,
        limit => limit.max(1).unsigned_abs(),
    }
}

/// Whether the file's `backup-retention` is a bare number that cannot be meant as nanoseconds.
pub(crate) fn retention_lacks_unit(flags: &Flags) -> bool {
    let retention = flags.backup_retention.or_zero();
    flags.unitless.contains(Flag::backup_retention.name)
        && !retention.is_zero()
        && retention < Duration::from_mins(1)
}

/// Zero expires nothing.
fn backup_retention(flags: &Flags) -> Duration {
    if retention_lacks_unit(flags) { Duration::ZERO } else { flags.backup_retention.or_zero() }
}
