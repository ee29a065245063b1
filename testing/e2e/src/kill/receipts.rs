//! Records the requests sent and the responses received: writes, leases and events.

use proto::mvccpb::Event;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard};
use tokio::sync::watch;

/// The keys that a write puts (with values) or deletes, all at one revision.
pub type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// The client's knowledge of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lease {
    /// The grant was sent but not acknowledged.
    Unknown,
    /// The grant was acknowledged.
    Granted,
    /// The revocation was sent but not acknowledged.
    Revoking,
    /// The revocation was acknowledged.
    Revoked,
}

/// The operation counts of a round.
#[derive(Clone, Copy, Default, Debug)]
pub struct Progress {
    /// Acknowledged writes.
    pub writes: u64,
    /// Acknowledged lease grants.
    pub grants: u64,
    /// Acknowledged lease revocations.
    pub revokes: u64,
    /// Acknowledged lease renewals.
    pub keepalives: u64,
    /// Compactions, acknowledged or not.
    pub compactions_sent: u64,
    /// Acknowledged compactions.
    pub compactions: u64,
    /// Defragmentations, acknowledged or not.
    pub defragmentations_sent: u64,
    /// Acknowledged defragmentations.
    pub defragmentations: u64,
    /// The server was killed, so tasks must stop waiting.
    pub killed: bool,
}

/// Shared by the tasks of a round.
#[derive(Default)]
pub struct Receipts {
    state: Mutex<State>,
    /// Lets tasks wait for a count or for the kill.
    pub progress: watch::Sender<Progress>,
}

/// What the clients have sent and received.
#[derive(Default)]
pub struct State {
    /// Writes that were sent but not acknowledged.
    pub sent: BTreeMap<u64, Changes>,
    /// Acknowledged writes with their revisions.
    pub acknowledged: Vec<(i64, Changes)>,
    /// By lease id.
    pub leases: BTreeMap<i64, Lease>,
    /// The leases that a restarted server has, with their keys.
    pub alive: VecDeque<(i64, Vec<Vec<u8>>)>,
    /// The events from a watch on all keys.
    pub seen: Vec<Event>,
    /// The highest revision in any response.
    pub revision: i64,
    /// The highest revision whose compaction was acknowledged.
    pub compacted: i64,
    /// The last unique number, for leases, values and writes.
    next: u64,
}

impl Receipts {
    /// No receipts yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// Locks the state.
    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Returns a unique number.
    pub fn number(&self) -> u64 {
        let mut state = self.state();
        state.next += 1;
        state.next
    }

    /// Records a write that is about to be sent.
    pub fn record_sent(&self, changes: Changes) -> u64 {
        let number = self.number();
        self.state().sent.insert(number, changes);
        number
    }

    /// Records that a write was acknowledged.
    pub fn acknowledged(&self, number: u64, revision: i64) {
        let mut state = self.state();
        state.revision = state.revision.max(revision);
        let changes = state.sent.remove(&number).expect("a write is sent before its response");
        state.acknowledged.push((revision, changes));
        drop(state);
        self.progress.send_modify(|progress| progress.writes += 1);
    }

    /// Records that a write was acknowledged without changing anything.
    pub fn changed_nothing(&self, number: u64) {
        self.state().sent.remove(&number);
    }

    /// Records the state of a lease, and counts it if it was acknowledged.
    pub fn lease(&self, id: i64, is: Lease) {
        self.state().leases.insert(id, is);
        self.progress.send_modify(|progress| match is {
            Lease::Granted => progress.grants += 1,
            Lease::Revoked => progress.revokes += 1,
            Lease::Unknown | Lease::Revoking => {}
        });
    }

    /// Records events from the watch.
    pub fn record_events(&self, events: Vec<Event>) {
        self.state().seen.extend(events);
    }

    /// The latest revision that the watch has delivered.
    pub fn seen_revision(&self) -> i64 {
        let state = self.state();
        let last = state.seen.last().and_then(|event| event.kv.as_ref());
        last.map_or(0, |kv| kv.mod_revision)
    }
}
