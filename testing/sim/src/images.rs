//! Crash images: records one member's disk operations during a workload, then recovers from what a
//! power cut could leave at each point.
//!
//! Invariant: a recovered member has every write acknowledged before the crash or, if other members
//! hold those too, everything it had persisted. It has nothing that no client requested.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::{Monotonic, SeededRng};
use node::{Node, Options};
use proto::etcdserverpb::{CompactionRequest, DefragmentRequest, PutRequest};
use service::{Caller, Service as _};
use simenv::{Crash, Crashes, SimDisk};

use crate::clients::Writer;
use crate::compaction;
use crate::faults::Faults;
use crate::machine::Machine;
use crate::members::Role;
use crate::oracle::Oracles;
use crate::persisted::Persisted;
use crate::plan::{Flags, Plan};
use crate::record::Record;
use crate::sim::Sim;
use crate::tasks::SimTasks;
use crate::trace::Lines;

/// The time limit for one step of a workload, and for a recovery.
const TIMEOUT: Duration = Duration::from_secs(60);
const DEFRAGMENTATIONS: usize = 3;

/// The workload that runs while the disk is recorded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Workload {
    /// A member bootstraps and takes a few writes.
    FirstStart,
    /// Enough writes to fill several WAL segments and trigger snapshots.
    Segments,
    /// Writes, followed by a compaction, and defragmentations under further writes.
    Defragmentation,
    /// The member is one of three and lags far enough to receive a snapshot.
    Snapshot,
}

impl Workload {
    /// All workloads.
    pub const ALL: [Self; 4] =
        [Self::FirstStart, Self::Segments, Self::Defragmentation, Self::Snapshot];
}

/// The recorded disk history of one member.
pub struct Recording {
    workload: Workload,
    disk: SimDisk,
    options: Vec<Options>,
    oracles: Oracles,
    laggard: Option<Laggard>,
}

/// A member that is partitioned off at some point. When only it and the recorded member remain,
/// every later acknowledged write must come from the recorded member.
struct Laggard {
    number: usize,
    disk: SimDisk,
    /// The newest revision acknowledged before the partition.
    revision: i64,
}

impl Recording {
    /// Runs a workload and records it.
    ///
    /// # Panics
    /// If the workload itself fails, before any crash is simulated.
    #[must_use]
    pub fn of(workload: Workload, seed: u64) -> Self {
        let plan = plan(workload, seed);
        let options = plan.options();
        let mut sim = Sim::new(seed, options.clone(), Lines::Last(0));
        sim.is_recording = true;
        let tasks = SimTasks::external(&sim.kernel);
        let record = Record::new(&sim.kernel, tasks, Arc::clone(&sim.servers));
        let disk = sim.machines[0].disk.clone();
        (0..plan.members).for_each(|number| sim.start(number, 0, 0));
        let laggard = run_workload(workload, &mut sim, &record);
        assert!(!sim.oracles.has_violations(), "{:?}", sim.oracles.violations());
        Self { workload, disk, options, oracles: sim.oracles, laggard }
    }

    /// Iterates over a power cut at each crash point.
    #[must_use]
    pub fn crashes(&self) -> Crashes {
        self.disk.crashes()
    }

    /// The number of crash points.
    #[must_use]
    pub fn crash_points(&self) -> usize {
        self.disk.operations() + 1
    }

    /// Starts the member from a crash image and checks its state.
    ///
    /// # Errors
    /// If data is lost or wrong.
    pub fn recover(&self, crash: &Crash, image: SimDisk, seed: u64) -> Result<(), String> {
        let acknowledged = crash.marker().unwrap_or_default() as i64;
        let mut sim = Sim::new(seed, self.options.clone(), Lines::Last(0));
        sim.oracles = self.oracles.as_of(acknowledged);
        sim.machines[0].set_disk(image, Monotonic(0));
        let laggard = self.laggard.as_ref().filter(|laggard| laggard.revision < acknowledged);
        if self.options.len() > 1 {
            self.check_persisted(&mut sim, &crash.nothing())?;
        }
        if let Some(Laggard { number, disk, .. }) = laggard {
            sim.machines[*number].set_disk(disk.killed(disk.operations()), sim.kernel.now());
            sim.start(*number, 0, 0);
        }
        if self.options.len() == 1 || laggard.is_some() {
            self.check_acknowledged(&mut sim, laggard.map_or(1, |_| 2), acknowledged)?;
        }
        first_violation(&sim)
    }

