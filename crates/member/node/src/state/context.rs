//! What every part of a running member shares. Its identity, settings, environment and metrics are
//! fixed. The outages, the fence, the signals and the disk space change, each under its own lock.

use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use activity::{Activity, Stalls};
use env::{Clock, Disk, Monotonic, Rng, Task, Tasks, Timeout};
use flow::{Controller, MemoryPlan};
use jobs::Jobs;
use member_base::runtime::blocking;
use member_base::{Env, Limits, Options, Settings};
use membership::history::Fence;
use peer_api::{Network, PeerClient};
use telemetry::Registry;
use types::{ClusterId, MemberId};

use super::disk_space::DiskSpace;
use super::outages::Outages;
use super::request_id::RequestIds;
use super::signals::Signals;
use super::write_gate::WriteGate;
use crate::metrics::Metrics;

/// The number of wake-ups from which [`Context::wake_each`] hands them to the runtime together.
const WAKES_TOGETHER_MIN: usize = 3;

/// A member's identity and configuration, its access to time, tasks and the network, and the state
/// that both its threads and its services change.
pub(crate) struct Context {
    cluster_id: ClusterId,
    member_id: MemberId,
    settings: Settings,
    limits: Limits,
    env: Env,
    request_ids: RequestIds,
    disk_space: DiskSpace,
    outages: Outages,
    fence: Mutex<Fence>,
    signals: Signals,
    metrics: Metrics,
    jobs: Jobs,
    activity: Arc<Activity>,
    audit: OnceLock<Arc<audit::Log>>,
    purge_errors: Mutex<Vec<String>>,
    write_gate: WriteGate,
    memory: Arc<MemoryPlan>,
    controller: Controller,
}

impl Context {
    /// Creates the context and registers the member's metrics.
    pub(crate) fn new(
        (cluster_id, member_id): (ClusterId, MemberId),
        options: &Options,
        env: &Env,
        registry: &Registry,
    ) -> Self {
        let memory = MemoryPlan::new(options.settings.memory_bytes);
        let jobs = Jobs::new(Arc::clone(&env.clock));
        jobs.register_metrics(registry);
        let mut activity = Activity::new(Arc::clone(&env.clock));
        activity.set_slow_call(options.settings.warning_unary);
        Self {
            cluster_id,
            member_id,
            settings: options.settings,
            limits: options.limits,
            env: env.clone(),
            disk_space: DiskSpace::default(),
            fence: Mutex::default(),
            outages: Outages::new(registry),
            signals: Signals::default(),
            activity: Arc::new(activity),
            audit: OnceLock::new(),
            purge_errors: Mutex::default(),
            write_gate: WriteGate::default(),
            controller: Controller::new(&memory, options.limits.window_bytes),
            memory,
            metrics: Metrics::new(registry, &options.settings),
            jobs,
            request_ids: RequestIds::new(member_id, env.clock.wall()),
        }
    }

    pub(crate) const fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    pub(crate) const fn member_id(&self) -> MemberId {
        self.member_id
    }

    pub(crate) const fn settings(&self) -> &Settings {
        &self.settings
    }

    pub(crate) const fn limits(&self) -> &Limits {
        &self.limits
    }

    pub(crate) const fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub(crate) const fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    pub(crate) const fn activity(&self) -> &Arc<Activity> {
        &self.activity
    }

    /// Stays empty without `--audit-log`.
    pub(crate) const fn audit(&self) -> &OnceLock<Arc<audit::Log>> {
        &self.audit
    }

    pub(crate) fn stalls(&self) -> &Stalls {
        self.activity.stalls()
    }

    /// Why the last purge left obsolete files.
    pub(crate) const fn purge_errors(&self) -> &Mutex<Vec<String>> {
        &self.purge_errors
    }

    /// Guards the state files and the spare WAL segment, which blocking threads write.
    pub(crate) const fn write_gate(&self) -> &WriteGate {
        &self.write_gate
    }

    pub(crate) const fn memory(&self) -> &Arc<MemoryPlan> {
        &self.memory
    }

    pub(crate) const fn controller(&self) -> &Controller {
        &self.controller
    }

    /// A request ID that is unique in the cluster.
    pub(crate) fn next_id(&self) -> u64 {
        self.request_ids.next()
    }

    pub(crate) const fn disk_space(&self) -> &DiskSpace {
        &self.disk_space
    }

    pub(crate) const fn outages(&self) -> &Outages {
        &self.outages
    }

    /// Decides with which peers raft messages are exchanged.
    pub(crate) fn fence(&self) -> MutexGuard<'_, Fence> {
        types::locked(&self.fence)
    }

    pub(crate) const fn signals(&self) -> &Signals {
        &self.signals
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.env.disk
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        &*self.env.clock
    }

    pub(crate) fn shared_clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.env.clock)
    }

    pub(crate) fn now(&self) -> Monotonic {
        self.env.clock.now()
    }

    pub(crate) fn tasks(&self) -> &dyn Tasks {
        &*self.env.tasks
    }

    pub(crate) fn network(&self) -> &dyn Network {
        &*self.env.network
    }

    /// Queries other members, with this timeout for each request.
    pub(crate) fn peer_client(&self, timeout: Duration) -> PeerClient<'_> {
        PeerClient::new(self.network(), timeout).of_cluster(self.cluster_id)
    }

    /// A new random number generator.
    pub(crate) fn rng(&self) -> Box<dyn Rng> {
        (self.env.randomness)()
    }

    pub(crate) fn sleep(&self, duration: Duration) -> Task {
        self.tasks().sleep(duration)
    }

    /// The time until the clock's next multiple of `interval`. Periodic tasks that wait for it
    /// share one wake-up, which costs an idle member more than their work.
    pub(crate) fn until_tick(&self, interval: Duration) -> Duration {
        /// A timer that fires this early does not tick twice.
        const EARLY: Duration = Duration::from_millis(1);
        interval + EARLY - Duration::from_nanos((self.now() + EARLY).0 % interval.as_nanos() as u64)
    }

    /// Sleeps [until the next tick](Self::until_tick).
    pub(crate) fn tick(&self, interval: Duration) -> Task {
        self.sleep(self.until_tick(interval))
    }

    pub(crate) fn timeout<F: Future>(&self, limit: Duration, future: F) -> Timeout<F> {
        env::timeout(self.tasks(), limit, future)
    }

    /// Calls `wake`, which wakes a task, for each item. From a thread outside the runtime each
    /// wake-up can cost a system call and a context switch, so several are done by one task.
    pub(crate) fn wake_each<T: Send + 'static>(&self, items: Vec<T>, wake: fn(T)) {
        if items.len() < WAKES_TOGETHER_MIN {
            items.into_iter().for_each(wake);
        } else {
            self.tasks().spawn(Box::pin(async move { items.into_iter().for_each(wake) }));
        }
    }

    /// Runs `work` on a blocking thread and propagates its panic. Returns `None` if the runtime has
    /// shut down.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        blocking(self.tasks(), work).await
    }
}
