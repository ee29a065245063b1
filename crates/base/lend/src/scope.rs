//! Collects the connections that a thread wakes, and then polls them.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use crate::budget::is_borrowed;
use crate::task::Task;

/// A scope that wakes more connections leaves them all to their runtimes, which then have enough
/// work to pay for a wake-up.
pub const CONNECTIONS_MAX: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Outside,
    Collecting,
    /// The scope has woken too many connections.
    Overflowed,
}

thread_local! {
    static PHASE: Cell<Phase> = const { Cell::new(Phase::Outside) };
    static WOKEN: RefCell<Vec<Arc<Task>>> = const { RefCell::new(Vec::new()) };
}

/// Runs `wake`, and then polls the connections that it has woken, the last one first.
///
/// `wake` must not block after its first wake-up, because nothing else may wake those connections
/// until it returns. The caller must hold no lock that a request can need.
pub fn scope<R>(wake: impl FnOnce() -> R) -> R {
    if PHASE.get() != Phase::Outside || is_borrowed() {
        return wake();
    }

    PHASE.set(Phase::Collecting);
    let _end = End;
    wake()
}

/// Finishes a scope, also after a panic.
struct End;

impl Drop for End {
    fn drop(&mut self) {
        PHASE.set(Phase::Outside);
        if std::thread::panicking() {
            return release();
        }
        while let Some(task) = WOKEN.with_borrow_mut(Vec::pop) {
            task.poll_borrowed();
        }
    }
}

/// Adds a woken task to this thread's scope. Returns false if its runtime must poll it.
pub(crate) fn collect(task: &Arc<Task>) -> bool {
    if PHASE.get() != Phase::Collecting {
        return false;
    }

    let count = WOKEN.with_borrow_mut(|woken| {
        if !woken.iter().any(|other| Arc::ptr_eq(other, task)) {
            woken.push(Arc::clone(task));
        }
        woken.len()
    });
    if count > CONNECTIONS_MAX {
        PHASE.set(Phase::Overflowed);
        release();
    }
    true
}

/// Leaves the collected tasks to their runtimes.
fn release() {
    for task in WOKEN.take() {
        task.wake_runtime();
    }
}
