//! Chooses the leader. Elections ignore the choice, so any voter leads when it must.
//!
//! Members are ranked by [`Fitness`], by their links, and then by `--leader-priority`. A leader with a
//! trouble hands over at once. Otherwise it does so only to a voter with a higher priority that has
//! been fit, caught up and as well connected for [`STEADY`].
//!
//! Invariant: a resignation goes to a voter that lacks the leader's trouble and reports none that is
//! worse, and a priority never moves the leadership to a member with any trouble. So the leadership
//! returns to a member only after some member's state has changed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use proto::outage::Outage;
use types::{Index, MemberId, Term};

use crate::action::{Action, Cause, Job, Standing};
use crate::input::{Own, Peer, Resignation};
use crate::reason::Reason;
use crate::status::{Fitness, Rank, Status};
use crate::step::{SLOW_POLL, Since, Step, Survey};

/// How long a voter must be healthy before its priority counts. Each failed transfer doubles that,
/// since it has held up the writes.
const STEADY: Duration = Duration::from_secs(10);
const STEADY_MAX: Duration = Duration::from_mins(10);
/// The time between two polls while no voter has a higher priority.
const IDLE_POLL: Duration = Duration::from_secs(5);
/// How often the best voter is polled during the heartbeat interval that it gets to catch up.
const CATCH_UP_POLLS: u32 = 5;

#[derive(Clone, Debug, Default)]
pub(crate) struct Succession {
    /// The transfers that have failed in a row, and when the last one did.
    failures: u32,
    failed_at: Option<Monotonic>,
    term: Option<Term>,
    /// The resignation that another component has requested, until it has had its attempt.
    request: Option<Resignation>,
    search: Option<Search>,
    preferred: BTreeMap<MemberId, Preferred>,
}

/// The search for the successor of a leader with a trouble.
#[derive(Clone, Copy, Debug)]
struct Search {
    cause: Cause,
    began: Monotonic,
    /// A voter lags if it lacks this entry.
    committed: Index,
    lagging: Since,
}

/// A voter with a higher priority, as of its last report.
#[derive(Clone, Copy, Debug, Default)]
struct Preferred {
    at: Option<Monotonic>,
    /// It has caught up if it has this entry by its next report.
    applied: Index,
    healthy: Since,
}

impl Succession {
    pub(crate) fn step(&mut self, step: &mut Step<'_>, outages: &[Outage]) {
        let own = step.own;
        if self.term != own.leads_in {
            self.term = own.leads_in;
            self.search = None;
            self.preferred.clear();
        }

        // A stopping member waits for the response to its request. So no other request replaces
        // that one, and it gets a response even if the term is over.
        if own.resignation.is_some() && !self.is_stop_requested() {
            self.request.clone_from(&own.resignation);
        }
        let void_request = self.request.take_if(|request| Some(request.term) != own.leads_in);
        if void_request.is_some_and(|request| request.cause == Cause::Stopping) {
            step.actions.push(Action::Successor(None));
        }

        // A transfer holds up the writes, so a failed one is not repeated at once.
        let Some(term) = own.leads_in else { return };
        let must_wait = step.is_running(|job| matches!(job, Job::HandOver(..)))
            || self.failed_at.is_some_and(|at| step.now.since(at) < own.settings.election);
        if must_wait && !self.is_stop_requested() {
            return;
        }

        if let Some(resignation) = self.request.clone().or_else(|| trouble(step, term, outages)) {
            self.preferred.clear();
            self.resign(step, &resignation);
        } else {
            self.search = None;
            self.follow_priorities(step);
        }
    }

    fn is_stop_requested(&self) -> bool {
        self.request.as_ref().is_some_and(|request| request.cause == Cause::Stopping)
    }

    pub(crate) fn on_transfer(&mut self, now: Monotonic, has_succeeded: bool) {
        if has_succeeded {
            self.failures = 0;
            self.failed_at = None;
        } else {
            self.failures = self.failures.saturating_add(1);
            self.failed_at = Some(now);
        }
        self.preferred.clear();
    }

