//! Restart: recovers a member from its WAL, snapshot and database (`docs/dev/formats/snapshot.md`,
//! `docs/dev/formats/wal.md`).
//!
//! `recover` opens the files, for a forced start too. `restart`, Go's `restartNode`, then builds
//! raft's storage from them.
//!
//! Invariants: the database's index lies within the raft log; the membership and configuration are
//! those of that index; the commit index covers it.

mod auth_index;
mod base_snapshot;
mod catch_up;
pub mod copied;
pub mod learner_entries;

pub use self::auth_index::auth_index;
pub(crate) use self::base_snapshot::BaseSnapshot;

use std::sync::Arc;

use apply::{Replayed, V2, snapshot_data};
use backend::schema::migration::plan;
use backend::{Backend, Committer};
use data_dir::state_file::StateFile;
use member_base::{ClusterState, Error};
use membership::{Cluster, Store as Members};
use proto::raftpb::{ConfState, HardState, Snapshot, SnapshotMetadata};
use proto::{version, walpb};
use raft::{MemoryStorage, Storage as _};
use types::{ClusterId, Index, MemberId, Term};
use wal::{Contents, EntryId, Wal};

use self::learner_entries::replay_applied;
use super::files::replay;
use super::{BootContext, Booted, decode_metadata};
use crate::bootstrap::BOOTSTRAP_TERM;
use crate::store_loader::StoreLoader;
use crate::{database, received};

/// The files of a member with a WAL, before raft's storage is built from them.
pub(super) struct Recovered {
    pub(super) cluster_id: ClusterId,
    pub(super) member_id: MemberId,
    /// The last entry that the database contains.
    pub(super) applied: Index,
    base: BaseSnapshot,

    /// The v2 store, the configuration and the membership as of `applied`.
    v2: V2,
    pub(super) conf_state: ConfState,
    pub(super) members: Members,

    /// The raft log after `base`.
    pub(super) contents: Contents,
    pub(super) wal: Wal,

    store_loader: StoreLoader,
    committer: Committer,
    pub(super) backend: Backend,
}

