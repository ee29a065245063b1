//! Planted bugs: known mistakes that a test build can switch on, to check that the tests find them.
//!
//! Each is a [`planted!`](crate::planted) statement after the correct code. Without the cargo
//! feature `planted-bugs` the statement expands to nothing, and a release build refuses the
//! feature. A name that is not in [`BUGS`] never compiles.
//!
//! Invariant: at most one bug is planted at a time.

#[cfg(all(feature = "planted-bugs", not(debug_assertions)))]
compile_error!("the feature `planted-bugs` is for test builds: use the dev or simulator profile");

#[cfg(feature = "planted-bugs")]
mod active;

#[cfg(feature = "planted-bugs")]
pub use active::{is_planted, plant};

/// A bug that can be planted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bug {
    /// The name used in [`planted!`](crate::planted).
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
pub const BUGS: [Bug; 49] = [
    bug("ack-before-sync", "#14370", "an append is acknowledged before the log is synced"),
    bug("add-needs-all", "#21667", "no member is added while one of the others is down"),
    bug("auth-off-after-restore", "#14571", "with a snapshot or a restart authentication is off"),
    bug("campaign-with-unapplied-change", "etcd-raft 59c5110", "who votes is not known yet"),
    bug("checkpoint-not-stored", "#13508", "a lease's remaining time is lost with a restart"),
    bug("closed-stream-watches-on", "#18784", "the watches of a stream that is closed stay"),
    bug(
        "compaction-forgotten",
        "etcd's `store.restore`",
        "what a restart cut off of a compaction is never done",
    ),
    bug("compaction-takes-tombstone", "#18089", "a deletion at the compact revision is removed"),
    bug(
        "compare-needs-no-right",
        "CVE-2026-44283",
        "what a transaction compares, or a write replaces, may be read by anybody",
    ),
    bug(
        "compare-of-records-holds",
        "etcd's rpc.proto, Compare",
        "a comparison of values or leases always holds",
    ),
    bug("conf-state-without-learners", "#9116", "learners are not in the stored configuration"),
    bug("database-made-in-place", "#16596", "a new file gets its name before it is synced"),
    bug("defrag-keeps-old-index", "#14685", "a defragmented file has the index of its beginning"),
    bug(
        "future-watch-ends-restore",
        "#9281",
        "a snapshot ends a member that has a watch beyond it",
    ),
    bug("heartbeat-beyond-log", "#21178", "a commit index beyond the log ends the member"),
    bug("idle-watch-not-told", "#17566", "no progress is told where nothing happens"),
    bug("index-ahead-of-entry", "#13766", "the stored index says more than what is applied"),
    bug("joint-half-not-restored", "#11003", "the old half of a joint configuration is lost"),
    bug("late-answer-confirms", "raft thesis 6.4", "any heartbeat's answer confirms all reads"),
    bug("learner-promoted-unready", "#15096", "a learner that has nothing gets a vote"),
    bug(
        "learner-refuses-vote",
        "etcd-raft c30c2e3",
        "who does not know of its promotion stays mute",
    ),
    bug("lease-deadlines-kept", "#10693", "a leader goes on with the deadlines of its last time"),
    bug(
        "lease-needs-no-right",
        "CVE-2026-44283",
        "a lease is anybody's, whoever may write its keys",
    ),
    bug("lease-renewed-while-revoked", "#20615", "a lease is kept alive whose end is on its way"),
    bug("lease-revoke-forwarded", "#15247", "who leads no more ends leases by way of the leader"),
    bug("log-repair-missing", "#15069", "a torn end of the log is taken for damage"),
    bug("malformed-append-taken", "ADA-etcd-22-02", "entries with gaps are appended"),
    bug("negative-start-taken", "#20707", "a watch from a negative revision is told everything"),
    bug("old-term-commits", "raft paper, figure 8", "copies of an older term's entry commit it"),
    bug("pages-after-meta", "bbolt #701", "a database's new pages are not synced before its root"),
    bug("partial-txn-kept", "#18679", "a transaction that is refused leaves its first writes"),
    bug("progress-before-events", "#15220", "progress is told to watches that are behind"),
    bug("promotion-not-stored", "#19557", "a promoted learner is a learner again after a restart"),
    bug("promotion-unchecked", "#11640", "a promotion may cost the quorum"),
    bug("quota-ignores-nested", "#22139", "what nested transactions put costs nothing"),
    bug("range-decides-txn", "#18667", "a transaction is refused only where its answer is awaited"),
    bug("read-before-first-commit", "#7331", "a new leader does not know what is committed"),
    bug("read-index-of-old-round", "#20418", "a late answer is taken for that of the next attempt"),
    bug("removed-members-forgotten", "#13196", "with a restart nobody was ever removed"),
    bug("renewal-before-grant", "#13932", "a lease is looked for before its grant is applied"),
    bug("restored-revision-too-low", "#17780", "revisions whose records are compacted come again"),
    bug("slow-watch-loses", "etcd's guarantees", "what a full stream has no room for is left out"),
    bug(
        "snapshot-database-removed",
        "#18055",
        "a second snapshot removes the first one's database",
    ),
    bug("snapshot-record-first", "#11888", "the log names a snapshot that is not stored yet"),
    bug("update-makes-voter", "#21694", "a learner whose URL is updated becomes a voter"),
    bug("watch-goes-back", "#15271", "who falls behind is told from where it began"),
    bug("watch-hears-the-past", "#20221", "a watch from a later revision is told what is before"),
    bug("watch-id-zero-is-none", "#14563", "to end the watch 0 ends none"),
    bug("watch-skips-compacted", "#17529", "what was compacted before a watch got it is left out"),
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
    panic!("there is no bug of this name");
}

/// Marks the expression form of [`planted!`](crate::planted) as deprecated.
#[doc(hidden)]
#[deprecated(note = "use `planted!(name, variable = value);` or `planted!(name, { .. });`")]
#[must_use]
pub const fn as_expression(is_planted: bool) -> bool {
    is_planted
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
    ($name:literal) => {
        $crate::planted::as_expression($crate::planted::is_planted(const {
            $crate::planted::number($name)
        }))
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
    ($name:literal) => {{
        const _: usize = $crate::planted::number($name);
        $crate::planted::as_expression(false)
    }};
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

    #[cfg(not(feature = "planted-bugs"))]
    #[test]
    fn statements_do_nothing_without_the_feature() {
        let value = 1;
        crate::planted!("watch-goes-back", value = 2);
        crate::planted!("watch-goes-back", { panic!("the bug is planted") });
        assert_eq!(value, 1);
    }
}
