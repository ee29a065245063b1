//! Admits requests to their quotas.
//!
//! A put reserves its time only at the longest of its prefixes that has a rate. The shorter ones
//! are shared with other tenants, so they give a request the time of one put, and are charged for
//! its other puts once those are known to have been executed.
//!
//! Invariants: a request is charged to all its quotas or to none; an admitted request counts as
//! stored until it is released, and its bytes until they are counted; no request waits for longer
//! than [`WAIT_MAX`].

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;

use super::recent::RecentPuts;
use super::{Charge, ExecutedPuts, Stored};
use crate::CALL_BYTES;

/// The longest wait for a quota.
pub const WAIT_MAX: Duration = Duration::from_secs(1);
/// After a pause, the puts of this period pass at once.
const BURST: Duration = Duration::from_secs(1);
/// A quota's queue is full at this size. Waiting requests take from their connection's memory,
/// which its requests for other prefixes need too.
const QUEUE_BYTES_MAX: u64 = 1 << 20;

/// One of a quota's limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Limit {
    /// `bytes`.
    Bytes,
    /// `keys`.
    Keys,
    /// `writes-per-second`.
    Rate,
}

/// The first limit that a request would exceed.
#[derive(PartialEq, Eq, Debug)]
pub struct Refusal {
    /// With each `*` replaced by its match.
    pub prefix: Bytes,
    /// Gives the unit of the numbers.
    pub limit: Limit,
    /// The limit's value.
    pub max: u64,
    /// Includes requests in flight. For the rate, it equals `max`.
    pub used: u64,
    /// What the request would add.
    pub needed: u64,
    /// How much of `used` must be freed for the request to pass; 0 for the rate.
    pub excess: u64,
}

/// What an admitted request holds until it is [released](Gate::release).
#[derive(Debug)]
#[must_use]
pub struct Ticket {
    charges: Vec<(Charge, Slot)>,
    wait: Duration,
}

/// A request's place in the rate of one quota.
#[derive(Debug)]
struct Slot {
    /// What the request takes from the quota's queue; 0 unless this quota delays it.
    queued_bytes: u64,
    /// The end of the time that is reserved for the request.
    end: Monotonic,
}

impl Ticket {
    /// How long the request must wait before it is proposed.
    #[must_use]
    pub const fn wait(&self) -> Duration {
        self.wait
    }

    /// The most that the request adds to a prefix whose bytes are limited, if it has one.
    #[must_use]
    pub fn limited_bytes(&self) -> Option<u64> {
        let charges = self.charges.iter().map(|(charge, _)| charge);
        charges.filter(|charge| charge.limits.bytes.is_some()).map(|charge| charge.bytes).max()
    }

    /// Whether [`Gate::settle`] can change what the request takes from a rate.
    #[must_use]
    pub fn needs_settling(&self) -> bool {
        let mut charges = self.charges.iter().map(|(charge, _)| charge);
        charges.any(|charge| charge.limits.writes_per_second.is_some() && charge.puts > 1)
    }
}

/// The requests in flight and the recent rate, of the prefixes that have any.
#[derive(Default)]
pub struct Gate {
    prefixes: HashMap<Bytes, Admitted>,
    /// Released bytes that [`Stored::bytes`] may still lack, in the order of their revisions.
    uncounted: VecDeque<Uncounted>,
}

struct Uncounted {
    revision: i64,
    prefix: Bytes,
    bytes: u64,
}

#[derive(Default)]
struct Admitted {
    bytes: u64,
    new_keys: u64,
    /// The number of puts in flight for each key that was live when they were charged.
    updated_keys: HashMap<Bytes, usize>,
    /// The memory of the requests in flight that this quota has delayed.
    queued_bytes: u64,
    /// When the admitted puts would finish at exactly the quota's rate.
    busy_until: Monotonic,
    /// Like `busy_until`, for the puts by which a transaction has exceeded the burst of a shared
    /// quota. They hold up only other such transactions, so that one tenant's batch cannot stop all
    /// tenants.
    large_busy_until: Monotonic,
    /// Counted only if the rate is limited.
    recent: RecentPuts,
}

