//! Runs a member's backup: the sampler as a task, and the rounds and the jobs on a thread each.
//!
//! A round or a job that panics counts as failed, and its thread goes on after a growing pause.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender, TrySendError};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use backup::store::{Location, Remote};
use node::{JobSpec, OnPanic};
use proto::backup_state::BackupState;
use proto::oxetcd::v1;
use telemetry::Registry;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use types::locked;

use crate::{Context, Done, Job, Next, Reply, Source, Uploader};

/// How long a stopping member may take to upload its last entries.
const LAST_ROUND_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a stop then waits for the threads. A hash or a hung file system cannot be interrupted.
const JOIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The same before a repair, which needs the lock of a database that a hash may still read.
const ABORT_JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a status waits for the round that refreshes it. The store may hang.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Jobs compress and hash the whole database, and yield the CPU to requests.
const JOB_NICENESS: i32 = 10;
/// The most requests that can arrive during one round.
const EVENTS_MAX: usize = 64;
const STOPPING: &str = "the member is stopping";

enum Event {
    /// The member is ready, is stopping, or must trim its WAL. A full queue wakes the thread as well.
    Wake,
    Requested(Reply),
    /// Starts a round, after which the sender is dropped.
    Refresh(oneshot::Sender<()>),
    Finished(Box<Done>),
}

/// The two threads, which a stop interrupts at different times.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Worker {
    Jobs,
    Rounds,
}

struct Shared {
    source: Arc<Source>,
    location: Location,
    runtime: Handle,
    is_ready: AtomicBool,
    /// A trim of the WAL has woken the thread since its last round began.
    is_woken: AtomicBool,
    /// Set by a stop: when the last round must be over.
    deadline: OnceLock<Instant>,
}

/// A member's running backup.
pub struct Service {
    monitor: Monitor,
    /// Disconnects when both threads have exited.
    running: Mutex<Receiver<()>>,
}

/// Reports on a backup, and requests full snapshots.
#[derive(Clone)]
pub struct Monitor {
    shared: Arc<Shared>,
    events: SyncSender<Event>,
}

impl Service {
    /// Starts the backup once the member is ready. Must be called in the member's runtime.
    ///
    /// # Errors
    /// If a thread cannot be started. The store is not contacted yet.
    pub fn start(source: Source, location: Location) -> io::Result<Self> {
        let source = Arc::new(source);
        let runtime = Handle::current();
        let deadline = OnceLock::new();
        let is_ready = AtomicBool::new(false);
        let is_woken = AtomicBool::new(false);
        let shared = Arc::new(Shared { source, location, runtime, is_ready, is_woken, deadline });

        let (events, inbox) = mpsc::sync_channel(EVENTS_MAX);
        let (jobs, queue) = mpsc::sync_channel::<Job>(1);
        // Nothing is sent: each thread holds a sender, and a stop waits for the disconnection.
        let (alive, running) = mpsc::sync_channel(0);
        let finished = events.clone();
        let node = shared.source.node.clone();

        let supervised = node.jobs().get(JobSpec::on_demand("backup-job"));
        shared.spawn("backup-job", Worker::Jobs, alive.clone(), move |context, shared| {
            env::os::lower_thread_priority(JOB_NICENESS);
            shared.run_jobs(context, &queue, &finished, &supervised);
        })?;

        let supervised = node.jobs().get(JobSpec::periodic("backup-round"));
        shared.spawn("backup", Worker::Rounds, alive, move |context, shared| {
            shared.run_rounds(Uploader::new(context), &inbox, &jobs, &supervised);
        })?;

        let monitor = Monitor { shared, events };
        let sampler = monitor.clone();
        node.spawn_job(JobSpec::periodic("backup-samples"), OnPanic::Restart, move |_, job| {
            sampler.clone().sample(job)
        });
        Ok(Self { monitor, running: Mutex::new(running) })
    }

    /// The handle for the API.
    #[must_use]
    pub fn monitor(&self) -> Monitor {
        self.monitor.clone()
    }

