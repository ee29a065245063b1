//! Runs `decide` on a seeded model of hosts, under crashes, wipes, partitions and late requests.
//!
//! Every observation, store and request is a step of its own, so a fault can fall between any two.
//! Raft is reduced to what membership relies on: an entry commits if a majority of the voters in
//! the most up-to-date reachable log is reachable, and is then in each of their logs. As in raft, a
//! member counts by its ID, so one that returns empty under its old ID forks the history.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use env::{Rng as _, SeededRng};
use membership::{Attributes, Member};
use types::MemberId;

use crate::decide::{Identity, Initial, Probe, Round, Step, View};
use crate::record::{Record, Report};

const SEEDS: u64 = 1000;
const STEPS: usize = 3000;
/// Hosts 0 to 2 are the initial members, and 3 and 4 join. Host 5 has the name of host 1, and host
/// 6 has its name and peer URL.
const HOSTS: usize = 7;
const INITIAL: usize = 3;
const REGULAR: usize = 5;

#[derive(Clone, PartialEq, Debug)]
enum Entry {
    Write,
    Add(Member),
    Publish(MemberId, String),
    Promote(MemberId),
    Remove(MemberId),
}

/// A raft log, and the members after it.
struct Log {
    len: u64,
    /// A unique number of the last entry, which identifies the whole log.
    last: u64,
    members: Vec<Member>,
}

struct Wal {
    id: MemberId,
    log: Rc<Log>,
}

enum Phase {
    Idle,
    Probing(Round, Vec<String>),
    Acting(Step),
    Added(MemberId),
    Opening(MemberId),
    Running,
}

#[derive(Default)]
struct Host {
    record: Option<Record>,
    wal: Option<Wal>,
    process: Option<(Identity, Phase)>,
    /// Hosts reach each other if this is equal.
    side: u64,
}

#[derive(Default, Debug)]
struct Counts {
    bootstraps: u64,
    replacements: u64,
    clashes: u64,
    double_wipes: u64,
    writes: u64,
}

struct Model<'a> {
    rng: SeededRng,
    hosts: Vec<Host>,
    committed: Rc<Log>,
    /// Requests that timed out, and can still take effect, with the host that they were sent from.
    late: Vec<(usize, Entry)>,
    decide: fn(&Identity, &Record, &Round) -> Step,
    counts: &'a mut Counts,
}

fn name(host: usize) -> String {
    format!("m{}", if host < REGULAR { host } else { 1 })
}

fn url(host: usize) -> String {
    format!("http://h{}:2380", if host == 6 { 1 } else { host })
}

fn initial_member(host: usize) -> Member {
    Member {
        id: MemberId(host as u64 + 1),
        peer_urls: vec![url(host)],
        is_learner: false,
        attributes: Attributes { name: name(host), client_urls: Vec::new() },
    }
}

impl Log {
    fn initial() -> Rc<Self> {
        Rc::new(Self { len: 0, last: 0, members: (0..INITIAL).map(initial_member).collect() })
    }

    fn appended(&self, entry: Entry, last: u64) -> Rc<Self> {
        let mut members = self.members.clone();
        let is_taken = |new: &Member| members.iter().any(|old| old.peer_urls == new.peer_urls);
        match entry {
            Entry::Add(new) if !is_taken(&new) && !members.iter().any(|old| old.is_learner) => {
                members.push(new);
            }
            Entry::Remove(id) => members.retain(|member| member.id != id),
            Entry::Promote(id) => {
                members.iter_mut().for_each(|member| member.is_learner &= member.id != id);
            }
            Entry::Publish(id, name) => {
                if let Some(member) = members.iter_mut().find(|member| member.id == id) {
                    member.attributes = Attributes { name, client_urls: vec![String::new()] };
                }
            }
            Entry::Add(_) | Entry::Write => {}
        }
        Rc::new(Self { len: self.len + 1, last, members })
    }
}

