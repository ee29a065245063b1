//! The latest slow requests, and their causes as far as their own member knows them.
//!
//! A cause is a stall that covers half of the request's longest wait, and that such a wait depends
//! on. A wrong cause is worse than none.
//!
//! Invariant: a cause holds another client's key and user, so it goes only to the log and to root.

use std::time::Duration;

use env::Monotonic;
use proto::oxetcd::v1::{self, ActivityResponse, CpuWaits, PeerWait, SlowRequest, stall::Kind};
use types::locked;

use crate::stalls::Stall;
use crate::timeline::{LongestWait, Period, Role, Stage, Wait};
use crate::{Activity, ROWS_MAX};

/// A slow request, with what is needed to find its cause again.
pub(crate) struct Slow {
    pub(crate) request: SlowRequest,
    pub(crate) period: Period,
    pub(crate) longest: LongestWait,
    pub(crate) is_write: bool,
}

/// A stall as a sentence.
pub fn describe(stall: &v1::Stall) -> String {
    let took = display::duration(Duration::from_nanos(stall.took_nanos));
    let detail = &stall.detail;
    let text = match stall.kind() {
        Kind::Pause if detail.is_empty() => format!("paused for {took}"),
        Kind::Pause => format!("paused for {took}: {detail}"),
        Kind::Sync if stall.running => format!("a sync of the WAL, unfinished after {took}"),
        Kind::Sync => format!("syncing {} of the WAL for {took}", display::size(stall.bytes)),
        Kind::Election if stall.running => "there was no leader".to_owned(),
        Kind::Entry if stall.running => format!("an entry, unfinished after {took}"),
        Kind::Database if stall.running => "a full write buffer or a snapshot".to_owned(),
        Kind::Election | Kind::Entry | Kind::Database => detail.clone(),
    };
    // A sample covers a second or more, so the thread may have waited before or after the stall.
    if stall.lacked_cpu { text + ", or its thread's wait for a CPU" } else { text }
}

impl Stall {
    fn report(&self, now: Monotonic) -> v1::Stall {
        let age_nanos = now.0.saturating_sub(self.period.start.0);
        v1::Stall { age_nanos, took_nanos: self.period.nanos(), ..self.facts.clone() }
    }
}

impl Slow {
    /// Sets the cause if one of `stalls` is it.
    fn blame(&self, stalls: &[Stall], request: &mut SlowRequest) {
        let LongestWait { wait, period, blocked_until, role, .. } = self.longest;
        let half = period.nanos() / 2;
        // Throttling makes many short pauses, so pauses add up.
        let pauses = stalls.iter().filter(|it| it.facts.kind() == Kind::Pause);
        let paused: u64 = pauses.map(|it| it.period.overlap(period)).sum();
        let is_cause = |stall: &&Stall| {
            let depends = match stall.facts.kind() {
                Kind::Pause => return paused > half && stall.period.overlap(period) > 0,
                // The wait of a member that has won counts as its queue.
                Kind::Election => wait.is_for_peers() || wait == Wait::Queue,
                Kind::Entry | Kind::Database => wait == Wait::Apply,
                // With other voters, proposals hardly wait for the previous sync.
                Kind::Sync => wait == Wait::Fsync || (wait, role) == (Wait::Queue, Role::SoleVoter),
            };
            depends && stall.period.overlap(Period { end: blocked_until, ..period }) > half
        };
        let Some(stall) = stalls.iter().filter(is_cause).min_by_key(|it| it.facts.kind) else {
            return;
        };

        // A write whose index is unknown may be that entry itself.
        let may_be_own = self.is_write && [0, stall.facts.index].contains(&request.index);
        let lead = match stall.facts.kind() {
            Kind::Pause => "this member was ",
            Kind::Entry if may_be_own => "applying ",
            Kind::Entry | Kind::Database => "behind ",
            Kind::Election | Kind::Sync => "",
        };
        request.cause = format!("{lead}{}", describe(&stall.report(period.end)));
        request.cause_index = if may_be_own { 0 } else { stall.facts.index };
        request.peer_wait = None;
    }
}

