//! Checks lease lifetimes and TTLs.
//!
//! An acknowledged renewal keeps its lease alive for at least the TTL from the time the request was
//! sent. Cluster events can only extend that.

use crate::history::{Call, History, Outcome, Refusal, Reply, Time};
use crate::place::{Cause, Places, show};
use crate::report::{Kind, Report};
use crate::store::Store;
use crate::times::Times;
use proto::etcdserverpb::LeaseTimeToLiveResponse;
use std::collections::BTreeMap;
use std::time::Duration;
use types::LeaseId;

/// Remaining TTLs are reported in whole seconds.
const ROUNDING: Duration = Duration::from_secs(1);

/// An acknowledged grant or keep-alive.
#[derive(Clone, Copy)]
struct Renewal {
    /// The index of the call in the history.
    call: usize,
    begin: Time,
    end: Time,
    ttl: Duration,
    is_grant: bool,
}

impl Renewal {
    /// The earliest time at which the lease may expire after this renewal.
    fn until(&self) -> Time {
        self.begin.after(self.ttl)
    }
}

/// Everything observed about one lease.
#[derive(Default)]
struct LeaseHistory {
    /// Sorted by end time.
    renewals: Vec<Renewal>,
    /// For each prefix of `renewals`, the index of the renewal with the latest deadline.
    longest: Vec<usize>,
    grants: u32,
    granted: i64,
    /// Start and end times of the revocations that may have been applied.
    revoked: Vec<(Time, Time)>,
    /// The last time at which a client may have granted or renewed the lease.
    last_renewal_attempt: Time,
    /// When the lease was first observed to have expired.
    expired_at: Option<Time>,
}

impl LeaseHistory {
    /// The renewal that guarantees that the lease is alive at `at`, for a call that started at
    /// `begin`.
    fn alive(&self, begin: Time, at: Time) -> Option<&Renewal> {
        if self.revoked.iter().any(|(sent, _)| *sent < at) {
            return None;
        }
        let before = self.renewals.partition_point(|renewal| renewal.end < begin);
        let longest = self.longest[..before].last()?;
        Some(&self.renewals[*longest]).filter(|renewal| renewal.until() > at)
    }

    fn sort(&mut self) {
        self.renewals.sort_by_key(|renewal| renewal.end);
        let mut longest = 0;
        for (number, renewal) in self.renewals.iter().enumerate() {
            if renewal.until() > self.renewals[longest].until() {
                longest = number;
            }
            self.longest.push(longest);
        }
    }

    /// The time by which the lease was certainly gone. Never, if it may have been granted again.
    fn gone_at(&self) -> Time {
        let revoked = self.revoked.iter().map(|(_, end)| *end).min().unwrap_or(Time::NEVER);
        let expired_at = self.expired_at.unwrap_or(Time::NEVER);
        if self.grants > 1 { Time::NEVER } else { revoked.min(expired_at) }
    }
}

/// Checks all leases.
pub fn check(
    history: &History,
    store: &Store,
    places: &Places,
    times: &Times,
    report: &mut Report,
) {
    let mut leases = collect_leases(history);
    for (revision, cause) in places.causes() {
        if let Cause::Lease { id, certain: true } = cause {
            let seen = times.seen(revision);
            let lease = leases.entry(id).or_default();
            check_expiry(history, id, lease, revision, seen, report);
            lease.expired_at = Some(lease.expired_at.map_or(seen, |before| before.min(seen)));
        }
    }
    for (number, operation) in history.operations.iter().enumerate() {
        let Some(lease) = lease_of(&operation.call).and_then(|id| leases.get(&id)) else {
            continue;
        };
        let name = || show(number, operation);
        let (begin, end) = (operation.begin, operation.end());
        if reports_not_found(&operation.outcome) {
            if let Some(renewal) = lease.alive(begin, end) {
                let ttl = renewal.ttl;
                report.add(Kind::LeaseLost, || {
                    let renewed = show(renewal.call, &history.operations[renewal.call]);
                    format!("{} reports it missing, but {renewed} gave it {ttl:?}", name())
                });
            }
        } else if uses(&operation.call, &operation.outcome) && lease.gone_at() < begin {
            let gone_at = lease.gone_at();
            report.add(Kind::LeaseDeadUsed, || {
                format!("{}: the lease was gone by {gone_at}", name())
            });
        }
        if let Outcome::Done { reply, .. } = &operation.outcome {
            check_ttl(lease, begin, end, reply, report, name);
        }
    }
    check_never_expired(history, store, &leases, report);
}