impl Gate {
    /// Admits a request.
    ///
    /// # Errors
    /// If it exceeds a size, or a queue is full.
    pub fn admit(
        &mut self,
        charges: Vec<Charge>,
        stored: &dyn Stored,
        now: Monotonic,
    ) -> Result<Ticket, Refusal> {
        // All quotas are checked before any is charged, so that a refusal leaves nothing to undo.
        let idle = Admitted::default();
        for charge in &charges {
            let admitted = self.prefixes.get(&charge.prefix).unwrap_or(&idle);
            admitted.check_bytes(charge, stored)?;
            admitted.check_keys(charge, stored)?;
            admitted.check_rate(charge, now)?;
        }

        let mut ticket =
            Ticket { charges: Vec::with_capacity(charges.len()), wait: Duration::ZERO };
        for charge in charges {
            let admitted = self.prefixes.entry(charge.prefix.clone()).or_default();
            ticket.wait = ticket.wait.max(admitted.wait(&charge, now));
            let slot = admitted.add(&charge, now);
            ticket.charges.push((charge, slot));
        }
        Ok(ticket)
    }

    /// Corrects the rates for an applied transaction. It counts as at least one put, because it has
    /// taken an entry of the raft log.
    pub fn settle(&mut self, ticket: &Ticket, executed: &ExecutedPuts<'_>, now: Monotonic) {
        for (charge, slot) in &ticket.charges {
            let puts = executed.count(&charge.prefix).max(1);
            self.admitted(&charge.prefix).settle(charge, slot, puts, now);
        }
    }

    /// Returns to the rates what was reserved for a request that is not proposed after all.
    pub fn refund(&mut self, ticket: &Ticket, now: Monotonic) {
        for (charge, slot) in &ticket.charges {
            self.admitted(&charge.prefix).settle(charge, slot, 0, now);
        }
    }

    /// Releases a request once it is applied or has failed. `revision` is the store's current one.
    pub fn release(&mut self, ticket: Ticket, revision: i64) {
        for (charge, slot) in ticket.charges {
            let admitted = self.admitted(&charge.prefix);
            admitted.new_keys -= charge.new_keys;
            admitted.queued_bytes -= slot.queued_bytes;
            for key in &charge.updated_keys {
                let puts = admitted.updated_keys.get_mut(key).expect("`add` has counted the key");
                *puts -= 1;
                if *puts == 0 {
                    admitted.updated_keys.remove(key);
                }
            }

            // The bytes stay charged until `counted` reports that the stored total includes them.
            let Charge { prefix, bytes, .. } = charge;
            self.uncounted.push_back(Uncounted { revision, prefix, bytes });
        }
    }

    /// Reports that [`Stored::bytes`] includes all records up to `revision`.
    pub fn counted(&mut self, revision: i64) {
        while self.uncounted.front().is_some_and(|released| released.revision <= revision) {
            let released = self.uncounted.pop_front().expect("the queue has a front");
            self.admitted(&released.prefix).bytes -= released.bytes;
        }
    }

    /// The puts a second of the last five to ten seconds, for a prefix whose rate is limited.
    #[must_use]
    pub fn recent_rate(&self, prefix: &[u8], now: Monotonic) -> u64 {
        self.prefixes.get(prefix).map_or(0, |admitted| admitted.recent.per_second(now))
    }

    /// Frees the memory of idle prefixes. Call it periodically.
    pub fn forget_idle(&mut self, now: Monotonic) {
        self.prefixes.retain(|_, admitted| {
            admitted.bytes > 0
                || admitted.busy_until.max(admitted.large_busy_until) > now
                || !admitted.recent.is_empty(now)
        });
    }

    fn admitted(&mut self, prefix: &[u8]) -> &mut Admitted {
        self.prefixes.get_mut(prefix).expect("a prefix with bytes in flight is not forgotten")
    }
}

impl Admitted {
    fn check_bytes(&self, charge: &Charge, stored: &dyn Stored) -> Result<(), Refusal> {
        let Some(max) = charge.limits.bytes else { return Ok(()) };
        // Kubernetes updates an object in order to delete it.
        let margin = if charge.new_keys == 0 { max / 4 } else { 0 };
        let used = stored.bytes(&charge.prefix) + self.bytes;
        let needed = charge.bytes;
        let excess = (used + needed).saturating_sub(max.saturating_add(margin));
        if excess == 0 {
            return Ok(());
        }
        let prefix = charge.prefix.clone();
        Err(Refusal { prefix, limit: Limit::Bytes, max, used, needed, excess })
    }

