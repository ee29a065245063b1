//! One job: catches its panics, and keeps its status.

use std::any::Any;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::time::Duration;

use env::{Clock, Monotonic, WallTime};
use types::locked;

/// The pause after a panic doubles from the first to the second.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// How long a panic stays a problem, and lengthens the next pause.
const PANIC_AGE_MAX: Duration = Duration::from_hours(1);
/// The length at which a panic's message is cut, in characters.
const MESSAGE_CHARS_MAX: usize = 200;

/// Identifies a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JobSpec {
    /// The name in logs and metrics.
    pub name: &'static str,
    /// Whether the job is expected to succeed again and again.
    pub is_periodic: bool,
}

impl JobSpec {
    /// A job that calls [`Job::succeeded`] in each of its intervals.
    #[must_use]
    pub const fn periodic(name: &'static str) -> Self {
        Self { name, is_periodic: true }
    }

    /// A job that runs once, or whenever an event calls for it.
    #[must_use]
    pub const fn on_demand(name: &'static str) -> Self {
        Self { name, is_periodic: false }
    }
}

/// A panic that was caught, logged and counted.
#[derive(Clone, Debug)]
pub struct Panic {
    /// The panic's message, which may be cut.
    pub message: String,
    /// How long to wait before the next attempt.
    pub pause: Duration,
    /// When the panic was caught.
    at: Monotonic,
}

/// What has happened to a job since the start.
#[derive(Clone, Debug, Default)]
pub struct JobStatus {
    /// `None` before the first success.
    pub last_success: Option<WallTime>,
    /// The number of panics.
    pub panics: u64,
    last_panic: Option<Panic>,
    has_succeeded_since_panic: bool,
}

/// What the jobs of one list share.
pub(crate) struct Shared {
    pub(crate) clock: Arc<dyn Clock>,
    /// Panics are not caught.
    pub(crate) propagates_panics: AtomicBool,
}

/// The handle of a background job. Clones are the same job.
#[derive(Clone)]
pub struct Job(Arc<Inner>);

struct Inner {
    spec: JobSpec,
    shared: Arc<Shared>,
    status: Mutex<JobStatus>,
    #[cfg(debug_assertions)]
    injection: crate::injection::Injection,
}

impl Job {
    pub(crate) fn new(spec: JobSpec, shared: Arc<Shared>) -> Self {
        Self(Arc::new(Inner {
            spec,
            shared,
            status: Mutex::default(),
            #[cfg(debug_assertions)]
            injection: crate::injection::Injection::default(),
        }))
    }

    /// The job's name and kind.
    #[must_use]
    pub fn spec(&self) -> JobSpec {
        self.0.spec
    }

    /// The job's successes and panics so far.
    #[must_use]
    pub fn status(&self) -> JobStatus {
        locked(&self.0.status).clone()
    }

    /// Records that the job has done its work, or has found that none is due.
    pub fn succeeded(&self) {
        let now = self.0.shared.clock.wall();
        let mut status = locked(&self.0.status);
        status.last_success = Some(now);
        status.has_succeeded_since_panic = true;
    }

    /// Runs `work` as a part of this job.
    ///
    /// # Errors
    /// If `work` panics.
    pub async fn attempt<T>(&self, work: impl Future<Output = T>) -> Result<T, Panic> {
        let mut work = pin!(work);
        let caught = poll_fn(|context| {
            match self.catch(Some(context.waker()), || work.as_mut().poll(context)) {
                Ok(poll) => poll.map(Ok),
                Err(panic) => Poll::Ready(Err(panic)),
            }
        });
        caught.await
    }

    /// Like [`attempt`](Self::attempt), for a job on a thread.
    ///
    /// # Errors
    /// If `work` panics.
    pub fn attempt_blocking<T>(&self, work: impl FnOnce() -> T) -> Result<T, Panic> {
        self.catch(None, work)
    }

    /// Makes the running attempt panic, or else the next one. For tests.
    #[cfg(debug_assertions)]
    pub fn inject_panic(&self) {
        self.0.injection.arm();
    }

    /// A sentence about the member, without its name, if this job has panicked within the last
    /// hour, or is periodic and has not succeeded since.
    pub(crate) fn problem(&self) -> Option<String> {
        let JobSpec { name, is_periodic } = self.0.spec;
        let status = self.status();
        let panic = status.last_panic?;

        let age = self.0.shared.clock.now().since(panic.at);
        let is_failing = is_periodic && !status.has_succeeded_since_panic;
        if age >= PANIC_AGE_MAX && !is_failing {
            return None;
        }

        let age = display::duration(age);
        let panics = match status.panics {
            1 => format!("a panic in its job {name} {age} ago"),
            panics => format!("{panics} panics in its job {name}, the last {age} ago"),
        };
        let outcome = if is_failing { ", and no success since" } else { "" };
        Some(format!("had {panics}{outcome}: {}", panic.message))
    }

    #[cfg_attr(not(debug_assertions), expect(unused_variables))]
    fn catch<T>(&self, waker: Option<&Waker>, work: impl FnOnce() -> T) -> Result<T, Panic> {
        if self.0.shared.propagates_panics.load(Ordering::Relaxed) {
            return Ok(work());
        }
        let result = catch_unwind(AssertUnwindSafe(|| {
            #[cfg(debug_assertions)]
            self.0.injection.panic_if_armed(waker);
            work()
        }));
        result.map_err(|payload| self.record_panic(&*payload))
    }

    fn record_panic(&self, payload: &(dyn Any + Send)) -> Panic {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
        let message = text.unwrap_or("no message").chars().take(MESSAGE_CHARS_MAX).collect();
        let now = self.0.shared.clock.now();

        let mut status = locked(&self.0.status);
        let recent = status.last_panic.as_ref().filter(|last| now.since(last.at) < PANIC_AGE_MAX);
        let pause = recent.map_or(PAUSE_MIN, |last| PAUSE_MAX.min(2 * last.pause));
        let panic = Panic { message, pause, at: now };
        status.panics += 1;
        status.last_panic = Some(panic.clone());
        status.has_succeeded_since_panic = false;
        // Logging can block, and the metrics need this lock.
        drop(status);

        tracing::error!(job = self.0.spec.name, error = panic.message, "a background job panicked");
        panic
    }
}
