//! The memory that the large responses of a server share.
//!
//! *Kept* memory holds data that a response could read again, so a response that gets none does not
//! wait. *Working* memory is held only by a running thread, so waiting for it never means waiting
//! for a client.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError};

use types::locked;

/// The most rows that a response holds outside the budget.
const WINDOW_ROWS_MAX: usize = 8192;
/// Work that needs less does not queue behind larger work.
const SMALL_WORK_BYTES: usize = 1 << 20;

/// The budgets of all [`LargeResponse`](crate::LargeResponse)s.
pub struct ResponseMemory {
    kept_max: usize,
    kept: AtomicUsize,
    working_max: usize,
    working: Mutex<usize>,
    work_done: Condvar,
    /// Held while waiting for working memory, so that small work cannot starve large work.
    queue: Mutex<()>,
}

/// Kept memory, which is returned on drop.
pub(super) struct Kept {
    memory: Arc<ResponseMemory>,
    bytes: usize,
}

/// Working memory, which is returned on drop.
pub(super) struct Working<'a> {
    memory: &'a ResponseMemory,
    bytes: usize,
}

impl ResponseMemory {
    /// Budgets of these sizes, in bytes. Responses are correct with any size.
    #[must_use]
    pub fn new(kept_max: usize, working_max: usize) -> Arc<Self> {
        Arc::new(Self {
            kept_max,
            kept: AtomicUsize::new(0),
            working_max,
            working: Mutex::new(0),
            work_done: Condvar::new(),
            queue: Mutex::new(()),
        })
    }

    /// The bytes that responses keep now.
    #[must_use]
    pub fn kept(&self) -> usize {
        self.kept.load(Ordering::Relaxed)
    }

    /// The rows that a response may hold outside the budget.
    pub(super) fn window_rows(&self) -> usize {
        (self.kept_max / 8192).clamp(2, WINDOW_ROWS_MAX)
    }

    /// The bytes of values that one sort may hold.
    pub(super) const fn sort_bytes(&self) -> usize {
        self.working_max / 4
    }

    pub(super) fn keep_rows(self: &Arc<Self>, bytes: usize) -> Option<Kept> {
        self.keep(bytes, self.kept_max)
    }

    /// Leaves an eighth of the budget to rows, which cost more to compute again for their size.
    pub(super) fn keep_records(self: &Arc<Self>, bytes: usize) -> Option<Kept> {
        self.keep(bytes, self.kept_max - self.kept_max / 8)
    }

    fn keep(self: &Arc<Self>, bytes: usize, limit: usize) -> Option<Kept> {
        let add = |kept: usize| kept.checked_add(bytes).filter(|kept| *kept <= limit);
        self.kept.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        Some(Kept { memory: Arc::clone(self), bytes })
    }

    /// Blocks until there is room. Work that exceeds the whole budget runs alone. A thread must
    /// not hold working memory when it calls this.
    pub(super) fn work(&self, bytes: usize) -> Working<'_> {
        if bytes < SMALL_WORK_BYTES {
            return Working { memory: self, bytes: 0 };
        }

        let bytes = bytes.min(self.working_max);
        let _first = locked(&self.queue);
        let working = locked(&self.working);
        let waited = self.work_done.wait_while(working, |used| *used > self.working_max - bytes);
        *waited.unwrap_or_else(PoisonError::into_inner) += bytes;
        Working { memory: self, bytes }
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        self.memory.kept.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Drop for Working<'_> {
    fn drop(&mut self) {
        if self.bytes > 0 {
            *locked(&self.memory.working) -= self.bytes;
            // Only the holder of `queue` waits, so there is at most one waiter.
            self.memory.work_done.notify_one();
        }
    }
}

#[cfg(test)]
#[path = "memory_test.rs"]
mod tests;
