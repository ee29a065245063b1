//! One seed with `--join`: its machines, its phases and its checks.
//!
//! The machines are three initial members, up to two later ones, and two duplicates of the second
//! member: one with its name, and one with its name and peer URL.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;
use membership::{Change, Url};
use node::{Limits, Options};
use proto::etcdserverpb::PutRequest;
use service::{Caller, Service as _};
use types::MemberId;

use super::{Joining, PROBE_TIMEOUT, Shared, faults};
use crate::kernel::Owner;
use crate::members::Role;
use crate::network::url;
use crate::plan::{Plan, QUOTA};
use crate::run::within;
use crate::sim::{Exit, Sim};
use crate::trace::Lines;

const INITIAL: usize = 3;
/// The member that has duplicates.
const ORIGINAL: usize = 1;
/// The interval of writes, restarts and random faults.
const TICK: Duration = Duration::from_millis(250);
const FAULT_TICKS: u64 = 120;
/// The ticks after the faults in which all voters must be back.
const CONVERGE_TICKS: u64 = 360;
/// The ticks after the faults in which a cluster without a quorum is still observed.
const WAIT_TICKS: u64 = 40;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The flags with which a wiped member starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wiped {
    /// The same as before.
    Joins,
    /// Only `--initial-cluster`, which is unsafe. For testing the checks.
    Bootstraps,
}

/// The result of [`run_joins`].
#[derive(Clone, Debug)]
pub struct JoinOutcome {
    /// The hash of the trace.
    pub hash: u64,
    /// The violations found. Empty if the run passed.
    pub violations: Vec<String>,
    /// Coverage counters, by name.
    pub counts: BTreeMap<String, u64>,
}

/// What the wipes so far have left of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Quorum {
    Kept,
    /// Two members were wiped amid a change.
    Unknown,
    /// Two of three voters were wiped.
    Lost,
}

struct Run {
    sim: Sim,
    shared: Arc<Shared>,
    wiped: Wiped,
    /// The number of machines that are not duplicates, and the one with a duplicate name.
    regular: usize,
    /// The only member that may be wiped until the cluster is complete again.
    victim: usize,
    has_wiped_two: bool,
    quorum: Quorum,
    /// The number of wipes of each machine.
    wipes: Vec<u64>,
    /// The machine, and its number of wipes, that each ID has run on.
    directories: BTreeMap<MemberId, (usize, u64)>,
    disks_seen: Vec<Monotonic>,
}

/// Runs a seed. In one of three, two initial members are wiped at once.
#[must_use]
pub fn run_joins(seed: u64, wiped: Wiped, lines: Lines) -> JoinOutcome {
    let mut run = Run::new(seed, wiped, lines);
    let kernel = run.sim.kernel.clone();
    let wipe_two_at = seed.is_multiple_of(3).then(|| kernel.below(FAULT_TICKS / 2));
    for tick in 0..FAULT_TICKS {
        // Usually this waits for a complete cluster, so that its outcome is known.
        if wipe_two_at.is_none_or(|at| tick < at) || run.has_wiped_two {
            run.inject();
        } else if run.is_complete() || seed.is_multiple_of(9) {
            run.wipe_two();
        } else {
            run.sim.net.restore_links();
        }
        run.tick(3);
    }
    run.converge();
    JoinOutcome {
        hash: kernel.hash(),
        violations: run.sim.oracles.violations().to_vec(),
        counts: std::mem::take(&mut run.shared.counts()),
    }
}

fn settings(number: usize, options: &Options, regular: &[Options]) -> join::Settings {
    let urls = regular.iter().flat_map(|other| &other.client_urls);
    let initial = options.initial_cluster.parse().ok().filter(|_| number < INITIAL);
    join::Settings {
        name: options.name.clone(),
        peer_urls: options.peer_urls.iter().map(Url::to_string).collect(),
        client_urls: options.client_urls.clone(),
        paths: options.paths.clone(),
        urls: urls.filter_map(|url| url.parse().ok()).collect(),
        as_learner: false,
        learners_max: options.settings.learners_max,
        initial_cluster: initial.map(|initial| (initial, options.initial_cluster_token.clone())),
        probe_timeout: PROBE_TIMEOUT,
    }
}

