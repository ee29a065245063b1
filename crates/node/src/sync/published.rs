//! The newest of something that is replaced as a whole, for all who look.
//!
//! Knows nothing of what it is.

use std::sync::{Arc, PoisonError, RwLock};

/// See the module.
pub(crate) struct Present<T>(RwLock<Arc<T>>);

impl<T> Present<T> {
    pub(crate) fn new(first: T) -> Self {
        Self(RwLock::new(Arc::new(first)))
    }

    /// The newest.
    pub(crate) fn get(&self) -> Arc<T> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Puts the next in its place. Nobody can look while `tell` says so: who hears of it finds the
    /// next, and who has seen that comes after those who were told.
    pub(crate) fn replace(&self, next: T, tell: impl FnOnce()) {
        let next = Arc::new(next);
        let mut present = self.0.write().unwrap_or_else(PoisonError::into_inner);
        tell();
        let before = std::mem::replace(&mut *present, next);
        drop(present);
        // Much may go with it, which nobody should have to wait for.
        drop(before);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn nobody_finds_the_old_one_who_has_heard_of_the_next() {
        let present = Present::new(1);
        present.replace(2, || assert!(present.0.try_read().is_err(), "the old one can be seen"));
        assert_eq!(*present.get(), 2);
    }

    #[test]
    fn nobody_waits_while_the_old_one_is_freed() {
        struct Large(Option<(Arc<Present<Self>>, mpsc::SyncSender<bool>)>);
        impl Drop for Large {
            fn drop(&mut self) {
                if let Some((present, free)) = self.0.take() {
                    free.send(present.0.try_read().is_ok()).unwrap();
                }
            }
        }
        let (free, was_free) = mpsc::sync_channel(1);
        let present = Arc::new(Present::new(Large(None)));
        present.replace(Large(Some((Arc::clone(&present), free))), || {});
        present.replace(Large(None), || {});
        assert_eq!(was_free.recv(), Ok(true));
    }
}
