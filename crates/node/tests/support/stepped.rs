//! A member alone whose turns the test takes, at a time that only the test moves on.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use auth::Identity;
use env::{Clock, Monotonic, Task, Tasks, Work};
use node::by_hand::{ByHand, Part};
use node::{Answer, Node, World};
use proto::error::Status;
use proto::etcdserverpb::InternalRaftRequest;
use simenv::{SimClock, SimDisk};
use tokio::task::JoinHandle;

use super::options;
use super::wire::Wire;

/// How much time a round of turns takes.
const ROUND: Duration = Duration::from_millis(10);

/// What an entry needs to be committed, and not applied.
pub const COMMITTING: [Part; 4] = [Part::Raft, Part::Log, Part::Raft, Part::Commit];

/// The runtime with the time of the test.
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

/// The member.
pub struct ByTurns {
    member: ByHand,
    clock: SimClock,
}

impl ByTurns {
    /// Starts it, and lets it become the leader of a cluster with a version.
    pub async fn start() -> Self {
        let clock = SimClock::new();
        let network = Arc::<Wire>::default().end("http://127.0.0.1:2380");
        let mut world = World::new(Arc::new(SimDisk::new()), Arc::new(clock.clone()), network);
        world.tasks = Arc::new(SimTasks(clock.clone()));
        let (registry, options) = (telemetry::Registry::new(), options(Path::new("/data")));
        let member = Box::pin(ByHand::start(&world, &registry, &options)).await.unwrap();
        let mut member = Self { member, clock };
        while member.node().view().cluster.version().is_none() {
            member.work(&Part::ALL).await;
        }
        member
    }

    pub fn node(&self) -> Node {
        self.member.node()
    }

    pub fn now(&self) -> Monotonic {
        self.clock.now()
    }

    /// Lets these parts work once each, and then the tasks.
    pub async fn work(&mut self, parts: &[Part]) {
        self.clock.advance(ROUND);
        parts.iter().for_each(|part| self.turn(*part));
        tokio::task::yield_now().await;
    }

    /// Lets a part work if it has something to do.
    pub fn turn(&mut self, part: Part) {
        if self.member.due(part).is_some_and(|due| due <= self.clock.now()) {
            let written = self.member.turn(part);
            written.into_iter().for_each(|written| self.member.tell(written));
        }
    }

    /// Lets all parts work until a task is done.
    pub async fn done<T>(&mut self, task: JoinHandle<T>) -> T {
        while !task.is_finished() {
            self.work(&Part::ALL).await;
        }
        task.await.unwrap()
    }

    /// Proposes a request.
    pub fn propose(&self, request: InternalRaftRequest) -> JoinHandle<Result<Answer, Status>> {
        let node = self.node();
        tokio::spawn(async move { node.propose(Identity::default(), request).await })
    }
}