impl Model<'_> {
    fn chance(&mut self, one_in: u64) -> bool {
        self.rng.below(one_in) == 0
    }

    /// The running members on the side of `from`, by host.
    fn reachable(&self, from: usize) -> Vec<(usize, &Wal)> {
        let is_up = |host: &Host| matches!(host.process, Some((_, Phase::Running)));
        let hosts = self.hosts.iter().enumerate();
        let near = hosts.filter(|(_, host)| host.side == self.hosts[from].side && is_up(host));
        near.filter_map(|(number, host)| Some((number, host.wal.as_ref()?))).collect()
    }

    /// The log of the leader that `from` reaches, and the hosts that follow it.
    fn quorum(&self, from: usize) -> Option<(Rc<Log>, Vec<usize>)> {
        let reachable = self.reachable(from);
        let log = reachable.iter().map(|(_, wal)| &wal.log).max_by_key(|log| log.len)?;
        let members = &log.members;
        let host_of = |member: &Member| reachable.iter().find(|(_, wal)| wal.id == member.id);
        let voters = || members.iter().filter(|member| !member.is_learner);
        let followers = members.iter().filter_map(host_of).map(|(host, _)| *host).collect();
        (2 * voters().filter_map(host_of).count() > voters().count())
            .then(|| (log.clone(), followers))
    }

    /// Commits `entry` if there is a quorum, and returns the members after it.
    fn commit(&mut self, from: usize, entry: Entry) -> Result<Option<Vec<Member>>, String> {
        let Some((log, followers)) = self.quorum(from) else { return Ok(None) };
        if log.last != self.committed.last {
            return Err("a second cluster, or a lost write".to_owned());
        }
        if let Entry::Remove(id) = entry {
            let has_id = |host: &Host| host.wal.as_ref().is_some_and(|wal| wal.id == id);
            if self.hosts.iter().any(has_id) {
                return Err(format!("member {id} has its data, and was removed"));
            }
            self.counts.replacements += 1;
        }
        self.counts.writes += u64::from(entry == Entry::Write);
        let log = log.appended(entry, self.rng.next_u64());
        for host in followers {
            self.hosts[host].wal.as_mut().unwrap().log.clone_from(&log);
        }
        self.committed = log;
        Ok(Some(self.committed.members.clone()))
    }

    /// Sends a change. With faults, it or its response may be delayed beyond the timeout.
    fn request(&mut self, from: usize, entry: Entry, faults: bool) -> Result<Vec<Member>, String> {
        if faults && self.chance(5) {
            self.late.push((from, entry));
            return Ok(Vec::new());
        }
        let response = self.commit(from, entry)?.unwrap_or_default();
        Ok(if faults && self.chance(5) { Vec::new() } else { response })
    }

    fn probe(&self, from: usize, target: &str) -> Probe {
        let host = &self.hosts[(0..HOSTS).find(|host| url(*host) == target).unwrap()];
        match (&host.process, &host.record) {
            (Some((identity, _)), Some(record)) if host.side == self.hosts[from].side => {
                Probe::Report(Report {
                    process: identity.process,
                    name: identity.name.clone(),
                    initial_cluster: identity.initial.as_ref().map(|initial| initial.cluster),
                    record: record.clone(),
                })
            }
            _ => Probe::Silent("timeout".to_owned()),
        }
    }

    fn spawn(&mut self, number: usize) -> (Identity, Phase) {
        let own = if number == 6 { 1 } else { number };
        let others = (0..INITIAL).filter(|other| *other != own).map(initial_member).collect();
        let identity = Identity {
            process: self.rng.next_u64(),
            name: name(number),
            peer_urls: vec![url(number)],
            initial: (number < INITIAL).then_some(Initial { cluster: 1, others }),
        };
        let empty = Record::Empty { directory: self.rng.next_u64() };
        let host = &mut self.hosts[number];
        if let Some(wal) = &host.wal {
            return (identity, Phase::Opening(wal.id));
        }
        host.record = Some(host.record.take().unwrap_or(empty).without_wal());
        (identity, Phase::Idle)
    }

    /// Takes one step of a host, as `Joiner` and the server would.
    fn step(&mut self, host: usize, faults: bool) -> Result<(), String> {
        let Some((identity, phase)) = &mut self.hosts[host].process else {
            self.hosts[host].process = Some(self.spawn(host));
            return Ok(());
        };
        let identity = identity.clone();
        let phase = match phase {
            Phase::Running => return self.serve(host, faults),
            other => std::mem::replace(other, Phase::Idle),
        };
        let next = match phase {
            Phase::Idle => {
                let view = match self.quorum(host) {
                    Some((log, _)) => View::Members(log.members.clone()),
                    None if self.reachable(host).is_empty() => View::Silent(String::new()),
                    None => View::NoQuorum(String::new()),
                };
                let targets = identity.targets(&view).into_iter().collect();
                let (probes, running) = (BTreeMap::new(), BTreeSet::new());
                Phase::Probing(Round { view, probes, running }, targets)
            }
            Phase::Probing(round, targets) if targets.is_empty() => {
                let record = self.hosts[host].record.as_ref().unwrap();
                Phase::Acting((self.decide)(&identity, record, &round))
            }
            Phase::Probing(mut round, mut targets) => {
                let target = targets.swap_remove(self.rng.below(targets.len() as u64) as usize);
                round.probes.insert(target.clone(), self.probe(host, &target));
                Phase::Probing(round, targets)
            }
            Phase::Acting(step) => self.act(host, step, faults)?,
            Phase::Added(id) => {
                let joined = Record::Joined { cluster: 1, member: id.0, members: String::new() };
                self.hosts[host].record = Some(joined);
                Phase::Opening(id)
            }
            Phase::Opening(id) if self.hosts[host].wal.is_none() => {
                self.hosts[host].wal = Some(Wal { id, log: Log::initial() });
                Phase::Opening(id)
            }
            Phase::Opening(_) | Phase::Running => {
                self.hosts[host].record = self.hosts[host].record.take().map(Record::with_wal);
                Phase::Running
            }
        };
        self.hosts[host].process = Some((identity, next));
        Ok(())
    }

    fn act(&mut self, host: usize, step: Step, faults: bool) -> Result<Phase, String> {
        match step {
            Step::Wait(_) => {}
            Step::Fail(_) => self.counts.clashes += 1,
            Step::Store(record) => self.hosts[host].record = Some(record),
            Step::Bootstrap => {
                self.counts.bootstraps += 1;
                return Ok(Phase::Opening(initial_member(host).id));
            }
            Step::Remove(id) => drop(self.request(host, Entry::Remove(id), faults)?),
            Step::Add => {
                let (id, peer_urls) = (MemberId(self.rng.next_u64()), vec![url(host)]);
                let learner = Member { id, peer_urls, is_learner: true, ..Member::default() };
                if self.request(host, Entry::Add(learner.clone()), faults)?.contains(&learner) {
                    return Ok(Phase::Added(id));
                }
            }
        }
        Ok(Phase::Idle)
    }

    /// A running member publishes itself, has itself promoted, or serves a write.
    fn serve(&mut self, host: usize, faults: bool) -> Result<(), String> {
        let Some((log, _)) = self.quorum(host) else { return Ok(()) };
        let (id, members) = (self.hosts[host].wal.as_ref().unwrap().id, &log.members);
        let entry = match members.iter().find(|member| member.id == id) {
            Some(own) if own.attributes.client_urls.is_empty() => Entry::Publish(id, name(host)),
            Some(own) if own.is_learner => Entry::Promote(id),
            _ if self.chance(8) => Entry::Write,
            _ => return Ok(()),
        };
        self.request(host, entry, faults).map(drop)
    }

    /// Wipes a host, unless no initial member would still know of a cluster that has run.
    fn wipe(&mut self, host: usize) {
        let knows = |host: &Host| !matches!(host.record, None | Some(Record::Empty { .. }));
        let others = || (0..INITIAL).filter(|other| *other != host);
        if host < INITIAL && !others().any(|other| knows(&self.hosts[other])) {
            return;
        }
        let is_second = others().any(|other| self.hosts[other].wal.is_none());
        self.counts.double_wipes += u64::from(host < INITIAL && is_second);
        // Sometimes the record survives the loss of the WAL.
        let has_run = matches!(self.hosts[host].process, Some((_, Phase::Running)));
        let record = self.hosts[host].record.take().filter(|_| has_run && self.chance(4));
        self.hosts[host] = Host { record, side: self.hosts[host].side, ..Host::default() };
    }

    fn run_with_faults(&mut self) -> Result<(), String> {
        let wipe_one_in = [60, 400, 2000][self.rng.below(3) as usize];
        for _ in 0..STEPS {
            // The twin of host 1 starts once that name is taken.
            let host = self.rng.below(HOSTS as u64) as usize;
            if host == 5 && !self.committed.members.iter().any(|it| it.attributes.name == "m1") {
                continue;
            }
            if self.chance(wipe_one_in) {
                self.wipe(host);
                if self.chance(3) {
                    self.wipe((host + 1) % INITIAL);
                }
            } else if self.chance(60) {
                self.hosts[host].process = None;
            } else if self.chance(40) {
                self.hosts[host].side = u64::from(self.chance(4));
            } else if !self.late.is_empty() && self.chance(30) {
                let (from, entry) = self.late.remove(0);
                self.commit(from, entry)?;
            } else {
                self.step(host, true)?;
            }
        }
        Ok(())
    }

    /// Without faults, a cluster that still has a quorum must get all its voters back.
    fn converge(&mut self) -> Result<bool, String> {
        self.hosts.iter_mut().for_each(|host| host.side = 0);
        for round in 0..150 {
            (0..REGULAR).try_for_each(|host| self.step(host, false))?;
            if round == 20 && self.quorum(0).is_none() {
                return Ok(false);
            }
        }
        let members = &self.committed.members;
        let is_serving = |host: usize| {
            let id = self.hosts[host].wal.as_ref().map(|wal| wal.id);
            members.iter().any(|member| Some(member.id) == id && !member.is_learner)
        };
        let is_complete = members.len() == REGULAR && (0..REGULAR).all(is_serving);
        if is_complete { Ok(true) } else { Err(format!("did not converge: {members:?}")) }
    }
}

