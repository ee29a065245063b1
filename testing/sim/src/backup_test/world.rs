//! A simulated cluster with a writer, and an uploader on each member.
//!
//! The uploader blocks, so the simulation runs inside its waits. The other members' uploaders may
//! run there too, which interleaves their requests to the store.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use backup::Settings;
use backup::layout::Recipients;
use bytes::Bytes;
use env::{Clock as _, Monotonic};
use node::Options;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use proto::oxetcd::v1::Backup;
use tokio::sync::oneshot;
use uploader::{Context, Done, Job, Source, Uploader};

use super::store::{Bucket, Client};
use crate::kernel::Kernel;
use crate::load::{SERVE_TIMEOUT, nodes};
use crate::sim::{Exit, Sim};
use crate::tasks::SimTasks;
use crate::testing::cluster_with;

pub const LOG_INTERVAL: Duration = Duration::from_secs(2);
pub const FULL_INTERVAL: Duration = Duration::from_secs(20);
const WRITE_INTERVAL: Duration = Duration::from_millis(200);
/// A blocked thread resumes only after those that run within its wait, so each level of them
/// multiplies its delay.
const DEPTH_MAX: u32 = 2;
const STEP: Duration = Duration::from_millis(20);

/// An acknowledged put. Times are milliseconds since 1970.
#[derive(Clone, Debug)]
pub struct Put {
    pub key: Bytes,
    pub revision: i64,
    pub sent_ms: u64,
    pub acknowledged_ms: u64,
}

/// What the writer does, and has done.
#[derive(Default)]
pub struct Writes {
    /// `None` pauses the writer.
    pub prefix: Option<&'static str>,
    pub value_bytes: usize,
    pub acknowledged: Vec<Put>,
}

/// The backup's part of a process. Each thread's state is borrowed while it blocks.
struct Process {
    source: Arc<Source>,
    uploader: RefCell<(Uploader, Monotonic)>,
    jobs: RefCell<Context>,
    job: RefCell<Option<Job>>,
    done: RefCell<Option<Done>>,
}

pub struct World {
    pub sim: RefCell<Sim>,
    pub bucket: Rc<Bucket>,
    pub writes: Arc<Mutex<Writes>>,
    /// The most that a request or a response to the store takes.
    pub latency: Cell<Duration>,
    /// `--backup-full-interval` and `--backup-recipient` of the members that start from now on.
    pub full_interval: Cell<Duration>,
    pub recipient: Cell<&'static str>,
    /// Takes the place of `bucket` for those members, as an empty mount point does.
    pub other_bucket: RefCell<Option<Rc<Bucket>>>,
    /// Keep the rounds or the jobs from running, as a store does that hangs.
    pub holds_rounds: Cell<bool>,
    pub holds_jobs: Cell<bool>,
    /// How many calls of [`run`](Self::run) are in progress.
    depth: Cell<u32>,
    retention: Duration,
    kernel: Kernel,
    processes: RefCell<Vec<Option<Rc<Process>>>>,
}

impl World {
    /// A cluster under load. No member backs up yet.
    pub fn new(
        members: usize,
        bucket: &Rc<Bucket>,
        retention: Duration,
        configure: impl Fn(&mut Options),
    ) -> Rc<Self> {
        let sim = cluster_with(members, configure);
        let writes = Arc::new(Mutex::new(Writes { prefix: Some("key"), ..Writes::default() }));
        write_periodically(&sim, Arc::clone(&writes));
        Rc::new(Self {
            kernel: sim.kernel.clone(),
            sim: RefCell::new(sim),
            bucket: Rc::clone(bucket),
            writes,
            latency: Duration::from_millis(20).into(),
            full_interval: FULL_INTERVAL.into(),
            recipient: "".into(),
            other_bucket: RefCell::default(),
            holds_rounds: false.into(),
            holds_jobs: false.into(),
            depth: Cell::new(0),
            retention,
            processes: RefCell::new(vec![None; members]),
        })
    }

