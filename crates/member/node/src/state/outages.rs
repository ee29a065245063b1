//! The reasons for which the member is out of service.
//!
//! The `fitness` core sets and clears them, except those of a start, a repair and a removal. The
//! API and the listeners follow the result. Only a removal affects raft and the member's own
//! requests.

use std::sync::atomic::{AtomicU32, Ordering};

use proto::outage::Outage;
use telemetry::{Gauge, Labelled, Registry};
use tokio::sync::watch;

/// The set of reasons that apply. The member is in service while it is empty.
pub struct Outages {
    /// A bit for each reason, so that a request needs no lock. Written under `current`'s lock.
    bits: AtomicU32,
    current: watch::Sender<Option<Outage>>,
    gauges: Labelled<Gauge>,
}

impl Outages {
    pub(super) fn new(registry: &Registry) -> Self {
        let help = "Whether the member is out of service for this reason.";
        let gauges = registry.gauges("oxetcd_out_of_service", help, &["reason"]);
        for outage in Outage::ALL {
            gauges.with(&[outage.name()]).set(0.0);
        }
        Self { bits: AtomicU32::new(0), current: watch::Sender::new(None), gauges }
    }

    /// Sets or clears a reason, and logs a change that is not part of a start.
    pub fn set(&self, outage: Outage, applies: bool) {
        let has_changed = self.current.send_if_modified(|current| {
            if self.has(outage) == applies {
                return false;
            }
            self.bits.fetch_xor(bit(outage), Ordering::SeqCst);
            self.gauges.with(&[outage.name()]).set(f64::from(u8::from(applies)));
            *current = self.current();
            true
        });

        if !has_changed || outage.is_startup() {
            return;
        }
        match self.current() {
            Some(now) => {
                tracing::warn!(reason = now.name(), error = now.text(), "member is out of service");
            }
            None => tracing::info!(after = outage.name(), "member is back in service"),
        }
    }

    /// Whether this reason applies.
    #[must_use]
    pub fn has(&self, outage: Outage) -> bool {
        self.bits.load(Ordering::SeqCst) & bit(outage) != 0
    }

    /// The reasons that apply, in the order of [`Outage::ALL`].
    pub fn all(&self) -> impl Iterator<Item = Outage> + use<> {
        let bits = self.bits.load(Ordering::SeqCst);
        Outage::ALL.iter().copied().filter(move |outage| bits & bit(*outage) != 0)
    }

    /// The first reason that applies; `None` while the member is in service.
    #[must_use]
    pub fn current(&self) -> Option<Outage> {
        self.all().next()
    }

    /// Follows [`current`](Self::current).
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Option<Outage>> {
        self.current.subscribe()
    }

    /// Waits while only reasons of a start apply, and returns [`current`](Self::current).
    pub async fn started(&self) -> Option<Outage> {
        self.wait_for(|now| !now.is_some_and(Outage::is_startup)).await
    }

    /// Returns [`current`](Self::current) once `is_wanted` accepts it.
    pub async fn wait_for(&self, is_wanted: impl Fn(Option<Outage>) -> bool) -> Option<Outage> {
        // Cannot fail: `self` owns the sender.
        *self.subscribe().wait_for(|now| is_wanted(*now)).await.ok()?
    }
}

const fn bit(outage: Outage) -> u32 {
    1 << outage as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sync::testing::woken_by;

    #[test]
    fn sleeping_waiter_is_woken_by_each_reason_even_if_another_comes_first() {
        let outages = Outages::new(&Registry::new());
        for applies in [true, false] {
            for &outage in Outage::ALL {
                let changed = outages.wait_for(|_| outages.has(outage) == applies);
                assert_eq!(woken_by(changed, || outages.set(outage, applies)), outages.current());
            }
        }
    }
}
