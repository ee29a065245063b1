//! The phases after a loss of all volumes, in which `--join` works under frequent faults.
//!
//! The machines are three initial members, up to two later ones, and two duplicates of the second
//! member: one with its name, and one with its name and peer URL. A sole member stays alone.

use std::time::Duration;

use bytes::Bytes;
use membership::Change;
use node::Limits;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};

use super::{Joining, faults, is_complete, wipe};
use crate::members::Role;
use crate::network::url;
use crate::plan::{Plan, QUOTA};
use crate::run::within;
use crate::sim::{Exit, Sim};
use crate::{backups, nemesis};

const INITIAL: usize = 3;
/// The member that has duplicates.
const ORIGINAL: usize = 1;
/// The interval of writes, restarts and random faults.
const TICK: Duration = Duration::from_millis(250);
/// The ticks with faults at the start, and with wipes.
const START_TICKS: u64 = 24;
const FAULT_TICKS: u64 = 120;
/// The ticks after the faults in which all voters must be back.
const CONVERGE_TICKS: u64 = 360;
/// The ticks after the faults in which a cluster without a quorum is still observed.
const WAIT_TICKS: u64 = 40;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// What the wipes so far have left of the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Quorum {
    Kept,
    /// Two members were wiped amid a change.
    Unknown,
    /// Two of three voters were wiped.
    Lost,
}

/// A cluster that starts from empty volumes.
pub(crate) struct Churn<'a> {
    pub(crate) sim: &'a mut Sim,
    /// The number of machines that are not duplicates, and the one with a duplicate name.
    regular: usize,
    has_wiped_two: bool,
    quorum: Quorum,
}

impl<'a> Churn<'a> {
    /// Replaces all machines with empty ones, for one voter or for three to five.
    pub(crate) fn after_total_loss(sim: &'a mut Sim, plan: &Plan, regular: usize) -> Self {
        sim.kernel.trace("all", format_args!("lose their volumes"));
        let members = regular.min(INITIAL);
        let mut plan = Plan { members, spares: regular + 2 - members, ..plan.clone() };
        let flags = &mut plan.flags;
        (flags.quota, flags.limits, flags.segment_bytes) = (QUOTA, Limits::default(), 128 << 10);
        let mut options = plan.options();
        options[regular].name = options[ORIGINAL].name.clone();
        options[regular + 1].name = options[ORIGINAL].name.clone();
        options[regular + 1].peer_urls = options[ORIGINAL].peer_urls.clone();
        sim.replace_machines(options);
        // An added member's ID derives from the time in seconds.
        sim.run_until(sim.kernel.now() + Duration::from_secs(1), |_| false);
        sim.machines[regular..].iter_mut().for_each(|machine| machine.role = Role::Removed);
        super::enable(sim, members, regular);
        Self { sim, regular, has_wiped_two: false, quorum: Quorum::Kept }
    }

    /// Starts the members under crashes, partitions and faults of the store. Returns whether they
    /// became one cluster.
    pub(crate) fn start(&mut self) -> bool {
        self.sim.faults_stopped = false;
        for _ in 0..START_TICKS {
            match self.below(100) {
                _ if is_complete(self.sim) => break,
                0..3 => backups::inject_fault(self.sim, &mut self.sim.kernel.rng()),
                _ => self.inject(false),
            }
            self.tick(2);
        }
        self.converge()
    }

    /// Adds wipes and the duplicates. In one run of two, two initial members are wiped at once.
    /// Returns whether the cluster is complete in the end, which it must be if it kept its quorum.
    pub(crate) fn wipe_members(&mut self) -> bool {
        self.sim.faults_stopped = false;
        self.sim.machines.iter_mut().for_each(|machine| machine.role = Role::Member);
        self.sim.joins.victim = Some(self.below(INITIAL));
        let wipe_two_at = (self.below(2) == 0).then(|| self.sim.kernel.below(FAULT_TICKS / 2));
        // Usually that waits for a complete cluster, so that its outcome is known.
        let waits = self.below(3) > 0;
        for tick in 0..FAULT_TICKS {
            if wipe_two_at.is_none_or(|at| tick < at) || self.has_wiped_two {
                self.inject(!self.has_wiped_two);
            } else if is_complete(self.sim) || !waits {
                self.wipe_two();
            } else {
                self.sim.net.restore_links();
            }
            self.tick(3);
        }
        self.converge()
    }

    fn victim(&self) -> usize {
        self.sim.joins.victim.unwrap_or_default()
    }

    fn below(&self, bound: usize) -> usize {
        self.sim.kernel.below(bound as u64) as usize
    }