    fn check_keys(&self, charge: &Charge, stored: &dyn Stored) -> Result<(), Refusal> {
        let Some(max) = charge.limits.keys else { return Ok(()) };
        let is_deleted = |key: &&Bytes| !stored.has_key(key);
        let needed = charge.new_keys + charge.updated_keys.iter().filter(is_deleted).count() as u64;
        if needed == 0 {
            return Ok(());
        }

        let mut used = stored.keys(&charge.prefix) + self.new_keys;
        // An update in flight creates its key again if that has been deleted. The keys are looked
        // up only if the result can depend on them.
        if used + needed + self.updated_keys.len() as u64 > max {
            used += self.updated_keys.keys().filter(is_deleted).count() as u64;
        }
        let excess = (used + needed).saturating_sub(max);
        if excess == 0 {
            return Ok(());
        }
        let prefix = charge.prefix.clone();
        Err(Refusal { prefix, limit: Limit::Keys, max, used, needed, excess })
    }

    fn check_rate(&self, charge: &Charge, now: Monotonic) -> Result<(), Refusal> {
        let Some(rate) = charge.limits.writes_per_second else { return Ok(()) };
        let wait = self.wait(charge, now);
        let is_queue_full = !wait.is_zero() && self.queued_bytes >= QUEUE_BYTES_MAX;
        let is_large = time_for(charge.puts.saturating_sub(reserved_puts(charge)), rate) > BURST;
        let follows_large = is_large && self.large_busy_until > now;
        if wait <= WAIT_MAX && !is_queue_full && !follows_large {
            return Ok(());
        }
        let prefix = charge.prefix.clone();
        let needed = charge.puts;
        Err(Refusal { prefix, limit: Limit::Rate, max: rate, used: rate, needed, excess: 0 })
    }

    /// Only the first put needs a slot, so that a transaction larger than the burst can pass.
    fn wait(&self, charge: &Charge, now: Monotonic) -> Duration {
        let Some(rate) = charge.limits.writes_per_second else { return Duration::ZERO };
        (self.busy_until.since(now) + time_for(1, rate)).saturating_sub(BURST)
    }

    fn add(&mut self, charge: &Charge, now: Monotonic) -> Slot {
        self.bytes += charge.bytes;
        self.new_keys += charge.new_keys;
        for key in &charge.updated_keys {
            *self.updated_keys.entry(key.clone()).or_default() += 1;
        }

        let is_delayed = !self.wait(charge, now).is_zero();
        let queued_bytes = if is_delayed { charge.bytes + CALL_BYTES as u64 } else { 0 };
        self.queued_bytes += queued_bytes;
        if let Some(rate) = charge.limits.writes_per_second {
            self.busy_until = self.busy_until.max(now) + time_for(reserved_puts(charge), rate);
            self.recent.add(reserved_puts(charge).cast_signed(), now);
        }
        Slot { queued_bytes, end: self.busy_until }
    }

    /// Replaces the time that was reserved for a request with the time for `puts`.
    fn settle(&mut self, charge: &Charge, slot: &Slot, puts: u64, now: Monotonic) {
        let Some(rate) = charge.limits.writes_per_second else { return };
        let reserved = reserved_puts(charge);
        self.recent.add(puts.cast_signed() - reserved.cast_signed(), now);

        if puts < reserved {
            // The part of the slot that has already passed delays no request any more.
            let unused = time_for(reserved - puts, rate).min(slot.end.since(now));
            self.busy_until = now + self.busy_until.since(now).saturating_sub(unused);
        } else {
            let owed = time_for(puts - reserved, rate);
            self.busy_until = self.busy_until.max(now) + owed.min(BURST);
            self.large_busy_until = self.large_busy_until.max(now) + owed.saturating_sub(BURST);
        }
    }
}

/// The puts for which a request reserves time when it is admitted.
fn reserved_puts(charge: &Charge) -> u64 {
    charge.direct_puts.max(1)
}

fn time_for(puts: u64, per_second: u64) -> Duration {
    Duration::from_nanos(puts * 1_000_000_000 / per_second.max(1))
}
