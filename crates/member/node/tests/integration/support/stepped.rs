//! A member whose workers and clock the test advances.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use auth::Identity;
use env::{Clock, Disk, Monotonic, Task, Tasks, WallTime, Work};
use node::stepped::{SteppedNode, Worker};
use node::{ApplyResult, Env, Node, Options};
use peer_api::Network;
use proto::error::Status;
use proto::etcdserverpb::InternalRaftRequest;
use simenv::{SimClock, SimDisk};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::options;
use super::wire::Wire;

/// The simulated duration of one round of steps.
const ROUND: Duration = Duration::from_millis(10);

/// The steps that commit an entry without applying it.
pub const COMMITTING: [Worker; 4] = [Worker::Raft, Worker::Log, Worker::Raft, Worker::Commit];

/// The steps of a member whose WAL hangs.
pub const WITHOUT_WAL: [Worker; 4] = [Worker::Raft, Worker::Apply, Worker::Commit, Worker::Watch];

/// The simulated time after which a task counts as stuck.
const TASK_TIMEOUT: Duration = Duration::from_secs(60);

/// The tokio runtime with the simulated clock. Blocking work runs on the test's thread, so the
/// clock cannot outrun it.
struct SimTasks {
    clock: SimClock,
    /// Wakes the sleeping tasks. If they polled, those of a dropped member would starve the others.
    advanced: Arc<Notify>,
    /// The time that passes when the wall clock is next read.
    delay: Mutex<Duration>,
}

impl Clock for SimTasks {
    fn now(&self) -> Monotonic {
        self.clock.now()
    }

    fn wall(&self) -> WallTime {
        self.clock.advance(std::mem::take(&mut self.delay.lock().unwrap()));
        self.clock.wall()
    }
}

impl SimTasks {
    fn advance(&self) {
        self.clock.advance(ROUND);
        self.advanced.notify_waiters();
    }
}

impl Tasks for SimTasks {
    fn spawn(&self, task: Task) {
        tokio::spawn(task);
    }

    fn spawn_blocking(&self, work: Work) {
        tokio::spawn(async move { work()() });
    }

    fn sleep(&self, duration: Duration) -> Task {
        let clock = self.clock.clone();
        let advanced = Arc::clone(&self.advanced);
        let end = clock.now() + duration;
        Box::pin(async move {
            while clock.now() < end {
                advanced.notified().await;
            }
        })
    }
}

/// Spawns `wait`, and returns once it is asleep. The task is polled again only after a wake-up.
pub async fn asleep<F: Future<Output: Send> + Send + 'static>(wait: F) -> JoinHandle<F::Output> {
    let task = tokio::spawn(wait);
    run_woken_tasks().await;
    assert!(!task.is_finished(), "the wait finished before its event");
    task
}

/// The result of a task that an event has woken. No time passes, so no timer can end its wait.
pub async fn woken<T>(what: &str, task: JoinHandle<T>) -> T {
    run_woken_tasks().await;
    assert!(task.is_finished(), "{what} is still asleep");
    task.await.unwrap()
}

/// The runtime has one thread, so each yield runs tasks that are ready. These may wake others.
async fn run_woken_tasks() {
    for _ in 0..8 {
        tokio::task::yield_now().await;
    }
}

/// A stepped member and its clock.
pub struct SteppedMember {
    member: Box<SteppedNode>,
    pub disk: SimDisk,
    tasks: Arc<SimTasks>,
    registry: telemetry::Registry,
}

impl SteppedMember {
    /// Starts a single member and runs it until it leads and has set the cluster version.
    pub async fn start() -> Self {
        Self::start_on(SimDisk::new(), &options(Path::new("/data"))).await
    }

    /// Like [`start`](Self::start), on a disk that may have the member's files.
    pub async fn start_on(disk: SimDisk, options: &Options) -> Self {
        let network = Arc::<Wire>::default().endpoint("http://127.0.0.1:2380");
        let mut member = Self::open(disk, network, options).await.unwrap();
        let began = member.now();
        while member.node().view().cluster.version().is_none() {
            assert!(member.now().since(began) < TASK_TIMEOUT, "the start is stuck");
            member.work(&Worker::ALL).await;
        }
        member
    }

    /// Opens a member's files, and steps no worker. Time passes while the start waits for peers.
    pub async fn open(
        disk: SimDisk,
        network: Arc<dyn Network>,
        options: &Options,
    ) -> Result<Self, node::Error> {
        Self::open_through(Arc::new(disk.clone()), disk, network, options).await
    }

