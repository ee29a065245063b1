//! Runs callers one request at a time, in an order that the test or a seed chooses.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A caller that has not returned yet.
pub struct Task<'a, T> {
    future: Pin<Box<dyn Future<Output = T> + 'a>>,
    woken: Arc<Woken>,
}

impl<'a, T> Task<'a, T> {
    pub fn new(future: impl Future<Output = T> + 'a) -> Self {
        Self { future: Box::pin(future), woken: Arc::new(Woken(AtomicBool::new(true))) }
    }

    /// Whether the caller waits for a watch that has no response.
    pub fn is_asleep(&self) -> bool {
        !self.woken.0.load(Ordering::Relaxed)
    }

    /// Lets the store serve at most one request. Returns the result if the caller has finished.
    pub fn step(&mut self) -> Option<T> {
        if !self.woken.0.swap(false, Ordering::Relaxed) {
            return None;
        }
        let waker = Waker::from(Arc::clone(&self.woken));
        match self.future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(result) => Some(result),
            Poll::Pending => None,
        }
    }

    /// Runs the caller until it finishes or falls asleep.
    pub fn run(&mut self) -> Option<T> {
        while !self.is_asleep() {
            if let Some(result) = self.step() {
                return Some(result);
            }
        }
        None
    }
}

/// Runs a call that needs no other caller in order to succeed.
pub fn finish<T>(call: impl Future<Output = Result<T, &'static str>>) -> T {
    Task::new(call).run().expect("the call waits").unwrap()
}

/// A linear congruential generator. The field is its state, and at first the seed.
pub struct Random(pub u64);

impl Random {
    pub const fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 33) as usize % bound
    }

    /// The lease of one of three sessions.
    pub const fn lease(&mut self) -> i64 {
        1 + self.below(3) as i64
    }
}
