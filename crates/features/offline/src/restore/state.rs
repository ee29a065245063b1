//! The state machine on a staged database, which applies entries as a member would.

use apply::{Applier, Effect, Parts, Quota, Settings, View, Waiter};
use backend::Committer;
use env::RealDisk;
use mvcc::{ScheduledCompaction, Slice};
use proto::raftpb::Entry;
use std::sync::Arc;
use types::MemberId;

use crate::error::Result;
use crate::progress::check_interrupt;
use crate::raft_log::Subject;

/// A server's minimum lease TTL at the default election timeout, in seconds.
const LEASE_TTL_MIN: i64 = 2;
/// The size of a compaction's steps. No client waits for them.
const COMPACTION_LEAVES: usize = 1024;
const COMPACTION_RECORDS: usize = 10_000;

/// The replicated state. It holds the key index and at most one batch of writes in memory.
pub struct State {
    applier: Applier,
    committer: Committer,
}

impl State {
    /// Opens a database, and finishes its pending compaction.
    pub fn load(options: backend::Options) -> Result<Self> {
        let (mut backend, committer) = backend::open(Arc::new(RealDisk), options)?;
        let position = backend.last_committed().position().clone();
        let restored = mvcc::Store::restore(backend.last_committed())?;

        let mut leases = lease::Leases::open(&backend, LEASE_TTL_MIN)?;
        for (key, id) in &restored.leases {
            // A key whose lease is missing does not stop the restore. The server warns of it later.
            let _ = leases.attach(*id, key);
        }

        let parts = Parts {
            store: restored.store,
            leases,
            auth: auth::Store::open(&mut backend)?,
            members: membership::Store::open(&backend)?,
            term: position.term,
            conf_state: position.conf_state,
            backend,
        };
        let settings = Settings {
            // Only entries about members depend on it, and those are left out.
            member: MemberId(0),
            quota: Quota::Unlimited,
            persist_checkpoints: false,
            learners_max: membership::LEARNERS_MAX,
        };

        let mut state = Self { applier: Applier::new(parts, settings)?, committer };
        if let Some(pending) = restored.compaction {
            state.compact(pending)?;
        }
        Ok(state)
    }

    /// The index of the last applied entry.
    pub fn index(&self) -> u64 {
        self.applier.index().get()
    }

    /// Everything applied so far.
    pub fn view(&self) -> View {
        self.applier.view()
    }

    /// Applies the next entry, which has passed [`without_foreign`]. Returns the revision after it.
    pub fn apply(&mut self, entry: &Entry) -> Result<i64> {
        let applied = self.applier.apply(entry, |_| Waiter::Absent)?;
        for effect in applied.effects {
            if let Effect::Compact(scheduled) = effect {
                self.compact(scheduled)?;
            }
        }

        if self.applier.is_commit_due() {
            self.commit()?;
        }
        Ok(applied.revision)
    }

    /// Writes everything applied so far to the database.
    pub fn commit(&mut self) -> Result<()> {
        self.committer.prepare(self.applier.freeze().expect("no commit is in progress"))?;
        self.applier.committed(self.committer.finish()?);
        Ok(())
    }

    /// Runs a compaction to its end, so that neither the index nor the file outgrows the member's.
    fn compact(&mut self, scheduled: ScheduledCompaction) -> Result<()> {
        while self.applier.compact_index(&scheduled, COMPACTION_LEAVES) == Slice::More {}

        let mut compaction = self.applier.begin_compaction(scheduled);
        self.commit()?;
        loop {
            check_interrupt()?;
            let step = compaction.step(&mut self.committer, COMPACTION_RECORDS)?;
            self.applier.committed(step.done);
            if !step.more {
                return Ok(());
            }
        }
    }
}

/// Empties an entry that is about the old members or the v2 store, which a restore leaves out.
pub fn without_foreign(entry: Entry, subject: Subject) -> Entry {
    match subject {
        Subject::Other => entry,
        _ => Entry { index: entry.index, term: entry.term, ..Entry::default() },
    }
}
