//! The metrics that etcd's stock alerts read, without the parts that vary between runs.

pub const COMMITTED: &str = "etcd_server_proposals_committed_total";
pub const APPLIED: &str = "etcd_server_proposals_applied_total";
pub const ROUND_TRIPS: &str = "etcd_network_peer_round_trip_time_seconds_count";
pub const SEND_FAILURES: &str = "etcd_network_peer_sent_failures_total";

/// These need only exist, since a member that has just started may not have written yet.
const DISK: [&str; 2] = [
    "etcd_disk_backend_commit_duration_seconds_bucket",
    "etcd_disk_wal_fsync_duration_seconds_bucket",
];

/// These are compared as zero or positive.
const ALERTED: [&str; 7] = [
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_server_has_leader",
    "etcd_server_leader_changes_seen_total",
    "etcd_server_proposals_failed_total",
    "etcd_server_quota_backend_bytes",
    "grpc_server_handling_seconds_count",
];

/// The codes that the alert on failed requests counts.
const FAILURE_CODES: [&str; 7] = [
    "DataLoss",
    "DeadlineExceeded",
    "FailedPrecondition",
    "Internal",
    "ResourceExhausted",
    "Unavailable",
    "Unknown",
];

/// Describes a response of `/metrics`, with a line for each metric.
pub fn describe(page: &str) -> String {
    for name in DISK {
        assert!(page.contains(name), "{name} is missing");
    }

    let mut described = String::new();
    for name in ALERTED {
        let sign = if sum(page, name, "") > 0.0 { "positive" } else { "zero" };
        described += &format!("{name}: {sign}\n");
    }

    let handled = "grpc_server_handled_total";
    let mut codes = FAILURE_CODES.to_vec();
    codes.retain(|code| sum(page, handled, &format!("\"{code}\",grpc_method=\"Put\"")) > 0.0);
    format!("{described}{handled} of failed puts: {codes:?}")
}

/// The sum of a metric's samples whose labels contain `labels`.
pub fn sum(page: &str, name: &str, labels: &str) -> f64 {
    let mut total = 0.0;
    for line in page.lines() {
        if line.split(['{', ' ']).next() == Some(name) && line.contains(labels) {
            total += line.rsplit(' ').next().unwrap().parse::<f64>().unwrap();
        }
    }
    total
}
