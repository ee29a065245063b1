//! Carries the requests of a long-running command through a lost connection or leader.

use client::{Client, Error};
use std::time::Duration;

use crate::context::warn;

/// The first and the longest delay between attempts.
const DELAY_MIN: Duration = Duration::from_millis(50);
const DELAY_MAX: Duration = Duration::from_secs(1);

/// Repeats `attempt`, which uses `client` and must be safe to execute twice, and logs each failure.
///
/// # Errors
/// The first error that is not temporary.
pub async fn retry<T>(
    client: &Client,
    mut attempt: impl AsyncFnMut() -> Result<T, Error>,
) -> Result<T, Error> {
    let mut delay = DELAY_MIN;
    loop {
        match Box::pin(attempt()).await {
            Err(error) if error.is_temporary() => {
                warn("retrying", &client.endpoints().join(","), &error.to_string());
            }
            result => return result,
        }
        tokio::time::sleep(delay).await;
        delay = (delay * 2).min(DELAY_MAX);
    }
}
