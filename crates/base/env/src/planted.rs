//! Planted bugs: known mistakes that a test build can switch on, to check that the tests find them.
//!
//! Each is a [`planted!`](crate::planted!) statement after the correct code. Without the cargo
//! feature `planted-bugs` the statement expands to nothing, and a release build refuses the
//! feature. A name that is not in [`BUGS`] never compiles.
//!
//! Invariant: at most one bug is planted at a time.

#[cfg(all(feature = "planted-bugs", not(debug_assertions)))]
compile_error!("the feature `planted-bugs` is for test builds: use the dev or simulator profile");

#[cfg(feature = "planted-bugs")]
mod active;

#[cfg(feature = "planted-bugs")]
pub use active::{is_planted, plant, plant_with_assertions, skips_assertions};

/// A bug that can be planted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bug {
    /// The name used in [`planted!`](crate::planted!).
    pub name: &'static str,
    /// The source of the bug: an etcd issue unless stated otherwise, or the etcd rule that it
    /// violates.
    pub origin: &'static str,
    /// What goes wrong while the bug is planted.
    pub mistake: &'static str,
}

const fn bug(name: &'static str, origin: &'static str, mistake: &'static str) -> Bug {
    Bug { name, origin, mistake }
}

/// All bugs, sorted by name.
pub const BUGS: [Bug; 72] = [
    bug("ack-before-sync", "#14370", "an append is acknowledged before the WAL is synced"),
    bug("add-needs-all", "#21667", "adding a member is rejected while any other member is down"),
    bug("auth-off-after-restore", "#14571", "auth is disabled after a snapshot or a restart"),
    bug(
        "backup-expires-base",
        "oxetcd",
        "retention removes a snapshot that a retained point needs",
    ),
    bug(
        "bound-proposal-forwarded",
        "oxetcd",
        "a proposal that is bound to a term enters a later one",
    ),
    bug(
        "campaign-with-unapplied-change",
        "etcd-raft 59c5110",
        "a member campaigns with an unapplied conf change",
    ),
    bug("checkpoint-not-stored", "#13508", "a lease's remaining TTL is lost on restart"),
    bug("closed-stream-watches-on", "#18784", "the watchers of a closed stream are not removed"),
    bug(
        "commit-before-wal",
        "ARCHITECTURE.md, WAL first",
        "the database is committed before the WAL is synced",
    ),
    bug(
        "compaction-forgotten",
        "etcd's `store.restore`",
        "a compaction interrupted by a restart is never resumed",
    ),
    bug("compaction-takes-tombstone", "#18089", "a tombstone at the compact revision is removed"),
    bug(
        "compare-needs-no-right",
        "CVE-2026-44283",
        "txn compares and previous values need no read permission",
    ),
    bug(
        "compare-of-records-holds",
        "etcd's rpc.proto, Compare",
        "value and lease comparisons always succeed",
    ),
    bug("conf-state-without-learners", "#9116", "the stored conf state omits learners"),
    bug("database-made-in-place", "#16596", "a new database is renamed before it is synced"),
    bug(
        "defrag-keeps-old-index",
        "#14685",
        "a defragmented file keeps the index from the start of the copy",
    ),
    bug(
        "forced-cluster-drops-tail",
        "etcd's `--force-new-cluster`",
        "a forced new cluster loses the entries after the stored commit index",
    ),
    bug(
        "future-watch-ends-restore",
        "#9281",
        "restoring a snapshot crashes a member with a future watch",
    ),
    bug("heartbeat-beyond-log", "#21178", "a commit index beyond the log crashes the member"),
    bug("idle-watch-not-told", "#17566", "an idle watcher gets no progress notification"),
    bug(
        "index-ahead-of-entry",
        "#13766",
        "the stored consistent index is ahead of the applied entry",
    ),
    bug("join-ignores-silence", "oxetcd", "a silent initial member counts as empty"),
    bug("joint-half-not-restored", "#11003", "the old half of a joint configuration is lost"),
    bug(
        "late-answer-confirms",
        "raft thesis 6.4",
        "any heartbeat response confirms all pending reads",
    ),
    bug("learner-confirms-read", "oxetcd", "a learner counts as the second voter of a read"),
    bug("learner-confirms-renewal", "oxetcd", "a learner counts as the second voter of a renewal"),
    bug("learner-promoted-unready", "#15096", "a learner is promoted before it has caught up"),
    bug(
        "learner-refuses-vote",
        "etcd-raft c30c2e3",
        "a learner unaware of its promotion refuses to vote",
    ),
    bug("lease-clock-never-stops", "oxetcd", "leases expire while no renewal can be served"),
    bug(
        "lease-deadlines-kept",
        "#10693",
        "a new leader keeps lease deadlines from its previous term",
    ),
    bug(
        "lease-needs-no-right",
        "CVE-2026-44283",
        "lease requests skip the permission check on attached keys",
    ),
    bug(
        "lease-renewed-while-revoked",
        "#20615",
        "a lease is renewed while its revocation is in flight",
    ),
    bug(
        "lease-revoke-forwarded",
        "#15247",
        "a former leader forwards lease revocations to the new leader",
    ),
    bug("log-repair-missing", "#15069", "a torn WAL tail is treated as corruption"),
    bug("lost-across-snapshot", "oxetcd", "a write that a snapshot contains is proposed again"),
    bug(
        "lost-before-caller-is-taken",
        "oxetcd",
        "raft learns of an applied write before its caller",
    ),
    bug("lost-on-new-term", "oxetcd", "a write is proposed again as soon as the term changes"),
    bug("malformed-append-taken", "ADA-etcd-22-02", "entries with gaps are appended"),
    bug("negative-start-taken", "#20707", "a watch from a negative revision receives all events"),
    bug(
        "old-term-commits",
        "raft paper, figure 8",
        "an entry of an older term is committed by counting replicas",
    ),
    bug(
        "overwritten-entries-return",
        "etcd's `WAL.ReadAll`",
        "overwritten entries after a snapshot are in the raft log again after a restart",
    ),
    bug("pages-after-meta", "bbolt #701", "a commit's pages are not synced before its meta page"),
    bug("partial-txn-kept", "#18679", "a rejected txn keeps its first writes"),
    bug("probe-progress-early", "oxetcd", "the progress after a read overtakes earlier events"),
    bug("progress-before-events", "#15220", "progress notifications are sent to unsynced watchers"),
    bug("promotion-not-stored", "#19557", "a promoted learner is a learner again after a restart"),
    bug("promotion-unchecked", "#11640", "a promotion may cost the quorum"),
    bug("proposed-again", "oxetcd", "a write that went to the old leader is proposed again"),
    bug("quota-ignores-nested", "#22139", "puts in nested txns do not count against the quota"),
    bug("range-decides-txn", "#18667", "a txn fails only on the member that awaits its response"),
    bug(
        "read-before-first-commit",
        "#7331",
        "a new leader serves reads before it knows the commit index",
    ),
    bug(
        "read-index-of-old-round",
        "#20418",
        "a late read index response is matched to the next attempt",
    ),
    bug("read-joins-sent-round", "oxetcd", "a read joins a round that was already sent"),
    bug("removed-members-forgotten", "#13196", "removed members are forgotten on restart"),
    bug(
        "renewal-before-first-commit",
        "oxetcd",
        "a new leader renews a lease before it knows the commit index",
    ),
    bug("renewal-before-grant", "#13932", "a renewal looks up a lease before its grant is applied"),
    bug("renewal-ignores-term", "oxetcd", "a follower of a later term confirms a stale leader"),
    bug("renewal-lost-in-handover", "oxetcd", "a renewed lease keeps its old deadline"),
    bug("restored-revision-too-low", "#17780", "revisions whose records were compacted are reused"),
    bug("scrubs-coincide", "oxetcd", "members that start together scrub at the same time"),
    bug("slow-votes-time-out", "oxetcd", "an election restarts before slow disks store its votes"),
    bug(
        "slow-watch-loses",
        "etcd's guarantees",
        "events that do not fit in a full stream are dropped",
    ),
    bug(
        "snapshot-database-removed",
        "#18055",
        "a second snapshot removes the database of the first",
    ),
    bug("snapshot-record-first", "#11888", "the WAL records a snapshot before its file is stored"),
    bug("stale-location", "oxetcd", "a record that a commit has moved keeps its old location"),
    bug("stalled-leader-always-yields", "oxetcd", "a slow leader steps down among slow peers"),
    bug(
        "two-of-five-renew",
        "oxetcd",
        "a leader and a follower confirm a renewal among five voters",
    ),
    bug("update-makes-voter", "#21694", "a learner whose URL is updated becomes a voter"),
    bug("watch-goes-back", "#15271", "a lagging watcher restarts from its start revision"),
    bug("watch-hears-the-past", "#20221", "a watch from a future revision receives earlier events"),
    bug("watch-id-zero-is-none", "#14563", "canceling watch ID 0 has no effect"),
    bug("watch-skips-compacted", "#17529", "events compacted before delivery are silently skipped"),
];

