//! Timeouts and retries of single requests.
//!
//! The uploader gives up within seconds, since it repeats its round anyway. A restore has nothing
//! else to do, and retries for minutes.

use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use types::locked;

use super::Failure;

/// The limit for one request, or one chunk of a response.
pub const TIMEOUT: Duration = Duration::from_secs(15);
/// The limit for joining or syncing all parts of an object.
pub const COMPLETE_TIMEOUT: Duration = Duration::from_mins(5);
/// How long a request may keep failing.
const UPLOAD_RETRY: Duration = Duration::from_millis(1200);
const RESTORE_RETRY: Duration = Duration::from_mins(5);
/// The same for a server that was never reached, whose address may be mistyped.
const FIRST_CONNECT_RETRY: Duration = Duration::from_secs(15);
/// The pause between attempts doubles from the first to the second.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(2);
const WARNING_INTERVAL: Duration = Duration::from_secs(5);
/// Ends a cycle of fallbacks that are all refused.
const FALLBACKS_MAX: u32 = 5;

/// What follows a failed attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// The object does not exist.
    Missing,
    /// The same request would fail again.
    Refused,
    /// The next attempt uses another form of the request.
    Fallback,
    /// The request did not get to the store, through an outage or a wrong setting.
    Unreachable,
    Transient,
}

/// A failed attempt. Its text holds no credentials.
#[derive(Debug)]
pub struct Error {
    pub kind: Kind,
    pub text: String,
}

pub type Result<T> = std::result::Result<T, Error>;

impl Kind {
    pub fn error(self, text: impl Into<String>) -> Error {
        Error { kind: self, text: text.into() }
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        match error.kind {
            Kind::Missing => Self::new(io::ErrorKind::NotFound, "it is missing"),
            _ => Failure::error(error.text),
        }
    }
}

/// Fails an attempt that takes longer than `limit`.
pub async fn within<T>(limit: Duration, attempt: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| Kind::Transient.error(format!("no response within {limit:.0?}"));
    tokio::time::timeout(limit, attempt).await.map_err(late)?
}

/// What all requests of one client share.
#[derive(Default)]
pub struct Policy {
    is_restore: bool,
    was_reached: AtomicBool,
    downloaded_bytes: AtomicU64,
    warned_at: Mutex<Option<Instant>>,
}

impl Policy {
    pub fn for_restore() -> Self {
        Self { is_restore: true, ..Self::default() }
    }

    /// Records a response.
    pub fn progress(&self, bytes: usize) {
        self.was_reached.store(true, Relaxed);
        self.downloaded_bytes.fetch_add(bytes as u64, Relaxed);
    }

    /// Starts the attempts at one request.
    pub fn attempts(&self) -> Attempts<'_> {
        Attempts { policy: self, start: Instant::now(), pause: PAUSE_MIN, count: 0 }
    }

    /// Repeats a request, each time within `limit`.
    pub async fn run<T, F>(&self, limit: Duration, attempt: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let mut attempts = self.attempts();
        loop {
            match within(limit, attempt()).await {
                Err(error) => attempts.failed(error).await?,
                done => return done.inspect(|_| self.progress(0)),
            }
        }
    }

    fn warn(&self, error: &str, left: Duration) {
        let mut warned_at = locked(&self.warned_at);
        if self.is_restore && warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(
                error,
                "downloaded-bytes" = self.downloaded_bytes.load(Relaxed),
                "giving-up-in" = display::duration(left),
                "the backup's store failed; retrying"
            );
        }
    }
}

/// The failures of one request so far.
pub struct Attempts<'a> {
    policy: &'a Policy,
    start: Instant,
    pause: Duration,
    count: u32,
}

impl Attempts<'_> {
    /// Waits until the next attempt, or returns the error if there is none.
    pub async fn failed(&mut self, error: Error) -> Result<()> {
        self.count += 1;
        let policy = self.policy;
        let elapsed = self.start.elapsed();
        let limit = match error.kind {
            Kind::Fallback if self.count <= FALLBACKS_MAX => return Ok(()),
            Kind::Missing | Kind::Refused => return Err(error),
            // A large part takes seconds to fail, and costs the whole snapshot.
            _ if !policy.is_restore && self.count <= 2 => TIMEOUT,
            _ if !policy.is_restore => UPLOAD_RETRY,
            Kind::Unreachable if !policy.was_reached.load(Relaxed) => FIRST_CONNECT_RETRY,
            _ => RESTORE_RETRY,
        };

        let Some(left) = limit.checked_sub(elapsed) else { return Err(error) };
        policy.warn(&error.text, left);
        tokio::time::sleep(self.pause).await;
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        Ok(())
    }
}
