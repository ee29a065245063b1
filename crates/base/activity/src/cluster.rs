//! Joins the reports of several members, to find the causes that a request's own member cannot see.
//!
//! Invariant: the members' clocks are never compared. Their ages are placed on the caller's clock.

use std::time::Duration;

use env::Monotonic;
use proto::oxetcd::v1::{self, ActivityResponse, PeerWait, SlowRequest, Voter, stall::Kind};

use crate::describe;
use crate::timeline::Period;

/// A pause this long before a wait can have delayed the probe that measured the round trip.
const PROBE_AGE_MAX: Duration = Duration::from_secs(10);

/// A member's response, and when the caller got it.
#[derive(Clone, Copy)]
pub struct Examined<'a> {
    /// It must have its header.
    pub response: &'a ActivityResponse,
    /// The call on the caller's clock, which must start before any member did.
    pub call: Period,
}

impl Examined<'_> {
    /// The caller's time for an age in the response, within half of the call's duration.
    pub const fn time(&self, age_nanos: u64) -> Monotonic {
        Monotonic(self.call.start.0.midpoint(self.call.end.0).saturating_sub(age_nanos))
    }

    /// The period that began at this age.
    pub fn period(&self, age_nanos: u64, took_nanos: u64) -> Period {
        let start = self.time(age_nanos);
        Period { start, end: start + Duration::from_nanos(took_nanos) }
    }

    /// The cause of one of this member's slow requests, with what `all` members have reported.
    pub fn cause(&self, request: &SlowRequest, all: &[Examined<'_>]) -> String {
        let cluster = |it: &Examined<'_>| it.response.header.unwrap_or_default().cluster_id;
        let members = Vec::from_iter(all.iter().filter(|it| cluster(it) == cluster(self)));
        if let (Some(wait), Some(age)) = (&request.peer_wait, request.age_nanos) {
            let period = self.period(age.saturating_sub(wait.offset_nanos), wait.took_nanos);
            return self.cause_of_wait(&request.cause, wait, period, &members);
        }

        let mut requests = members.iter().flat_map(|it| &it.response.slow_requests);
        match requests.find(|it| it.index > 0 && it.index == request.cause_index) {
            Some(large) => format!("{}, sent by {}", request.cause, large.client),
            None => request.cause.clone(),
        }
    }

    fn cause_of_wait(
        &self,
        known: &str,
        wait: &PeerWait,
        period: Period,
        members: &[&Examined<'_>],
    ) -> String {
        let mut stalled = Vec::new();
        let mut missing = Vec::new();
        let mut has_pause = false;
        let probed = Period { end: period.end, ..Period::before(period.start, PROBE_AGE_MAX) };
        for Voter { id, name, .. } in &self.response.voters {
            let Some(member) = members.iter().find(|it| it.remembers(*id, period)) else {
                missing.push(&name[..]);
                continue;
            };

            let is_leader = wait.is_leader && wait.peer.as_ref().is_some_and(|it| it.id == *id);
            // A stall counts only if it covers half of the wait wherever the two calls place it.
            let half = period.nanos() / 2 + self.call.nanos().midpoint(member.call.nanos());
            let pauses = || member.stalls().filter(|(it, _)| it.kind() == Kind::Pause);
            let paused: u64 = pauses().map(|(_, at)| at.overlap(period)).sum();
            let stalls = member.stalls().filter(|(stall, at)| match stall.kind() {
                // Throttling makes many short pauses, so pauses add up.
                Kind::Pause => paused > half && at.overlap(period) > 0,
                Kind::Election => is_leader && at.overlap(period) > half,
                Kind::Sync => wait.needs_syncs && at.overlap(period) > half,
                Kind::Entry | Kind::Database => false,
            });
            match stalls.map(|(stall, _)| stall).min_by_key(|it| it.kind) {
                Some(stall) if is_leader && stall.kind() != Kind::Sync => {
                    return format!("{name} (leader): {}", describe(stall));
                }
                Some(stall) => stalled.push(format!("{name}: {}", describe(stall))),
                None => {}
            }

            has_pause |= pauses().any(|(_, at)| at.overlap(probed) > 0);
        }

        // A stalled member is innocent while the others are a quorum.
        let voters = self.response.voters.len();
        if !stalled.is_empty() && voters - stalled.len() <= voters / 2 {
            return stalled.join("; ");
        }
        if !missing.is_empty() {
            return format!("unknown, {known}; not examined: {}", missing.join(", "));
        }
        match &wait.peer {
            Some(peer) if !has_pause && peer.round_trip_nanos > period.nanos() / 2 => {
                let round_trip = display::duration(Duration::from_nanos(peer.round_trip_nanos));
                format!("round trip to {}: {round_trip}", peer.name)
            }
            _ => format!("unknown, {known}"),
        }
    }

    /// Whether this is the member `id`, and has reported all its stalls of `period`.
    fn remembers(&self, id: u64, period: Period) -> bool {
        self.response.header.is_some_and(|it| it.member_id == id)
            && self.response.stalls_window_nanos.is_some_and(|it| self.time(it) <= period.start)
            && period.end <= self.call.end
    }

    fn stalls(&self) -> impl Iterator<Item = (&v1::Stall, Period)> {
        self.response.stalls.iter().map(|it| (it, self.period(it.age_nanos, it.took_nanos)))
    }
}