impl Run {
    fn new(seed: u64, wiped: Wiped, lines: Lines) -> Self {
        let regular = INITIAL + [0, 2, 0, 1][seed as usize % 4];
        let mut plan = Plan { members: INITIAL, spares: regular + 2 - INITIAL, ..Plan::of(seed) };
        let flags = &mut plan.flags;
        (flags.quota, flags.limits, flags.segment_bytes) = (QUOTA, Limits::default(), 128 << 10);
        let mut options = plan.options();
        options[regular].name = options[ORIGINAL].name.clone();
        options[regular + 1].name = options[ORIGINAL].name.clone();
        options[regular + 1].peer_urls = options[ORIGINAL].peer_urls.clone();
        let mut sim = Sim::new(seed, options.clone(), lines);
        let kernel = sim.kernel.clone();
        let shared =
            Arc::new(Shared { kernel, has_faults: true.into(), counts: Default::default() });
        for machine in &mut sim.machines {
            machine.joining = Some(Joining {
                settings: settings(machine.number, &machine.options, &options[..regular]),
                shared: Arc::clone(&shared),
                owner: Owner::External,
                joiner: Arc::default(),
            });
        }
        Self {
            victim: sim.kernel.below(INITIAL as u64) as usize,
            sim,
            shared,
            wiped,
            regular,
            has_wiped_two: false,
            quorum: Quorum::Kept,
            wipes: vec![0; options.len()],
            directories: BTreeMap::new(),
            disks_seen: vec![Monotonic(0); options.len()],
        }
    }

    fn below(&self, bound: usize) -> usize {
        self.sim.kernel.below(bound as u64) as usize
    }

    /// Injects at most one random fault.
    fn inject(&mut self) {
        match self.below(100) {
            0..3 => {
                let number = self.below(self.sim.machines.len());
                faults::crash(&self.sim.kernel, number, self.sim.kernel.time_up_to(TICK));
            }
            3..6 => {
                self.shared.count("partitions");
                faults::partition(&self.sim);
            }
            6..22 => self.sim.net.restore_links(),
            22..28 if !self.has_wiped_two && self.is_complete() => {
                self.victim = self.below(self.regular);
                self.wipe(self.victim);
            }
            28 if !self.has_wiped_two => self.wipe(self.victim),
            _ => {}
        }
    }

    fn wipe(&mut self, number: usize) {
        let machine = &self.sim.machines[number];
        self.sim.kernel.trace(&machine.name(), format_args!("is wiped"));
        self.shared.count("wipes");
        // Sometimes the record survives the loss of the WAL and the database.
        let path = machine.options.paths.snap.with_file_name("join");
        let keeps_record = machine.running().is_some() && self.below(4) == 0;
        let record = machine.disk.content(&path).filter(|_| keeps_record);
        self.sim.erase(number);
        let machine = &mut self.sim.machines[number];
        record.iter().for_each(|record| machine.disk.put_file(&path, record));
        machine.id = None;
        self.wipes[number] += 1;
        if self.wiped == Wiped::Bootstraps {
            machine.joining = None;
        }
    }

    /// Wipes two initial members. The third has kept its directory since the cluster was complete,
    /// because wiping all of them is a documented way to start a new cluster.
    fn wipe_two(&mut self) {
        self.has_wiped_two = true;
        self.quorum = match (self.is_complete(), self.regular) {
            (true, INITIAL) => Quorum::Lost,
            (true, 5) => Quorum::Kept,
            _ => Quorum::Unknown,
        };
        self.shared.count(&format!("two wiped: quorum {:?}", self.quorum));
        let first = self.victim % INITIAL;
        self.wipe(first);
        self.wipe((first + 1 + self.below(INITIAL - 1)) % INITIAL);
    }

    /// Whether the regular machines run, and each knows them all as the cluster's only members and
    /// as voters.
    fn is_complete(&self) -> bool {
        let machines = &self.sim.machines[..self.regular];
        machines.iter().all(|machine| {
            let Some(running) = machine.running() else { return false };
            let cluster = &running.node().view().cluster;
            let is_voter = |id| cluster.member(id).is_some_and(|member| !member.is_learner);
            cluster.members().count() == machines.len()
                && machines.iter().all(|other| other.id.is_some_and(is_voter))
        })
    }

    /// Starts each member that is down with a chance of one in `odds`, writes, and lets time pass.
    fn tick(&mut self, odds: usize) {
        for number in 0..self.sim.machines.len() {
            // Duplicates start rarely, because they mostly exit at once.
            if self.below(if number < self.regular { odds } else { 12 }) == 0 {
                self.sim.start(number, 0, 0);
            }
        }
        self.write();
        let Self { sim, shared, disks_seen, directories, wipes, .. } = self;
        sim.run_until(sim.kernel.now() + TICK, |sim| {
            faults::on_writes(sim, shared, disks_seen);
            for (number, wipes) in wipes.iter().enumerate() {
                let Some(id) = sim.machines[number].id else { continue };
                if *directories.entry(id).or_insert((number, *wipes)) != (number, *wipes) {
                    sim.oracles.report(format!("m{} reuses the member ID {id}", number + 1));
                }
            }
            false
        });
        self.check_members();
    }

