//! The machines of one cluster, with their service manager and the transport's dials.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use data_dir::Paths;
use node::{Node, Options, Settings};
use peer_api::Incoming;
use proto::etcdserverpb::{InternalRaftRequest, PutRequest};
use proto::outage::Outage;
use simenv::{Latency, SimDisk};
use startup::empty_start::Policy;
use startup::is_first_start;
use tokio::sync::oneshot;

use super::case::{Cluster, Shape};
use crate::backups::{BackupFlags, Bucket};
use crate::joining::{self, Joining, REMOVED};
use crate::machine::Machine;
use crate::network::{number_of, url};
use crate::run::content;
use crate::sim::{Exit, Sim};
use crate::trace::Lines;

/// Heartbeats cost most of a case's time, so there are few in an election timeout.
const TICK: Duration = Duration::from_millis(200);
const ELECTION_TICKS: u32 = 5;
const POLL: Duration = Duration::from_millis(500);
/// Members that have not changed for this many polls are waiting.
const QUIET_POLLS: usize = 16;
/// Covers the start of a timeline, and two listings of the store.
const PATIENT_POLLS: usize = 60;
const CALL_TIMEOUT: Duration = Duration::from_secs(8);
/// How often a member that exits is restarted, after each change by the operator.
const RESTARTS: u32 = 4;

/// The keys of a history. Each write has its own.
pub(super) type Keys = BTreeSet<Bytes>;

/// What is known of a machine beyond its process.
#[derive(Clone, Default)]
pub(super) struct Host {
    pub is_enabled: bool,
    restarts: u32,
    /// When the directory first started, if it was empty and `--restore-from-backup` was not set.
    pub empty_ms: Option<u64>,
    /// The last term and index of the directory's log, once it has run.
    pub last_entry: Option<(u64, u64)>,
}

pub(super) struct Site {
    pub sim: Sim,
    pub cluster: Cluster,
    pub bucket: Arc<Bucket>,
    pub hosts: Vec<Host>,
    /// The findings, remedies and exemptions so far.
    pub events: BTreeSet<&'static str>,
    /// By machine and process, [`Node::removed`]. It ends with a delay, so it must outlive a poll.
    removals: BTreeMap<(usize, u64), env::Task>,
}

/// `--initial-cluster` with the first `count` members.
pub(super) fn initial_cluster(count: usize) -> String {
    let pairs: Vec<_> =
        (0..count).map(|number| format!("m{}={}", number + 1, url(number))).collect();
    pairs.join(",")
}