    /// Starts one member of a larger cluster in isolation. It cannot learn what is committed, so it
    /// must have what it had persisted.
    fn check_persisted(&self, sim: &mut Sim, synced: &SimDisk) -> Result<(), String> {
        // An image from before the WAL's creation would wait for the peers.
        sim.machines[0].options.allow_empty_start = true;
        sim.start(0, 0, 0);
        let runs = |sim: &mut Sim| sim.machines[0].running().is_some();
        let runs = sim.run_until(Monotonic(0) + TIMEOUT, runs);
        first_violation(sim)?;
        let (paths, disk) = (&self.options[0].paths, &sim.machines[0].disk);
        let Some(running) = sim.machines[0].running().filter(|_| runs) else {
            return Err(format!("{:?}: the member does not start", self.workload));
        };
        let Some(persisted) = Persisted::of(synced, paths) else {
            return match wal::exists(synced, &paths.wal) {
                Ok(false) => Ok(()),
                _ => Err(format!("{:?}: the synced WAL is unreadable", self.workload)),
            };
        };
        let index = running.node().view().index;
        if index < persisted.state {
            let had = persisted.state;
            return Err(format!(
                "{:?}: persisted index {had}, but recovered {index}",
                self.workload
            ));
        }
        if !persisted.is_kept_by(disk, paths) {
            return Err(format!("{:?}: the WAL lacks synced data", self.workload));
        }
        Ok(())
    }

    /// Waits until `members` members run, one is leader, and all have every acknowledged write.
    fn check_acknowledged(
        &self,
        sim: &mut Sim,
        members: usize,
        acknowledged: i64,
    ) -> Result<(), String> {
        sim.start(0, 0, 0);
        let is_recovered = |sim: &mut Sim| {
            let nodes = nodes(sim);
            nodes.len() == members
                && nodes.iter().any(|(_, node)| node.raft().is_leader)
                && nodes.iter().all(|(_, node)| node.view().read.revision() >= acknowledged)
        };
        let is_recovered = sim.run_until(sim.kernel.now() + TIMEOUT, is_recovered);
        first_violation(sim)?;
        let nodes = nodes(sim);
        if is_recovered {
            sim.oracles.check_quiescent(&nodes);
            // The other members take no further part.
            let left = sim.machines.iter_mut().filter(|machine| machine.running().is_none());
            left.for_each(|machine| machine.role = Role::Spare);
            compaction::wait_until_complete(sim, i64::MIN);
            return first_violation(sim);
        }
        let state = |(number, node): &(usize, Node)| {
            let (view, raft) = (node.view(), node.raft());
            let (index, revision) = (view.index, view.read.revision());
            format!("m{}: index {index}, revision {revision}, {raft:?}", number + 1)
        };
        let states = nodes.iter().map(state).collect::<Vec<_>>();
        Err(format!("{:?}: revision {acknowledged} was not recovered: {states:?}", self.workload))
    }
}

/// The running members.
fn nodes(sim: &Sim) -> Vec<(usize, Node)> {
    let node = |machine: &Machine| Some((machine.number, machine.running()?.node()));
    sim.machines.iter().filter_map(node).collect()
}

/// Returns the oracles' first violation as an error.
fn first_violation(sim: &Sim) -> Result<(), String> {
    sim.oracles.violations().first().map_or(Ok(()), |violation| Err(violation.clone()))
}

pub(crate) fn plan(workload: Workload, seed: u64) -> Plan {
    let mut plan = Plan::of(seed);
    plan.members = if workload == Workload::Snapshot { 3 } else { 1 };
    plan.spares = 0;
    plan.faults = Faults::NONE;
    plan.flags = Flags {
        snapshot_count: if workload == Workload::Snapshot { 10 } else { 40 },
        catchup_entries: 5,
        segment_bytes: 16 << 10,
        batch_interval: Duration::from_millis(20),
        batch_age: Duration::ZERO,
        compaction_batch: 10,
        ..plan.flags
    };
    if workload == Workload::Defragmentation {
        // Shorter than a copy takes.
        plan.flags.batch_interval = Duration::from_millis(1);
    }
    plan.flags.checks = node::Checks::default();
    plan.flags.quota = u64::MAX;
    plan
}

