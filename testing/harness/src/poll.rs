//! Waits for a condition by polling it.
//!
//! A test waits for what it needs instead of sleeping, so it is quick on an idle machine and still
//! passes on a busy one. The deadline only turns a hang into a failure.

use std::fmt::Debug;
use std::time::{Duration, Instant};

/// How long a test waits for something that must happen.
pub const DEADLINE: Duration = Duration::from_secs(60);

const FIRST_INTERVAL: Duration = Duration::from_millis(2);
const MAX_INTERVAL: Duration = Duration::from_millis(50);

/// The result of one attempt. `true`, `Some` and `Ok` finish the wait.
pub trait Attempt {
    /// What the wait returns.
    type Value;

    /// The value, or the failure as text.
    fn into_result(self) -> Result<Self::Value, String>;
}

impl Attempt for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        if self { Ok(()) } else { Err("false".to_owned()) }
    }
}

impl<T> Attempt for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(|| "None".to_owned())
    }
}

impl<T, E: Debug> Attempt for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| format!("{error:?}"))
    }
}

/// Repeats `attempt` until it succeeds.
///
/// # Panics
/// After [`DEADLINE`], with `what` and the last failure.
#[track_caller]
pub fn until<P: Attempt>(what: &str, attempt: impl FnMut() -> P) -> P::Value {
    match within(DEADLINE, what, attempt) {
        Ok(value) => value,
        Err(error) => panic!("{error}"),
    }
}

/// Like [`until`], on tokio. An attempt that is in progress is never cancelled.
pub async fn until_async<P: Attempt>(what: &str, attempt: impl AsyncFnMut() -> P) -> P::Value {
    within_async(DEADLINE, what, attempt).await.unwrap_or_else(|error| panic!("{error}"))
}

/// Like [`until`], but returns an error after `timeout`.
pub fn within<P: Attempt>(
    timeout: Duration,
    what: &str,
    mut attempt: impl FnMut() -> P,
) -> anyhow::Result<P::Value> {
    let mut backoff = Backoff::new(timeout);
    loop {
        match attempt().into_result() {
            Ok(value) => return Ok(value),
            Err(failure) => std::thread::sleep(backoff.next(what, &failure)?),
        }
    }
}

/// Like [`until_async`], but returns an error after `timeout`.
pub async fn within_async<P: Attempt>(
    timeout: Duration,
    what: &str,
    mut attempt: impl AsyncFnMut() -> P,
) -> anyhow::Result<P::Value> {
    let mut backoff = Backoff::new(timeout);
    loop {
        let interval = match attempt().await.into_result() {
            Ok(value) => return Ok(value),
            Err(failure) => backoff.next(what, &failure)?,
        };
        tokio::time::sleep(interval).await;
    }
}

struct Backoff {
    started: Instant,
    timeout: Duration,
    interval: Duration,
}

impl Backoff {
    fn new(timeout: Duration) -> Self {
        Self { started: Instant::now(), timeout, interval: FIRST_INTERVAL }
    }

    /// The pause before the next attempt, or an error once the timeout has expired.
    fn next(&mut self, what: &str, failure: &str) -> anyhow::Result<Duration> {
        let Self { started, timeout, interval } = *self;
        anyhow::ensure!(
            started.elapsed() < timeout,
            "timed out after {timeout:?}: {what}; last attempt: {failure}"
        );
        // Slow growth keeps the overshoot near a quarter of the wait.
        self.interval = MAX_INTERVAL.min(interval * 5 / 4);
        Ok(interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_the_first_success() {
        let mut attempts = [None, None, Some(1), Some(2)].into_iter();
        assert_eq!(until("a value", || attempts.next().unwrap()), 1);
    }

    #[tokio::test]
    async fn other_tasks_run_between_attempts() {
        let task = tokio::spawn(async {});
        until_async("the task finishes", async || task.is_finished()).await;
    }

    #[test]
    fn a_timeout_names_the_condition_and_the_last_failure() {
        let error = within(Duration::ZERO, "a leader", || Err::<(), _>("no quorum")).unwrap_err();
        assert_eq!(error.to_string(), "timed out after 0ns: a leader; last attempt: \"no quorum\"");
    }
}
