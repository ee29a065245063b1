//! A single member whose workers and clock the test advances.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use auth::Identity;
use env::{Clock, Monotonic, Task, Tasks, Work};
use node::stepped::{SteppedNode, Worker};
use node::{ApplyResult, Env, Node};
use proto::error::Status;
use proto::etcdserverpb::InternalRaftRequest;
use simenv::{SimClock, SimDisk};
use tokio::task::JoinHandle;

use super::options;
use super::wire::Wire;

/// The simulated duration of one round of steps.
const ROUND: Duration = Duration::from_millis(10);

/// The steps that commit an entry without applying it.
pub const COMMITTING: [Worker; 4] = [Worker::Raft, Worker::Log, Worker::Raft, Worker::Commit];

/// The tokio runtime with the simulated clock.
struct SimTasks(SimClock);

impl Tasks for SimTasks {
    fn spawn(&self, task: Task) {
        tokio::spawn(task);
    }

    fn spawn_blocking(&self, work: Work) {
        tokio::task::spawn_blocking(move || work()());
    }

    fn sleep(&self, duration: Duration) -> Task {
        let clock = self.0.clone();
        let end = clock.now() + duration;
        Box::pin(async move {
            while clock.now() < end {
                tokio::task::yield_now().await;
            }
        })
    }
}

/// A stepped member and its clock.
pub struct SteppedMember {
    member: SteppedNode,
    clock: SimClock,
    registry: telemetry::Registry,
}

impl SteppedMember {
    /// Starts the member and runs it until it leads and has set the cluster version.
    pub async fn start() -> Self {
        let clock = SimClock::new();
        let network = Arc::<Wire>::default().endpoint("http://127.0.0.1:2380");
        let mut env = Env::new(Arc::new(SimDisk::new()), Arc::new(clock.clone()), network);
        env.tasks = Arc::new(SimTasks(clock.clone()));
        let (registry, options) = (telemetry::Registry::new(), options(Path::new("/data")));
        let member = Box::pin(SteppedNode::start(&env, &registry, &options)).await.unwrap();
        let mut member = Self { member, clock, registry };
        while member.node().view().cluster.version().is_none() {
            member.work(&Worker::ALL).await;
        }
        member
    }

    pub fn node(&self) -> Node {
        self.member.node()
    }

    /// The metrics as Prometheus text.
    pub fn metrics(&self) -> String {
        self.registry.render()
    }

    pub fn now(&self) -> Monotonic {
        self.clock.now()
    }

    /// Steps each of these workers once, then yields to the tasks.
    pub async fn work(&mut self, workers: &[Worker]) {
        self.clock.advance(ROUND);
        workers.iter().for_each(|worker| self.step(*worker));
        tokio::task::yield_now().await;
    }

    /// Steps a worker if it is due.
    pub fn step(&mut self, worker: Worker) {
        if self.member.due(worker).is_some_and(|due| due <= self.clock.now()) {
            let io = self.member.step(worker);
            io.into_iter().for_each(|io| self.member.deliver(io));
        }
    }

    /// Steps all workers until the task has finished.
    pub async fn done<T>(&mut self, task: JoinHandle<T>) -> T {
        while !task.is_finished() {
            self.work(&Worker::ALL).await;
        }
        task.await.unwrap()
    }

    /// Proposes a request.
    pub fn propose(&self, request: InternalRaftRequest) -> JoinHandle<Result<ApplyResult, Status>> {
        let node = self.node();
        tokio::spawn(async move { node.propose(Identity::default(), request).await })
    }
}
