//! The memory plan: every budget that `--max-memory-bytes` sizes, and its current use.
//!
//! Invariant, checked at compile time: from [`MEMORY_BYTES_MIN`] on, the budgets together take at
//! most five sixths of the memory. The rest is for the key index, connections and the allocator.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use types::locked;

use crate::{Capacity, Pool};

const MIB: u64 = 1 << 20;
/// With less memory, some budgets are at their minimum and exceed their fraction.
const MEMORY_BYTES_MIN: u64 = 512 * MIB;
/// A maximum in MiB that no machine reaches.
const ANY: u64 = 1 << 30;

macro_rules! budgets {
    ($($name:ident: $share:literal, 1 / $divisor:literal, $mib:expr, $doc:literal;)*) => {
        /// A row of the plan.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Budget { $(#[doc = $doc] $name),* }

        impl Budget {
            pub(crate) const ALL: &[Self] = &[$(Self::$name),*];

            /// The share that it is a part of, which labels the metrics.
            pub(crate) const fn share(self) -> &'static str {
                match self { $(Self::$name => $share),* }
            }

            /// The size in bytes for a member with this much memory.
            #[must_use]
            pub fn of(self, memory_bytes: u64) -> usize {
                let (divisor, mib) = match self { $(Self::$name => ($divisor, $mib)),* };
                let bytes = (memory_bytes / divisor).clamp(mib.start() * MIB, mib.end() * MIB);
                usize::try_from(bytes).unwrap_or(usize::MAX / 2)
            }
        }

        const _: () = {
            $(assert!(*$mib.start() * MIB <= MEMORY_BYTES_MIN / $divisor);)*
            assert!(0 $(+ MEMORY_BYTES_MIN / $divisor)* <= MEMORY_BYTES_MIN / 6 * 5);
        };
    };
}

// The share, the fraction of the memory, and the bounds in MiB.
budgets! {
    LargeRequests:   "requests",      1 / 16, 16..=ANY, "Reservations of large requests.";
    HeldRequests:    "requests",      1 / 16, 16..=ANY, "Small, waiting and stalled requests.";
    Proposals:       "proposals",     1 / 16, 14..=72,  "The largest window of proposals.";
    MediumResponses: "responses",     1 / 32, 0..=ANY,  "Responses that are sent from memory.";
    LargeResponses:  "responses",     1 / 16, 0..=ANY,  "Chunks on their way to a socket.";
    ResponseCache:   "responses",     1 / 32, 0..=256,  "What large responses could read again.";
    Sorting:         "responses",     1 / 64, 0..=256,  "Selecting and sorting of large ranges.";
    WatchEvents:     "watches",       1 / 32, 8..=512,  "Unsent events, shared by all streams.";
    WatchReserves:   "watches",       1 / 16, 32..=256, "Unsent events that any stream may have.";
    WatchKeys:       "watches",       1 / 64, 8..=256,  "The keys of watchers, if they are long.";
    RaftLog:         "peers",         1 / 32, 16..=16,  "Entries that raft keeps in memory.";
    PeerInbox:       "peers",         1 / 16, 32..=64,  "Received entries that wait for raft.";
    Unstored:        "peers",         1 / 32, 16..=64,  "Received entries that wait for the WAL.";
    Inflight:        "peers",         1 / 32, 16..=32,  "Entries on their way to the followers.";
    WriteBuffers:    "write_buffers", 1 / 64, 8..=16,   "The open and the frozen write buffer.";
    PinnedBuffers:   "write_buffers", 1 / 8,  64..=256, "Older buffers that large reads pin.";
    PageCache:       "caches",        1 / 16, 8..=256,  "Pages of the database.";
    Locations:       "caches",        1 / 200, 2..=128, "Where records are in the database.";
    Backup:          "backup",        1 / 32, 16..=16,  "One part of each of the two uploads.";
}

type Meter = Box<dyn Fn() -> usize + Send>;

/// The budgets of one member or proxy.
pub struct MemoryPlan {
    memory_bytes: u64,
    meters: Mutex<Vec<(Budget, Meter)>>,
    pools: Mutex<Vec<Arc<Pool>>>,
}

impl MemoryPlan {
    /// The plan for `--max-memory-bytes`, or the detected limit.
    #[must_use]
    pub fn new(memory_bytes: u64) -> Arc<Self> {
        Arc::new(Self { memory_bytes, meters: Mutex::default(), pools: Mutex::default() })
    }

    /// The size of a budget.
    #[must_use]
    pub fn bytes(&self, budget: Budget) -> usize {
        budget.of(self.memory_bytes)
    }

    /// The sum of all budgets.
    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        Budget::ALL.iter().map(|budget| self.bytes(*budget) as u64).sum()
    }

    /// Adds the bytes that `used` returns to a budget's use. It must not keep the plan alive.
    pub fn meter(&self, budget: Budget, used: impl Fn() -> usize + Send + 'static) {
        locked(&self.meters).push((budget, Box::new(used)));
    }

    /// Like [`meter`](Self::meter), for an owner that stores its use in the returned number.
    #[must_use]
    pub fn gauge(&self, budget: Budget) -> Arc<AtomicUsize> {
        let gauge = Arc::<AtomicUsize>::default();
        let metered = Arc::clone(&gauge);
        self.meter(budget, move || metered.load(Ordering::Relaxed));
        gauge
    }

    /// A new pool. With a budget, its costs are bytes and count as that budget's use.
    #[must_use]
    pub fn pool(&self, budget: Option<Budget>, capacity: Capacity) -> Arc<Pool> {
        let pool = Pool::new(capacity);
        if let Some(budget) = budget {
            let pool = Arc::clone(&pool);
            self.meter(budget, move || pool.used());
        }
        locked(&self.pools).push(Arc::clone(&pool));
        pool
    }

    /// The bytes in use; `None` if the budget has no meter.
    #[must_use]
    pub fn used(&self, budget: Budget) -> Option<usize> {
        let meters = locked(&self.meters);
        meters.iter().filter(|(of, _)| *of == budget).map(|(_, used)| used()).reduce(|a, b| a + b)
    }

    /// Whether nothing is held for clients: no permit, waiter, request, response or event.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        let counted = [Budget::HeldRequests, Budget::ResponseCache, Budget::WatchEvents];
        counted.into_iter().all(|budget| self.used(budget).unwrap_or(0) == 0)
            && locked(&self.pools).iter().all(|pool| pool.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permit_counts_as_use_until_it_is_dropped() {
        let plan = MemoryPlan::new(MEMORY_BYTES_MIN);
        let state = || (plan.used(Budget::Proposals), plan.is_idle());
        assert_eq!(state(), (None, true));
        let permit = plan.pool(Some(Budget::Proposals), Capacity::of(9)).try_acquire(None, 7);
        assert_eq!(state(), (Some(7), false));
        drop(permit);
        assert_eq!(state(), (Some(0), true));
    }
}
