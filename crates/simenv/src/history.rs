//! The disk's ordered operation log, and which of its changes are durable.
//!
//! Invariant: for each file and directory, [`CrashState::pending`] holds, in order, the changes
//! after the last one that can no longer be lost.

use std::collections::BTreeMap;

use env::Monotonic;

use crate::tree::{Change, Id, Naming, Tree};

/// A logged disk event.
#[derive(Clone, Debug)]
pub(crate) enum Deed {
    Change(Id, Change),
    Name(Id, Naming),
    /// A sync of a file, or of a directory's entries.
    Sync(Id),
    /// A failed file sync. The preceding unsynced changes may or may not be durable, regardless of
    /// later syncs.
    FailedSync(Id),
    /// The file's page cache was dropped, so reads see what is on disk. The flags say which of the
    /// doubtful changes survived.
    Forget(Id, Vec<bool>),
    /// A marker set by the test.
    Mark(u64),
}

/// An event with its start and finish times.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) deed: Deed,
    pub(crate) began: Monotonic,
    pub(crate) ended: Monotonic,
}

/// A change that a power cut may undo. A durable change stays pending only while an earlier one is
/// not durable.
#[derive(Clone, Debug)]
pub(crate) struct Pending {
    pub(crate) what: What,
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
pub(crate) enum What {
    Change(Change),
    Name(Naming),
}

/// What a power cut would certainly leave (`durable`) and what it might leave (`pending`).
#[derive(Clone, Debug)]
pub(crate) struct Settled {
    pub(crate) durable: Tree,
    pub(crate) pending: BTreeMap<Id, Vec<Pending>>,
    pub(crate) mark: Option<u64>,
}

impl Settled {
    pub(crate) fn new(durable: Tree) -> Self {
        Self { durable, pending: BTreeMap::new(), mark: None }
    }

    /// Applies the next event of the log.
    pub(crate) fn follow(&mut self, deed: &Deed) {
        match deed {
            Deed::Change(id, change) => self.add(*id, What::Change(change.clone())),
            Deed::Name(dir, naming) => {
                if let Naming::Create(_, id, kind) = naming {
                    self.durable.make(*id, *kind);
                }
                self.add(*dir, What::Name(naming.clone()));
            }
            Deed::Sync(id) => self.sync(*id),
            Deed::FailedSync(id) => {
                for pending in self.pending.entry(*id).or_default() {
                    if pending.state == Durability::Unsynced {
                        pending.state = Durability::Doubtful;
                    }
                }
            }
            Deed::Forget(id, there) => self.decide(*id, there),
            Deed::Mark(mark) => self.mark = Some(*mark),
        }
    }

    /// The number of the file's changes that are covered by a failed sync.
    pub(crate) fn doubts(&self, id: Id) -> usize {
        let pending = self.pending.get(&id).into_iter().flatten();
        pending.filter(|pending| pending.state == Durability::Doubtful).count()
    }

    /// Decides which of a file's doubtful changes survived. Doubtful changes, and those made
    /// durable since, precede all other pending changes.
    fn decide(&mut self, id: Id, there: &[bool]) {
        let pending = self.pending.remove(&id).unwrap_or_default();
        let mut there = there.iter();
        let mut left = Vec::new();
        for pending in pending {
            let is_there = match pending.state {
                Durability::Durable => true,
                Durability::Doubtful => there.next() == Some(&true),
                Durability::Unsynced => {
                    left.push(pending);
                    continue;
                }
            };
            if let (true, What::Change(change)) = (is_there, &pending.what) {
                self.durable.change(id, change);
            }
        }
        if !left.is_empty() {
            self.pending.insert(id, left);
        }
    }

    /// Like [`apply`](Self::apply), for an event in progress at the power cut: a change may
    /// survive, but a sync guarantees nothing.
    pub(crate) fn follow_unfinished(&mut self, deed: &Deed) {
        if !matches!(deed, Deed::Sync(_) | Deed::FailedSync(_)) {
            self.follow(deed);
        }
    }

    fn add(&mut self, id: Id, what: What) {
        self.pending.entry(id).or_default().push(Pending { what, state: Durability::Unsynced });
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
            match pending.what {
                What::Change(change) => self.durable.change(id, &change),
                What::Name(naming) => self.durable.name(id, &naming),
            }
        }
    }
}
