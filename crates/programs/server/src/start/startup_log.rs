//! The log line with the server's settings at startup, under etcd's field names. Operators look for
//! it first, and tools read settings from it.

use std::path::Path;
use std::sync::Once;
use std::time::Duration;

use config::{AutoCompaction, Build, ClusterState, Config, Discovery, Quota};
use env::Disk;
use go_format::GoDuration;
use membership::Url;
use telemetry::json_strings;

/// How etcd 3.7 treats v2 API data, regardless of the flag.
const V2_DEPRECATION: &str = "write-only";

/// Whether this build has debug assertions, as one of cargo's `dev` profile does.
pub const IS_UNOPTIMIZED: bool = cfg!(debug_assertions);

/// Logs the settings. Call this before the member starts, because the line reports whether the
/// member was already initialized.
pub fn log(config: &Config, disk: &dyn Disk) {
    let paths = config.paths();
    let was_started = has_segments(disk, &paths.wal);
    // An initialized member ignores these two flags.
    let (initial_cluster, token) = if was_started {
        ("", String::new())
    } else if let Some(Discovery::V2 { url, .. }) = &config.discovery {
        ("", config::redact_url(url))
    } else {
        (&*config.initial_cluster, discovery::token(config).to_owned())
    };

    let election_ticks = u32::try_from(config.election_ticks()).unwrap_or(u32::MAX);
    let (compaction_mode, compaction_interval) = compaction(config.auto_compaction);
    tracing::info!(
        "etcd-version" = %proto::version::SERVER,
        "git-sha" = Build::current().commit,
        "oxetcd-build" = %Build::current(),
        "member-initialized" = was_started,
        name = config.name,
        "data-dir" = %config.data_dir.display(),
        "wal-dir-dedicated" = config.wal_dir.as_deref().unwrap_or(Path::new("")).to_str(),
        "member-dir" = paths.member().to_str(),
        "force-new-cluster" = config.force_new_cluster,
        "heartbeat-interval" = duration(config.heartbeat),
        "election-timeout" = duration(config.heartbeat.saturating_mul(election_ticks)),
        "initial-election-tick-advance" = config.initial_election_tick_advance,
        "snapshot-count" = config.snapshot_count,
        "max-wals" = config.max_wals.unwrap_or(0),
        "max-snapshots" = config.max_snapshots.unwrap_or(0),
        "snapshot-catchup-entries" = config.snapshot_catchup_entries,
        "initial-advertise-peer-urls[]" = list(&config.advertise_peer_urls),
        "listen-peer-urls[]" = list(&config.listen_peer_urls),
        "advertise-client-urls[]" = list(&config.advertise_client_urls),
        "listen-client-urls[]" = list(&config.listen_client_urls),
        "listen-metrics-urls[]" = list(&config.listen_metrics_urls),
        "initial-cluster" = initial_cluster,
        "initial-cluster-state" = state(config.cluster_state),
        "initial-cluster-token" = token,
        "quota-backend-bytes" = quota(config.quota),
        "max-request-bytes" = config.max_request_bytes,
        "max-concurrent-streams" = config.max_concurrent_streams,
        "pre-vote" = config.pre_vote,
        "corrupt-check-time-interval" = duration(config.check_intervals.corruption.unwrap_or_default()),
        "auto-compaction-mode" = compaction_mode,
        "auto-compaction-interval" = compaction_interval,
        "downgrade-check-interval" = duration(config.check_intervals.downgrade.unwrap_or_default()),
        "max-learners" = config.max_learners,
        "v2-deprecation" = V2_DEPRECATION,
        "starting an etcd server"
    );

    if IS_UNOPTIMIZED {
        tracing::info!(
            "this is an unoptimized build; for real load or measurements, build with --release"
        );
    }
    warn_of_compaction_that_is_never_due(config.auto_compaction);
}

