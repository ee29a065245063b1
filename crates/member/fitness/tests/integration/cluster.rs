//! A cluster of real cores, in steps of a second. Raft is reduced to a leader that reaches a quorum,
//! and a member's data to one number. The safety properties are checked after every action.

use std::time::Duration;

use env::Monotonic;
use fitness::{
    Action, Admission, Ballot, Cause, Core, Job, Own, Peer, Report, Resignation, Settings,
    Standing, Status, Vote, Votes,
};
use proto::outage::Outage;
use types::{Index, MemberId, Term};

const SECOND: Duration = Duration::from_secs(1);
/// The seconds that a restart or a resync takes, and for which responses are late.
const RESTART: u32 = 2;
const LATE: u32 = 5;
/// The most rounds of steps within a second.
const PASSES_MAX: usize = 30;

/// Members are numbered from 0, which is also their ID.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event {
    Fill(usize),
    Free(usize),
    Slow(usize),
    Diverge(usize),
    Cut(usize, usize),
    Restart(usize),
    Remove(usize),
    /// The member's statuses arrive when they are old.
    Late(usize),
    /// The member returns with its directory from before a restore. A second time, it is resynced.
    Supersede(usize),
}

/// A rule to do without, which shows that the checks notice.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reverted {
    /// `diverged` ends once no majority differs, as it does without enforcement.
    EndOfDivergence,
    /// No member reports its links.
    Links,
}

#[derive(Clone, Default)]
pub struct Member {
    pub own: Own,
    pub core: Core,
    pub data: usize,
    /// It reports nothing and decides nothing.
    pub is_go: bool,
    /// It acknowledges no entries.
    pub lags: bool,
    /// The seconds until it is up, and until its statuses arrive.
    pub down_for: u32,
    pub late_for: u32,
    is_removed: bool,
    was_outvoted: bool,
    has_resigned: bool,
    peers: Vec<Peer>,
    outages: Vec<Outage>,
    polls: Vec<(usize, Report)>,
}

#[derive(Clone, Default)]
pub struct Cluster {
    pub members: Vec<Member>,
    pub leader: Option<usize>,
    pub cuts: Vec<(usize, usize)>,
    pub no_space: Vec<MemberId>,
    pub fails_transfers: bool,
    pub seconds: u32,
    /// The actions that change what clients see, with their time and member.
    pub log: Vec<(u32, usize, Action)>,
    pub violation: Option<&'static str>,
    term: u64,
    reverted: Option<Reverted>,
}

impl Cluster {
    pub fn new(voters: usize, learners: usize, reverted: Option<Reverted>) -> Self {
        let mut cluster = Self { reverted, leader: Some(0), ..Self::default() };
        for number in 0..voters + learners {
            let mut member = Member::default();
            member.own.settings = Settings {
                id: id(number),
                tick: SECOND / 10,
                election: SECOND,
                priority: 1,
                enforces_agreement: true,
                has_hash_checks: false,
                guards_disk: true,
            };
            member.own.is_voter = number < voters;
            let is_enforced = reverted != Some(Reverted::EndOfDivergence);
            member.own.data = Admission::new(is_enforced, Admission::GRACE);
            for other in (0..voters + learners).filter(|other| *other != number) {
                let mut peer = Peer::new(id(other));
                peer.is_voter = other < voters;
                member.peers.push(peer);
            }
            cluster.members.push(member);
        }
        cluster
    }

