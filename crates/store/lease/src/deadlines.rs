//! The leader's part of leases: when each lease expires.
//!
//! Owned by `node`. It is filled at promotion and cleared at step-down. In between it tracks
//! applied entries ([`granted`](Deadlines::granted), [`revoked`](Deadlines::revoked),
//! [`checkpointed`](Deadlines::checkpointed)) and client renewals ([`renew`](Deadlines::renew)).
//! The caller proposes the revokes and checkpoints that are due, but only as leader in the term of
//! the promotion.
//!
//! After a planned hand-over, the next leader [inherits](Deadlines::inherit) the deadlines of the
//! *idle* leases: those that were neither granted nor renewed in the outgoing leader's term.
//!
//! It does not depend on keys, raft or a clock: the time is an argument and must be monotonic.
//!
//! Invariants: without a promotion there are no deadlines; each lease is in `queue` exactly once,
//! at its `due`, and in `checkpoints` at most once; `due == expiry` until the lease has been
//! reported as expired. An expired lease is never extended: it can only be revoked, or forgotten at
//! step-down.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::Monotonic;
use proto::etcdserverpb::LeaseCheckpoint;
use types::{LeaseId, Term};

use crate::clock::LeaseClock;
use crate::{Error, Lease};

/// How often the caller polls for expired leases and due checkpoints.
pub const LOOP_INTERVAL: Duration = Duration::from_millis(500);
/// The retry interval after which an expired lease that still exists is reported again.
pub const REVOKE_INTERVAL: Duration = Duration::from_secs(3);
/// The default interval between checkpoints of a lease's remaining TTL.
pub const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(300);
/// The maximum number of checkpoints in one proposal.
pub const CHECKPOINT_BATCH_MAX: usize = 1000;

/// The configuration of [`Deadlines`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Options {
    /// The interval between checkpoints of a long lease. `None` if the feature gate
    /// `LeaseCheckpoint` is off.
    pub checkpoint_interval: Option<Duration>,
    /// The retry interval after which an expired lease that still exists is reported again.
    pub revoke_interval: Duration,
}

impl Default for Options {
    fn default() -> Self {
        Self { checkpoint_interval: None, revoke_interval: REVOKE_INTERVAL }
    }
}

/// The result of a renewal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Renewal {
    /// The lease was renewed for another `ttl` seconds.
    Renewed {
        /// The lease's TTL in seconds.
        ttl: i64,
    },
    /// The lease has a checkpoint. The caller must clear it by proposing a remaining TTL of 0, and
    /// retry once that is applied. The deadline is already extended, so a checkpoint that comes due
    /// in the meantime records the renewed TTL.
    CheckpointFirst,
    /// The lease has expired. The caller responds with [`Error::NotFound`] once it is revoked, or
    /// with [`Error::NotPrimary`] if leadership is lost first.
    RevokePending,
}

/// The leader's expiry time for each lease.
pub struct Deadlines {
    options: Options,
    /// All stored times are by this clock.
    clock: LeaseClock,
    /// The term of the promotion, or `None` if this member is not the primary.
    term: Option<Term>,
    leases: BTreeMap<LeaseId, Deadline>,
    /// When each lease is next reported as expired.
    queue: BTreeSet<(Monotonic, LeaseId)>,
    /// When each long lease is next checkpointed.
    checkpoints: BTreeSet<(Monotonic, LeaseId)>,
    handover: Option<Handover>,
}

/// A transfer of the leadership that this member has begun.
struct Handover {
    term: Term,
    /// The caller's time from which the successor gets no deadlines.
    until: Monotonic,
    /// The idle leases' deadlines, from the step-down on.
    idle: BTreeMap<LeaseId, Monotonic>,
}

struct Deadline {
    ttl: i64,
    remaining_ttl: i64,
    expiry: Monotonic,
    /// Equals `expiry` while the lease is idle; `None` once it is granted or renewed in this term.
    idle_expiry: Option<Monotonic>,
    /// The lease's key in `queue`: its expiry, or the time of the next revoke retry.
    due: Monotonic,
    /// The lease's key in `checkpoints`.
    checkpoint: Option<Monotonic>,
}

impl Deadlines {
    /// Creates the empty state of a member that is not the leader.
    #[must_use]
    pub const fn new(options: Options) -> Self {
        Self {
            options,
            clock: LeaseClock::UNLIMITED,
            term: None,
            leases: BTreeMap::new(),
            queue: BTreeSet::new(),
            checkpoints: BTreeSet::new(),
            handover: None,
        }
    }