/// Logs `message` with the settings that identify the server.
pub fn log_identity(config: &Config, message: &str) {
    tracing::info!(
        name = config.name,
        "data-dir" = %config.data_dir.display(),
        "advertise-peer-urls[]" = list(&config.advertise_peer_urls),
        "advertise-client-urls[]" = list(&config.advertise_client_urls),
        "{message}"
    );
}

/// For a member that no other host can reach. The member never sees such a client's refused
/// connection, so it logs the hint at its start.
pub fn hint_at_local_listeners(config: &Config) {
    // A permanent learner advertises a voter's URL on purpose.
    let is_own = !config.join.as_ref().is_some_and(|join| join.as_learner);
    let advertised = &config.advertise_client_urls;
    if is_own && advertised.iter().any(|url| !doctor::is_local(&url.to_string())) {
        tracing::warn!(
            "advertise-client-urls[]" = list(advertised),
            "listen-client-urls[]" = list(&config.listen_client_urls),
            hint = "unless a proxy forwards the advertised URL, add its IP address to \
                    --listen-client-urls. Without TLS and auth, any client that reaches that \
                    address can read and change all keys",
            "the member advertises a client URL for other hosts, but listens only on this host"
        );
        return;
    }

    static HINT: Once = Once::new();
    HINT.call_once(|| {
        tracing::info!(
            hint = "for other hosts, or from outside a container, set --listen-client-urls and \
                    --advertise-client-urls. Without TLS and auth, any client that reaches that \
                    address can read and change all keys",
            "only clients on this host can connect"
        );
    });
}

/// Both cases are usually a value that was meant for the other `--auto-compaction-mode`.
fn warn_of_compaction_that_is_never_due(compaction: Option<AutoCompaction>) {
    match compaction {
        Some(AutoCompaction::Periodic(period)) if period > doctor::RETENTION_PERIOD_MAX => {
            tracing::warn!(
                retention = duration(period),
                hint = "a bare number counts hours; for revisions, set --auto-compaction-mode=revision",
                "auto-compaction will not run until this member has been up for the whole retention"
            );
        }
        Some(AutoCompaction::Revision(kept))
            if !(1..doctor::RETENTION_REVISIONS_MAX).contains(&kept) =>
        {
            tracing::warn!(
                revisions = kept,
                hint = "in revision mode, each nanosecond of a duration counts as a revision; for a \
                        duration, set --auto-compaction-mode=periodic",
                "auto-compaction is not expected to ever run with this retention"
            );
        }
        _ => {}
    }
}

/// Whether the WAL directory has any files. An unreadable directory is reported when the member
/// starts.
fn has_segments(disk: &dyn Disk, wal: &Path) -> bool {
    disk.list(wal).is_ok_and(|entries| !entries.is_empty())
}

fn duration(duration: Duration) -> String {
    GoDuration::from(duration).to_string()
}

fn list(urls: &[Url]) -> String {
    json_strings(urls.iter().map(ToString::to_string))
}

const fn state(state: ClusterState) -> &'static str {
    match state {
        ClusterState::New => "new",
        ClusterState::Existing => "existing",
    }
}

/// -1 for no quota, as etcd writes it.
fn quota(quota: Quota) -> i64 {
    match quota {
        Quota::Bytes(bytes) => i64::try_from(bytes).unwrap_or(i64::MAX),
        Quota::Unlimited => -1,
    }
}

/// The mode and interval. As in etcd, a number of revisions is formatted as nanoseconds.
fn compaction(compaction: Option<AutoCompaction>) -> (&'static str, String) {
    match compaction {
        None => ("periodic", duration(Duration::ZERO)),
        Some(AutoCompaction::Periodic(period)) => ("periodic", duration(period)),
        Some(AutoCompaction::Revision(keep)) => ("revision", GoDuration(keep).to_string()),
    }
}

/// Logs Go's line for an error that it reports while it establishes the member's identity.
pub fn log_failed_bootstrap(error: &node::Error) {
    if error.stage() == node::Stage::Bootstrap {
        tracing::error!(%error, "bootstrap failed");
    }
}