    /// Returns `false` if the event is impossible or changes nothing.
    pub fn apply(&mut self, event: Event) -> bool {
        use Event::{Cut, Diverge, Fill, Free, Late, Remove, Restart, Slow, Supersede};
        let (Fill(n)
        | Free(n)
        | Slow(n)
        | Diverge(n)
        | Cut(n, _)
        | Restart(n)
        | Remove(n)
        | Supersede(n)
        | Late(n)) = event;
        let has_other_voter = self.voters().any(|voter| voter != n);
        let is_outvoted = self.is_majority(|it| it != n && !self.members[it].own.is_superseded);
        let member = &mut self.members[n];
        let disk = &mut member.own.disk;
        match event {
            _ if member.is_removed => return false,
            Fill(_) if !disk.is_low => (disk.is_low, disk.standing) = (true, Standing::Deciding),
            Free(_) if disk.is_low => (disk.is_low, disk.standing) = (false, Standing::Room),
            Slow(_) if !disk.is_slow => disk.is_slow = true,
            Diverge(_) if member.data == 0 => member.data = n + 1,
            Cut(_, other) if !self.cuts.contains(&(n, other)) => self.cuts.push((n, other)),
            Restart(_) => member.restart(),
            Late(_) => member.late_for = LATE,
            // As in the node, a member of another history has no successors.
            Supersede(_) if member.own.is_superseded => member.own.resync = Some(Vec::new()),
            Supersede(_) if is_outvoted => {
                member.restart();
                member.own.is_superseded = true;
            }
            Remove(_) if has_other_voter => {
                member.is_removed = true;
                self.members.iter_mut().for_each(|it| it.peers.retain(|peer| peer.id != id(n)));
            }
            _ => return false,
        }
        true
    }

    /// Runs one second: an election if needed, a digest round, and all steps that follow.
    pub fn tick(&mut self) {
        self.seconds += 1;
        if !self.leader.is_some_and(|leader| self.can_lead(leader)) {
            let elected = self.voters().find(|voter| self.can_lead(*voter));
            self.elect(elected);
        }
        let all = 0..self.members.len();
        let running = all.clone().filter(|n| self.is_up(*n) && !self.members[*n].is_go);
        let running = running.fold(0_u32, |set, n| set | 1 << n);
        all.clone().filter(|n| running & 1 << n != 0).for_each(|n| self.compare(n));
        let mut due = running;
        for _ in 0..PASSES_MAX {
            let stepping = std::mem::take(&mut due) & running;
            if stepping == 0 {
                break;
            }
            all.clone().filter(|n| stepping & 1 << n != 0).for_each(|n| due |= self.step(n));
        }
        self.check(due & running == 0, "the steps do not end");
        for n in all {
            self.check_data(n);
            let member = &mut self.members[n];
            member.down_for = member.down_for.saturating_sub(1);
            member.late_for = member.late_for.saturating_sub(1);
            if member.outages.contains(&Outage::Repairing) {
                member.restart();
                (member.data, member.own.resync, member.own.is_superseded) = (0, None, false);
                member.own.data.admit();
                member.own.data.await_confirmation(true);
            }
        }
    }

    pub fn elect(&mut self, leader: Option<usize>) {
        (self.leader, self.term) = (leader, self.term + 1);
    }

    pub fn check(&mut self, holds: bool, violation: &'static str) {
        self.violation = self.violation.or((!holds).then_some(violation));
    }

    pub fn voters(&self) -> impl Iterator<Item = usize> {
        (0..self.members.len())
            .filter(|n| self.members[*n].own.is_voter && !self.members[*n].is_removed)
    }

    pub fn is_up(&self, n: usize) -> bool {
        self.members[n].down_for == 0 && !self.members[n].is_removed
    }

    /// Whether the member leads or reaches the leader.
    pub fn follows(&self, n: usize) -> bool {
        self.leader.is_some_and(|leader| self.replicates(n, leader) && self.can_lead(leader))
    }

    pub fn serves(&self, n: usize) -> bool {
        self.members[n].outages.is_empty() && self.follows(n)
    }

    fn now(&self) -> Monotonic {
        Monotonic(0) + self.seconds * SECOND
    }

    fn is_linked(&self, one: usize, other: usize) -> bool {
        self.is_up(one)
            && self.is_up(other)
            && !self.cuts.contains(&(one.min(other), one.max(other)))
    }

    /// A superseded member is connected and responds to polls, but exchanges no raft messages.
    fn replicates(&self, one: usize, other: usize) -> bool {
        self.is_linked(one, other)
            && !self.members[one].own.is_superseded
            && !self.members[other].own.is_superseded
    }

    fn is_majority(&self, counts: impl Fn(usize) -> bool) -> bool {
        2 * self.voters().filter(|voter| counts(*voter)).count() > self.voters().count()
    }

    fn can_lead(&self, n: usize) -> bool {
        self.is_majority(|voter| self.replicates(n, voter))
    }