fn model(seed: u64, counts: &mut Counts) -> Model<'_> {
    Model {
        rng: SeededRng::new(seed),
        hosts: (0..HOSTS).map(|_| Host::default()).collect(),
        committed: Log::initial(),
        late: Vec::new(),
        decide: Identity::decide,
        counts,
    }
}

#[test]
fn faults_never_give_two_clusters_a_lost_write_or_an_evicted_member() {
    let (mut counts, mut converged) = (Counts::default(), 0);
    for seed in 0..SEEDS {
        let mut model = model(seed, &mut counts);
        let outcome = model.run_with_faults().and_then(|()| model.converge());
        converged += u64::from(outcome.unwrap_or_else(|error| panic!("seed {seed}: {error}")));
    }
    println!("{counts:?}; {converged} of {SEEDS} seeds kept a quorum and converged");
    let Counts { bootstraps, replacements, clashes, double_wipes, writes } = counts;
    assert!([bootstraps, replacements, clashes, double_wipes, writes].iter().all(|n| *n > 300));
    assert!(converged > SEEDS / 5);
}

#[test]
fn the_model_finds_unsafe_rules() {
    type Decide = fn(&Identity, &Record, &Round) -> Step;
    let trusts_silence: Decide = |identity, record, round| match round.view {
        View::Silent(_) if identity.initial.is_some() => Step::Bootstrap,
        _ => identity.decide(record, round),
    };
    let ignores_probes: Decide = |identity, record, round| match identity.decide(record, round) {
        Step::Fail(_) if matches!(round.view, View::Members(_)) => Step::Remove(MemberId(2)),
        step => step,
    };
    for (decide, violation) in [(trusts_silence, "second cluster"), (ignores_probes, "removed")] {
        let fails = |seed| {
            let mut counts = Counts::default();
            let mut model = Model { decide, ..model(seed, &mut counts) };
            model.run_with_faults().is_err_and(|error| error.contains(violation))
        };
        assert!((0..SEEDS).any(fails), "{violation}");
    }
}

