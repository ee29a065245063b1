//! The caller's side of a running server.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use tokio::sync::watch;

use crate::Error;

/// The state that the supervisor publishes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Status {
    /// Clients are being served. False again while a repair restarts the member.
    pub is_ready: bool,
    /// A member without data has waited for further peers while a quorum responded.
    pub waits_with_quorum: bool,
    /// Set at the moment of a failure, before the server has released its resources.
    pub error: Option<Error>,
}

/// A running server. Dropping the handle stops the server without waiting for it.
#[derive(Debug)]
#[must_use = "dropping the handle stops the server"]
pub struct Handle {
    /// The supervisor drops the sender when the server has stopped.
    pub(crate) status: watch::Receiver<Status>,
    /// Setting it to true, or dropping it, stops the server.
    pub(crate) stop: watch::Sender<bool>,
    /// Set before `stop`, to skip the graceful steps.
    pub(crate) is_aborted: Arc<AtomicBool>,
    /// The supervisor's thread, until it is joined.
    pub(crate) thread: Option<JoinHandle<()>>,
}

impl Handle {
    /// Waits until the member has joined its cluster and serves clients.
    ///
    /// # Errors
    /// If the server fails or stops first.
    pub async fn ready(&self) -> Result<(), Error> {
        let status = self.wait_for(|status| status.is_ready || status.error.is_some()).await;
        match status.error {
            Some(error) => Err(error),
            None if status.is_ready => Ok(()),
            None => Err(Error::Stopped),
        }
    }

    /// Like [`ready`](Self::ready), but also returns once a member without data and the peers that
    /// respond would be a quorum. Go etcd serves then, so a script may start the rest only now.
    ///
    /// # Errors
    /// If the server fails or stops first.
    pub async fn ready_for_next_member(&self) -> Result<(), Error> {
        let waits = |status: &Status| status.waits_with_quorum;
        let status = self.wait_for(|it| waits(it) || it.is_ready || it.error.is_some()).await;
        if waits(&status) { Ok(()) } else { self.ready().await }
    }

    /// Returns a fatal error as soon as it occurs, or `None` once the server has stopped without
    /// one. Unlike [`stopped`](Self::stopped), it does not wait for a failed disk.
    pub async fn errors(&self) -> Option<Error> {
        self.wait_for(|status| status.error.is_some()).await.error
    }

    /// Waits until the server has closed its listeners and released its data directory: after
    /// [`stop`](Self::stop), after a fatal error, or after the member's removal from its cluster.
    ///
    /// # Errors
    /// The fatal error, if there was one.
    pub async fn stopped(&self) -> Result<(), Error> {
        // No status meets the condition, so this waits until the supervisor drops the sender.
        self.wait_for(|_| false).await.error.map_or(Ok(()), Err)
    }

    /// Starts a graceful shutdown at once: transfers leadership, closes client connections and
    /// commits the backend. The returned future is [`stopped`](Self::stopped).
    ///
    /// # Errors
    /// The fatal error, if there was one.
    pub fn stop(&self) -> impl Future<Output = Result<(), Error>> {
        self.stop.send_replace(true);
        self.stopped()
    }

    /// Stops a member without transferring leadership or waiting for clients, and blocks until it
    /// has released its listeners and its data directory. Acknowledged writes are kept. A graceful
    /// shutdown that has already begun runs to completion.
    pub fn abort(&mut self) {
        self.is_aborted.store(true, Ordering::SeqCst);
        self.stop.send_replace(true);
        if let Some(thread) = self.thread.take() {
            // The supervisor reports a panic through the status.
            let _ = thread.join();
        }
    }

    /// Returns the first status that meets the condition, or the final one.
    async fn wait_for(&self, condition: impl FnMut(&Status) -> bool) -> Status {
        let mut status = self.status.clone();
        let met = status.wait_for(condition).await.map(|status| status.clone());
        met.unwrap_or_else(|_| self.status.borrow().clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture_test::Asleep;

    #[test]
    fn each_change_of_the_status_wakes_the_callers_that_wait_for_it() {
        let fatal = || Error::Fatal("disk".to_owned());
        // Whether the server has been ready, and its error.
        for (is_ready, error) in
            [(true, None), (false, None), (false, Some(fatal())), (true, Some(fatal()))]
        {
            let (supervisor, status) = watch::channel(Status::default());
            let handle = Handle {
                status,
                stop: watch::Sender::new(false),
                is_aborted: Arc::default(),
                thread: None,
            };
            let mut ready = Asleep::new(handle.ready());
            let mut errors = Asleep::new(handle.errors());
            let mut stopped = Asleep::new(handle.stopped());

            if is_ready {
                supervisor.send_modify(|status| status.is_ready = true);
                assert_eq!(ready.output(), Some(Ok(())));
                assert_eq!(errors.output(), None);
            }

            // A failure is reported at once, though the disk may delay the stop for ever.
            if error.is_some() {
                supervisor.send_replace(Status { error: error.clone(), ..Status::default() });
                assert_eq!(errors.output(), Some(Some(fatal())));
                if !is_ready {
                    assert_eq!(ready.output(), Some(Err(fatal())));
                }
            }
            assert_eq!(stopped.output(), None);

            drop(supervisor);
            assert_eq!(stopped.output().map(Result::err), Some(error.clone()));
            if error.is_none() {
                assert_eq!(errors.output(), Some(None));
                if !is_ready {
                    assert_eq!(ready.output(), Some(Err(Error::Stopped)));
                }
            }
        }
    }
}
