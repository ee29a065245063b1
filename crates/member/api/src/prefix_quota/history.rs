//! Explains a refusal that is caused by history. The counter has only a prefix's total, because the
//! size of a superseded record would cost each put a read. So a refusal scans the prefix.
//!
//! Invariants: history is blamed only if the request would pass without it; one scan runs at a
//! time, for at most [`WAIT_MAX`]; long scans take at most a tenth of the time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use env::Monotonic;
use flow::quota::{Limit, Refusal, WAIT_MAX};
use flow::{Capacity, Pool};
use mvcc::UsageScan;
use node::{MaintenanceService, Node, Retention};
use types::locked;

use super::Quotas;
use crate::read::{read_error, run_holding};

/// This many refusals can wait for a scan. Others use the last result.
const WAITERS_MAX: usize = 16;
/// All results are dropped when this many prefixes have one.
const PREFIXES_MAX: usize = 256;
/// A scan of more steps is followed by a pause of [`PAUSE_FACTOR`] times its duration.
const SHORT_SCAN_STEPS: u32 = 2;
const PAUSE_FACTOR: u32 = 9;

/// The history of the prefixes that have had refusals.
pub(super) struct History {
    waiters: Arc<Pool>,
    scans: Arc<Pool>,
    paused_until: Mutex<Monotonic>,
    results: Mutex<BTreeMap<Bytes, Scanned>>,
}

#[derive(Clone, Copy)]
struct Scanned {
    /// A lower bound until the next compaction.
    history_bytes: u64,
    /// The compact revision and the prefix's counted bytes before the scan.
    compact_revision: i64,
    counted_bytes: u64,
}

impl History {
    pub(super) fn new(node: &Node) -> Self {
        Self {
            waiters: node.memory().pool(None, Capacity::of(WAITERS_MAX)),
            scans: node.memory().pool(None, Capacity::of(1)),
            paused_until: Mutex::default(),
            results: Mutex::default(),
        }
    }
}

impl Quotas {
    /// The end of a refusal's message, if a compaction would make room for the request.
    pub(super) async fn blame_history(&self, refusal: &Refusal) -> Option<String> {
        if refusal.limit != Limit::Bytes {
            return None;
        }

        if self.needs_scan(refusal)
            && let Some(_waiter) = self.history.waiters.try_acquire(None, 1)
        {
            let _turn = self.history.scans.acquire(None, 1).await;
            // Another refusal may have scanned this prefix during the wait.
            if self.needs_scan(refusal) {
                self.scan(&refusal.prefix).await?;
            }
        }

        let bytes = self.last_scan(&refusal.prefix)?.history_bytes;
        if bytes < refusal.excess {
            return None;
        }

        let bytes = display::count(bytes);
        let when = when(self.node.inspection().retention());
        Some(format!(
            "; the cause is history: at least {bytes} bytes are old revisions, which {when}"
        ))
    }

    /// The last result for a prefix, unless a compaction has happened since.
    fn last_scan(&self, prefix: &[u8]) -> Option<Scanned> {
        let last = locked(&self.history.results).get(prefix).copied();
        last.filter(|it| it.compact_revision == self.node.view().read.compact_revision())
    }

    /// Whether a new scan could change the explanation of a refusal, and scans are not paused.
    fn needs_scan(&self, Refusal { prefix, excess, .. }: &Refusal) -> bool {
        let may_differ = |last: Scanned| {
            last.history_bytes < *excess && last.counted_bytes != self.counter.bytes(prefix)
        };
        self.last_scan(prefix).is_none_or(may_differ)
            && self.node.now() >= *locked(&self.history.paused_until)
    }

    /// Measures the history of a prefix, and stores the result. `None` if a read fails.
    async fn scan(&self, prefix: &Bytes) -> Option<()> {
        let start = self.node.now();
        let counted_bytes = self.counter.bytes(prefix);
        let compact_revision = self.node.view().read.compact_revision();

        let mut scan = UsageScan::new(prefix.clone(), 0, 0);
        for steps in 1.. {
            let node = self.node.clone();
            let step = move || scan.step(&node.view().read).map(|has_more| (scan, has_more));
            let stepped = run_holding(&self.node, (), step).await.ok()?;
            let has_more;
            (scan, has_more) = stepped.map_err(|error| read_error(&self.node, error)).ok()?;

            let took = self.node.now().since(start);
            if steps > SHORT_SCAN_STEPS {
                // Set after each step, because the caller may leave.
                *locked(&self.history.paused_until) = self.node.now() + took * PAUSE_FACTOR;
            }
            if !has_more || took >= WAIT_MAX {
                break;
            }
        }

        let history_bytes = scan.finish().0.history_bytes;
        let mut results = locked(&self.history.results);
        if results.len() >= PREFIXES_MAX {
            results.clear();
        }
        results.insert(prefix.clone(), Scanned { history_bytes, compact_revision, counted_bytes });
        Some(())
    }
}

/// When the current history will be gone.
fn when(retention: Retention) -> String {
    let interval = MaintenanceService::compaction_interval(retention);
    match retention {
        Retention::Off => "stay until a client compacts them (etcdctl compaction), because this \
                           member has no --auto-compaction-retention"
            .to_owned(),
        Retention::Period(period) => {
            let time = display::duration(period.saturating_add(interval));
            format!("auto-compaction frees within about {time}")
        }
        Retention::Revisions(kept) => format!(
            "auto-compaction frees within {} once the store has {} newer revisions",
            display::duration(interval),
            display::count(kept.unsigned_abs())
        ),
    }
}
