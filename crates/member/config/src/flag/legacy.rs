//! Flags without a value of their own: old names of flags and gates, and flags without effect.

use super::{Flag, FlagType, Group, Kind, Status};
use crate::gates::Gate;

#[rustfmt::skip]
const FREELIST_TYPE: Flag = go_only::<String>("backend-bbolt-freelist-type", "", "How Go's bbolt keeps free pages in memory (array or map); the file is the same");
#[rustfmt::skip]
pub const ENABLE_V2V3: Flag = go_only::<String>("experimental-enable-v2v3", "", "Go etcd 3.5's emulation of the v2 API on v3 keys; use --enable-v2");

#[rustfmt::skip]
pub const FLAGS: &[Flag] = &[
    Flag { group: Group::Member, ..FREELIST_TYPE },
    ENABLE_V2V3,
    alias("ca-file", Flag::trusted_ca_file, "", "Deprecated alias: CA for client certificates"),
    alias("experimental-backend-bbolt-freelist-type", FREELIST_TYPE, "", "Deprecated alias: database freelist layout: array or map (empty = map)"),
    alias("experimental-bootstrap-defrag-threshold-megabytes", Flag::bootstrap_defrag_threshold_megabytes, "0", "Deprecated alias: defrag at boot when this many MB could be freed"),
    alias("experimental-compact-hash-check-time", Flag::compact_hash_check_time, "1m0s", "Deprecated alias: interval at which the leader compares compaction hashes with followers"),
    alias("experimental-compaction-batch-limit", Flag::compaction_batch_limit, "0", "Deprecated alias: revisions removed per compaction step (0 = 1000)"),
    alias("experimental-compaction-sleep-interval", Flag::compaction_sleep_interval, "0s", "Deprecated alias: pause between compaction steps (0 = 10ms)"),
    alias("experimental-corrupt-check-time", Flag::corrupt_check_time, "0s", "Deprecated alias: interval between cluster-wide hash checks; 0 disables them"),
    alias("experimental-distributed-tracing-address", Flag::distributed_tracing_address, "localhost:4317", "Deprecated alias: OTLP gRPC collector address"),
    alias("experimental-distributed-tracing-instance-id", Flag::distributed_tracing_instance_id, "", "Deprecated alias: trace instance id, unique per member"),
    alias("experimental-distributed-tracing-sampling-rate", Flag::distributed_tracing_sampling_rate, "0", "Deprecated alias: sampled spans per million"),
    alias("experimental-distributed-tracing-service-name", Flag::distributed_tracing_service_name, "etcd", "Deprecated alias: trace service name"),
    alias("experimental-downgrade-check-time", Flag::downgrade_check_time, "5s", "Deprecated alias: interval between downgrade status checks"),
    alias("experimental-enable-distributed-tracing", Flag::enable_distributed_tracing, "false", "Deprecated alias: turn on OpenTelemetry tracing"),
    alias("experimental-memory-mlock", Flag::memory_mlock, "false", "Deprecated alias: lock process memory"),
    alias("experimental-peer-skip-client-san-verification", Flag::peer_skip_client_san_verification, "false", "Deprecated alias: skip SAN check of connecting peers"),
    alias("experimental-snapshot-catchup-entries", Flag::snapshot_catchup_entries, "5000", "Deprecated alias: raft entries kept after compaction for slow followers"),
    alias("experimental-warning-apply-duration", Flag::warning_apply_duration, "100ms", "Deprecated alias: log applies slower than this"),
    alias("experimental-warning-unary-request-duration", Flag::warning_unary_request_duration, "0s", "Deprecated alias: log unary calls slower than this"),
    alias("experimental-watch-progress-notify-interval", Flag::watch_progress_notify_interval, "0s", "Deprecated alias: interval between watch progress notifications (0 = 10m)"),
    alias("log-output", Flag::log_outputs, "default", "Deprecated alias: log outputs"),
    alias("peer-ca-file", Flag::peer_trusted_ca_file, "", "Deprecated alias: CA for peer certificates"),
    gate("experimental-compact-hash-check-enabled", Gate::CompactHashCheck, "false", "Deprecated form of feature gate CompactHashCheck"),
    gate("experimental-enable-lease-checkpoint", Gate::LeaseCheckpoint, "false", "Deprecated form of feature gate LeaseCheckpoint"),
    gate("experimental-enable-lease-checkpoint-persist", Gate::LeaseCheckpointPersist, "false", "Deprecated form of feature gate LeaseCheckpointPersist"),
    gate("experimental-initial-corrupt-check", Gate::InitialCorruptCheck, "false", "Deprecated form of feature gate InitialCorruptCheck"),
    gate("experimental-stop-grpc-service-on-defrag", Gate::StopGRPCServiceOnDefrag, "false", "Deprecated form of feature gate StopGRPCServiceOnDefrag"),
    gate("experimental-txn-mode-write-with-shared-buffer", Gate::TxnModeWriteWithSharedBuffer, "true", "Deprecated form of feature gate TxnModeWriteWithSharedBuffer"),
    go_only::<String>("log-package-levels", "", "Log levels of Go packages; use --log-level"),
    go_only::<bool>("next-cluster-version-compatible", "false", "Lets Go etcd 3.4 join a 3.5 cluster, which oxetcd always can"),
    ignored("cluster-active-size"), ignored("cluster-remove-delay"),
    ignored("cluster-sync-interval"), ignored("config"), ignored("force"),
    ignored("max-result-buffer"), ignored("max-retry-attempts"), ignored("peer-election-timeout"),
    ignored("peer-heartbeat-interval"), ignored("retry-interval"), ignored("snapshot"),
    ignored("test.coverprofile"), ignored("test.outputdir"), ignored("v"), ignored("vv"),
];

type Text = &'static str;

/// Sets the field of the flag `of`. `default` is only shown.
const fn alias(name: Text, of: Flag, default: Text, help: Text) -> Flag {
    Flag { group: Group::Legacy, name, default, status: Status::Alias(of.name), help, ..of }
}

const fn gate(name: Text, gate: Gate, default: Text, help: Text) -> Flag {
    Flag { status: Status::Gate(gate), ..go_only::<bool>(name, default, help) }
}

const fn go_only<T: FlagType>(name: Text, default: Text, help: Text) -> Flag {
    let group = Group::Legacy;
    let kind = T::KIND;
    let status = Status::GoOnly;
    Flag {
        group,
        name,
        kind,
        default,
        status,
        help,
        protects: None,
        store: |_, text| T::parse(text).map(drop),
        is_equal: |_, _| true,
    }
}

const fn ignored(name: Text) -> Flag {
    let flag = go_only::<String>(name, "", "Accepted and ignored");
    Flag { kind: Kind::Ignored, status: Status::Ignored, ..flag }
}