fn collect_leases(history: &History) -> BTreeMap<LeaseId, LeaseHistory> {
    let mut leases: BTreeMap<LeaseId, LeaseHistory> = BTreeMap::new();
    for (call, operation) in history.operations.iter().enumerate() {
        let Some(id) = lease_of(&operation.call) else { continue };
        let lease = leases.entry(id).or_default();
        let (begin, end) = (operation.begin, operation.end());
        let refused = matches!(operation.outcome, Outcome::Refused { .. });
        let mut renew = |seconds: i64, is_grant| {
            let ttl = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
            lease.renewals.push(Renewal { call, begin, end, ttl, is_grant });
        };
        match (&operation.call, &operation.outcome) {
            (Call::Grant(request), Outcome::Done { reply: Reply::Grant { ttl, .. }, .. }) => {
                lease.granted = request.ttl;
                renew(*ttl, true);
            }
            (
                Call::KeepAlive(_),
                Outcome::Done { reply: Reply::KeepAlive { ttl: ttl @ 1.. }, .. },
            ) => {
                renew(*ttl, false);
            }
            _ => {}
        }
        match &operation.call {
            Call::Grant(_) if !refused => lease.grants += 1,
            Call::Revoke(_) if !refused => lease.revoked.push((begin, end)),
            _ => {}
        }
        if matches!(operation.call, Call::Grant(_) | Call::KeepAlive(_)) && !refused {
            // A request without a response may stay in flight for a while, but not forever.
            lease.last_renewal_attempt =
                lease.last_renewal_attempt.max(if end == Time::NEVER { begin } else { end });
        }
    }
    leases.values_mut().for_each(LeaseHistory::sort);
    leases
}

/// The lease that a call refers to.
fn lease_of(call: &Call) -> Option<LeaseId> {
    let id = match call {
        Call::Grant(request) => LeaseId(request.id),
        Call::Revoke(id) | Call::KeepAlive(id) | Call::TimeToLive(id) => *id,
        Call::Put(request) => LeaseId(request.lease),
        _ => LeaseId::NONE,
    };
    id.is_some().then_some(id)
}

fn reports_not_found(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Refused { reason, .. } => *reason == Refusal::LeaseNotFound,
        Outcome::Done { reply: Reply::KeepAlive { ttl }, .. } => *ttl <= 0,
        Outcome::Done { reply: Reply::TimeToLive(reply), .. } => reply.ttl < 0,
        Outcome::Done { .. } | Outcome::Unknown => false,
    }
}

/// Whether a call succeeded that requires the lease to be alive.
fn uses(call: &Call, outcome: &Outcome) -> bool {
    let done = matches!(outcome, Outcome::Done { .. });
    done && matches!(call, Call::KeepAlive(_) | Call::Put(_) | Call::Revoke(_))
}

/// Checks that a lease did not expire before its deadline.
fn check_expiry(
    history: &History,
    id: LeaseId,
    lease: &LeaseHistory,
    revision: i64,
    seen: Time,
    report: &mut Report,
) {
    if lease.revoked.iter().any(|(begin, _)| *begin <= seen) {
        return;
    }
    let early = |renewal: &&Renewal| seen < renewal.until();
    // A later renewal is either a different violation or belongs to a new grant of the id.
    let mut renewals = lease.renewals.iter().filter(|renewal| renewal.begin <= seen);
    if let Some(renewal) = renewals.find(early) {
        report.add(Kind::LeaseExpiredEarly, || {
            let given = show(renewal.call, &history.operations[renewal.call]);
            format!(
                "lease {id} expired at {revision}, seen at {seen}, though {given} gave {:?}",
                renewal.ttl
            )
        });
    }
}

fn check_ttl(
    lease: &LeaseHistory,
    begin: Time,
    end: Time,
    reply: &Reply,
    report: &mut Report,
    name: impl Fn() -> String,
) {
    let mut short = |found: i64, least: i64| {
        if found < least {
            report.add(Kind::LeaseTtl, || format!("{}: {found} s instead of {least}", name()));
        }
    };
    match reply {
        Reply::Grant { ttl, .. } | Reply::KeepAlive { ttl: ttl @ 1.. } => {
            short(*ttl, lease.granted);
            report.counts.renewals += u64::from(matches!(reply, Reply::KeepAlive { .. }));
        }
        Reply::TimeToLive(LeaseTimeToLiveResponse { ttl: ttl @ 0.., granted_ttl, .. }) => {
            short(*granted_ttl, lease.granted);
            if let Some(renewal) = lease.alive(begin, end) {
                let until = renewal.until().0;
                let left = until.saturating_sub(end.0).saturating_sub(ROUNDING);
                short(*ttl, i64::try_from(left.as_secs()).unwrap_or(i64::MAX));
            }
        }
        _ => {}
    }
}

fn check_never_expired(
    history: &History,
    store: &Store,
    leases: &BTreeMap<LeaseId, LeaseHistory>,
    report: &mut Report,
) {
    let Some(grace) = history.lease_grace else { return };
    for id in store.leases() {
        let Some(lease) = leases.get(&id).filter(|lease| lease.grants > 0) else { continue };
        let ttl = lease.renewals.iter().map(|renewal| renewal.ttl).max().unwrap_or_default();
        let due = lease.last_renewal_attempt.after(ttl).after(grace);
        let left = store.attached(id, store.last()).count();
        if left > 0 && due < history.end {
            report.add(Kind::LeaseNeverExpired, || {
                let grants = lease.renewals.iter().filter(|renewal| renewal.is_grant).count();
                format!("lease {id} ({grants} grants seen) was due at {due} and has {left} keys")
            });
        }
    }
}