    /// Starts the member if it is down, and then its backup.
    pub fn start(self: &Rc<Self>, number: usize) {
        self.sim.borrow_mut().start(number, 0, 0);
        let end = self.kernel.now() + SERVE_TIMEOUT;
        assert!(self.sim.borrow_mut().run_until(end, |sim| sim.node(number).is_some()));
        let sim = self.sim.borrow();
        let (machine, node) = (&sim.machines[number], sim.node(number).unwrap());
        let settings = Settings {
            full_interval: self.full_interval.get(),
            log_interval: LOG_INTERVAL,
            retention: self.retention,
            recipients: Recipients::parse(self.recipient.get()).unwrap(),
            starts_timeline: machine.options.force_new_cluster,
            continues: None,
            former_members: Vec::new(),
            restored: None,
        };
        let (clock, disk) = (Arc::new(machine.clock.clone()), Arc::new(machine.disk.clone()));
        let wal_dir = machine.options.paths.wal.clone();
        let source = Source::new(node.clone(), settings, clock, disk, wal_dir)
            .recording_in(machine.options.paths.member().to_owned(), "s3://simulated".to_owned());
        let source = Arc::new(source);
        let (sampled, tasks) = (Arc::clone(&source), SimTasks::external(&self.kernel));
        let (sender, mut is_ready) = oneshot::channel();
        let sampler = async move {
            node.ready().await;
            let _ = sender.send(());
            loop {
                tasks.sleep(sampled.sample().await).await;
            }
        };
        self.kernel.spawn(machine.owner(), Box::pin(sampler));
        drop(sim);
        assert!(self.sim.borrow_mut().run_until(end, |_| is_ready.try_recv().is_ok()));
        let process = Process {
            uploader: RefCell::new((Uploader::new(self.context(&source)), Monotonic(0))),
            jobs: RefCell::new(self.context(&source)),
            source,
            job: RefCell::default(),
            done: RefCell::default(),
        };
        self.processes.borrow_mut()[number] = Some(Rc::new(process));
    }

    fn context(self: &Rc<Self>, source: &Arc<Source>) -> Context {
        let (delaying, waiting) = (Rc::downgrade(self), Rc::downgrade(self));
        let delay = move || {
            let world = delaying.upgrade().unwrap();
            world.run(world.kernel.time_up_to(world.latency.get()));
            world.kernel.below(100)
        };
        let wait = move |task: env::Task, limit| {
            let (world, (sender, mut finished)) = (waiting.upgrade().unwrap(), oneshot::channel());
            let mut sim = world.sim.borrow_mut();
            sim.spawn(Box::pin(async move {
                task.await;
                let _ = sender.send(());
            }));
            sim.run_until(world.kernel.now() + limit, |_| finished.try_recv().is_ok());
        };
        let bucket = Rc::clone(self.other_bucket.borrow().as_ref().unwrap_or(&self.bucket));
        let store = Client { bucket, delay: Some(Box::new(delay)) };
        Context::new(Arc::clone(source), Box::new(store), Box::new(wait))
    }

    pub fn kill(&self, number: usize) {
        self.processes.borrow_mut()[number] = None;
        self.sim.borrow_mut().terminate(number, Exit::PowerCut);
    }

    /// Runs the member's last round, as a graceful shutdown does, and stops its backup.
    pub fn stop_backup(&self, number: usize) {
        let process = self.processes.borrow_mut()[number].take().and_then(Rc::into_inner);
        process.unwrap().uploader.into_inner().0.last_round();
    }

    /// Runs the cluster, and every backup thread that is not blocked already.
    pub fn run(&self, time: Duration) {
        let end = self.kernel.now() + time;
        let depth = self.depth.replace(self.depth.get() + 1);
        while self.kernel.now() < end {
            let mut sim = self.sim.borrow_mut();
            sim.run_until(end.min(self.kernel.now() + STEP), |_| false);
            assert!(!sim.oracles.has_violations());
            drop(sim);
            let processes = self.processes.borrow().clone();
            processes.iter().flatten().filter(|_| depth < DEPTH_MAX).for_each(|it| self.step(it));
        }
        self.depth.set(depth);
    }