impl BootContext<'_> {
    /// Chooses the snapshot to start from, brings the database up to it, and reads the WAL.
    /// `has_database` is whether the database file existed before this start opened it, and
    /// `is_copy` whether the directory is a sole voter's copy.
    pub(super) async fn recover(
        &self,
        mut backend: Backend,
        mut committer: Committer,
        has_database: bool,
        is_copy: bool,
    ) -> Result<Recovered, Error> {
        check_schema(&backend)?;
        let disk = &self.env.disk;
        let paths = &self.options.paths;

        // A large store loads on other threads while the WAL is recovered.
        let mut store_loader = StoreLoader::start(&backend, disk, paths);

        let applied = backend.last_committed().position().index;
        let mut base = self.base_snapshot_of(&backend)?;
        // A snapshot that was taken during the copy has only its WAL record, and the WAL still has
        // the entries before it. A member with peers may have received it in place of those
        // entries.
        if is_copy && applied.get() < base.metadata.index && !self.options.force_new_cluster {
            let needs_file = true;
            base = self.base_snapshot(needs_file, applied)?;
        }

        // The WAL is opened at the snapshot, so the database must reach that index first.
        let mut has_replayed = false;
        while backend.last_committed().position().index.get() < base.metadata.index {
            let position = backend.last_committed().position();
            let applied = EntryId { index: position.index, term: position.term };
            let index = Index(base.metadata.index);
            let snapshot = EntryId { index, term: Term(base.metadata.term) };
            // Both branches need the database closed.
            drop((store_loader, backend, committer));

            if self.snapshots.database(index).is_ok() {
                // The member stopped after it had adopted a received snapshot, and before it had
                // installed the database that came with it.
                (backend, committer) = self.database_at_snapshot(index).await?;
            } else {
                Box::pin(self.catch_up(applied, snapshot)).await?;
                has_replayed = true;
                (backend, committer) = database::open(self.env, self.options).await?;
                // The entries may have changed the version, which decides on the usable snapshots.
                base = self.base_snapshot_of(&backend)?;
            }
            check_schema(&backend)?;
            store_loader = StoreLoader::start(&backend, disk, paths);
        }
        // The operator's consent holds for one replay.
        if has_replayed {
            paths.state_files(&**disk).remove(StateFile::ReplayWal)?;
        }

        if !has_database && base.metadata.index == 0 {
            tracing::warn!("the database is missing; rebuilding it from the WAL");
        }
        self.read_wal(backend, committer, store_loader, base)
    }

    fn database_missing(&self, applied: Index, snapshot: Index) -> Error {
        let database = self.options.paths.database();
        Error::DatabaseMissing { database, applied, snapshot, can_replay: false }
    }

    /// Replaces the closed database with the one received for the base snapshot at `index`.
    async fn database_at_snapshot(&self, index: Index) -> Result<(Backend, Committer), Error> {
        tracing::info!("Recovering from snapshot backend");
        received::install_database(&*self.env.disk, self.snapshots, &self.options.paths, index)?;
        let (backend, committer) = database::open(self.env, self.options).await?;
        let applied = backend.last_committed().position().index;
        if applied < index {
            return Err(self.database_missing(applied, index));
        }
        Ok((backend, committer))
    }

    /// Opens the WAL at `base`, like Go's `readWAL`, and recovers the membership.
    fn read_wal(
        &self,
        mut backend: Backend,
        committer: Committer,
        store_loader: StoreLoader,
        base: BaseSnapshot,
    ) -> Result<Recovered, Error> {
        let at = walpb::Snapshot {
            index: base.metadata.index,
            term: base.metadata.term,
            conf_state: None,
        };
        // If the WAL ends before the database's index, it has lost entries and must not open.
        let applied = backend.last_committed().position().index.max(Index(base.metadata.index));
        let options = wal::Options { needed: applied, ..self.wal_options() };
        let opened = Wal::recover(Arc::clone(&self.env.disk), &self.wal_dir(), &at, options)?;
        let (wal, contents, repaired) = opened;
        if let Some(repaired) = repaired {
            tracing::warn!(path = %repaired.file.display(), offset = repaired.offset,
                backup = %repaired.broken.display(), "repaired a torn write at the end of the WAL");
        }

        // Only a restore votes in the first term. Its keys are in no entry, so a missing database
        // cannot be rebuilt from such a WAL.
        if applied == Index(0) && contents.first_vote == Some(Term(BOOTSTRAP_TERM)) {
            let records = wal::valid_snapshot_entries(&*self.env.disk, &self.wal_dir())?;
            if let Some(restore) = records.iter().find(|record| record.term == BOOTSTRAP_TERM) {
                return Err(self.database_missing(applied, Index(restore.index)));
            }
        }

        let (cluster_id, member_id) = decode_metadata(&contents.metadata)?;
        let (members, conf_state, v2) = self.members(&mut backend, &base, &wal, applied)?;
        self.check_origin(members.cluster(), &base, member_id)?;
        self.discard_snapshots_after(applied.max(Index(contents.hard_state.commit)))?;

        Ok(Recovered {
            cluster_id,
            member_id,
            applied,
            base,
            v2,
            conf_state,
            members,
            contents,
            wal,
            store_loader,
            committer,
            backend,
        })
    }

    /// Builds raft's storage from the recovered files, like Go's `restartNode`.
    pub(super) fn restart(&self, recovered: Recovered) -> Result<Booted, Error> {
        let Recovered { cluster_id, member_id, applied, base, .. } = recovered;
        let Recovered { backend, committer, store_loader, mut wal, mut contents, .. } = recovered;
        let Recovered { members, conf_state, v2, .. } = recovered;

        // Without its entries the WAL counts as blank, so the first start is repeated.
        let is_new = self.options.cluster_state == ClusterState::New;
        if is_new && applied == Index(0) && is_torn_bootstrap(&contents) {
            contents.truncate(Index(0));
        }

        let hard_state = covering(contents.hard_state, applied);
        if hard_state != contents.hard_state {
            wal.append(Some(hard_state), &[])?;
            wal.flush(wal::Sync::Required)?;
        }

        let mut storage = MemoryStorage::bounded(self.options.limits.raft_log_bytes);
        let metadata = SnapshotMetadata { conf_state: conf_state.clone(), ..base.metadata.clone() };
        let snapshot = Snapshot { data: base.data.clone(), metadata };
        storage.apply_snapshot(snapshot).map_err(|error| Error::Raft(error.to_string()))?;
        fill(&mut storage, &contents);
        storage.set_hard_state(hard_state);
        let applied_term = storage.term(applied).map_err(|error| Error::Raft(error.to_string()))?;

        // A snapshot must follow a downgrade, and an upgrade that leaves v2 behind. A crash may
        // have prevented it.
        let after = Index(base.metadata.index).next()..applied.next();
        let version = members.cluster().version();
        let is_snapshot_due = replay::has_higher_version(version, &base.data, &wal, after.clone())?
            || replay::has_left_v2(version, &base.data, &wal, after)?;

        Ok(Booted {
            cluster_id,
            member_id,
            wal,
            storage,
            applied,
            applied_term,
            last_snapshot: Index(base.metadata.index),
            is_snapshot_due,
            backend,
            committer,
            store_loader,
            members,
            v2,
            conf_state,
            initial_members: Vec::new(),
            remotes: Vec::new(),
            joined: None,
        })
    }

    /// Recovers the membership, configuration and v2 store as of the database's index. Since etcd
    /// 3.6 the database is the source of truth for the first two. Otherwise it is the snapshot data
    /// plus the entries after it.
    fn members(
        &self,
        backend: &mut Backend,
        base: &BaseSnapshot,
        wal: &Wal,
        applied: Index,
    ) -> Result<(Members, ConfState, V2), Error> {
        let mut members = Members::open(backend)?;
        let after = Index(base.metadata.index).next()..applied.next();
        let learners_max = self.options.settings.learners_max;
        let now = self.env.clock.wall();

        if snapshot_data::is_authority(backend)? {
            let cluster = snapshot_data::cluster(&base.data, members.cluster())?;
            let mut state =
                Replayed::at(&base.data, cluster, base.metadata.conf_state.clone(), now);
            replay_applied(&mut state, wal, after, members.cluster(), learners_max)?;
            members.reset(backend, state.cluster);
            return Ok((members, state.conf_state, state.v2));
        }

        // The members come from the database, so the entries are replayed only for the v2 store.
        let conf_state = self.conf_state(backend, members.cluster(), base, wal)?;
        let cluster = snapshot_data::decode(&base.data).unwrap_or_default();
        let mut state = Replayed::at(&base.data, cluster, base.metadata.conf_state.clone(), now);
        // Without the file of a snapshot, the state that the entries start from is unknown.
        if base.metadata.index == 0 || !base.data.is_empty() {
            replay::v2_entries(&mut state, wal, after, learners_max)?;
        }
        Ok((members, conf_state, state.v2))
    }

    /// Recovers raft's configuration. The member rows may include removed members or list a learner
    /// as a voter; in that case the log decides, as it does on the other members.
    fn conf_state(
        &self,
        backend: &Backend,
        cluster: &Cluster,
        base: &BaseSnapshot,
        wal: &Wal,
    ) -> Result<ConfState, Error> {
        let position = backend.last_committed().position();
        if agree(cluster, &position.conf_state) {
            return Ok(position.conf_state.clone());
        }

        // A restored database keeps its original cluster's configuration until the first
        // configuration change.
        let is_known = |id: &u64| {
            let id = MemberId(*id);
            cluster.member(id).is_some() || cluster.is_removed(id)
        };
        let ConfState { voters, learners, .. } = &position.conf_state;
        let is_of_this_cluster = voters.iter().chain(learners).all(is_known);

        // Without a change since the snapshot, the snapshot's configuration is the current one.
        let after = Index(base.metadata.index).next()..position.index.next();
        let of_raft = if is_of_this_cluster && replay::has_changes(wal, after)? {
            &position.conf_state
        } else {
            &base.metadata.conf_state
        };
        Ok(if of_raft.voters.is_empty() { of_members(cluster) } else { of_raft.clone() })
    }

    /// Rejects a database that does not belong to this WAL, such as one from another cluster. A
    /// member of the snapshot appears in every later database, as a member or as removed.
    fn check_origin(
        &self,
        cluster: &Cluster,
        base: &BaseSnapshot,
        me: MemberId,
    ) -> Result<(), Error> {
        let of_snapshot = &base.metadata.conf_state;
        let was_member =
            of_snapshot.voters.contains(&me.get()) || of_snapshot.learners.contains(&me.get());
        if was_member && cluster.member(me).is_none() && !cluster.is_removed(me) {
            let database = self.options.paths.database();
            return Err(Error::ForeignDatabase { database, member: me });
        }
        Ok(())
    }
}