    /// Whether this member is the primary lessor, which tracks deadlines.
    #[must_use]
    pub const fn is_primary(&self) -> bool {
        self.term.is_some()
    }

    /// The term of the promotion, the only one in which revokes and checkpoints may be proposed.
    /// `None` if this member is not the primary.
    #[must_use]
    pub const fn term(&self) -> Option<Term> {
        self.term
    }

    /// Starts tracking deadlines as the leader of `term`. Each lease gets its full remaining TTL
    /// plus `extend` (an election timeout), since the previous leader may have just renewed it.
    pub fn promote(
        &mut self,
        term: Term,
        now: Monotonic,
        leases: impl IntoIterator<Item = Lease>,
        extend: Duration,
    ) {
        let now = self.clock.read(now);
        // Discard what an earlier leadership has left.
        self.demote();
        self.term = Some(term);

        for lease in leases {
            env::planted!("lease-deadlines-kept", {
                if self.leases.contains_key(&lease.id) {
                    continue;
                }
            });
            let expiry = now + extend + seconds(lease.seconds_at_promotion());
            self.insert(now, lease, expiry, Some(expiry));
        }
    }

    /// Stops tracking deadlines and drops them, except for the idle ones during a hand-over. A
    /// second call drops those too.
    pub fn demote(&mut self) {
        let term = self.term.take();
        match &mut self.handover {
            Some(handover) if Some(handover.term) == term => {
                let idle_expiry =
                    |(id, deadline): (&LeaseId, &Deadline)| Some((*id, deadline.idle_expiry?));
                handover.idle = self.leases.iter().filter_map(idle_expiry).collect();
            }
            _ => self.handover = None,
        }

        env::planted!("lease-deadlines-kept", { return });
        self.leases.clear();
        self.queue.clear();
        self.checkpoints.clear();
    }

    /// Records that this leader is handing over. Its successor may take the deadlines before the
    /// time `until`.
    pub fn begin_handover(&mut self, until: Monotonic) {
        if let Some(term) = self.term {
            self.handover = Some(Handover { term, until, idle: BTreeMap::new() });
        }
    }

    /// Whether [`hand_over`](Self::hand_over) may yet return a lease.
    #[must_use]
    pub fn is_handing_over(&self) -> bool {
        let Some(handover) = &self.handover else { return false };
        self.is_primary() || !handover.idle.is_empty()
    }

    /// Takes the idle leases and their remaining times for the leader of `term`. There are none
    /// unless this member has handed over in the term before: a leader in between may have renewed
    /// any. The caller must have applied all that the successor had at its promotion, since an ID
    /// can be revoked and granted again.
    pub fn hand_over(&mut self, now: Monotonic, term: Term) -> Vec<(LeaseId, Duration)> {
        let is_valid =
            |handover: &mut Handover| handover.term.get() + 1 == term.get() && now < handover.until;
        let Some(handover) = self.handover.take_if(is_valid) else { return Vec::new() };

        let now = self.clock.read(now);
        handover.idle.into_iter().map(|(id, expiry)| (id, expiry.since(now))).collect()
    }

    /// Shortens a lease to the time that it had `left` at the previous leader, unless it has been
    /// granted or renewed in `term`.
    pub fn inherit(&mut self, now: Monotonic, term: Term, id: LeaseId, left: Duration) {
        let now = self.clock.read(now);
        if self.term == Some(term)
            && let Some(deadline) = self.leases.get_mut(&id)
            && deadline.idle_expiry.is_some_and(|expiry| left < expiry.since(now))
        {
            self.queue.remove(&(deadline.due, id));
            let expiry = now + left;
            deadline.expiry = expiry;
            deadline.due = expiry;
            deadline.idle_expiry = Some(expiry);
            self.queue.insert((expiry, id));
        }
    }

    /// Lets leases age by at most `allowance` until the next call. Returns the time since the
    /// previous call during which they did not age.
    pub fn run_for(&mut self, now: Monotonic, allowance: Duration) -> Duration {
        if self.handover.as_ref().is_some_and(|handover| now >= handover.until) {
            self.handover = None;
        }
        self.clock.run_for(now, allowance)
    }

    /// Records an applied grant.
    pub fn granted(&mut self, now: Monotonic, lease: Lease) {
        let now = self.clock.read(now);
        if self.is_primary() {
            self.insert(now, lease, now + seconds(lease.ttl), None);
        }
    }

