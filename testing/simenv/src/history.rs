//! The disk's ordered operation log, and which of its changes are durable.
//!
//! Invariant: for each file and directory, [`CrashState::pending`] holds, in order, the changes
//! after the last one that can no longer be lost.

use std::collections::BTreeMap;

use env::Monotonic;

use crate::tree::{Change, DirChange, Id, Tree};

/// A logged disk event.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    Change(Id, Change),
    Name(Id, DirChange),
    /// A sync of a file, or of a directory's entries.
    Sync(Id),
    /// A failed file sync. The preceding unsynced changes may or may not be durable, regardless of
    /// later syncs.
    FailedSync(Id),
    /// The file's page cache was dropped, so reads see what is on disk. The flags say which of the
    /// doubtful changes survived.
    Forget(Id, Vec<bool>),
    /// A marker set by the test.
    Marker(u64),
}

/// An event with its start and finish times.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) event: Event,
    pub(crate) began: Monotonic,
    pub(crate) ended: Monotonic,
}

/// A change that a power cut may undo. A durable change stays pending only while an earlier one is
/// not durable.
#[derive(Clone, Debug)]
pub(crate) struct Pending {
    pub(crate) op: PendingOp,
    pub(crate) state: Durability,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Durability {
    /// A sync would make it durable.
    Unsynced,
    /// Covered by a failed sync. Later syncs do not make it durable.
    Doubtful,
    /// Synced.
    Durable,
}

#[derive(Clone, Debug)]
pub(crate) enum PendingOp {
    Change(Change),
    Name(DirChange),
}

/// What a power cut would certainly leave (`durable`) and what it might leave (`pending`).
#[derive(Clone, Debug)]
pub(crate) struct CrashState {
    pub(crate) durable: Tree,
    pub(crate) pending: BTreeMap<Id, Vec<Pending>>,
    pub(crate) marker: Option<u64>,
}

impl CrashState {
    pub(crate) fn new(durable: Tree) -> Self {
        Self { durable, pending: BTreeMap::new(), marker: None }
    }

    /// Applies the next event of the log.
    pub(crate) fn apply(&mut self, event: &Event) {
        match event {
            Event::Change(id, change) => self.add(*id, PendingOp::Change(change.clone())),
            Event::Name(dir, dir_change) => {
                if let DirChange::Create(_, id, kind) = dir_change {
                    self.durable.insert_node(*id, *kind);
                }
                self.add(*dir, PendingOp::Name(dir_change.clone()));
            }
            Event::Sync(id) => self.sync(*id),
            Event::FailedSync(id) => {
                for pending in self.pending.entry(*id).or_default() {
                    if pending.state == Durability::Unsynced {
                        pending.state = Durability::Doubtful;
                    }
                }
            }
            Event::Forget(id, survivors) => self.resolve_doubtful(*id, survivors),
            Event::Marker(marker) => self.marker = Some(*marker),
        }
    }

    /// The number of the file's changes that are covered by a failed sync.
    pub(crate) fn doubtful_count(&self, id: Id) -> usize {
        let pending = self.pending.get(&id).into_iter().flatten();
        pending.filter(|pending| pending.state == Durability::Doubtful).count()
    }

    /// Decides which of a file's doubtful changes survived. Doubtful changes, and those made
    /// durable since, precede all other pending changes.
    fn resolve_doubtful(&mut self, id: Id, survivors: &[bool]) {
        let pending = self.pending.remove(&id).unwrap_or_default();
        let mut survivors = survivors.iter();
        let mut remaining = Vec::new();
        for pending in pending {
            let survives = match pending.state {
                Durability::Durable => true,
                Durability::Doubtful => survivors.next() == Some(&true),
                Durability::Unsynced => {
                    remaining.push(pending);
                    continue;
                }
            };
            if let (true, PendingOp::Change(change)) = (survives, &pending.op) {
                self.durable.change(id, change);
            }
        }
        if !remaining.is_empty() {
            self.pending.insert(id, remaining);
        }
    }

    /// Like [`apply`](Self::apply), for an event in progress at the power cut: a change may
    /// survive, but a sync guarantees nothing.
    pub(crate) fn apply_unfinished(&mut self, event: &Event) {
        if !matches!(event, Event::Sync(_) | Event::FailedSync(_)) {
            self.apply(event);
        }
    }

    fn add(&mut self, id: Id, op: PendingOp) {
        self.pending.entry(id).or_default().push(Pending { op, state: Durability::Unsynced });
    }

    fn sync(&mut self, id: Id) {
        let Some(mut pending) = self.pending.remove(&id) else { return };
        if pending.iter().any(|pending| pending.state == Durability::Doubtful) {
            for pending in &mut pending {
                if pending.state == Durability::Unsynced {
                    pending.state = Durability::Durable;
                }
            }
            self.pending.insert(id, pending);
            return;
        }
        for pending in pending {
            match pending.op {
                PendingOp::Change(change) => self.durable.change(id, &change),
                PendingOp::Name(dir_change) => self.durable.name(id, &dir_change),
            }
        }
    }
}
