//! The index up to which the WAL is durable, which the commit thread waits on.

use std::sync::{Condvar, Mutex, PoisonError};

use types::{Index, locked};

/// A monotonically increasing index that threads can wait for.
#[derive(Debug, Default)]
pub struct DurableIndex {
    state: Mutex<State>,
    reached: Condvar,
}

#[derive(Debug, Default)]
struct State {
    index: Index,
    is_closed: bool,
}

impl State {
    fn blocks(&self, index: Index) -> bool {
        self.index < index && !self.is_closed
    }
}

impl DurableIndex {
    /// Records that the WAL is durable up to `index`.
    pub fn advance(&self, index: Index) {
        let mut state = locked(&self.state);
        state.index = state.index.max(index);
        self.reached.notify_all();
    }

    /// Records that the index will not advance any further, and wakes all waiters.
    pub fn close(&self) {
        locked(&self.state).is_closed = true;
        self.reached.notify_all();
    }

    /// Whether [`wait`](Self::wait) would block.
    #[must_use]
    pub fn would_block(&self, index: Index) -> bool {
        locked(&self.state).blocks(index)
    }

    /// Blocks until the WAL is durable up to `index`. Returns `false` if it never will be.
    pub fn wait(&self, index: Index) -> bool {
        let state = locked(&self.state);
        let waits = |state: &mut State| state.blocks(index);
        let state = self.reached.wait_while(state, waits).unwrap_or_else(PoisonError::into_inner);
        state.index >= index
    }
}
