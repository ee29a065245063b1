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
use member_base::Error;
use membership::Store as Members;
use proto::raftpb::Entry;
use wal::{CommittedReader, EntryId};

use super::of_members;
use crate::bootstrap::BootContext;
use crate::bootstrap::files::{stored_members, wal_fit};
use crate::bootstrap::forced::commit;
use crate::database;
use crate::store_loader::StoreLoader;

impl BootContext<'_> {
    /// Applies the entries after `applied`, through `snapshot`, to the closed database. Fails and
    /// changes nothing unless they are known to continue it, and the operator has consented.
    pub(super) async fn catch_up(&self, applied: EntryId, snapshot: EntryId) -> Result<(), Error> {
        let Some(me) = stored_members::sole_voter_at_end_of_log(self.env, self.options).await
        else {
            return Err(self.database_missing(applied.index, snapshot.index));
        };
        let can_replay =
            wal_fit::can_replay(&self.env.disk, &self.options.paths, applied, snapshot)?;
        let files = self.options.paths.state_files(&*self.env.disk);
        if !can_replay || !files.has(StateFile::ReplayWal)? {
            return Err(Error::DatabaseMissing {
                database: self.options.paths.database(),
                applied: applied.index,
                snapshot: snapshot.index,
                can_replay,
            });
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
        let mut reader = CommittedReader::new(Arc::clone(&self.env.disk), self.wal_dir());
        reader.read(applied.index.next(), snapshot, &mut |entry| {
            outcome = apply(&entry);
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        outcome?;
        commit(&mut applier, &mut committer)
    }
}
