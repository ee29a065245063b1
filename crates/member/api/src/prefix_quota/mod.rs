//! Enforces `--quota-file` before a write is proposed: `mvcc` counts the use, and `flow` decides.
//!
//! Invariants: a size is refused only on a linearizable view; a request that puts below no quota
//! never waits here.

mod admit;
mod cancelled;
mod count;
mod history;
mod key_locks;
mod report;

pub(crate) use self::admit::Admitted;

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flow::quota::{Charge, Gate, Limit, Quota, Refusal, Stored, Table, Ticket, WAIT_MAX};
use flow::{Capacity, Condition, Pool};
use mvcc::{ReadView, UsageCounter};
use node::Node;
use proto::error::{Code, QUOTA_EXCEEDED, QUOTA_RATE_SUFFIX};
use service::Error;
use telemetry::{Counter, Labelled, Registry};
use types::{KeyRange, locked, prefix_end};

/// This many requests can wait for the scan after a compaction.
const SCAN_WAITERS_MAX: usize = 4;

/// A member's quotas on key prefixes, and their use.
pub struct Quotas {
    node: Node,
    file: String,
    table: Mutex<Arc<Table>>,
    /// Why the last reload failed; empty if it succeeded.
    error: Mutex<String>,
    counter: UsageCounter,
    gate: Mutex<Gate>,
    key_locks: Arc<key_locks::KeyLocks>,
    cancelled: cancelled::Cancelled,
    /// One permit, to read new records on a blocking thread.
    catch_ups: Arc<Pool>,
    scan_waiters: Arc<Pool>,
    /// Notified after each step of the counter.
    scanned: Condition,
    history: history::History,
    refused: Labelled<Counter>,
    delayed: Counter,
}

/// What an admitted write holds until it is [released](Quotas::release).
struct InFlight {
    ticket: Ticket,
    keys: key_locks::LockedKeys,
}

impl Quotas {
    /// Enforces the quotas that were read from `file`. The caller must run [`count`](Self::count).
    #[must_use]
    pub fn new(node: &Node, file: &str, quotas: Vec<Quota>, registry: &Registry) -> Arc<Self> {
        let table = Arc::new(Table::new(quotas));
        let refused = "Requests that a quota refused.";
        let delayed = "Requests that waited for a quota's rate.";
        let quotas = Arc::new(Self {
            node: node.clone(),
            file: file.to_owned(),
            counter: UsageCounter::new(&node.view().read, count::prefixes(&table)),
            table: Mutex::new(table),
            error: Mutex::default(),
            gate: Mutex::default(),
            key_locks: Arc::default(),
            cancelled: cancelled::Cancelled::default(),
            catch_ups: node.memory().pool(None, Capacity::of(1)),
            scan_waiters: node.memory().pool(None, Capacity::of(SCAN_WAITERS_MAX)),
            scanned: Condition::default(),
            history: history::History::new(node),
            refused: registry.counters("oxetcd_quota_refused_total", refused, &["limit"]),
            delayed: registry.counter("oxetcd_quota_delayed_total", delayed),
        });

        // The series exist at 0, so that `rate()` sees the first refusal.
        for limit in ["bytes", "keys", "rate"] {
            let _ = quotas.refused.with(&[limit]);
        }
        quotas.register_gauges(registry);
        quotas
    }

    /// Replaces the quotas, or keeps them and reports the file's error. May block on the disk.
    pub fn reload(&self, quotas: Result<Vec<Quota>, String>) {
        match quotas {
            Ok(quotas) => {
                let table = Arc::new(Table::new(quotas));
                self.counter.set_prefixes(count::prefixes(&table));
                *locked(&self.table) = table;
                *locked(&self.error) = String::new();
            }
            Err(error) => *locked(&self.error) = error,
        }
    }

    fn table(&self) -> Arc<Table> {
        Arc::clone(&locked(&self.table))
    }

    /// The caller must [release](Self::release) the ticket.
    async fn try_admit(
        self: &Arc<Self>,
        charges: Vec<Charge>,
    ) -> Result<Result<Ticket, Refusal>, Error> {
        // The gate still has the bytes that the counter lacks, but it may then count some twice.
        if !self.follow_inline(&self.node.view().read) {
            Box::pin(self.catch_up()).await?;
        }

        env::assert_may_wait("the prefix quotas");

        // A view taken under this lock has every write that was applied and released.
        let mut gate = locked(&self.gate);
        let view = &self.node.view().read;
        self.follow_inline(view);
        gate.counted(self.counter.revision());
        Ok(gate.admit(charges, &Usage { view, counter: &self.counter }, self.node.now()))
    }

    /// Releases a write that is applied or has failed.
    fn release(&self, InFlight { ticket, keys }: InFlight) {
        env::assert_may_wait("the prefix quotas");
        let mut gate = locked(&self.gate);
        gate.release(ticket, self.node.view().read.revision());

        // A put that waits for these keys needs the gate next, so the keys are unlocked last.
        drop(gate);
        drop(keys);
    }

    /// Gives the scan that follows a compaction up to [`WAIT_MAX`].
    async fn wait_for_scan(self: &Arc<Self>, prefix: &[u8]) {
        self.follow_inline(&self.node.view().read);
        let Some(_permit) = self.scan_waiters.try_acquire(None, 1) else { return };
        tokio::select! {
            biased;
            () = self.scanned.until(|| (!self.counter.is_stale(prefix)).then_some(())) => {}
            () = self.node.sleep(WAIT_MAX) => {}
        }
    }

    /// Counts a refusal, and describes it to the client.
    async fn refuse(&self, refusal: Refusal) -> Error {
        let cause = self.blame_history(&refusal).await.unwrap_or_default();

        let Refusal { prefix, limit, max, used, needed, .. } = refusal;
        let [max, used, needed] = [max, used, needed].map(display::count);
        let (label, detail) = match limit {
            Limit::Bytes => (
                "bytes",
                format!("{used} of {max} bytes with its history, and the request needs {needed}"),
            ),
            Limit::Keys => ("keys", format!("{used} of {max} keys, and the request adds {needed}")),
            Limit::Rate => ("rate", format!("all of its {max} {QUOTA_RATE_SUFFIX}")),
        };
        self.refused.with(&[label]).inc();

        let prefix = display::name(prefix);
        let message = format!("{QUOTA_EXCEEDED}: prefix \"{prefix}\" uses {detail}{cause}");
        Error::new(Code::ResourceExhausted, message)
    }
}

/// The keys come from the view's index, and the bytes from the counter.
struct Usage<'a> {
    view: &'a ReadView,
    counter: &'a UsageCounter,
}

impl Stored for Usage<'_> {
    fn has_key(&self, key: &[u8]) -> bool {
        self.view.has_key(key)
    }

    fn keys(&self, prefix: &Bytes) -> u64 {
        let range = if prefix.is_empty() {
            KeyRange::All
        } else {
            KeyRange::parse(prefix.clone(), prefix_end(prefix))
        };
        self.view.live_keys_in(&range).unsigned_abs()
    }

    fn bytes(&self, prefix: &[u8]) -> u64 {
        self.counter.bytes(prefix)
    }
}