fn run_workload(workload: Workload, sim: &mut Sim, record: &Arc<Record>) -> Option<Laggard> {
    let mut laggard = None;
    match workload {
        Workload::FirstStart => put(sim, record, 5),
        Workload::Segments => put(sim, record, 150),
        Workload::Defragmentation => {
            put(sim, record, 20);
            wait_for_index_file(sim);
            put(sim, record, 20);
            let compaction = CompactionRequest { revision: 30, physical: true };
            serve(sim, move |server| async move {
                server.compact(&Caller::default(), compaction).await.is_ok()
            });
            put(sim, record, 10);
            defragment_under_writes(sim, record);
            put(sim, record, 10);
        }
        Workload::Snapshot => {
            put(sim, record, 5);
            wait_for_index_file(sim);
            for other in [1, 2] {
                sim.net.cut(other, 0);
                sim.net.cut(0, other);
            }
            put(sim, record, 60);
            sim.net.restore_links();
            let revision = sim.oracles.receipts.newest();
            wait(sim, "the member catches up", move |sim| {
                let running = sim.machines[0].running();
                running.is_some_and(|running| running.node().view().read.revision() >= revision)
            });
            for other in [0, 1] {
                sim.net.cut(other, 2);
                sim.net.cut(2, other);
            }
            let disk = sim.machines[2].disk.killed_at(sim.kernel.now());
            laggard = Some(Laggard { number: 2, disk, revision });
            put(sim, record, 15);
        }
    }
    // Let background writes finish, so that they are recorded too.
    let end = sim.kernel.now() + Duration::from_secs(1);
    sim.run_until(end, |_| false);
    laggard
}

/// Defragments the first member several times, so that a copy has commits to catch up with.
fn defragment_under_writes(sim: &mut Sim, record: &Arc<Record>) {
    for _ in 0..DEFRAGMENTATIONS {
        let server = sim.servers.get(0).expect("the member runs").server;
        let writes = puts(sim, record, 10);
        until_done(sim, async move {
            let caller = Caller::default();
            let (done, ()) =
                tokio::join!(biased; server.defragment(&caller, DefragmentRequest {}), writes);
            done.expect("the defragmentation succeeds");
        });
    }
}

/// Waits until the first member has an index file, if it keeps one for a small store.
pub(crate) fn wait_for_index_file(sim: &mut Sim) {
    wait(sim, "the index file is written", |sim| {
        let machine = &sim.machines[0];
        let has_file = |node: Node| node.maintenance().sizes().index_file().is_some();
        machine.options.limits.index_file_bytes_min > 0
            || machine.running().is_some_and(|running| has_file(running.node()))
    });
}

/// Puts `count` values sequentially.
pub(crate) fn put(sim: &mut Sim, record: &Arc<Record>, count: u64) {
    let writes = puts(sim, record, count);
    until_done(sim, writes);
}

fn puts(sim: &Sim, record: &Arc<Record>, count: u64) -> impl Future<Output = ()> + use<> {
    let mut rng = sim.kernel.rng();
    let puts = (0..count).map(|number| {
        let length = env::Rng::below(&mut rng, 600) as usize;
        let value = format!("{number} {}", "v".repeat(length));
        let key = Bytes::from(format!("k{:02}", number % 25));
        PutRequest { key, value: value.into(), ..PutRequest::default() }
    });
    let (writer, puts) = (Writer::new(record), puts.collect::<Vec<_>>());
    async move { writer.put_all(puts).await }
}

/// Runs a call on the first member and waits for it to succeed.
fn serve<F: Future<Output = bool> + Send + 'static>(
    sim: &mut Sim,
    call: impl FnOnce(Arc<api::Server>) -> F,
) {
    let handle = sim.servers.get(0).expect("the member runs");
    let done = call(handle.server);
    until_done(sim, async move { assert!(done.await, "the call failed") });
}

fn until_done(sim: &mut Sim, task: impl Future<Output = ()> + Send + 'static) {
    let done = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&done);
    sim.spawn(Box::pin(async move {
        task.await;
        flag.store(true, Ordering::Relaxed);
    }));
    wait(sim, "the task finishes", move |_| done.load(Ordering::Relaxed));
}

fn wait(sim: &mut Sim, message: &str, met: impl FnMut(&mut Sim) -> bool) {
    let end = sim.kernel.now() + TIMEOUT;
    assert!(sim.run_until(end, met), "{message}: {:?}", sim.oracles.violations());
}

/// A crash point with at most this many images is tested exhaustively.
const ALL_MAX: u128 = 64;

/// Selects crash images, each once per acknowledged revision.
#[derive(Default)]
pub struct Images {
    seen: BTreeSet<(Option<u64>, u64)>,
}

impl Images {
    /// The images of a crash point that were not returned before. Candidates are all images if
    /// there are few, and otherwise the two extremes and `samples` random ones.
    pub fn of(&mut self, crash: &Crash, samples: u64, seed: u64) -> Vec<SimDisk> {
        let choices = crash.choices();
        let mut images: Vec<SimDisk> = if choices <= ALL_MAX {
            (0..choices).map(|number| crash.nth(number)).collect()
        } else {
            let mut rng = SeededRng::new(seed);
            let sampled = (0..samples).map(|_| crash.sampled(&mut rng));
            [crash.nothing(), crash.everything()].into_iter().chain(sampled).collect()
        };
        images.retain(|image| self.seen.insert((crash.marker(), image.digest())));
        images
    }
}
