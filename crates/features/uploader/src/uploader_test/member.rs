//! A member without peers, threads or real time. It runs only while a test waits for it.

use std::cell::RefCell;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use env::{Clock as _, SeededRng, Task, Tasks, Work};
use futures_util::FutureExt as _;
use membership::Change;
use node::stepped::{SteppedNode, Worker};
use node::{Node, Options};
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use simenv::{SimClock, SimDisk};
use types::MemberId;

const STEP: Duration = Duration::from_millis(10);
const STEPS_MAX: usize = 1000;
const SEGMENT_BYTES: usize = 32 << 10;
pub const QUOTA_BYTES: usize = 2 << 20;
/// The ID of a second member, which is lower than that of the first.
pub const OTHER: u64 = 1;

/// Polls every task at every step.
#[derive(Default)]
struct Executor {
    clock: SimClock,
    tasks: Mutex<Vec<Task>>,
}

impl Executor {
    fn step(&self) {
        self.clock.advance(STEP);
        let mut tasks = std::mem::take(&mut *self.tasks.lock().unwrap());
        let mut context = Context::from_waker(Waker::noop());
        tasks.retain_mut(|task| task.as_mut().poll(&mut context).is_pending());
        self.tasks.lock().unwrap().append(&mut tasks);
    }
}

impl Tasks for Executor {
    fn spawn(&self, task: Task) {
        self.tasks.lock().unwrap().push(task);
    }

    fn spawn_blocking(&self, work: Work) {
        work()();
    }

    fn sleep(&self, duration: Duration) -> Task {
        let clock = self.clock.clone();
        let end = clock.now() + duration;
        Box::pin(std::future::poll_fn(move |context| {
            context.waker().wake_by_ref();
            if clock.now() < end { Poll::Pending } else { Poll::Ready(()) }
        }))
    }
}

pub struct Member {
    pub node: Node,
    pub disk: SimDisk,
    stepped: RefCell<SteppedNode>,
    executor: Arc<Executor>,
}

pub fn paths() -> data_dir::Paths {
    data_dir::Paths::new(Path::new("/data"), None)
}

impl Member {
    /// Returns when the member serves. Its request IDs follow from `wall`.
    pub fn start(disk: SimDisk, wall: env::WallTime) -> Self {
        let executor = Arc::new(Executor::default());
        executor.clock.set_wall(wall);
        let env = node::Env {
            disk: Arc::new(disk.clone()),
            clock: Arc::new(executor.clock.clone()),
            tasks: executor.clone(),
            network: Arc::new(peer_api::Alone),
            randomness: Arc::new(|| Box::new(SeededRng::new(1))),
        };
        let mut options = Options { paths: paths(), snapshot_count: 10, ..Options::default() };
        options.segment_bytes = SEGMENT_BYTES as u64;
        options.catchup_entries = 5;
        options.keep.wals = Some(1);
        options.settings.strict_reconfig_check = false;
        options.settings.quota = apply::Quota::Bytes(QUOTA_BYTES as u64);

        let registry = telemetry::Registry::new();
        let starting = Box::pin(SteppedNode::start(&env, &registry, &options));
        let stepped = starting.now_or_never().expect("a sole member waits for nothing").unwrap();
        let member = Self { node: stepped.node(), disk, stepped: stepped.into(), executor };
        member.finish(member.node.ready());
        member.run_until(&mut || member.node.outages().current().is_none());
        member.run_until(&mut || member.node.view().cluster.version().is_some());
        member
    }

    pub fn run_until(&self, is_done: &mut dyn FnMut() -> bool) {
        for _ in 0..STEPS_MAX {
            if is_done() {
                return;
            }
            self.step();
        }
        panic!("the member did not reach the condition");
    }

    /// Polls every task, and steps every worker that is due.
    pub fn step(&self) {
        self.executor.step();
        let mut stepped = self.stepped.borrow_mut();
        for worker in Worker::ALL {
            if stepped.due(worker).is_some_and(|due| due <= self.node.now())
                && let Some(io) = stepped.step(worker)
            {
                stepped.deliver(io);
            }
        }
    }

    pub fn finish<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = Box::pin(future);
        let mut output = None;
        self.run_until(&mut || {
            output = future.as_mut().now_or_never();
            output.is_some()
        });
        output.unwrap()
    }

    /// The uploader's [`Wait`](crate::Wait).
    pub fn wait(&self, mut task: Task, limit: Duration) {
        let end = self.node.now() + limit;
        self.run_until(&mut || task.as_mut().now_or_never().is_some() || self.node.now() >= end);
    }

    /// Returns the revision after the request.
    pub fn propose(&self, request: InternalRaftRequest) -> i64 {
        self.finish(self.node.propose_as_root(request)).unwrap().revision
    }

    pub fn put(&self) -> i64 {
        self.put_bytes(1)
    }

    pub fn put_bytes(&self, bytes: usize) -> i64 {
        let put =
            PutRequest { key: "key".into(), value: vec![1; bytes].into(), ..Default::default() };
        self.propose(InternalRaftRequest { put: Some(put), ..Default::default() })
    }

    pub fn add_learner(&self) {
        let peer_urls = vec!["http://other:2380".to_owned()];
        let other = membership::Member {
            id: MemberId(OTHER),
            peer_urls,
            is_learner: true,
            ..Default::default()
        };
        self.change(Change::Add(other));
    }

    /// Adds a voter that never responds.
    pub fn lose_quorum(&self) {
        let peer_urls = vec!["http://absent:2380".to_owned()];
        self.change(Change::Add(membership::Member {
            id: MemberId(OTHER + 1),
            peer_urls,
            ..Default::default()
        }));
        self.run_until(&mut || !self.node.has_leader());
    }

    fn change(&self, change: Change) {
        self.finish(self.node.cluster().change_members(change)).unwrap();
    }

    /// Writes until the WAL has none of its present segments, as when the backlog exceeds its limit.
    pub fn outrun_wal(&self) {
        self.node.disk_guard().keep_no_backlog();
        assert!(self.write_beyond_wal());
    }

    /// Writes for several purges. Returns early with `true` once all present segments are gone.
    pub fn write_beyond_wal(&self) -> bool {
        let mut segments = self.disk.files();
        segments.retain(|path| path.extension().is_some_and(|it| it == "wal"));
        (0..100).any(|_| {
            self.put_bytes(SEGMENT_BYTES / 4);
            self.executor.clock.advance(Duration::from_secs(1));
            !self.disk.files().iter().any(|path| segments.contains(path))
        })
    }

    pub fn copy_disk(&self) -> SimDisk {
        self.disk.killed(self.disk.operations())
    }
}