impl Activity {
    /// Keeps a request that has just finished, and returns it with its cause. `holds` are the
    /// periods in which a write was not yet proposed, each with its reason.
    pub(crate) fn add_slow(&self, mut slow: Slow, holds: &[(Period, &str)]) -> SlowRequest {
        let stalls = self.stalls().since(slow.period.start, slow.period.end);
        let mut request = std::mem::take(&mut slow.request);
        let hold = holds.iter().find(|(period, _)| period.covers_half_of(slow.longest.period));
        if let Some((_, reason)) = hold.filter(|_| slow.is_write) {
            request.cause = (*reason).to_owned();
        } else if slow.longest.wait.is_for_peers() {
            self.name_peer(&slow, &stalls, &mut request);
        }
        request.cpu = self.stalls().recent().cpu.shortage(slow.period).unwrap_or_default();
        slow.blame(&stalls, &mut request);

        let mut requests = locked(&self.slow);
        requests.truncate(ROWS_MAX);
        requests.push_front(Slow { request: request.clone(), ..slow });
        request
    }

    /// Names the member for which a request has waited. Only that member knows why.
    fn name_peer(&self, slow: &Slow, stalls: &[Stall], request: &mut SlowRequest) {
        let LongestWait { wait, period, role, peer, .. } = slow.longest;
        if stalls.iter().any(|it| it.facts.kind() == Kind::Election) {
            // The present leader may be innocent.
            request.cause = "waiting for a leader".to_owned();
            return;
        }

        let voters = self.voters();
        let peer = voters.iter().find(|voter| voter.id == peer);
        let is_follower = role == Role::Follower;
        request.cause = match peer.map(|it| &it.name) {
            Some(name) if is_follower => format!("waiting for the leader {name}"),
            Some(name) => format!("waiting for a quorum, which {name} completed"),
            None if is_follower => "waiting for a leader".to_owned(),
            None => "waiting for a quorum".to_owned(),
        };
        request.peer_wait = Some(PeerWait {
            offset_nanos: period.start.0 - slow.period.start.0,
            took_nanos: period.nanos(),
            peer: peer.cloned(),
            is_leader: is_follower,
            needs_syncs: wait == Wait::Commit,
        });
    }

    /// Adds the slow requests and the stalls. The causes are found again, because a stall may have
    /// ended or got its CPU sample only after its victim was logged.
    pub(crate) fn report_slow(&self, limit: usize, response: &mut ActivityResponse) {
        response.voters = self.voters();
        let now = self.clock.now();
        let age = |time: Monotonic| Some(now.0.saturating_sub(time.max(self.started).0));
        let stalls = self.stalls().since(Monotonic(0), now);
        response.stalls = stalls.iter().rev().map(|stall| stall.report(now)).collect();
        response.stalls_window_nanos = age(self.stalls().recent().complete_since);

        let requests = locked(&self.slow);
        response.slow_window_nanos =
            age(requests.get(limit).map_or(self.started, |it| it.period.end));
        for slow in requests.iter().take(limit) {
            let mut request =
                SlowRequest { age_nanos: age(slow.period.start), ..slow.request.clone() };
            request.cpu = self.stalls().recent().cpu.shortage(slow.period).unwrap_or(request.cpu);
            slow.blame(&stalls, &mut request);
            response.slow_requests.push(request);
        }
    }

    /// Whether the member has written, stalled or been slow after `time`. If not, a CPU sample can wait.
    pub fn was_busy_since(&self, time: Monotonic) -> bool {
        let has_stalled = self.stalls().recent().stalls.back().is_some_and(|it| !it.is_settled);
        has_stalled
            || self.timeline().find(Stage::Synced, time, 0).is_some()
            || locked(&self.slow).front().is_some_and(|it| it.period.end >= time)
    }

    /// The waits for a CPU in the last five minutes.
    pub fn cpu_waits(&self) -> CpuWaits {
        let last_slow = locked(&self.slow).front().map(|it| it.period.end);
        self.stalls().recent().cpu.report(self.clock.now(), last_slow)
    }
}
