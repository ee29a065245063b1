//! Keeps blocking threads from writing a state file or the spare WAL segment after a stop.
//!
//! A stop joins the pipeline's threads, but only cancels the tasks. Their work could otherwise
//! create a file while the caller deletes the directory, or starts another member on it.

use std::sync::{PoisonError, RwLock};

/// Admits writes until the member stops.
#[derive(Default)]
pub(crate) struct WriteGate {
    is_closed: RwLock<bool>,
}

impl WriteGate {
    /// Runs `write`, unless the member has stopped. A stop waits for it, so it must be short.
    pub(crate) fn run<T>(&self, write: impl FnOnce() -> T) -> Option<T> {
        let is_closed = self.is_closed.read().unwrap_or_else(PoisonError::into_inner);
        (!*is_closed).then(write)
    }

    /// Waits for the running writes, and refuses later ones.
    pub(crate) fn close(&self) {
        *self.is_closed.write().unwrap_or_else(PoisonError::into_inner) = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_holds_up_the_close_and_none_runs_after_it() {
        let gate = WriteGate::default();
        assert_eq!(gate.run(|| gate.is_closed.try_write().is_err()), Some(true));
        gate.close();
        assert_eq!(gate.run(|| ()), None);
    }
}