/// Whether the WAL holds only bootstrap entries and lacks the hard state from the same write. A
/// power loss tore that write, so nothing was promised. The entries are uncommitted and give raft
/// no voters, so no leader could ever be elected with them.
fn is_torn_bootstrap(contents: &Contents) -> bool {
    contents.hard_state == HardState::default()
        && contents.before.index == Index(0)
        && replay::initial_members(&contents.entries).len() == contents.entries.len()
}

/// Loads the entries after the snapshot into raft's storage: the terms of all of them, and the data
/// of those kept in memory.
fn fill(storage: &mut MemoryStorage, contents: &Contents) {
    let last_index = replay::last_index(contents);
    let left_out = contents.before.index.min(last_index);
    // The entries up to `left_out` did not fit into memory. Each run of one term ends before the
    // next run begins.
    let run_ends = contents.terms.iter().skip(1).map(|next_run| Index(next_run.index.get() - 1));
    for (run, last) in contents.terms.iter().zip(run_ends.chain([left_out])) {
        storage.leave_out(last.min(left_out), run.term);
    }

    let valid = contents.entries.partition_point(|entry| entry.index <= last_index.get());
    storage.append(&contents.entries[..valid]);
}

/// Raises the commit index to the applied index. Go etcd does not sync a change of the commit index
/// alone, so its database may be ahead of its WAL.
fn covering(state: HardState, applied: Index) -> HardState {
    HardState { commit: state.commit.max(applied.get()), ..state }
}

fn of_members(cluster: &Cluster) -> ConfState {
    let mut conf_state = ConfState::default();
    for member in cluster.members() {
        let ids = if member.is_learner { &mut conf_state.learners } else { &mut conf_state.voters };
        ids.push(member.id.get());
    }
    conf_state
}

fn agree(cluster: &Cluster, conf_state: &ConfState) -> bool {
    let sorted = |ids: &[u64]| {
        let mut ids = ids.to_vec();
        ids.sort_unstable();
        ids
    };
    let of_rows = of_members(cluster);
    sorted(&conf_state.voters) == of_rows.voters && sorted(&conf_state.learners) == of_rows.learners
}

/// Rejects a database with a newer schema, whose rows may have unknown meanings. A database without
/// a detectable version is from etcd 3.4, or has no commit yet.
fn check_schema(backend: &Backend) -> Result<(), Error> {
    match backend.schema_version()? {
        Ok(found) => Ok(plan(found, version::V3_7).map(drop)?),
        Err(_) => Ok(()),
    }
}
