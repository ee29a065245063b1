//! Lease deadlines. Unlike the leases themselves they are not replicated: only the leader has them.

use std::sync::{Mutex, MutexGuard};

use lease::Deadlines;
use member_base::Options;
use types::{locked, try_locked};

/// The deadlines, shared by apply (grants and revocations), raft (demotion) and the lease service.
pub(crate) struct LeaseDeadlines(Mutex<Deadlines>);

impl LeaseDeadlines {
    pub(crate) fn new(options: &Options) -> Self {
        let limits = &options.limits;
        Self(Mutex::new(Deadlines::new(lease::Options {
            checkpoint_interval: options
                .lease_checkpoints
                .then_some(limits.lease_checkpoint_interval),
            ..lease::Options::default()
        })))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Deadlines> {
        env::assert_may_wait("the lease deadlines");
        locked(&self.0)
    }

    /// For a thread that carries heartbeats. A promotion or a list holds the lock for all leases.
    pub(crate) fn try_lock(&self) -> Option<MutexGuard<'_, Deadlines>> {
        try_locked(&self.0)
    }

    /// Waits for the lock, except in a [borrowed](lend) poll.
    pub(crate) fn lock_unless_borrowed(&self) -> Option<MutexGuard<'_, Deadlines>> {
        if lend::is_borrowed() { self.try_lock() } else { Some(self.lock()) }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn borrowed_poll_does_not_wait_for_the_lock() {
        let deadlines = Arc::new(LeaseDeadlines::new(&Options::default()));
        let shared = Arc::clone(&deadlines);
        let (resume, resumed) = oneshot::channel();
        let mut connection = lend::Lendable::new(Box::pin(async move {
            resumed.await.unwrap();
            assert!(shared.lock_unless_borrowed().is_none());
            Ok(())
        }));
        assert!((&mut connection).now_or_never().is_none());

        let held = deadlines.lock();
        lend::scope(|| resume.send(()).unwrap());
        drop(held);
        connection.await.unwrap();
    }
}