    /// Injects at most one random fault.
    fn inject(&mut self, may_wipe: bool) {
        match self.below(100) {
            0..3 => {
                let number = self.below(self.sim.machines.len());
                faults::crash(&self.sim.kernel, number, self.sim.kernel.time_up_to(TICK));
            }
            3..6 => faults::partition(self.sim),
            6..22 => self.sim.net.restore_links(),
            22..28 if may_wipe && is_complete(self.sim) => self.wipe(self.below(self.regular)),
            28 if may_wipe => self.wipe(self.victim()),
            _ => {}
        }
    }

    fn wipe(&mut self, number: usize) {
        wipe(self.sim, number);
    }

    /// Wipes two initial members. The third has kept its directory since the cluster was complete,
    /// because wiping all of them is a documented way to start a new cluster.
    fn wipe_two(&mut self) {
        self.has_wiped_two = true;
        self.quorum = match (is_complete(self.sim), self.regular) {
            (true, INITIAL) => Quorum::Lost,
            (true, 5) => Quorum::Kept,
            _ => Quorum::Unknown,
        };
        self.sim.kernel.event(&format!("join: two wiped, quorum {:?}", self.quorum));
        let first = self.victim() % INITIAL;
        self.wipe(first);
        self.wipe((first + 1 + self.below(INITIAL - 1)) % INITIAL);
    }

    /// Starts each member that is down with a chance of one in `odds`, writes, and lets time pass.
    fn tick(&mut self, odds: usize) {
        if self.sim.oracles.has_violations() {
            return;
        }
        for number in 0..self.sim.machines.len() {
            // Duplicates start rarely, because they mostly exit at once.
            if self.below(if number < self.regular { odds } else { 12 }) == 0 {
                self.sim.start(number, 0, 0);
            }
        }
        self.write();
        self.sim.run_until(self.sim.kernel.now() + TICK, |_| false);
        self.check_members();
    }

    /// Puts a new key through a random member.
    fn write(&mut self) {
        let Some(handle) = self.sim.servers.get(self.below(self.regular + 1)) else { return };
        let key = Bytes::from(format!("key/{}", self.sim.kernel.now().0));
        let put = PutRequest { key: key.clone(), value: key.clone(), ..PutRequest::default() };
        let request = InternalRaftRequest { put: Some(put), ..Default::default() };
        let kernel = self.sim.kernel.clone();
        self.sim.spawn(Box::pin(async move {
            handle.node.ready().await;
            if let Ok(revision) = handle.node.propose_as_root(request).await.map(|it| it.revision) {
                kernel
                    .after(Duration::ZERO, move |sim| sim.acknowledged(revision, key.clone(), key));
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

    /// Runs the printed command if most of the backup's voters have no machine any more.
    fn restore_without_silent_voters(&self) {
        let (machine, Some(bucket)) = (&self.sim.machines[0], &self.sim.bucket) else { return };
        let reason = machine.joining.as_ref().map(Joining::waiting_reason).unwrap_or_default();
        if reason.contains("could form a quorum")
            && startup::is_first_start(&machine.disk, &machine.options.paths)
            && let Err(error) = backups::directory::run_printed(bucket, machine, &reason)
        {
            // The member may have begun its own restore since.
            self.sim.kernel.trace("all", format_args!("the command fails: {}", error.message()));
        }
    }

    /// Stops the faults. If a quorum is left, every regular member must become a voter with every
    /// acknowledged write.
    fn converge(&mut self) -> bool {
        nemesis::stop_injecting(self.sim);
        self.sim.net.restore_links();
        self.sim.kernel.trace("all", format_args!("the faults stop"));
        for tick in 0..if self.quorum == Quorum::Kept { CONVERGE_TICKS } else { WAIT_TICKS } {
            if tick >= WAIT_TICKS {
                self.restore_without_silent_voters();
            }
            self.tick(1);
            self.remove_duplicates();
            if is_complete(self.sim) {
                break;
            }
        }
        if !is_complete(self.sim) {
            if self.quorum == Quorum::Kept && !self.sim.oracles.has_violations() {
                let cluster = self.sim.newest_cluster();
                let members: Vec<_> = cluster.iter().flat_map(|it| it.members()).collect();
                self.sim.oracles.report(format!("not all members are voters: {members:#?}"));
            }
            return false;
        }
        let nodes = (0..self.regular).filter_map(|number| Some((number, self.sim.node(number)?)));
        let nodes: Vec<_> = nodes.collect();
        let has_caught_up = |sim: &mut Sim| {
            nodes
                .iter()
                .all(|(_, node)| node.view().read.revision() >= sim.oracles.receipts.newest())
        };
        if within(self.sim, SETTLE_TIMEOUT, "all members catch up", has_caught_up).is_some() {
            self.sim.oracles.check_quiescent(&nodes);
        }
        !self.sim.oracles.has_violations()
    }
}
