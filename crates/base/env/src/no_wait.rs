//! Catches, in debug builds, code that could wait on a thread that must not.
//!
//! A thread that polls a borrowed connection (the crate `lend`) may carry raft's heartbeats. If a
//! handler read a file there, one slow disk read could cost the leader its term. The flag is in
//! this crate because files are, and the storage crates must not depend on `lend`'s runtime.

use std::cell::Cell;

thread_local! {
    static IS_FORBIDDEN: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work`, in which [`assert_may_wait`] fails. `work` must not panic, nor call this again.
pub fn forbid_waits(work: impl FnOnce()) {
    if !cfg!(debug_assertions) {
        return work();
    }

    IS_FORBIDDEN.set(true);
    work();
    IS_FORBIDDEN.set(false);
}

/// Precedes file I/O, or the wait for a lock that can be held for long. `what` names it.
///
/// # Panics
/// In a debug build, within [`forbid_waits`].
#[track_caller]
pub fn assert_may_wait(what: &str) {
    debug_assert!(!IS_FORBIDDEN.get(), "a borrowed poll waits for {what}; it must `lend::leave`");
}
