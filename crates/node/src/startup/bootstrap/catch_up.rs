//! Brings a sole voter's outdated database up to its newest snapshot, from the entries in the WAL.
//! A member with other voters fetches their database instead.
//!
//! This needs the operator's consent, because an old database may have been put there to undo those
//! entries. Without it the start fails, as Go's does.
//!
//! Invariant: each commit leaves an earlier state of the raft log, so a start after a crash goes on
//! from there.

use std::ops::ControlFlow;
use std::sync::Arc;

use apply::{V2, Waiter};
use data_dir::state_file::StateFile;
use membership::Store as Members;
use proto::raftpb::Entry;
use types::MemberId;
use wal::{CommittedReader, EntryId};

use super::restart::of_members;
use super::takeover::commit;
use super::{BootContext, stored_members};
use crate::database;
use crate::error::Error;
use crate::pipeline::raft::BOOTSTRAP_TERM;
use crate::store_loader::StoreLoader;

impl BootContext<'_> {
    /// Applies the entries after `applied`, through `snapshot`, to the closed database. Fails and
    /// changes nothing unless they are known to continue it, and the operator has consented.
    pub(super) async fn catch_up(&self, applied: EntryId, snapshot: EntryId) -> Result<(), Error> {
        let refusal = |can_replay| Error::DatabaseMissing {
            database: self.options.paths.database(),
            applied: applied.index,
            snapshot: snapshot.index,
            can_replay,
        };
        // Every restored database is in the first term, whichever log it belongs to.
        if applied.term.get() <= BOOTSTRAP_TERM {
            return Err(refusal(false));
        }
        let Some(me) = self.sole_voter().await else { return Err(refusal(false)) };
        if !self.has_all_entries(applied, snapshot)? {
            return Err(refusal(false));
        }
        if !self.options.paths.state_files(&*self.env.disk).has(StateFile::ReplayWal)? {
            return Err(refusal(true));
        }
        tracing::warn!(
            "applied-index" = applied.index.get(),
            "snapshot-index" = snapshot.index.get(),
            "the database is older than the last snapshot; applying the missing entries from the WAL"
        );

        let (backend, mut committer) = database::open(self.env, self.options).await?;
        let members = Members::open(&backend)?;
        let at = (applied.term, of_members(members.cluster()));
        let store_loader = StoreLoader::start(&backend, &self.env.disk, &self.options.paths);
        // The restart takes the v2 store from the snapshot, and resumes the last compaction.
        let state = (members, V2::default());
        let mut applier =
            database::load(self.options, me, (backend, store_loader), state, at)?.applier;
        applier.set_wall_time(self.env.clock.wall());

        let mut apply = |entry: &Entry| {
            applier.apply(entry, |_| Waiter::Absent)?;
            if applier.is_full() { commit(&mut applier, &mut committer) } else { Ok(()) }
        };
        let mut outcome = Ok(());
        self.wal_reader().read(applied.index.next(), snapshot, &mut |entry| {
            outcome = apply(&entry);
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        outcome?;
        commit(&mut applier, &mut committer)
    }

    /// This member's ID, if it is the only voter at the end of the raft log or is forced to be.
    async fn sole_voter(&self) -> Option<MemberId> {
        let stored = stored_members::read(self.env, self.options).await?;
        let me = stored.cluster.member(stored.member_id)?.id;
        let is_sole = of_members(&stored.cluster).voters == [me.get()];
        (is_sole || self.options.force_new_cluster).then_some(me)
    }

    /// Whether the WAL has both entries and all between them. Requiring `applied` itself also rules
    /// out a database from before a takeover, whose revision bump is in no entry.
    fn has_all_entries(&self, applied: EntryId, snapshot: EntryId) -> Result<bool, Error> {
        let mut first_term = None;
        let read = self.wal_reader().read(applied.index, snapshot, &mut |entry| {
            first_term.get_or_insert(entry.term);
            ControlFlow::Continue(())
        });
        match read {
            Ok(()) => Ok(first_term == Some(applied.term.get())),
            Err(wal::Error::Compacted { .. }) => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    fn wal_reader(&self) -> CommittedReader {
        CommittedReader::new(Arc::clone(&self.env.disk), self.wal_dir())
    }
}