    /// Hands over to the best candidate. One that lags for a heartbeat interval is passed over.
    fn resign(&mut self, step: &mut Step<'_>, resignation: &Resignation) {
        let now = step.now;
        let own = step.own;
        let cause = resignation.cause;
        let search = match self.search {
            Some(search) if search.cause == cause => search,
            _ => Search { cause, began: now, committed: own.committed, lagging: Since::default() },
        };
        let search = self.search.insert(search);

        // Wait until each candidate has been polled since the search began.
        step.poll_every(SLOW_POLL);
        let peers = step.survey(search.began);
        let find = |id: &MemberId| peers.voters().find(|peer| peer.id == *id);
        let mut candidates: Vec<&Peer> = resignation.candidates.iter().filter_map(find).collect();
        if !candidates.iter().all(|peer| peers.has_polled(peer)) {
            return;
        }

        candidates.retain(|peer| can_succeed(own, peers, peer, cause));
        candidates.sort_by_key(|peer| order(peers, peer));
        let lags = candidates.first().is_some_and(|best| best.matched < search.committed);
        search.lagging.update(now, lags);
        let has_waited = search.lagging.has_lasted(now, own.settings.tick);
        if lags && !has_waited {
            step.poll_every(own.settings.tick / CATCH_UP_POLLS);
            return;
        }

        // Take the best candidate that has caught up, or else the one that lags least. This relies
        // on `min_by_key` returning the first of equal elements.
        let best = candidates.iter().min_by_key(|it| Reverse(it.matched.min(search.committed)));
        match best.map(|peer| peer.id) {
            to if cause == Cause::Stopping => step.actions.push(Action::Successor(to)),
            Some(to) => _ = step.start(Job::HandOver(to, cause)),
            // A request gets one attempt, but a lasting trouble keeps the search open.
            None if self.request.is_some() => {}
            None => {
                step.explain(Reason::NoSuccessor);
                return;
            }
        }
        self.request = None;
        self.search = None;
    }

    /// Hands over once a voter has outranked this leader in every report for long enough.
    fn follow_priorities(&mut self, step: &mut Step<'_>) {
        let own = step.own;
        let peers = step.peers;
        let steady = STEADY.saturating_mul(2_u32.saturating_pow(self.failures)).min(STEADY_MAX);

        let may_outrank = |peer: &&Peer| {
            peer.last_status().is_none_or(|it| it.rank.priority > own.settings.priority)
        };
        let rivals = || peers.voters().filter(may_outrank);
        let interval = if rivals().next().is_some() { SLOW_POLL } else { IDLE_POLL };
        step.poll_every(interval);

        // A voter whose status is unknown starts its healthy period again.
        let known = || rivals().filter_map(|peer| Some((peer, peers.report(peer)?)));
        self.preferred.retain(|id, _| known().any(|(peer, _)| peer.id == *id));
        let mut due = Vec::new();
        for (peer, report) in known() {
            let unreached = unreached(peers, peer).next();
            if let Some(other) = unreached {
                step.explain(Reason::SuccessorLacksLink(peer.id, other.id));
            }

            let state = self.preferred.entry(peer.id).or_default();
            // Other rules may poll more often than a healthy follower catches up.
            if state.at.is_some_and(|at| report.at.since(at) < SLOW_POLL * 3 / 4) {
                continue;
            }

            let is_healthy = unreached.is_none()
                && peer.matched >= state.applied
                && is_healthy(own, report.status.rank, state.applied);
            state.at = Some(report.at);
            state.applied = report.applied;
            state.healthy.update(report.at, is_healthy);
            if state.healthy.has_lasted(report.at, steady) {
                due.push(peer);
            }
        }

        // Reports arrive one by one. Wait if a voter with a higher priority is about to be due, so
        // that the leadership moves only once.
        let is_nearly_due = |peer: &Peer| {
            let since = self.preferred.get(&peer.id).and_then(|state| state.healthy.get());
            since.is_some_and(|since| step.now.since(since) + SLOW_POLL >= steady)
        };
        let priority = |peer: &Peer| peer.last_status().map(|it| it.rank.priority);
        if let Some(best) = due.into_iter().min_by_key(|peer| order(peers, peer))
            && !peers.voters().any(|it| priority(it) > priority(best) && is_nearly_due(it))
        {
            step.start(Job::HandOver(best.id, Cause::Priority));
        }
    }
}

