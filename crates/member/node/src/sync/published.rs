//! A shared value that is replaced as a whole.

use std::sync::{Arc, PoisonError, RwLock};

/// The latest version of a value. Readers get an `Arc` of it.
pub(crate) struct Published<T>(RwLock<Arc<T>>);

impl<T> Published<T> {
    pub(crate) fn new(first: T) -> Self {
        Self(RwLock::new(Arc::new(first)))
    }

    /// The current value.
    pub(crate) fn get(&self) -> Arc<T> {
        Arc::clone(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the value. `notify` runs under the write lock, so a notified reader never sees the
    /// old value, and a reader that sees the new value acts after the notification.
    pub(crate) fn replace(&self, next: T, notify: impl FnOnce()) {
        let next = Arc::new(next);
        let mut published = self.0.write().unwrap_or_else(PoisonError::into_inner);
        notify();
        let before = std::mem::replace(&mut *published, next);

        // Dropping the old value may be slow, so do it outside the lock.
        drop(published);
        drop(before);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn notified_reader_never_sees_the_old_value() {
        let published = Published::new(1);
        published
            .replace(2, || assert!(published.0.try_read().is_err(), "the old one can be seen"));
        assert_eq!(*published.get(), 2);
    }

    #[test]
    fn old_value_is_dropped_outside_the_lock() {
        struct Large(Option<(Arc<Published<Self>>, mpsc::SyncSender<bool>)>);
        impl Drop for Large {
            fn drop(&mut self) {
                if let Some((published, free)) = self.0.take() {
                    free.send(published.0.try_read().is_ok()).unwrap();
                }
            }
        }
        let (free, was_free) = mpsc::sync_channel(1);
        let published = Arc::new(Published::new(Large(None)));
        published.replace(Large(Some((Arc::clone(&published), free))), || {});
        published.replace(Large(None), || {});
        assert_eq!(was_free.recv(), Ok(true));
    }
}
