//! Coverage counters for client activity. Across many runs each must be non-zero, or the runs would
//! prove less.

/// Counts of noteworthy client events in one run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tally {
    /// Successful calls of `KV.RangeStream`.
    pub ranges_streamed: u64,
    /// Successful read-only transactions.
    pub read_txns: u64,
    /// Keys moved from one lease to another.
    pub keys_moved: u64,
    /// Leased keys that were deleted, or put without a lease.
    pub keys_freed: u64,
    /// Compaction rounds in which a compactor incremented the counter and so could compact.
    pub rounds_won: u64,
    /// Compaction rounds in which another compactor was first.
    pub rounds_lost: u64,
    /// Watch streams rejected because they required a leader and the member had none.
    pub streams_refused: u64,
    /// Watch streams aborted because the member had no leader for too long.
    pub streams_aborted: u64,
    /// Watches rejected because the client was not logged in or lacked permission.
    pub watches_denied: u64,
    /// Watch streams that ended because their client had lost the permission.
    pub watches_revoked: u64,
    /// Paused watches that continued when their permission returned.
    pub watches_resumed: u64,
    /// Progress notifications for a single watcher that has not requested progress lately.
    pub watchers_notified: u64,
    /// Progress notifications for a single watcher whose connection has no reads.
    pub notified_without_reads: u64,
    /// Puts that a quota on keys refused.
    pub key_refusals: u64,
    /// Puts that a quota on bytes refused because of history.
    pub history_refusals: u64,
    /// Comparisons of an audit line with the events of its revision.
    pub audit_lines_checked: u64,
    /// NOSPACE alarms disarmed after space was freed.
    pub alarms_disarmed: u64,
    /// Calls to members that were certainly under the NOSPACE alarm.
    pub calls_under_alarm: u64,
    /// Calls and watches that failed with "permission denied".
    pub calls_denied: u64,
    /// Calls and watches, with auth enabled, whose authorization the model could check.
    pub permissions_checked: u64,
    /// The checked calls that came from guests and depended on a lease's keys.
    pub lease_permissions_checked: u64,
}