/// The leader's worst lasting trouble.
fn trouble(step: &Step<'_>, term: Term, outages: &[Outage]) -> Option<Resignation> {
    let own = step.own;
    let (cause, candidates) = if outages.contains(&Outage::Repairing) {
        (Cause::Resync, own.resync.clone()?)
    } else if let Some(others) = own.data.successors(outages.contains(&Outage::Diverged)) {
        (Cause::OtherData, others)
    } else if own.disk.standing == Standing::Minority {
        (Cause::DiskNearlyFull, step.peers.voters().map(|peer| peer.id).collect())
    } else {
        return None;
    };
    Some(Resignation { term, cause, candidates })
}

/// Whether `peer` may take over from a leader that resigns for `cause`.
fn can_succeed(own: &Own, peers: Survey<'_>, peer: &Peer, cause: Cause) -> bool {
    let needs_room = cause == Cause::DiskNearlyFull;
    let Some(status) = peers.status(peer) else {
        // Raft also works if only the peer can dial, so a failed poll does not rule it out.
        return !needs_room && !own.data.is_peer_diverged(peer.id);
    };

    // The successor must be no worse off than this leader, unless the leader stops anyway. It must
    // also reach a quorum.
    let least = if cause == Cause::Stopping { Fitness::Starting } else { own.fitness() };
    let reached = peers.all.iter().filter(|it| it.is_voter && !status.lacks_link(it.id));
    status.rank.fitness() >= least.max(Fitness::Starting)
        && (status.space.has_room || !needs_room)
        && reached.count() + usize::from(own.is_voter) >= peers.quorum()
}

/// The members that this leader reaches and `successor` does not. Either end may report that.
fn unreached<'a>(peers: Survey<'a>, successor: &'a Peer) -> impl Iterator<Item = &'a Peer> {
    let lacks =
        move |from: &Peer, to: &Peer| peers.status(from).is_some_and(|it| it.lacks_link(to.id));
    peers.connected().filter(move |other| lacks(successor, other) || lacks(other, successor))
}

/// Sorts the best first: by fitness, links, priority and then match index. Of otherwise equal
/// voters, one that has reported its rank is better than one whose rank is assumed.
fn order(peers: Survey<'_>, peer: &Peer) -> impl Ord + use<> {
    let links = Reverse(unreached(peers, peer).count());
    let merits = peers.status(peer).map(|Status { rank, .. }| {
        let is_reported = rank.applied.is_some();
        (rank.fitness(), links, rank.priority, is_reported)
    });
    Reverse((merits, peer.matched))
}

/// Whether a voter has no trouble, and has applied the entry at `index`.
fn is_healthy(leader: &Own, rank: Rank, index: Index) -> bool {
    // As the leader, a member with a slower disk could have to resign.
    let sync_micros_max =
        (leader.settings.tick.as_micros() as u64 / 4).max(2 * leader.disk.sync_micros);
    rank.fitness() == Fitness::Fit
        && rank.sync_micros <= sync_micros_max
        && rank.applied.is_none_or(|applied| applied >= index.get())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn priority_counts_only_for_a_voter_without_any_trouble() {
        let mut leader = Own::default();
        let fit = Rank::DEFAULT;
        leader.settings.tick = Duration::from_millis(100);
        assert!(is_healthy(&leader, fit, Index(7)));
        let unfit = [0, 1, 2, 3, 99].map(|fitness| Rank { fitness, ..fit });
        let others = [Rank { applied: Some(6), ..fit }, Rank { sync_micros: 30_000, ..fit }];
        for rank in unfit.into_iter().chain(others) {
            assert!(!is_healthy(&leader, rank, Index(7)), "{rank:?}");
        }
    }
}