impl Site {
    /// Machines that are down and empty.
    pub fn new(cluster: Cluster, seed: u64, lines: Lines) -> Self {
        let initial = if matches!(cluster.shape, Shape::Static | Shape::Join) { 3 } else { 1 };
        let options = |number| Options {
            name: format!("m{}", number + 1),
            paths: Paths::new(&PathBuf::from(format!("/m{}/data", number + 1)), None),
            initial_cluster: initial_cluster(initial),
            peer_urls: url(number).parse().into_iter().collect(),
            client_urls: vec![url(number).replace("2380", "2379")],
            election_ticks: ELECTION_TICKS,
            segment_bytes: 32 << 10,
            settings: Settings { tick: TICK, ..Settings::default() },
            ..Options::default()
        };
        let mut sim = Sim::new(seed, (0..cluster.size()).map(options).collect(), lines);
        let (log_interval, day) = (Duration::from_secs(1), Duration::from_hours(24));
        let bucket = Bucket::new(
            &sim.kernel,
            BackupFlags { log_interval, full_interval: day, retention: day },
        );
        (sim.bucket, sim.faults_stopped, sim.oracles.allows_forks) =
            (Some(bucket.clone()), true, true);
        let hosts = vec![Host::default(); cluster.size()];
        let (events, removals) = Default::default();
        let mut site = Self { sim, cluster, bucket, hosts, events, removals };
        for number in site.all() {
            site.sim.machines[number].latency =
                Latency { operation: Duration::ZERO, sync: Duration::ZERO, byte_nanos: 0 };
            site.wipe(number);
            site.set_flags(number, cluster.shape);
        }
        site
    }

    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.cluster.size()
    }

    /// Gives a member the flags that it has in `shape`.
    pub fn set_flags(&mut self, number: usize, shape: Shape) {
        let (sim, policy) = (&mut self.sim, self.cluster.is_auto.then_some(Policy::Auto));
        match (shape, number) {
            (Shape::Sole | Shape::Grown, 0) if policy.is_some() => {
                joining::set_flags(sim, 0, 0, true, policy)
            }
            (Shape::Sole | Shape::Grown, 0) | (Shape::Static, _) => {
                joining::set_flags(sim, number, 0, true, None);
                let machine = &mut sim.machines[number];
                machine.backup_check = machine.joining.take();
            }
            _ => joining::set_flags(sim, number, self.cluster.size(), shape == Shape::Join, policy),
        }

        let machine = &mut sim.machines[number];
        for flags in machine.joining.iter_mut().chain(&mut machine.backup_check) {
            flags.look_at(&self.bucket);
        }
    }

    pub fn note(&mut self, event: &'static str) {
        self.sim.kernel.trace("all", format_args!("{event}"));
        self.events.insert(event);
    }

    pub fn stop(&mut self, number: usize) {
        self.hosts[number].is_enabled = false;
        self.sim.terminate(number, Exit::Killed);
    }

    /// A copy of a member's disk.
    pub fn image(&self, number: usize) -> SimDisk {
        self.sim.machines[number].disk.killed_at(self.sim.kernel.now())
    }

    /// Stops a member, and gives it a copy of `disk`.
    pub fn mount(&mut self, number: usize, disk: &SimDisk) {
        self.stop(number);
        let (machine, now) = (&mut self.sim.machines[number], self.sim.kernel.now());
        machine.set_disk(disk.killed_at(now.max(disk.time())), now);
        machine.joining.iter_mut().for_each(|joining| joining.removed = None);
        (machine.id, machine.failure, self.hosts[number]) = Default::default();
    }

    pub fn wipe(&mut self, number: usize) {
        self.mount(number, &Machine::empty_disk(&self.sim.machines[number].options));
    }

    pub fn start(&mut self, number: usize) {
        let machine = &self.sim.machines[number];
        if !self.cluster.is_auto && is_first_start(&machine.disk, &machine.options.paths) {
            self.hosts[number].empty_ms = Some(self.bucket.now_ms());
        }
        self.hosts[number].is_enabled = true;
        self.sim.start(number, 0, 0);
    }

    /// The member, if it takes clients' requests and has a leader.
    pub fn serving(&self, number: usize) -> Option<Node> {
        self.sim.node(number).filter(|node| {
            is_done(node.ready())
                && node.outages().current().is_none()
                && node.has_leader()
                && !node.is_learner()
        })
    }

    /// The keys of a running member.
    pub fn keys(&self, number: usize) -> Option<Keys> {
        let kvs = content(number, &self.sim.node(number)?.view()).ok()?.kvs;
        Some(kvs.into_iter().map(|kv| kv.key).collect())
    }

    /// Why a member that does not run waits or has exited.
    pub fn log(&self, number: usize) -> String {
        let machine = &self.sim.machines[number];
        let waiting = machine.joining.as_ref().or(machine.backup_check.as_ref());
        let waiting = waiting.filter(|_| !machine.is_down());
        let reason = waiting.map(Joining::waiting_reason).filter(|reason| !reason.is_empty());
        reason.unwrap_or_else(|| machine.failure.clone())
    }

    /// Runs until all started members serve, or nothing changes any more.
    pub fn settle(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.restarts = RESTARTS);
        let (mut last, mut quiet) = (Vec::new(), 0);
        self.until(|site| {
            let started = site.all().filter(|number| site.hosts[*number].is_enabled);
            let state: Vec<_> =
                started.map(|it| (site.serving(it).is_some(), site.sim.machines[it].id)).collect();
            quiet = if state == last { quiet + 1 } else { 0 };
            last = state;
            quiet >= if last.iter().all(|(serves, _)| *serves) { 2 } else { QUIET_POLLS }
        });
    }

    /// Returns whether the condition was met in time.
    pub fn until(&mut self, mut is_met: impl FnMut(&mut Self) -> bool) -> bool {
        (0..PATIENT_POLLS).any(|_| {
            is_met(self) || {
                self.pass(POLL);
                false
            }
        })
    }

    pub fn pass(&mut self, time: Duration) {
        let end = self.sim.kernel.now() + time;
        while self.sim.kernel.now() < end {
            assert!(!self.sim.oracles.has_violations(), "{:?}", self.sim.oracles.violations());
            let machines = &self.sim.machines;
            self.removals.retain(|(number, process), _| machines[*number].process == *process);
            self.all().for_each(|number| self.supervise(number));
            self.sim.run_until(self.sim.kernel.now() + POLL, |_| false);
        }
    }

    fn supervise(&mut self, number: usize) {
        if let Some(node) = self.sim.node(number) {
            let (term, index) = node.raft().last;
            self.hosts[number].last_entry = Some((term.get(), index.get()));
            node.outages().set(Outage::NotReady, !is_done(node.ready()));
            self.dial_peers(&node);
            let process = (number, self.sim.machines[number].process);
            let removal = self.removals.entry(process).or_insert_with(|| {
                let node = node.clone();
                Box::pin(async move { node.removed().await })
            });
            if is_done(removal) {
                self.note("exit: removed");
                // A member that has served was removed on purpose.
                let removed = (!is_done(node.ready())).then(|| node.member_id());
                self.sim.terminate(number, Exit::Killed);
                let machine = &mut self.sim.machines[number];
                REMOVED.clone_into(&mut machine.failure);
                machine.joining.iter_mut().for_each(|joining| joining.removed = removed);
            }
        }
        let host = &mut self.hosts[number];
        if host.is_enabled && host.restarts > 0 && self.sim.machines[number].is_down() {
            host.restarts -= 1;
            self.sim.start(number, 0, 0);
        }
    }

    /// Has the effects of a member's attempts to open its streams.
    fn dial_peers(&self, node: &Node) {
        let cluster = node.cluster_id();
        let id = node.member_id();
        let view = node.view();
        let urls =
            view.cluster.members().flat_map(|it| it.peer_urls.iter().map(|url| (it.id, url)));
        for (dialed, url) in urls {
            let Some(peer) = number_of(url).and_then(|it| self.sim.node(it)) else { continue };
            if peer.cluster_id() != cluster {
                peer.agreement().note_foreign_request(cluster, id);
            } else if peer.view().cluster.is_removed(id) {
                node.receive(Incoming::RemovedBy(dialed));
            }
        }
    }

    /// Runs a request to its end; `None` after a timeout.
    pub fn call<T: Send + 'static>(
        &mut self,
        request: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let (sender, mut receiver) = oneshot::channel();
        self.sim.spawn(Box::pin(async move { _ = sender.send(request.await) }));
        self.sim.run_until(self.sim.kernel.now() + CALL_TIMEOUT, |_| !receiver.is_empty());
        receiver.try_recv().ok()
    }

    /// Returns whether the member acknowledged the write.
    pub fn put(&mut self, number: usize, key: &Bytes) -> bool {
        let Some(node) = self.serving(number) else { return false };
        let put = Some(PutRequest { key: key.clone(), ..PutRequest::default() });
        let request = InternalRaftRequest { put, ..Default::default() };
        self.call(async move { node.propose_as_root(request).await.is_ok() }) == Some(true)
    }

    /// The result of a linearizable read on each member.
    pub fn read_all(&mut self) -> Vec<Option<Keys>> {
        let all = self.all();
        let read = |number| {
            let node = self.serving(number)?;
            self.call(async move { node.linearize().await })?.ok()?;
            self.keys(number)
        };
        all.map(read).collect()
    }

    /// Waits until the backup has all that is served. Returns whether it does.
    pub fn back_up(&mut self) -> bool {
        self.until(|site| {
            site.all().all(|number| {
                let backup = site.sim.machines[number].backup.upgrade();
                let serving = site.serving(number).zip(backup);
                serving.is_none_or(|(node, it)| it.report().revision == node.view().read.revision())
            })
        })
    }
}

fn is_done(event: impl Future<Output = ()>) -> bool {
    pin!(event).poll(&mut Context::from_waker(Waker::noop())).is_ready()
}
