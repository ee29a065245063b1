//! A model of a CPU's store buffer, which makes one reordering certain that is rare on real CPUs.
//!
//! A store can stay invisible to other threads while its own thread goes on to load other values. A
//! read-modify-write first makes it visible.

use std::cell::Cell;
use std::sync::atomic::{self, Ordering};

thread_local! {
    static HAS_BUFFERED_STORE: Cell<bool> = const { Cell::new(false) };
}

/// Begins a store that other threads do not see yet.
pub(crate) fn store() {
    HAS_BUFFERED_STORE.set(true);
}

/// Whether other threads see this thread's last [`store`].
pub(crate) fn is_store_visible() -> bool {
    !HAS_BUFFERED_STORE.get()
}

/// A real atomic whose operations also act on the model.
pub(crate) struct AtomicUsize(atomic::AtomicUsize);

impl AtomicUsize {
    pub(crate) const fn new(value: usize) -> Self {
        Self(atomic::AtomicUsize::new(value))
    }

    pub(crate) fn load(&self, order: Ordering) -> usize {
        self.0.load(order)
    }

    pub(crate) fn fetch_add(&self, value: usize, order: Ordering) -> usize {
        flush(order);
        self.0.fetch_add(value, order)
    }

    pub(crate) fn fetch_sub(&self, value: usize, order: Ordering) -> usize {
        flush(order);
        self.0.fetch_sub(value, order)
    }
}

fn flush(order: Ordering) {
    if matches!(order, Ordering::Release | Ordering::AcqRel | Ordering::SeqCst) {
        HAS_BUFFERED_STORE.set(false);
    }
}