    /// Like [`open`](Self::open), but `None` if the start still waits after `limit`.
    pub async fn open_within(
        limit: Duration,
        disk: SimDisk,
        network: Arc<dyn Network>,
        options: &Options,
    ) -> Option<Result<Self, node::Error>> {
        // The clock advances by a round whenever the start yields.
        let time_passes = async {
            for _ in 0..limit.as_millis() / ROUND.as_millis() {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            biased;
            opened = Self::open(disk, network, options) => Some(opened),
            () = time_passes => None,
        }
    }

    /// Like [`open`](Self::open), but the member reaches `disk` through `wrapper`.
    pub async fn open_through(
        wrapper: Arc<dyn Disk>,
        disk: SimDisk,
        network: Arc<dyn Network>,
        options: &Options,
    ) -> Result<Self, node::Error> {
        let flavor = Handle::current().runtime_flavor();
        assert_eq!(flavor, RuntimeFlavor::CurrentThread, "the clock would outrun other threads");

        let clock = SimClock::new();
        let tasks = Arc::new(SimTasks { clock, advanced: Arc::default(), delay: Mutex::default() });
        let mut env = Env::new(wrapper, Arc::<SimTasks>::clone(&tasks), network);
        env.tasks = Arc::<SimTasks>::clone(&tasks);
        let registry = telemetry::Registry::new();

        let mut starting = Box::pin(SteppedNode::start(&env, &registry, options));
        let member = loop {
            tokio::select! {
                biased;
                started = &mut starting => break Box::new(started?),
                () = tokio::task::yield_now() => tasks.advance(),
            }
        };
        drop(starting);
        Ok(Self { member, disk, tasks, registry })
    }

    /// Stops the member gracefully, and returns its files.
    pub fn stop(self) -> SimDisk {
        self.member.stop().unwrap();
        self.disk.killed(self.disk.operations())
    }

    /// Kills the member, and returns only what it has synced.
    pub fn after_power_cut(self) -> SimDisk {
        self.member.kill();
        self.disk.crash(self.disk.operations()).nothing()
    }

    pub fn node(&self) -> Node {
        self.member.node()
    }

    pub fn start_sampling(&self) {
        self.member.start_sampling();
    }

    /// The metrics as Prometheus text.
    pub fn metrics(&self) -> String {
        self.registry.render()
    }

    pub fn now(&self) -> Monotonic {
        self.tasks.clock.now()
    }

    pub fn clock(&self) -> SimClock {
        self.tasks.clock.clone()
    }

    /// Lets time pass without a step.
    pub fn skip(&self, time: Duration) {
        self.tasks.clock.advance(time);
    }

    /// Steps each of these workers once, then yields to the tasks.
    pub async fn work(&mut self, workers: &[Worker]) {
        self.tasks.advance();
        workers.iter().for_each(|worker| self.step(*worker));
        tokio::task::yield_now().await;
    }

    /// Repeats [`work`](Self::work).
    pub async fn run(&mut self, rounds: usize, workers: &[Worker]) {
        for _ in 0..rounds {
            self.work(workers).await;
        }
    }

    /// Runs enough rounds for a queued request or message to pass through all workers.
    pub async fn settle(&mut self) {
        self.run(8, &Worker::ALL).await;
    }

    /// When a worker next has work if no input arrives.
    pub fn due(&self, worker: Worker) -> Option<Monotonic> {
        self.member.due(worker)
    }

    /// Steps a worker if it is due.
    pub fn step(&mut self, worker: Worker) {
        if self.member.due(worker).is_some_and(|due| due <= self.tasks.clock.now()) {
            let io = self.member.step(worker);
            io.into_iter().for_each(|io| self.member.deliver(io));
        }
    }

    /// Steps apply, whose first entry takes `time`. A round reads the wall clock just before it.
    pub fn apply_slowly(&mut self, time: Duration) {
        *self.tasks.delay.lock().unwrap() = time;
        self.step(Worker::Apply);
    }

    /// Steps all workers until the task has finished.
    pub async fn done<T>(&mut self, task: JoinHandle<T>) -> T {
        let began = self.now();
        while !task.is_finished() {
            assert!(self.now().since(began) < TASK_TIMEOUT, "the task is stuck");
            self.work(&Worker::ALL).await;
        }
        task.await.unwrap()
    }

    /// Requests a commit of everything that is applied.
    pub fn commit(&self) -> JoinHandle<()> {
        let node = self.node();
        tokio::spawn(async move { drop(node.maintenance().committed_snapshot().await.unwrap()) })
    }

    /// Proposes a request, and steps all workers until it has a result.
    pub async fn apply(&mut self, request: InternalRaftRequest) -> Result<ApplyResult, Status> {
        let proposal = self.propose(request);
        self.done(proposal).await
    }

    /// Proposes a request.
    pub fn propose(&self, request: InternalRaftRequest) -> JoinHandle<Result<ApplyResult, Status>> {
        let node = self.node();
        tokio::spawn(async move { node.propose(Identity::default(), request).await })
    }
}
