//! Admits requests to their quotas.
//!
//! Invariants: a request is charged to all its quotas or to none; an admitted request counts as
//! stored until it is released; no request waits for longer than [`WAIT_MAX`].

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;

use super::{Charge, Stored};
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

/// The requests in flight and the recent rate, of the prefixes that have any.
#[derive(Default)]
pub struct Gate {
    prefixes: HashMap<Bytes, Admitted>,
}

#[derive(Clone, Copy, Default)]
struct Admitted {
    bytes: u64,
    new_keys: u64,
    /// The memory of the requests in flight that were delayed.
    queued_bytes: u64,
    /// When the admitted puts would finish at exactly the quota's rate.
    busy_until: Monotonic,
}

impl Gate {
    /// Admits a request, and returns how long it must wait before it is proposed.
    ///
    /// # Errors
    /// If it exceeds a size, or a queue is full.
    pub fn admit(
        &mut self,
        charges: &[Charge],
        stored: &dyn Stored,
        now: Monotonic,
    ) -> Result<Duration, Refusal> {
        let mut wait = Duration::ZERO;
        for charge in charges {
            let admitted = self.prefixes.get(&charge.prefix).copied().unwrap_or_default();
            wait = wait.max(admitted.check(charge, stored, now)?);
        }
        for charge in charges {
            let admitted = self.prefixes.entry(charge.prefix.clone()).or_default();
            admitted.bytes += charge.bytes;
            admitted.new_keys += charge.new_keys;
            admitted.queued_bytes += queued_bytes(charge, wait);
            if let Some(rate) = charge.limits.writes_per_second {
                admitted.busy_until = admitted.busy_until.max(now) + time_for(charge.puts, rate);
            }
        }
        Ok(wait)
    }

    /// Releases an admitted request once it is applied or has failed.
    pub fn release(&mut self, charges: &[Charge], wait: Duration) {
        for charge in charges {
            let admitted = self.prefixes.get_mut(&charge.prefix).expect("it has bytes in flight");
            admitted.bytes -= charge.bytes;
            admitted.new_keys -= charge.new_keys;
            admitted.queued_bytes -= queued_bytes(charge, wait);
        }
    }

    /// Frees the memory of idle prefixes. Call it periodically.
    pub fn forget_idle(&mut self, now: Monotonic) {
        self.prefixes.retain(|_, admitted| admitted.bytes > 0 || admitted.busy_until > now);
    }
}

impl Admitted {
    fn check(
        &self,
        charge: &Charge,
        stored: &dyn Stored,
        now: Monotonic,
    ) -> Result<Duration, Refusal> {
        let Charge { prefix, limits, .. } = charge;
        let refuse = |limit, max, used, needed, excess| {
            Err(Refusal { prefix: prefix.clone(), limit, max, used, needed, excess })
        };
        if let Some(max) = limits.bytes {
            // Kubernetes updates an object in order to delete it.
            let margin = if charge.new_keys == 0 { max / 4 } else { 0 };
            let used = stored.bytes(prefix) + self.bytes;
            let excess = (used + charge.bytes).saturating_sub(max.saturating_add(margin));
            if excess > 0 {
                return refuse(Limit::Bytes, max, used, charge.bytes, excess);
            }
        }
        if let Some(max) = limits.keys.filter(|_| charge.new_keys > 0) {
            let used = stored.keys(prefix) + self.new_keys;
            if used + charge.new_keys > max {
                let excess = used + charge.new_keys - max;
                return refuse(Limit::Keys, max, used, charge.new_keys, excess);
            }
        }
        let Some(rate) = limits.writes_per_second else { return Ok(Duration::ZERO) };
        // Only the first put needs a turn, so that a transaction larger than the burst can pass.
        let wait = (self.busy_until.since(now) + time_for(1, rate)).saturating_sub(BURST);
        if wait > WAIT_MAX || !wait.is_zero() && self.queued_bytes >= QUEUE_BYTES_MAX {
            return refuse(Limit::Rate, rate, rate, charge.puts, 0);
        }
        Ok(wait)
    }
}

fn time_for(puts: u64, per_second: u64) -> Duration {
    Duration::from_nanos(puts * 1_000_000_000 / per_second.max(1))
}

fn queued_bytes(charge: &Charge, wait: Duration) -> u64 {
    if wait.is_zero() { 0 } else { charge.bytes + CALL_BYTES as u64 }
}