    fn check_data(&mut self, n: usize) {
        let Member { own, outages, .. } = &self.members[n];
        let holds = !self.is_up(n) || own.is_superseded == outages.contains(&Outage::Superseded);
        self.check(holds, "the outage does not follow the member's history");
        let Member { was_outvoted, own, data, outages, .. } = &self.members[n];
        let is_strict = own.settings.enforces_agreement && !own.settings.has_hash_checks;
        if *was_outvoted && is_strict && self.is_up(n) && outages.is_empty() {
            let agrees = |voter: usize| self.members[voter].data == *data;
            let holds = self.is_majority(agrees) && self.voters().any(|it| it != n && agrees(it));
            self.check(holds, "a member that was found to differ serves");
            self.members[n].was_outvoted = false;
        }
    }

    /// A digest round, as the node's monitor runs it.
    fn compare(&mut self, n: usize) {
        let ballot = |other: usize| {
            let (member, is_linked) =
                (&self.members[other], other == n || self.replicates(n, other));
            let vote = if member.is_go { Vote::Unsupported } else { Vote::Holds(member.data) };
            Ballot {
                id: id(other),
                is_voter: member.own.is_voter,
                vote: if is_linked { vote } else { Vote::Unreachable },
                is_diverged: is_linked && member.outages.contains(&Outage::Diverged),
                is_unconfirmed: is_linked && member.outages.contains(&Outage::Unconfirmed),
                ..Ballot::default()
            }
        };
        let peers = self.members[n].peers.iter().map(|peer| number(peer.id));
        let ballots = [n].into_iter().chain(peers).map(ballot).collect();
        let (now, member) = (self.now(), &mut self.members[n]);
        let votes = Votes { own: member.data, ballots };
        if votes.differing().next().is_some() && votes.outvoted_by().is_some() {
            member.own.data.exclude();
            member.was_outvoted = true;
        }
        let is_out = member.outages.contains(&Outage::Diverged) || member.own.data.is_unconfirmed();
        if member.own.data.record_round(now, &votes, is_out) {
            member.own.data.admit();
        }
    }

    /// Steps one core. Returns the set of members that must step again.
    fn step(&mut self, n: usize) -> u32 {
        self.observe(n);
        let (now, logged, member) = (self.now(), self.log.len(), &mut self.members[n]);
        let actions = member.core.step(now, &member.own, &member.peers);
        (member.own.resignation, member.own.is_prompted) = (None, false);
        let (has_acted, prompts) = (!actions.is_empty(), member.own.resync.is_some());
        actions.into_iter().for_each(|action| self.perform(n, action));
        if self.log.len() > logged || has_acted && prompts {
            u32::MAX
        } else {
            u32::from(has_acted) << n
        }
    }

    /// Brings the member's inputs up to date.
    fn observe(&mut self, n: usize) {
        let (now, index, term) = (self.now(), Index(self.seconds.into()), Term(self.term));
        let mut peers = std::mem::take(&mut self.members[n].peers);
        let mut polls = std::mem::take(&mut self.members[n].polls);
        while let Some(at) = polls.iter().position(|(of, _)| self.members[*of].late_for == 0) {
            let (of, report) = polls.swap_remove(at);
            if let Some(peer) = peers.iter_mut().find(|peer| peer.id == id(of)) {
                let lags = self.members[of].lags || self.members[of].own.is_superseded;
                let matched = if lags { Index(0) } else { index };
                peer.on_poll(report.at, Some(report), matched);
            }
            self.members[n].core.finish(now, Job::Poll(id(of)), true);
        }
        peers.iter_mut().for_each(|peer| peer.set_connected(self.is_linked(n, number(peer.id))));
        let (leads, follows) = (self.leader == Some(n), self.follows(n));
        let is_faster = |it: usize| !self.members[it].own.disk.is_slow && self.replicates(n, it);
        if leads && !is_faster(n) && !self.members[n].has_resigned && self.is_majority(is_faster) {
            let candidates = self.voters().filter(|it| is_faster(*it)).map(id).collect();
            let cause = Cause::SlowDisk(SECOND, SECOND / 100);
            self.members[n].own.resignation = Some(Resignation { term, cause, candidates });
            self.members[n].has_resigned = true;
        }
        let member = &mut self.members[n];
        (member.peers, member.polls, member.own.leads_in) = (peers, polls, leads.then_some(term));
        if follows {
            (member.own.committed, member.own.applied) = (index, index);
            member.own.alarms.no_space.clone_from(&self.no_space);
            member.own.alarms.has_attribution &= self.no_space.contains(&id(n));
            member.set_outage(Outage::NotReady, false);
        }
    }