    /// Puts a new key through a random member.
    fn write(&mut self) {
        let Some(handle) = self.sim.servers.get(self.below(self.regular + 1)) else { return };
        let key = Bytes::from(format!("key/{}", self.sim.kernel.now().0));
        let put = PutRequest { key: key.clone(), value: key.clone(), ..PutRequest::default() };
        let shared = Arc::clone(&self.shared);
        self.sim.spawn(Box::pin(async move {
            let response = handle.server.put(&Caller::default(), put).await;
            if let Some(header) = response.ok().and_then(|response| response.header) {
                shared.count("acknowledged writes");
                let record =
                    move |sim: &mut Sim| sim.acknowledged(header.revision, key.clone(), key);
                shared.kernel.after(Duration::ZERO, record);
            }
        }));
    }

    fn check_members(&mut self) {
        let Self { sim, regular, .. } = self;
        let Some(cluster) = sim.newest_cluster() else { return };
        for machine in &sim.machines[..*regular] {
            if machine.id.is_some_and(|id| cluster.is_removed(id)) {
                sim.oracles.report(format!("{} has its data, and was removed", machine.name()));
            }
        }
        if sim.machines[*regular + 1].id.is_some() {
            sim.oracles.report("a member runs with another one's peer URL".to_owned());
        }
        let with_data = sim.machines.iter().filter(|machine| machine.id.is_some());
        if self.quorum == Quorum::Lost && with_data.filter(|it| it.number < INITIAL).count() > 1 {
            sim.oracles.report("a wiped member runs although the quorum is lost".to_owned());
        }
    }

    /// Does what the manual tells an operator to do about the duplicates: removes and stops them.
    fn remove_duplicates(&mut self) {
        let Some(cluster) = self.sim.newest_cluster() else { return };
        let twin = cluster.members().find(|member| member.peer_urls == [url(self.regular)]);
        let leader = self.sim.servers.all().into_iter().find(|one| one.node.raft().is_leader);
        match (twin.map(|twin| twin.id), leader) {
            (Some(id), Some(leader)) => self.sim.spawn(Box::pin(async move {
                drop(leader.node.cluster().change_members(Change::Remove(id)).await);
            })),
            // Only a member that every other one has dropped is not needed for a quorum.
            (None, _) if self.is_twin_dropped() => {
                for number in self.regular..self.sim.machines.len() {
                    self.sim.machines[number].role = Role::Removed;
                    self.sim.terminate(number, Exit::Killed);
                }
            }
            _ => {}
        }
    }

    /// Whether the duplicate name has no data, or every member with data has applied its removal.
    fn is_twin_dropped(&self) -> bool {
        let twin = self.sim.machines[self.regular].id;
        let mut others = self.sim.machines[..self.regular].iter().filter(|it| it.id.is_some());
        twin.is_none_or(|twin| {
            others.all(|other| {
                other.running().is_some_and(|it| it.node().view().cluster.is_removed(twin))
            })
        })
    }

    /// Stops the faults. If a quorum is left, every regular member must become a voter with every
    /// acknowledged write.
    fn converge(&mut self) {
        self.shared.has_faults.store(false, Ordering::Relaxed);
        self.sim.net.restore_links();
        self.sim.kernel.trace("all", format_args!("the faults stop"));
        for _ in 0..if self.quorum == Quorum::Kept { CONVERGE_TICKS } else { WAIT_TICKS } {
            self.tick(1);
            self.remove_duplicates();
            if self.is_complete() {
                break;
            }
        }
        if self.sim.machines[self.regular].id.is_some() {
            self.shared.count("a duplicate name has joined");
        }
        if !self.is_complete() {
            if self.quorum == Quorum::Kept && !self.sim.oracles.has_violations() {
                let cluster = self.sim.newest_cluster();
                let members: Vec<_> = cluster.iter().flat_map(|it| it.members()).collect();
                self.sim.oracles.report(format!("not all members are voters: {members:#?}"));
            }
            return;
        }
        let nodes = (0..self.regular).filter_map(|number| Some((number, self.sim.node(number)?)));
        let nodes: Vec<_> = nodes.collect();
        let has_caught_up = |sim: &mut Sim| {
            nodes.iter().all(|(_, node)| node.view().read.revision() >= sim.oracles.ledger.newest())
        };
        if within(&mut self.sim, SETTLE_TIMEOUT, "all members catch up", has_caught_up).is_some() {
            self.sim.oracles.check_quiescent(&nodes);
            self.shared.count("converged");
        }
    }
}