/// The index of a name in [`BUGS`].
///
/// # Panics
/// If the name is unknown. The macro calls this in a constant, so the panic is a compile error.
#[must_use]
pub const fn number(name: &str) -> usize {
    let mut at = 0;
    while at < BUGS.len() {
        if crate::fail::is_same(BUGS[at].name.as_bytes(), name.as_bytes()) {
            return at;
        }
        at += 1;
    }
    panic!("unknown planted bug");
}

/// A statement that takes effect only while the named bug is planted.
///
/// - `planted!("name", variable = value);` shadows `variable` with `value`.
/// - `planted!("name", { statements });` runs the statements.
#[cfg(feature = "planted-bugs")]
#[macro_export]
macro_rules! planted {
    ($name:literal, $variable:ident = $value:expr) => {
        let is_planted = $crate::planted::is_planted(const { $crate::planted::number($name) });
        let $variable = if is_planted { $value } else { $variable };
    };
    ($name:literal, $body:block) => {
        if $crate::planted::is_planted(const { $crate::planted::number($name) }) $body
    };
}

/// A statement that takes effect only while the named bug is planted. This build has no planted
/// bugs, so only the name is checked.
#[cfg(not(feature = "planted-bugs"))]
#[macro_export]
macro_rules! planted {
    ($name:literal, $variable:ident = $value:expr) => {
        const _: usize = $crate::planted::number($name);
    };
    ($name:literal, $body:block) => {
        const _: usize = $crate::planted::number($name);
    };
}

/// Whether [`invariant!`](crate::invariant!) is switched off. This build plants no bug.
#[cfg(not(feature = "planted-bugs"))]
#[must_use]
pub const fn skips_assertions() -> bool {
    false
}

/// A `debug_assert!` of an invariant of `ARCHITECTURE.md`. It is skipped while a bug is planted,
/// unless the test wants it: it would otherwise fail before the check that the bug is meant to
/// test.
#[macro_export]
macro_rules! invariant {
    ($condition:expr, $($message:tt)+) => {
        debug_assert!($condition || $crate::planted::skips_assertions(), $($message)+)
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_sorted_and_map_to_their_index() {
        assert!(BUGS.is_sorted_by(|one, next| one.name < next.name));
        for (at, bug) in BUGS.iter().enumerate() {
            assert_eq!(number(bug.name), at);
        }
    }
}
