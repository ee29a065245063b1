//! One step's inputs and outputs, and the one definition of what is known about a peer.

use std::time::Duration;

use env::Monotonic;

use crate::action::{Action, Conclusions, Job};
use crate::input::{Own, Peer, Report};
use crate::reason::Reason;
use crate::status::Status;

/// The time between two polls while a rule follows the peers, and while clients wait for its result.
pub(crate) const SLOW_POLL: Duration = Duration::from_secs(1);
pub(crate) const FAST_POLL: Duration = Duration::from_millis(500);
/// A status is old after [`SLOW_POLL`] and this many timeouts. A poll may take several requests.
const AGE_TIMEOUTS: u32 = 4;

/// What the rules read and write during a step.
pub(crate) struct Step<'a> {
    pub(crate) now: Monotonic,
    pub(crate) own: &'a Own,
    /// All statuses that are not old.
    pub(crate) peers: Survey<'a>,
    pub(crate) actions: Vec<Action>,
    pub(crate) conclusions: Conclusions,
    /// The shortest interval between polls that a rule needs.
    pub(crate) interval: Option<Duration>,
    /// A rule waits for polls that began at this time or later.
    wanted_since: Option<Monotonic>,
    running: &'a mut Vec<Job>,
}

impl<'a> Step<'a> {
    pub(crate) fn new(
        now: Monotonic,
        own: &'a Own,
        all: &'a [Peer],
        running: &'a mut Vec<Job>,
    ) -> Self {
        let age_max = SLOW_POLL + AGE_TIMEOUTS * own.settings.poll_timeout();
        let oldest = Monotonic(now.0.saturating_sub(age_max.as_nanos() as u64));
        let voter_count = all.iter().filter(|it| it.is_voter).count() + usize::from(own.is_voter);
        let peers = Survey { all, voter_count, oldest, since: Monotonic(0) };
        Self {
            now,
            own,
            peers,
            actions: Vec::new(),
            conclusions: Conclusions::default(),
            interval: None,
            wanted_since: None,
            running,
        }
    }

    /// The statuses that were requested at `since` or later. Polls the peers that lack one.
    pub(crate) fn survey(&mut self, since: Monotonic) -> Survey<'a> {
        self.wanted_since = self.wanted_since.max(Some(since));
        Survey { since, ..self.peers }
    }

    pub(crate) fn poll_every(&mut self, interval: Duration) {
        self.interval = Some(self.interval.map_or(interval, |other| other.min(interval)));
    }

    /// Starts the polls that the rules have requested.
    pub(crate) fn start_polls(&mut self) {
        for peer in self.peers.connected() {
            // Steps are periodic too, and one that is slightly early must not skip its poll.
            let is_due = |interval: Duration| {
                peer.polled_at.is_none_or(|at| self.now.since(at) >= interval - interval / 16)
            };
            if peer.polled_at < self.wanted_since || self.interval.is_some_and(is_due) {
                self.start(Job::Poll(peer.id));
            }
        }
    }

    /// Starts a job. Returns `false` if it is running already.
    pub(crate) fn start(&mut self, job: Job) -> bool {
        let is_new = !self.running.contains(&job);
        if is_new {
            self.running.push(job);
            self.actions.push(Action::Start(job));
        }
        is_new
    }

    pub(crate) fn is_running(&self, is_wanted: fn(&Job) -> bool) -> bool {
        self.running.iter().any(is_wanted)
    }

    pub(crate) fn explain(&mut self, reason: Reason) {
        self.conclusions.reasons.push(reason);
    }
}

/// The peers. Each is down (not connected), known (it has a recent status), or unknown.
#[derive(Clone, Copy)]
pub(crate) struct Survey<'a> {
    pub(crate) all: &'a [Peer],
    /// Includes this member, if it votes.
    pub(crate) voter_count: usize,
    /// A status that was requested before this time is old.
    oldest: Monotonic,
    /// Only polls that began at this time or later count.
    since: Monotonic,
}

impl<'a> Survey<'a> {
    pub(crate) const fn quorum(self) -> usize {
        self.voter_count / 2 + 1
    }

    pub(crate) fn connected(self) -> impl Iterator<Item = &'a Peer> {
        self.all.iter().filter(|peer| peer.is_connected)
    }

    /// The connected voters.
    pub(crate) fn voters(self) -> impl Iterator<Item = &'a Peer> {
        self.connected().filter(|peer| peer.is_voter)
    }

    /// Whether the peer has responded or failed to.
    pub(crate) fn has_polled(self, peer: &Peer) -> bool {
        peer.polled_at >= Some(self.since)
    }

    /// Whether every connected voter has responded or failed to.
    pub(crate) fn is_complete(self) -> bool {
        self.voters().all(|peer| self.has_polled(peer))
    }

    /// The report of a known peer.
    pub(crate) fn report(self, peer: &Peer) -> Option<&Report> {
        let report = peer.report.as_ref()?;
        let is_from_last_poll = Some(report.at) == peer.polled_at;
        let is_recent = report.at >= self.since.max(self.oldest);
        (is_from_last_poll && is_recent).then_some(report)
    }

    pub(crate) fn status(self, peer: &Peer) -> Option<&Status> {
        self.report(peer).map(|report| &report.status)
    }

    /// The number of other voters that are known to have a property.
    pub(crate) fn surely(self, has: fn(&Status) -> bool) -> usize {
        self.voters().filter(|peer| self.status(peer).is_some_and(has)).count()
    }

    /// The number of connected other voters that have a property, or whose status is unknown.
    pub(crate) fn possibly(self, has: fn(&Status) -> bool) -> usize {
        self.voters().filter(|peer| self.status(peer).is_none_or(has)).count()
    }

    /// The number of connected voters whose last status, however old, showed a nearly full disk.
    pub(crate) fn last_seen_full(self) -> usize {
        self.voters().filter_map(Peer::last_status).filter(|it| !it.space.has_room).count()
    }

    /// Whether the voters are a quorum without `count` of them.
    pub(crate) const fn can_spare(self, count: usize) -> bool {
        self.voter_count >= self.quorum() + count
    }
}

/// Since when a condition has held at every step.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Since(Option<Monotonic>);

impl Since {
    pub(crate) const fn get(self) -> Option<Monotonic> {
        self.0
    }

    /// Records whether the condition holds at this step. Returns since when it has, if it does.
    pub(crate) fn update(&mut self, now: Monotonic, holds: bool) -> Option<Monotonic> {
        self.0 = if holds { Some(self.0.unwrap_or(now)) } else { None };
        self.0
    }

    /// Whether the condition has held for `time`, as of the last [`update`](Self::update).
    pub(crate) fn has_lasted(self, now: Monotonic, time: Duration) -> bool {
        self.0.is_some_and(|since| now.since(since) >= time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarm_needs_so_many_full_voters_that_the_others_are_no_quorum() {
        let needed = |voter_count| {
            let peers = Survey { all: &[], voter_count, oldest: Monotonic(0), since: Monotonic(0) };
            (1..=voter_count).find(|full| !peers.can_spare(*full))
        };
        assert_eq!([1, 2, 3, 4, 5].map(needed), [1, 1, 2, 2, 3].map(Some));
    }
}
