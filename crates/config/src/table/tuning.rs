//! Flags for periodic checks, compaction and feature gates.

use super::{Flag, Kind, Status, flag};

/// Sorted by name.
#[rustfmt::skip]
pub const FLAGS: &[Flag] = &[
    flag("bootstrap-defrag-threshold-megabytes", Kind::Uint, "0", Status::Supported, "Defrag at boot when this many MB could be freed"),
    flag("compact-hash-check-time", Kind::Duration, "1m0s", Status::Supported, "Interval at which the leader compares compaction hashes with followers"),
    flag("compaction-batch-limit", Kind::Int, "1000", Status::Supported, "Revisions removed per compaction step (0 = 1000)"),
    flag("compaction-sleep-interval", Kind::Duration, "0s", Status::Supported, "Pause between compaction steps (0 = 10ms)"),
    flag("config-file", Kind::Text, "", Status::Supported, "YAML file that replaces all flags and environment variables"),
    flag("corrupt-check-time", Kind::Duration, "0s", Status::Supported, "Interval between cluster-wide hash checks; 0 disables them"),
    flag("downgrade-check-time", Kind::Duration, "5s", Status::Supported, "Interval between downgrade status checks"),
    flag("feature-gates", Kind::Gates, "", Status::Supported, "Feature gates, as Name=bool pairs"),
    flag("version", Kind::Bool, "false", Status::Supported, "Print the version and exit"),
    flag("watch-progress-notify-interval", Kind::Duration, "0s", Status::Supported, "Interval between watch progress notifications (0 = 10m)"),
];
