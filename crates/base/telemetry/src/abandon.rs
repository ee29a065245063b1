//! Counts work that its caller abandons.
//!
//! A request whose client leaves is dropped at an `await`, so the code after it never runs.

/// Calls a function if it is dropped before [`disarm`](Self::disarm).
#[must_use]
pub struct OnAbandon<F: FnOnce()>(Option<F>);

impl<F: FnOnce()> OnAbandon<F> {
    /// Create the guard before the `await`, and disarm it afterwards.
    pub const fn new(count: F) -> Self {
        Self(Some(count))
    }

    /// The work has a result, which the caller counts.
    pub fn disarm(mut self) {
        self.0 = None;
    }
}

impl<F: FnOnce()> Drop for OnAbandon<F> {
    fn drop(&mut self) {
        if let Some(count) = self.0.take() {
            count();
        }
    }
}