    fn step(&self, process: &Process) {
        if !self.holds_rounds.get()
            && let Ok(mut guard) = process.uploader.try_borrow_mut()
        {
            let ((uploader, due), done) = (&mut *guard, process.done.take());
            if done.is_some() || *due <= self.kernel.now() {
                done.into_iter().for_each(|done| uploader.finish(done));
                let next = uploader.round();
                *due = self.kernel.now() + next.wait;
                next.job.into_iter().for_each(|job| _ = process.job.replace(Some(job)));
            }
        }
        if !self.holds_jobs.get()
            && let Some(job) = process.job.take()
        {
            let done = job.run(&mut process.jobs.borrow_mut());
            process.done.replace(Some(done));
        }
    }

    /// `etcdctl backup now`.
    pub fn upload_full(&self, number: usize) -> Result<(), String> {
        let (process, (reply, mut outcome)) = (self.process(number), oneshot::channel());
        process.uploader.borrow_mut().0.request_full(reply);
        process.uploader.borrow_mut().1 = Monotonic(0);
        let mut steps = 0..FULL_INTERVAL.as_millis() / STEP.as_millis();
        let result = steps.find_map(|_| {
            self.run(STEP);
            outcome.try_recv().ok()
        });
        result.expect("a response")
    }

    /// `etcdctl backup status`.
    pub fn status(&self, number: usize) -> Backup {
        self.process(number).source.report()
    }

    /// The backup's part of `/metrics`.
    pub fn metrics(&self, number: usize) -> String {
        let registry = telemetry::Registry::new();
        self.process(number).source.register(&registry);
        registry.render()
    }

    /// Lets purges remove what is not uploaded, as when the backlog exceeds its limit.
    pub fn drop_backlog(&self, number: usize) {
        self.sim.borrow().node(number).unwrap().disk_guard().keep_no_backlog();
    }

    fn process(&self, number: usize) -> Rc<Process> {
        self.processes.borrow()[number].clone().unwrap()
    }

    /// The number of the member with this ID.
    pub fn number_of(&self, id: u64) -> usize {
        let sim = self.sim.borrow();
        sim.machines.iter().position(|it| it.id.is_some_and(|it| it.get() == id)).unwrap()
    }

    pub fn puts(&self) -> Vec<Put> {
        self.writes.lock().unwrap().acknowledged.clone()
    }

    pub fn time_ms(&self) -> u64 {
        self.sim.borrow().machines[0].clock.wall().unix_millis()
    }

    pub fn below(&self, bound: u64) -> u64 {
        self.kernel.below(bound)
    }
}

fn write_periodically(sim: &Sim, writes: Arc<Mutex<Writes>>) {
    sim.kernel.after(WRITE_INTERVAL, move |sim| {
        write_periodically(sim, Arc::clone(&writes));
        let Writes { prefix, value_bytes, .. } = *writes.lock().unwrap();
        let (mut nodes, Some(prefix)) = (nodes(sim), prefix) else { return };
        if nodes.is_empty() {
            return;
        }
        let node = nodes.swap_remove(sim.kernel.below(nodes.len() as u64) as usize);
        let clock = sim.machines[0].clock.clone();
        let sent_ms = clock.wall().unix_millis();
        let key = Bytes::from(format!("{prefix}/{sent_ms}"));
        let value = vec![0; value_bytes].into();
        let put = Some(PutRequest { key: key.clone(), value, ..PutRequest::default() });
        let (kernel, start) = (sim.kernel.clone(), sim.kernel.now());
        sim.spawn(Box::pin(async move {
            let request = InternalRaftRequest { put, ..Default::default() };
            let Ok(result) = node.propose_as_root(request).await else { return };
            let acknowledged_ms = sent_ms + kernel.now().since(start).as_millis() as u64;
            let put = Put { key, revision: result.revision, sent_ms, acknowledged_ms };
            writes.lock().unwrap().acknowledged.push(put);
        }));
    });
}