    /// Uploads the last entries, if the store takes them in time. Blocks.
    pub fn stop(&self) {
        self.stop_within(LAST_ROUND_TIMEOUT, JOIN_TIMEOUT);
    }

    /// Stops without another upload. Blocks.
    pub fn abort(&self) {
        self.stop_within(Duration::ZERO, ABORT_JOIN_TIMEOUT);
    }

    fn stop_within(&self, last_round: Duration, join: Duration) {
        self.monitor.shared.deadline.get_or_init(|| Instant::now() + last_round);
        let _ = self.monitor.events.try_send(Event::Wake);
        let _ = locked(&self.running).recv_timeout(last_round + join);
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        self.stop_within(Duration::ZERO, Duration::ZERO);
    }
}

impl Shared {
    /// Why the worker must give up, if it must. A stop interrupts a job at once, and a round at the
    /// deadline. A job also gives up when its pinned pages let the database grow too far.
    fn interruption(&self, worker: Worker) -> Option<String> {
        let is_job = worker == Worker::Jobs;
        if self.deadline.get().is_some_and(|deadline| is_job || Instant::now() >= *deadline) {
            return Some(STOPPING.to_owned());
        }
        if is_job { self.source.overgrown() } else { None }
    }

    /// Starts a worker's thread, with its own client for the store. The thread holds `alive` until
    /// `run` has returned.
    fn spawn(
        self: &Arc<Self>,
        name: &str,
        worker: Worker,
        alive: SyncSender<()>,
        run: impl FnOnce(Context, &Self) + Send + 'static,
    ) -> io::Result<()> {
        let shared = Arc::clone(self);
        let guarded = Arc::clone(self);
        let waiting = Arc::clone(self);
        let guard = Box::new(move || guarded.interruption(worker));
        let store =
            Remote::for_uploads(self.location.clone(), guard, self.source.settings.log_interval)?;

        let thread = std::thread::Builder::new().name(name.to_owned());
        let spawned = thread.stack_size(node::THREAD_STACK_BYTES).spawn(move || {
            let wait = Box::new(move |task, limit| waiting.wait(task, limit, worker));
            run(Context::new(Arc::clone(&shared.source), Box::new(store), wait), &shared);

            // `alive` goes last, so that a waiting stop finds the thread's references released.
            drop(shared);
            drop(alive);
        });
        spawned.map(drop)
    }

    /// Runs `task` in the member's runtime, and blocks until it finishes. Aborts it after `limit`,
    /// or when the worker is interrupted.
    fn wait(&self, task: env::Task, limit: Duration, worker: Worker) {
        // A `JoinHandle` has no blocking wait with a timeout. So the task holds a sender, and the
        // channel disconnects when the task finishes, panics or is dropped.
        let (alive, running) = mpsc::sync_channel::<()>(0);
        let start = Instant::now();
        let task = self.runtime.spawn(async move {
            task.await;
            drop(alive);
        });

        while running.recv_timeout(POLL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            if start.elapsed() >= limit || self.interruption(worker).is_some() {
                return task.abort();
            }
        }
    }

    fn run_jobs(
        &self,
        mut context: Context,
        queue: &Receiver<Job>,
        finished: &SyncSender<Event>,
        supervised: &node::Job,
    ) {
        for job in queue {
            let done = supervised.attempt_blocking(|| job.run(&mut context));
            let pause = done.as_ref().err().map(|panic| panic.pause);
            let done = done.unwrap_or_else(|panic| Done::after_panic(&self.source, &panic.message));
            let _ = finished.send(Event::Finished(Box::new(done)));

            if let Some(pause) = pause {
                // A sleep that a stop interrupts.
                self.wait(Box::pin(std::future::pending()), pause, Worker::Jobs);
            }
        }
    }

