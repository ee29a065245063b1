//! A waker for each stream of a connection, so that the connection's task polls only what is ready.
//!
//! Invariants: a waker is in the list at most once; the task is woken at most once per sleep,
//! however many results arrive.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Wake, Waker};

use types::locked;

/// The keys of the wakers that have been woken.
#[derive(Clone, Default)]
pub(super) struct WokenList(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    keys: Vec<usize>,
    /// Set while the connection's task sleeps.
    task: Option<Waker>,
}

impl WokenList {
    /// A waker that adds `key` to this list.
    pub(super) fn waker(&self, key: usize) -> KeyedWaker {
        let signal =
            Arc::new(Signal { list: self.clone(), key, is_listed: AtomicBool::new(false) });
        KeyedWaker { waker: Waker::from(Arc::clone(&signal)), signal }
    }

    /// Exchanges the list for `empty`. The task counts as awake until it calls [`Self::sleep`].
    pub(super) fn take(&self, empty: &mut Vec<usize>) {
        let mut state = self.state();
        state.task = None;
        std::mem::swap(&mut state.keys, empty);
    }

    /// Registers `task` to be woken by the next key. Returns `false`, and registers nothing, if a
    /// key is already listed.
    pub(super) fn sleep(&self, task: &Waker) -> bool {
        let mut state = self.state();
        if state.keys.is_empty() {
            state.task = Some(task.clone());
        }
        state.keys.is_empty()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.0)
    }
}

/// The waker of one key.
pub(super) struct KeyedWaker {
    waker: Waker,
    signal: Arc<Signal>,
}

impl KeyedWaker {
    pub(super) const fn get(&self) -> &Waker {
        &self.waker
    }

    /// Lets the key be listed again. Must be called after it was taken, and before the next poll.
    pub(super) fn rearm(&self) {
        // A swap, so that the poll sees the effects of a wake that found the flag set.
        self.signal.is_listed.swap(false, Ordering::AcqRel);
    }
}

struct Signal {
    list: WokenList,
    key: usize,
    is_listed: AtomicBool,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.is_listed.swap(true, Ordering::AcqRel) {
            return;
        }

        let mut state = self.list.state();
        state.keys.push(self.key);
        let task = state.task.take();
        // The woken task needs this lock.
        drop(state);
        if let Some(task) = task {
            task.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_wakes_list_each_key_once_and_wake_the_task_once() {
        // The task's waker is itself keyed, so that its wakes can be seen.
        let tasks = WokenList::default();
        let list = WokenList::default();
        let task = tasks.waker(0);
        let first = list.waker(1);
        let second = list.waker(2);
        assert!(list.sleep(task.get()));
        for waker in [&second, &first, &second] {
            waker.get().wake_by_ref();
            task.rearm();
        }
        assert!(!list.sleep(task.get()));
        let taken = |list: &WokenList| {
            let mut keys = Vec::new();
            list.take(&mut keys);
            keys
        };
        assert_eq!((taken(&tasks), taken(&list)), (vec![0], vec![2, 1]));
        second.rearm();
        second.get().wake_by_ref();
        assert_eq!((taken(&tasks), taken(&list)), (vec![], vec![2]));
    }
}