    /// Records an applied revoke. Pending renewals of the lease then fail with [`Error::NotFound`].
    /// Returns whether the lease had been reported as expired.
    pub fn revoked(&mut self, id: LeaseId) -> bool {
        if let Some(handover) = &mut self.handover {
            handover.idle.remove(&id);
        }

        let Some(deadline) = self.leases.remove(&id) else { return false };
        self.queue.remove(&(deadline.due, id));
        if let Some(time) = deadline.checkpoint {
            self.checkpoints.remove(&(time, id));
        }

        // Only `expired` moves `due` past the expiry.
        deadline.due > deadline.expiry
    }

    /// Records an applied checkpoint. No deadline changes: the remaining TTL takes effect at the
    /// next promotion.
    pub fn checkpointed(&mut self, now: Monotonic, id: LeaseId, remaining_ttl: i64) {
        let now = self.clock.read(now);
        if let Some(deadline) = self.leases.get_mut(&id) {
            deadline.remaining_ttl = remaining_ttl;
            self.schedule_checkpoint(now, id);
        }
    }

    /// Renews a lease for a client, or reports what must happen first. The fail point
    /// `beforeCheckpointInLeaseRenew` is in the caller, before it proposes the checkpoint or
    /// responds, because this state machine must not block.
    ///
    /// A checkpoint is cleared even if checkpoints are disabled, since the next leader would use
    /// it. (Go etcd keeps it, sets the deadline from the remaining TTL and responds with the full
    /// TTL.)
    ///
    /// # Errors
    /// [`Error::NotPrimary`], [`Error::NotFound`].
    pub fn renew(&mut self, now: Monotonic, id: LeaseId) -> Result<Renewal, Error> {
        let now = self.clock.read(now);
        if !self.is_primary() {
            return Err(Error::NotPrimary);
        }
        let deadline = self.leases.get_mut(&id).ok_or(Error::NotFound)?;

        // The revoke may already be proposed. A renewal would then promise time that the lease does
        // not get.
        let is_expired = deadline.expiry <= now;
        env::planted!("lease-renewed-while-revoked", is_expired = false);
        if is_expired {
            return Ok(Renewal::RevokePending);
        }

        self.queue.remove(&(deadline.due, id));
        deadline.expiry = now + seconds(deadline.ttl);
        deadline.due = deadline.expiry;
        self.queue.insert((deadline.due, id));

        // A successor must not inherit the deadline from before this renewal.
        let idle_expiry = None;
        env::planted!("renewal-lost-in-handover", idle_expiry = deadline.idle_expiry);
        deadline.idle_expiry = idle_expiry;

        if deadline.remaining_ttl > 0 {
            env::cover!("lease: a checkpoint is reset by a renewal");
            return Ok(Renewal::CheckpointFirst);
        }
        Ok(Renewal::Renewed { ttl: deadline.ttl })
    }

    /// Returns up to `max` expired leases, oldest first, for the caller to revoke. A lease that
    /// still exists after the revoke interval is returned again.
    pub fn expired(&mut self, now: Monotonic, max: usize) -> Vec<LeaseId> {
        let now = self.clock.read(now);
        let due: Vec<(Monotonic, LeaseId)> =
            self.queue.iter().take_while(|(due, _)| *due <= now).take(max).copied().collect();

        // The leases stay queued until their revokes are applied, because a proposal can be lost.
        for (due, id) in &due {
            self.queue.remove(&(*due, *id));
            let retry_at = now + self.options.revoke_interval;
            self.queue.insert((retry_at, *id));
            self.leases.get_mut(id).expect("a queued lease exists").due = retry_at;
        }
        due.into_iter().map(|(_, id)| id).collect()
    }

    /// Returns the due checkpoints of up to `max` leases, for the caller to propose. A checkpoint
    /// that is never applied is due again after the interval.
    pub fn checkpoints_due(&mut self, now: Monotonic, max: usize) -> Vec<LeaseCheckpoint> {
        let now = self.clock.read(now);
        let due = self.checkpoints.iter().take_while(|(time, _)| *time <= now).take(max);
        let due: Vec<LeaseId> = due.map(|(_, id)| *id).collect();

        let mut checkpoints = Vec::new();
        for id in due {
            let deadline = self.leases.get(&id).expect("a scheduled lease exists");
            let left = deadline.expiry.since(now);
            let remaining_ttl = seconds_up(left);
            // A remaining TTL of 0 would clear the checkpoint, and the full TTL needs none.
            let needs_checkpoint = !left.is_zero() && remaining_ttl < deadline.ttl;

            self.schedule_checkpoint(now, id);
            if needs_checkpoint {
                env::cover!("lease: a checkpoint is proposed");
                checkpoints.push(LeaseCheckpoint { id: id.0, remaining_ttl });
                // A renewal that arrives before this checkpoint is applied must propose to clear it
                // afterwards.
                self.leases.get_mut(&id).expect("the lease exists").remaining_ttl = remaining_ttl;
            }
        }
        checkpoints
    }

