//! Runs password hashes off the network threads, a few at a time and fairly between connections.

use std::sync::Arc;

use activity::{Cause, Outcome};
use flow::{Capacity, Pool};
use proto::error::{Error as EtcdError, Status};
use service::Caller;

use crate::state::Context;

/// With this many hashes queued, only connections that have none queued may add one. More could not
/// finish in time.
const QUEUED_MAX: usize = 1024;

/// While callers time out in the queue, the oldest has too little time left for its hash. The
/// oldest caller then gets one turn in 16, and the newest callers get the others.
const NEWEST_TURNS: usize = 15;

/// Shares the threads that hash and check passwords, for both APIs.
pub struct PasswordService {
    context: Arc<Context>,
    threads: Arc<Pool>,
}

impl PasswordService {
    pub(crate) fn new(context: &Arc<Context>) -> Self {
        let threads = Capacity::of(context.limits().password_threads);
        let capacity = Capacity { newest_turns: NEWEST_TURNS, ..threads };
        let threads = context.memory().pool(None, capacity);
        Self { context: Arc::clone(context), threads }
    }

    /// Runs a bcrypt operation. Once started, it keeps its thread even if the caller leaves.
    ///
    /// # Errors
    /// If the caller's connection has too many queued, or the member has stopped.
    pub async fn run<T: Send + 'static>(
        &self,
        caller: &Caller,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let threads = &self.threads;
        let connection = caller.connection;
        let permit = if let Some(permit) = threads.try_acquire(connection, 1) {
            permit
        } else if threads.waiters() >= QUEUED_MAX && threads.has_backlog(connection) {
            caller.hold_back(Cause::Logins, Outcome::Refused);
            return Err(EtcdError::TooManyRequests.into());
        } else {
            caller.hold_back(Cause::Logins, Outcome::Delayed);
            threads.enqueue(connection, 1).await
        };

        let done = self.context.blocking(move || {
            // The closure owns the permit, because it goes on after the caller has left.
            let _permit = permit;
            work()
        });
        done.await.ok_or_else(|| EtcdError::Stopped.into())
    }
}