#[test]
fn a_member_that_was_added_later_prevents_a_second_bootstrap() {
    let mut counts = Counts::default();
    let mut model = model(0, &mut counts);
    for _ in 0..50 {
        (0..REGULAR).try_for_each(|host| model.step(host, false)).unwrap();
    }
    assert_eq!(model.converge(), Ok(true));
    model.hosts[..INITIAL].fill_with(Host::default);
    assert_eq!(model.converge(), Ok(false));
    assert!(model.hosts[..INITIAL].iter().all(|host| host.wal.is_none()));
}

#[test]
fn a_former_member_is_removed_only_if_it_is_known_not_to_run() {
    let mut counts = Counts::default();
    let mut model = model(0, &mut counts);
    let (identity, phase) = model.spawn(1);
    model.hosts[1].process = Some((identity.clone(), phase));
    let decide = |own: Probe, running: &[MemberId]| {
        let probes = [(url(0), Probe::Other), (url(1), own)].into();
        let (view, running) =
            (View::Members(Log::initial().members.clone()), running.iter().copied().collect());
        identity.decide(&Record::Joining, &Round { view, probes, running })
    };
    let itself = model.probe(1, &url(1));
    assert_eq!(decide(itself.clone(), &[]), Step::Remove(MemberId(2)));
    assert!(matches!(decide(itself, &[MemberId(2)]), Step::Fail(_)));
    assert!(matches!(decide(Probe::Other, &[]), Step::Fail(_)));
    assert!(matches!(decide(Probe::Silent(String::new()), &[]), Step::Wait(_)));
}
