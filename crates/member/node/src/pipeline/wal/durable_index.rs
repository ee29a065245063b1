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
    /// The WAL's own commit index at its last requested sync. Only an assertion reads it.
    wal_commit: Index,
    is_closed: bool,
    /// Set under the lock that the wait releases, so a test that sees it knows the waiter sleeps.
    #[cfg(test)]
    has_had_waiter: bool,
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

    /// Records the WAL's commit index, before the sync that is reported next.
    pub fn record_wal_commit(&self, index: Index) {
        let mut state = locked(&self.state);
        state.wal_commit = state.wal_commit.max(index);
    }

    /// The highest index that was passed to [`record_wal_commit`](Self::record_wal_commit).
    #[must_use]
    pub fn wal_commit(&self) -> Index {
        locked(&self.state).wal_commit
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
        let waits = |state: &mut State| {
            #[cfg(test)]
            {
                state.has_had_waiter = true;
            }
            state.blocks(index)
        };
        let state = self.reached.wait_while(state, waits).unwrap_or_else(PoisonError::into_inner);
        state.index >= index
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use harness::poll::until;

    use super::*;

    #[test]
    fn sleeping_waiter_learns_whether_its_index_was_reached_before_the_close() {
        // Each case has the advances, whether a close follows, and the result of a wait for 5.
        for (advances, closes, expected) in [
            (&[5][..], false, true),
            (&[4, 6], false, true),
            (&[6, 4], true, true),
            (&[4], true, false),
            (&[], true, false),
        ] {
            let durable = Arc::new(DurableIndex::default());
            let shared = Arc::clone(&durable);
            let waiter = std::thread::spawn(move || shared.wait(Index(5)));
            until("the waiter sleeps", || locked(&durable.state).has_had_waiter);
            assert!(durable.would_block(Index(5)));

            for index in advances {
                durable.advance(Index(*index));
            }
            if closes {
                durable.close();
            }

            assert!(!durable.would_block(Index(5)));
            until("the waiter wakes", || waiter.is_finished());
            assert_eq!(waiter.join().unwrap(), expected, "after {advances:?}");
        }
    }
}