    /// A lease's remaining time, or zero if it has expired.
    ///
    /// # Errors
    /// [`Error::NotPrimary`], [`Error::NotFound`].
    pub fn remaining(&self, now: Monotonic, id: LeaseId) -> Result<Duration, Error> {
        let now = self.clock.read(now);
        if !self.is_primary() {
            return Err(Error::NotPrimary);
        }
        self.leases.get(&id).map(|deadline| deadline.expiry.since(now)).ok_or(Error::NotFound)
    }

    /// All leases in order of expiry, which is the order in which the leader lists them.
    #[must_use]
    pub fn by_expiry(&self) -> Vec<LeaseId> {
        let mut all: Vec<(Monotonic, LeaseId)> =
            self.leases.iter().map(|(id, deadline)| (deadline.expiry, *id)).collect();
        all.sort_unstable();
        all.into_iter().map(|(_, id)| id).collect()
    }

    /// The next time at which [`expired`](Self::expired) or
    /// [`checkpoints_due`](Self::checkpoints_due) has work. `None` if nothing is scheduled.
    #[must_use]
    pub fn next_due(&self) -> Option<Monotonic> {
        let first = |set: &BTreeSet<(Monotonic, LeaseId)>| set.first().map(|(time, _)| *time);
        let due = first(&self.queue).into_iter().chain(first(&self.checkpoints)).min();
        due.map(|time| self.clock.reaches(time))
    }

    /// Checks the module's invariants.
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check_invariants(&self) {
        assert!(self.is_primary() || self.leases.is_empty());
        assert!(self.queue.len() == self.leases.len());
        let scheduled = self.leases.values().filter(|deadline| deadline.checkpoint.is_some());
        assert!(self.checkpoints.len() == scheduled.count());
        for (id, deadline) in &self.leases {
            assert!(deadline.due >= deadline.expiry);
            assert!(self.queue.contains(&(deadline.due, *id)));
            if let Some(time) = deadline.checkpoint {
                assert!(self.checkpoints.contains(&(time, *id)));
            }
        }
    }

    fn insert(
        &mut self,
        now: Monotonic,
        lease: Lease,
        expiry: Monotonic,
        idle_expiry: Option<Monotonic>,
    ) {
        // Remove any earlier deadline of this ID, so that the lease is queued only once.
        self.revoked(lease.id);

        let deadline = Deadline {
            ttl: lease.ttl,
            remaining_ttl: lease.remaining_ttl,
            expiry,
            idle_expiry,
            due: expiry,
            checkpoint: None,
        };
        self.queue.insert((expiry, lease.id));
        self.leases.insert(lease.id, deadline);
        self.schedule_checkpoint(now, lease.id);
    }

    /// Schedules the next checkpoint of an existing lease, if its TTL exceeds the checkpoint
    /// interval.
    fn schedule_checkpoint(&mut self, now: Monotonic, id: LeaseId) {
        let deadline = self.leases.get_mut(&id).expect("the lease exists");
        if let Some(time) = deadline.checkpoint.take() {
            self.checkpoints.remove(&(time, id));
        }

        let Some(interval) = self.options.checkpoint_interval else { return };
        let ttl = if deadline.remaining_ttl > 0 { deadline.remaining_ttl } else { deadline.ttl };
        if seconds(ttl) > Duration::from_secs(interval.as_secs()) {
            let time = now + interval;
            deadline.checkpoint = Some(time);
            self.checkpoints.insert((time, id));
        }
    }
}

/// Converts stored seconds. A negative value, which only a corrupt row could hold, counts as zero.
fn seconds(number: i64) -> Duration {
    Duration::from_secs(u64::try_from(number).unwrap_or(0))
}

/// A duration in whole seconds, rounded up.
fn seconds_up(duration: Duration) -> i64 {
    let whole = duration.as_secs() + u64::from(duration.subsec_nanos() > 0);
    i64::try_from(whole).unwrap_or(i64::MAX)
}

#[cfg(test)]
#[path = "deadlines_test.rs"]
mod tests;

#[cfg(test)]
#[path = "handover_test.rs"]
mod handover_tests;

#[cfg(test)]
#[path = "promise_test.rs"]
mod promise_tests;
