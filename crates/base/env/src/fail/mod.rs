//! Fail points: named places where a test can crash, delay or fail the program.
//!
//! The names are those of etcd 3.7's `server` module and the terms use gofail's syntax (`terms`),
//! so that etcd's robustness tests can drive oxetcd. Without the cargo feature `failpoints`,
//! [`fail_point!`](crate::fail_point) expands to nothing. A name that is not in [`POINTS`] never
//! compiles.

#[cfg(any(test, feature = "failpoints"))]
mod active;
#[cfg(any(test, feature = "failpoints"))]
mod terms;

#[cfg(any(test, feature = "failpoints"))]
pub use active::{
    Blocking, Failure, PanicAction, block_by, disable, enable, evaluate, list, on_panic,
    parse_list, status, without_panics,
};

/// The value that a fail point accepts in a `return` term.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Takes {
    /// No value: `return()` is ignored or selects an alternative code path.
    Nothing,
    /// A string: `return("text")` injects an error with that text.
    Text,
}

/// All fail points, sorted by name.
pub const POINTS: [(&str, Takes); 45] = [
    ("afterCommit", Takes::Nothing),
    ("afterIsMemberExist", Takes::Nothing),
    ("afterStartDBTxn", Takes::Nothing),
    ("afterWritebackBuf", Takes::Nothing),
    ("applyAfterOpenSnapshot", Takes::Nothing),
    ("applyBeforeOpenSnapshot", Takes::Nothing),
    ("beforeApplyOneConfChange", Takes::Nothing),
    ("beforeApplyOneEntryNormal", Takes::Nothing),
    ("beforeCheckpointInLeaseRenew", Takes::Nothing),
    ("beforeCommit", Takes::Nothing),
    ("beforeLookupWhenForwardLeaseTimeToLive", Takes::Nothing),
    ("beforeLookupWhenLeaseTimeToLive", Takes::Nothing),
    ("beforePublishing", Takes::Nothing),
    ("beforeRangeStreamChunk", Takes::Nothing),
    ("beforeSendWatchResponse", Takes::Nothing),
    ("beforeServeHTTPLeaseRenew", Takes::Nothing),
    ("beforeStartDBTxn", Takes::Nothing),
    ("beforeWritebackBuf", Takes::Nothing),
    ("commitAfterPreCommitHook", Takes::Nothing),
    ("commitBeforePreCommitHook", Takes::Nothing),
    ("compactAfterAcquiredBatchTxLock", Takes::Nothing),
    ("compactAfterCommitBatch", Takes::Nothing),
    ("compactAfterCommitScheduledCompact", Takes::Nothing),
    ("compactAfterSetFinishedCompact", Takes::Nothing),
    ("compactBeforeCommitBatch", Takes::Nothing),
    ("compactBeforeCommitScheduledCompact", Takes::Nothing),
    ("compactBeforeSetFinishedCompact", Takes::Nothing),
    ("defragBeforeCopy", Takes::Nothing),
    ("defragBeforeRename", Takes::Nothing),
    ("defragOpenFileError", Takes::Text),
    ("defragdbFail", Takes::Text),
    ("raftAfterApplySnap", Takes::Nothing),
    ("raftAfterSave", Takes::Nothing),
    ("raftAfterSaveSnap", Takes::Nothing),
    ("raftAfterWALRelease", Takes::Nothing),
    ("raftBeforeAdvance", Takes::Nothing),
    ("raftBeforeApplySnap", Takes::Nothing),
    ("raftBeforeFollowerSend", Takes::Nothing),
    ("raftBeforeLeaderSend", Takes::Nothing),
    ("raftBeforeSave", Takes::Nothing),
    ("raftBeforeSaveSnap", Takes::Nothing),
    ("raftBeforeWALSaveSnaphot", Takes::Nothing),
    ("raftDropHeartbeat", Takes::Nothing),
    ("walAfterSync", Takes::Nothing),
    ("walBeforeSync", Takes::Nothing),
];

/// The index of a name in [`POINTS`].
///
/// # Panics
/// If the name is unknown. The macro calls this in a constant, so the panic is a compile error.
#[must_use]
pub const fn point(name: &str) -> usize {
    let mut at = 0;
    while at < POINTS.len() {
        if is_same(POINTS[at].0.as_bytes(), name.as_bytes()) {
            return at;
        }
        at += 1;
    }
    panic!("unknown fail point");
}

pub(crate) const fn is_same(one: &[u8], other: &[u8]) -> bool {
    if one.len() != other.len() {
        return false;
    }
    let mut at = 0;
    while at < one.len() {
        if one[at] != other[at] {
            return false;
        }
        at += 1;
    }
    true
}

/// Whether one of these fail points is enabled. A shortcut that would bypass it, or sleep at it on
/// another thread, must then not be taken.
#[cfg(any(test, feature = "failpoints"))]
#[must_use]
pub fn is_any_armed(names: &[&str]) -> bool {
    names.iter().any(|name| status(name).is_ok())
}

/// Whether one of these fail points is enabled. This build has none.
#[cfg(not(any(test, feature = "failpoints")))]
#[must_use]
pub const fn is_any_armed(_: &[&str]) -> bool {
    false
}

/// Declares a fail point. If a closure follows the name, a `return` term of the accepted type makes
/// the enclosing function return the closure's result for the term's text.
#[cfg(any(test, feature = "failpoints"))]
#[macro_export]
macro_rules! fail_point {
    ($name:literal) => {{
        const POINT: usize = $crate::fail::point($name);
        let _ = $crate::fail::evaluate(POINT);
    }};
    ($name:literal, $then:expr) => {{
        const POINT: usize = $crate::fail::point($name);
        if let Some(text) = $crate::fail::evaluate(POINT) {
            return $then(text);
        }
    }};
}

/// Declares a fail point. This build has none, so only the name is checked.
#[cfg(not(any(test, feature = "failpoints")))]
#[macro_export]
macro_rules! fail_point {
    ($name:literal) => {{
        const _: usize = $crate::fail::point($name);
    }};
    ($name:literal, $then:expr) => {{
        const _: usize = $crate::fail::point($name);
    }};
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_sorted_and_map_to_their_index() {
        assert!(POINTS.is_sorted_by(|one, next| one.0 < next.0));
        for (at, (name, _)) in POINTS.iter().enumerate() {
            assert_eq!(point(name), at);
        }
    }
}