    fn status(&self, n: usize) -> Status {
        let member = &self.members[n];
        if member.is_go {
            return Status::of_go_member();
        }
        let connected =
            member.peers.iter().map(|it| it.id).filter(|it| self.is_linked(n, number(*it)));
        let mut status = member.own.status(member.core.conclusions().resync, connected);
        status.links.retain(|_| self.reverted != Some(Reverted::Links));
        status
    }

    fn perform(&mut self, n: usize, action: Action) {
        let now = self.now();
        if let Action::Start(Job::Poll(peer)) = action {
            let (peer, own) = (number(peer), &self.members[n].own);
            let report = Report { at: now, applied: own.applied, status: self.status(peer) };
            self.members[peer].own.is_prompted |= own.resync.is_some();
            return self.members[n].polls.push((peer, report));
        }
        let served: Vec<usize> = (0..self.members.len()).filter(|it| self.serves(*it)).collect();
        match action {
            Action::Outage(outage, applies) => self.members[n].set_outage(outage, applies),
            Action::Standing(standing) => self.members[n].own.disk.standing = standing,
            Action::Window(_) | Action::Successor(_) => {}
            Action::Start(job) => {
                let has_succeeded = self.run(n, job);
                self.members[n].core.finish(now, job, has_succeeded);
                // A proposal without a leader is repeated, but has no effect.
                let is_visible = has_succeeded && !matches!(job, Job::ReleasePages | Job::CatchUp);
                if !is_visible && !matches!(job, Job::HandOver(..)) {
                    return;
                }
            }
        }
        self.log.push((self.seconds, n, action));
        if let Action::Start(Job::HandOver(to, _)) = action {
            let is_superseded = self.members[number(to)].own.is_superseded;
            self.check(!is_superseded, "a hand-over goes to a superseded member");
        }
        if let Action::Start(Job::HandOver(_, Cause::Priority)) = action {
            let holds = served.iter().all(|it| self.serves(*it));
            self.check(holds, "a hand-over for priority stops a member");
        }
        if let Action::Start(Job::HandOver(..)) | Action::Outage(Outage::DiskFull, true) = action {
            let had_service = self.voters().any(|voter| served.contains(&voter));
            let holds = !had_service || self.voters().any(|voter| self.serves(voter));
            self.check(holds, "an action stops the cluster");
        }
    }

    /// Returns whether the job has succeeded.
    fn run(&mut self, n: usize, job: Job) -> bool {
        match job {
            Job::Resync | Job::ReleasePages | Job::SyncAttribution | Job::Poll(_) => {}
            _ if !self.follows(n) => return false,
            Job::HandOver(..) if self.fails_transfers => return false,
            Job::HandOver(to, _) => self.elect(Some(number(to))),
            Job::RaiseAlarm => {
                self.no_space.push(id(n));
                self.members[n].own.alarms.has_attribution = true;
            }
            Job::DisarmAlarm => self.no_space.retain(|owner| *owner != id(n)),
            Job::DisarmAbandoned(of, _) => self.no_space.retain(|owner| *owner != of),
            Job::CatchUp => {}
        }
        true
    }
}

impl Member {
    fn set_outage(&mut self, outage: Outage, applies: bool) {
        self.outages.retain(|other| *other != outage);
        self.outages.extend(applies.then_some(outage));
        self.own.outage = Outage::ALL.iter().copied().find(|it| self.outages.contains(it));
    }

    /// Forgets all but what the state files and the disk hold.
    fn restart(&mut self) {
        (self.core, self.outages, self.polls, self.has_resigned) = Default::default();
        self.peers.iter_mut().for_each(|peer| peer.set_connected(false));
        self.set_outage(Outage::NotReady, true);
        self.down_for = RESTART;
        if self.own.disk.is_low {
            self.own.disk.standing = Standing::Deciding;
        }
    }
}

pub const fn id(number: usize) -> MemberId {
    MemberId(number as u64)
}

pub const fn number(id: MemberId) -> usize {
    id.0 as usize
}
