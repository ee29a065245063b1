//! Lets a test make a job panic. Only builds with debug assertions contain this module.

use std::sync::Mutex;
use std::task::Waker;

use types::locked;

#[derive(Default)]
pub(crate) struct Injection(Mutex<State>);

#[derive(Default)]
struct State {
    is_armed: bool,
    /// Wakes the attempt that was polled last.
    waker: Option<Waker>,
}

impl Injection {
    pub(crate) fn arm(&self) {
        let mut state = locked(&self.0);
        state.is_armed = true;
        let waker = state.waker.take();
        // The woken attempt takes the lock.
        drop(state);

        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Panics if [`arm`](Self::arm) was called since the last panic. Keeps `waker` for the next
    /// `arm`.
    pub(crate) fn panic_if_armed(&self, waker: Option<&Waker>) {
        let mut state = locked(&self.0);
        state.waker = waker.cloned();
        let is_armed = std::mem::take(&mut state.is_armed);
        // A panic under the lock would poison it.
        drop(state);

        assert!(!is_armed, "injected by a test");
    }
}
