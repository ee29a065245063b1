//! A forced start that also raises the revision.
//!
//! No raft entry describes the bump, so a new member or a backup that replayed the earlier entries
//! would reach another revision. These steps therefore precede the member's start, each durably:
//!
//! 1. Store the [`Takeover`].
//! 2. Commit the forced entries atomically, in a new WAL segment. Every later start finishes the
//!    takeover, whatever its flags.
//! 3. Apply all entries to the database.
//! 4. Take a raft snapshot, and remove the earlier segments.
//! 5. Copy the database if the bump is the default one, then raise the revision and mark it
//!    compacted. A crash before the next step repeats this one.
//! 6. Record the flags (`taken_over.rs`), and remove the [`Takeover`].
//!
//! Steps 1 and 2 are in `forced/mod.rs`. `assemble_once` calls `finish_takeover` for the others.
//!
//! Invariant: a bumped database never lies beside the earlier log, so Go etcd cannot fork it
//! either.

use apply::{Applier, Waiter};
use backend::schema::compact_revision;
use backend::{Backend, Bucket, Committer};
use bytes::Bytes;
use data_dir::state_file::StateFile;
use member_base::Error;
use proto::raftpb::{Snapshot, SnapshotMetadata};
use types::{Index, RecordKey, Revision};
use wal::Wal;

use super::{former_database, record_forced_start};
use crate::bootstrap::files::replay;
use crate::bootstrap::{BootContext, Booted};
use crate::database;
use crate::empty_start::is_first_start;
use crate::received::record_of;

/// The highest revision to bump to, as in a restore. It leaves room for 2^62 further writes.
const REVISION_MAX: i64 = 1 << 62;

/// An unfinished takeover, as in [`StateFile::Takeover`].
#[derive(Clone, Copy)]
pub(crate) struct Takeover {
    /// The index of the last forced entry.
    pub(super) index: Index,
    pub(super) amount: u64,
    /// The operator has not requested the bump, and may still need the history that it compacts.
    pub(super) keeps_database: bool,
}