    fn run_rounds(
        &self,
        mut uploader: Uploader,
        inbox: &Receiver<Event>,
        jobs: &SyncSender<Job>,
        supervised: &node::Job,
    ) {
        // Until the member is ready, only an event wakes the thread.
        let mut wait = Duration::MAX;
        loop {
            let mut refreshed = Vec::new();
            for event in inbox.recv_timeout(wait).into_iter().chain(inbox.try_iter()) {
                match event {
                    Event::Requested(reply) => uploader.request_full(reply),
                    Event::Refresh(sender) => refreshed.push(sender),
                    // A job that the stop interrupted has not failed.
                    Event::Finished(done) if self.deadline.get().is_none() => {
                        // After a panic, the next round finds the job's work still due.
                        let _ = supervised.attempt_blocking(|| uploader.finish(*done));
                    }
                    Event::Finished(_) | Event::Wake => {}
                }
            }

            let is_ready = self.is_ready.load(Ordering::SeqCst);
            if self.deadline.get().is_some() {
                if is_ready && self.interruption(Worker::Rounds).is_none() {
                    uploader.last_round();
                }
                return;
            }
            if !is_ready {
                continue;
            }

            // Cleared first, so that a trim of the WAL during this round causes another.
            self.is_woken.store(false, Ordering::SeqCst);
            let next = match supervised.attempt_blocking(|| uploader.round()) {
                Ok(next) => next,
                Err(panic) => {
                    uploader.fail_round(format!("a round panicked: {}", panic.message));
                    Next { wait: panic.pause, job: None }
                }
            };

            drop(refreshed);
            if !uploader.has_last_round_failed() {
                supervised.succeeded();
            }
            if let Some(job) = next.job {
                let _ = jobs.send(job);
            }
            wait = next.wait;
        }
    }
}

impl Monitor {
    async fn sample(self, job: node::Job) {
        self.shared.source.node.ready().await;
        self.shared.is_ready.store(true, Ordering::SeqCst);
        let _ = self.events.try_send(Event::Wake);

        loop {
            let pause = self.shared.source.sample().await;
            job.succeeded();
            tokio::time::sleep(pause).await;

            // A trim of the WAL that waits for an upload starts the next round early.
            let is_awaited = self.shared.source.node.disk_guard().awaits_backup();
            if is_awaited {
                let was_woken = self.shared.is_woken.swap(true, Ordering::SeqCst);
                if !was_woken {
                    let _ = self.events.try_send(Event::Wake);
                }
            }
        }
    }

    /// The state of the backup now.
    #[must_use]
    pub fn status(&self) -> v1::Backup {
        let mut backup = self.shared.source.report();
        backup.url = self.shared.location.to_string();
        backup
    }

    /// Like [`status`](Self::status), but reads the store before it reports a problem. Another
    /// member's `backup now` may have ended that since this member's last round.
    pub async fn fresh_status(&self) -> v1::Backup {
        if BackupState::of(&self.status()) != BackupState::Ok {
            let (sender, refreshed) = oneshot::channel();
            let _ = self.events.try_send(Event::Refresh(sender));
            let _ = tokio::time::timeout(REFRESH_TIMEOUT, refreshed).await;
        }
        self.status()
    }

    /// See [`Source::restore_obstacle`].
    #[must_use]
    pub fn restore_obstacle(&self) -> Option<String> {
        self.shared.source.restore_obstacle()
    }

    /// Uploads a full snapshot, and returns when the head names it.
    ///
    /// # Errors
    /// Why the upload failed.
    pub async fn upload_full(&self) -> Result<(), String> {
        let (reply, outcome) = oneshot::channel();
        if let Err(TrySendError::Full(_)) = self.events.try_send(Event::Requested(reply)) {
            return Err("too many requests are waiting for the store".to_owned());
        }
        outcome.await.unwrap_or_else(|_| Err(STOPPING.to_owned()))
    }

    /// Adds the backup's metrics.
    pub fn register(&self, registry: &Registry) {
        self.shared.source.register(registry);
    }
}

#[cfg(test)]
#[path = "service_test.rs"]
mod tests;
