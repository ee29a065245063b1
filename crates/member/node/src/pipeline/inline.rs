//! Steps the idle raft and apply drivers on the thread that has input for them. At low rates,
//! waking their own threads would cost more than their work. Without inline steps, the benchmark
//! `put-1` takes 24% more CPU time, or 15% more if only apply lacks them.
//!
//! After each of the two steps, the thread also writes the idle connections that have got output
//! ([`lend`]). Raft sends last, so its peers come before any client.
//!
//! Invariants: an inline step never waits for a disk or for another driver; apply is stepped only
//! after raft is restored, so it never delays a tick or a message; what is left wakes the driver's
//! own thread.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::lifecycle::Lifecycle;
use super::queues::Queues;
use crate::sync::{Idle, Inbox};

/// A step could sleep at these, which must block only the driver's own thread.
const FAIL_POINTS: [&str; 6] = [
    "afterWritebackBuf",
    "beforeApplyOneEntryNormal",
    "beforeWritebackBuf",
    "raftBeforeAdvance",
    "raftBeforeFollowerSend",
    "raftBeforeLeaderSend",
];

impl Queues {
    /// Calls `push`, which adds to the raft queue, and then steps raft and apply if they are idle.
    /// The caller must hold no lock.
    pub(crate) fn push_inline<R>(&self, lifecycle: &Lifecycle, push: impl FnOnce() -> R) -> R {
        // The budget of a borrowed connection does not cover a step.
        if lend::is_borrowed() || env::fail::is_any_armed(&FAIL_POINTS) {
            return push();
        }

        let Some(raft) = Loan::take(self.raft()) else { return push() };
        // Borrowed now, so that the entries that raft commits do not wake its thread.
        let apply = Loan::take(self.apply());

        // Raft is restored first, so that writing and applying never delay a tick or a message.
        let pushed = lend::scope(|| {
            let pushed = push();
            raft.step("raft", lifecycle, |raft, idle| Ok(raft.step_inline(idle)));
            pushed
        });
        if let Some(apply) = apply {
            lend::scope(|| apply.step("apply", lifecycle, |apply, _| apply.step_inline()));
        }
        pushed
    }
}

/// A borrowed driver, which is restored when this is dropped.
struct Loan<'a, T, D> {
    inbox: &'a Inbox<T, D>,
    borrowed: Option<(Box<D>, Idle)>,
}

impl<'a, T, D> Loan<'a, T, D> {
    fn take(inbox: &'a Inbox<T, D>) -> Option<Self> {
        inbox.borrow().map(|borrowed| Self { inbox, borrowed: Some(borrowed) })
    }

    /// Steps the driver, and restores it. An error or a panic fails the member, as it would on the
    /// driver's thread. That closes the queues, so the driver is not stepped again.
    fn step(
        mut self,
        name: &str,
        lifecycle: &Lifecycle,
        step: impl FnOnce(&mut D, Idle) -> Result<Idle, String>,
    ) {
        let Some((driver, idle)) = &mut self.borrowed else { return };
        match catch_unwind(AssertUnwindSafe(|| step(driver, *idle))) {
            Ok(Ok(next)) => *idle = next,
            Ok(Err(reason)) => lifecycle.fail(reason),
            Err(_) => lifecycle.fail(format!("the {name} thread panicked")),
        }
    }
}

impl<T, D> Drop for Loan<'_, T, D> {
    fn drop(&mut self) {
        if let Some((driver, idle)) = self.borrowed.take() {
            self.inbox.restore(driver, idle);
        }
    }
}