impl BootContext<'_> {
    /// Refuses a takeover of a wrong or unmounted directory, which would serve an empty store.
    pub(crate) fn check_has_data_to_bump(&self) -> Result<(), Error> {
        let options = self.options;
        if options.is_takeover() && is_first_start(&*self.env.disk, &options.paths) {
            return Err(Error::NothingToBump { dir: self.wal_dir() });
        }
        Ok(())
    }

    /// Refuses an amount that is too large, before the takeover changes anything.
    pub(super) fn check_bump(&self, backend: &Backend) -> Result<(), Error> {
        let Some(amount @ 1..) = self.options.force_new_cluster_bump else { return Ok(()) };
        let revision = mvcc::Store::revision_of(backend.last_committed())?;
        if revision.saturating_add_unsigned(amount) > REVISION_MAX {
            return Err(Error::BumpTooLarge { amount, revision, max: REVISION_MAX });
        }
        Ok(())
    }

    pub(super) fn store_takeover(&self, takeover: Takeover) -> Result<(), Error> {
        let files = self.options.paths.state_files(&*self.env.disk);
        let numbers = [takeover.index.get(), takeover.amount, takeover.keeps_database.into()];
        Ok(files.write_numbers(StateFile::Takeover, &numbers)?)
    }

    /// The stored takeover, if its entries were the last to be committed. Otherwise it was
    /// interrupted before they were written, or another program has used the directory since, and
    /// its file is removed.
    pub(crate) fn unfinished_takeover(&self, wal: &Wal) -> Result<Option<Takeover>, Error> {
        let files = self.options.paths.state_files(&*self.env.disk);
        let Some([index, amount, keeps]) = files.numbers(StateFile::Takeover)? else {
            return Ok(None);
        };
        if wal.hard_state().commit == index {
            return Ok(Some(Takeover { index: Index(index), amount, keeps_database: keeps != 0 }));
        }
        tracing::warn!(index, "dropping an interrupted revision bump that does not match the WAL");
        files.remove(StateFile::Takeover)?;
        Ok(None)
    }

    /// Runs steps 3 to 6, and closes the member's files.
    pub(crate) fn finish_takeover(&self, booted: Booted, takeover: Takeover) -> Result<(), Error> {
        let Booted { member_id, mut wal, mut committer, .. } = booted;
        let store = (booted.backend, booted.store_loader);
        let at = (booted.applied_term, booted.conf_state);
        // The bump's compaction covers any that is unfinished, or that these entries schedule.
        let mut applier =
            database::load(self.options, member_id, store, (booted.members, booted.v2), at)?
                .applier;
        applier.set_wall_time(self.env.clock.wall());

        // The bump must follow every write of the log, so all entries are applied first.
        replay::each(&wal, booted.applied.next()..takeover.index.next(), |entry| {
            applier.apply(entry, |_| Waiter::Absent)?;
            if applier.is_full() { commit(&mut applier, &mut committer) } else { Ok(()) }
        })?;
        commit(&mut applier, &mut committer)?;

        // Steps 4 to 6 need a member that is alone. After a crash before step 2, Go etcd may have
        // followed the old cluster to the same index.
        let conf_state = applier.conf_state();
        if conf_state.voters == [member_id.get()] && conf_state.learners.is_empty() {
            if booted.last_snapshot < takeover.index {
                self.save_snapshot(&applier, &mut wal)?;
            }
            wal.release_to(takeover.index.next());
            let disk = &*self.env.disk;
            let dir = wal.dir();
            wal::purge(disk, dir, 1, drop)?;
            disk.sync_dir(dir).map_err(|source| Error::io("sync", dir, source))?;

            if takeover.keeps_database {
                former_database::keep(disk, &self.options.paths, takeover.index);
            }

            // The earlier log is durably gone, so no program can replay it onto the bumped
            // database.
            bump(applier, &mut committer, takeover.amount)?;
            record_forced_start(disk, self.options)?;
        }

        wal.close()?;
        Ok(self.options.paths.state_files(&*self.env.disk).remove(StateFile::Takeover)?)
    }

    fn save_snapshot(&self, applier: &Applier, wal: &mut Wal) -> Result<(), Error> {
        let metadata = SnapshotMetadata {
            conf_state: applier.conf_state().clone(),
            index: applier.index().get(),
            term: applier.view().term.get(),
        };
        let snapshot = Snapshot { data: applier.snapshot_data(), metadata };
        self.snapshots.save(&snapshot)?;
        wal.save_snapshot(&record_of(&snapshot.metadata))?;
        Ok(())
    }
}

/// Writes the rows of a bumped restore (`docs/dev/formats/schema.md`). They bypass the key index,
/// so the state must be loaded again.
fn bump(mut applier: Applier, committer: &mut Committer, amount: u64) -> Result<(), Error> {
    let latest = applier.view().read.revision();
    let bumped = latest.saturating_add_unsigned(amount).min(REVISION_MAX).max(latest + 1);

    let key = RecordKey { revision: Revision::new(bumped, 0), tombstone: false };
    let marker = compact_revision::encode(bumped).to_vec();
    applier.backend().put_record(key, Bytes::new());
    applier.backend().put(Bucket::Meta, compact_revision::SCHEDULED, marker);
    commit(&mut applier, committer)?;

    tracing::info!(
        "latest-revision" = latest,
        "bump-amount" = amount,
        "new-latest-revision" = bumped,
        "bumping latest revision"
    );
    Ok(())
}

pub(crate) fn commit(applier: &mut Applier, committer: &mut Committer) -> Result<(), Error> {
    committer.prepare(applier.freeze().expect("each commit finishes before the next"))?;
    applier.committed(committer.finish()?);
    Ok(())
}
