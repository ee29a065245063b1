//! The events that wake the service's threads and its callers.
//!
//! The log interval is an hour, so only an event can start a round. Until a test runs the member,
//! the sampler does not start either, and both threads wait without a timeout.

use std::pin::pin;
use std::task::{self, Poll, Wake, Waker};

use backup::Settings;
use env::{Clock as _, RealClock};
use simenv::SimDisk;
use tokio::runtime::{Builder, Runtime};

use super::*;
use crate::uploader_test::fixture::{HOUR, settings};
use crate::uploader_test::member::{Member, paths};

const DEADLINE: Duration = Duration::from_mins(1);

struct Fixture {
    member: Member,
    runtime: Runtime,
    folder: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self {
            member: Member::start(SimDisk::new(), RealClock::new().wall()),
            runtime: Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap(),
            folder: tempfile::tempdir().unwrap(),
        }
    }

    fn start(&self) -> Service {
        let settings = Settings { log_interval: HOUR, ..settings() };
        let clock = Arc::new(RealClock::new());
        let disk = Arc::new(self.member.disk.clone());
        let source = Source::new(self.member.node.clone(), settings, clock, disk, paths().wal);

        let _entered = self.runtime.enter();
        Service::start(source, Location::Directory(self.folder.path().to_owned())).unwrap()
    }

    /// Steps the member, and with it the sampler, until the service's threads have got this far.
    fn run_until(&self, is_done: impl Fn() -> bool) {
        let _entered = self.runtime.enter();
        wait_until(|| {
            self.member.step();
            is_done()
        });
    }
}

fn wait_until(is_done: impl Fn() -> bool) {
    let start = Instant::now();
    while !is_done() {
        assert!(start.elapsed() < DEADLINE, "the condition never came");
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Requests a full snapshot, and returns the outcome once `wait` has seen the caller's wake-up.
fn outcome_of_sleeping_caller(
    monitor: &Monitor,
    wait: impl FnOnce(&dyn Fn() -> bool),
) -> Poll<Result<(), String>> {
    let woken = Arc::new(Woken::default());
    let waker = Waker::from(Arc::clone(&woken));
    let mut context = task::Context::from_waker(&waker);
    let mut request = pin!(monitor.upload_full());
    assert!(request.as_mut().poll(&mut context).is_pending());

    wait(&|| woken.0.load(Ordering::SeqCst));
    request.poll(&mut context)
}

#[test]
fn stop_and_drop_wake_the_idle_threads() {
    let fixture = Fixture::new();
    for is_dropped in [false, true] {
        let mut service = fixture.start();
        let (_, disconnected) = mpsc::sync_channel(0);
        let running = std::mem::replace(service.running.get_mut().unwrap(), disconnected);

        if is_dropped {
            drop(service);
        } else {
            service.stop();
        }
        assert_eq!(running.recv_timeout(DEADLINE), Err(RecvTimeoutError::Disconnected));
    }
}

#[test]
fn stop_wakes_a_caller_that_waits_for_a_full_snapshot() {
    let fixture = Fixture::new();
    let service = fixture.start();

    let outcome = outcome_of_sleeping_caller(&service.monitor(), |is_woken| {
        service.abort();
        wait_until(is_woken);
    });
    assert_eq!(outcome, Poll::Ready(Err(STOPPING.to_owned())));
}

#[test]
fn readiness_a_request_and_a_finished_job_each_start_a_round() {
    let fixture = Fixture::new();
    let service = fixture.start();
    let monitor = service.monitor();
    fixture.run_until(|| !monitor.status().timeline.is_empty());

    // The snapshot needs the member, which does not run before the caller is asleep.
    let outcome = outcome_of_sleeping_caller(&monitor, |is_woken| fixture.run_until(is_woken));
    assert_eq!(outcome, Poll::Ready(Ok(())));
    assert_eq!(monitor.status().revision, 1);
    service.abort();
}
