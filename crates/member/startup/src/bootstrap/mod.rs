//! Start-up, from the data directory to a recovered raft log, database and membership.
//!
//! [`boot`] opens the database and chooses one of Go 3.5's three start modes:
//!
//! | WAL | flags | module | Go |
//! |---|---|---|---|
//! | missing or blank | `--initial-cluster-state` | `first_start` | `startNode` |
//! | present | | `restart` | `restartNode` |
//! | present | `--force-new-cluster` | `forced` | `restartAsStandaloneNode` |
//!
//! `files` reads and judges the files for all three, and `checks` rejects a cluster that this
//! member cannot run in.

mod checks;
mod files;
mod first_start;
mod forced;
mod restart;

pub use self::checks::check_not_lost;
pub use self::files::leftovers::discard_leftovers;
pub use self::files::remedy::Remedy;
pub use self::files::remedy::log_remedy;
pub(super) use self::files::replay::committed_removals;
pub use self::files::restored::check_restored_wal;
pub use self::files::wal_fit::{WalFit, wal_fit};
pub(super) use self::first_start::check_database_is_unused;
pub use self::forced::check_no_running_quorum;
pub use self::forced::has_stale_takeover_flags;
pub(crate) use self::restart::BaseSnapshot;
pub use self::restart::{auth_index, copied, learner_entries};

use std::path::PathBuf;
use std::sync::Arc;

use apply::V2;
use backend::index_file::IndexFile;
use backend::{Backend, Committer, Sizes};
use bytes::Bytes;
use member_base::{ClusterState, Env, Error, Options};
use membership::{Member, Store as Members};
use prost::Message;
use proto::etcdserverpb::Metadata;
use proto::raftpb::{ConfState, HardState};
use proto::version::Version;
use raft::{MemoryStorage, Peer, Storage as _};
use snap::Snapshots;
use types::{ClusterId, Index, MemberId, Term};
use wal::Wal;

use crate::database;
use crate::store_loader::StoreLoader;

/// The term of the entries that bootstrap a new cluster.
pub const BOOTSTRAP_TERM: u64 = 1;

/// The opened storage and recovered state of a member that is ready to run.
pub struct Booted {
    /// From the WAL's metadata, the flags or the peers.
    pub cluster_id: ClusterId,
    /// From the same source as `cluster_id`.
    pub member_id: MemberId,
    /// Open for appends.
    pub wal: Wal,
    /// The raft log as recovered from the WAL.
    pub storage: MemoryStorage,
    /// The last entry that the database contains.
    pub applied: Index,
    /// The term of the entry at `applied`.
    pub applied_term: Term,
    /// The index of the raft snapshot from which the log starts.
    pub last_snapshot: Index,
    /// The cluster version changed after `last_snapshot`, and the snapshot that must follow is
    /// missing.
    pub is_snapshot_due: bool,
    /// The database as of `applied`.
    pub backend: Backend,
    /// The writer of the database's file.
    pub committer: Committer,
    /// May already be loading the key index.
    pub store_loader: StoreLoader,
    /// The members as of `applied`.
    pub members: Members,
    /// The v2 store as of `applied`.
    pub v2: V2,
    /// Raft's view of `members`.
    pub conf_state: ConfState,
    /// The initial members of a new cluster. Empty after a restart or a join.
    pub initial_members: Vec<Peer>,
    /// The other members of a cluster that was just joined.
    pub remotes: Vec<Member>,
    /// The version of a cluster that was just joined.
    pub joined: Option<Version>,
}

impl Booted {
    /// Whether this member is the only voter.
    pub fn is_sole_voter(&self) -> bool {
        self.initial_members.len() == 1 || self.conf_state.voters == [self.member_id.get()]
    }

    /// Whether the WAL never held an entry or a vote, so the member has made no promises. A joining
    /// member may have stored a term in which it did not vote.
    pub(crate) fn is_blank(&self, cluster: ClusterState) -> bool {
        let state = self.storage.initial_state().0;
        let is_silent = cluster == ClusterState::Existing && state.vote == 0;
        self.applied == Index(0)
            && self.storage.last_index() == Index(0)
            && (is_silent || state == HardState::default())
    }
}

/// Opens the database and the WAL in the start mode that applies, and checks the cluster.
pub async fn boot(env: &Env, options: &Options, snapshots: &Snapshots) -> Result<Booted, Error> {
    let mut options = options.clone();
    let booted = loop {
        let context = BootContext { env, options: &options, snapshots };
        let booted = Box::pin(context.boot()).await?;
        checks::check_cluster(env, &options, &booted).await?;

        // A takeover is a forced start with a revision bump. It rewrites the files, so a second
        // round opens them again, as a plain restart.
        let Some(takeover) = context.unfinished_takeover(&booted.wal)? else { break booted };
        context.finish_takeover(booted, takeover)?;
        options.force_new_cluster = false;
    };

    // A takeover has recorded itself. No member can be added before this point.
    forced::record_forced_start(&*env.disk, &options)?;
    Ok(booted)
}

/// The inputs shared by all start-up paths.
pub(crate) struct BootContext<'a> {
    pub(crate) env: &'a Env,
    pub(crate) options: &'a Options,
    pub(crate) snapshots: &'a Snapshots,
}

impl BootContext<'_> {
    /// Removes the temporary files of an earlier run, which may fill the disk.
    pub(crate) fn remove_temporary_files(&self) {
        if database::is_in_use(&*self.env.disk, self.options) {
            return;
        }
        // The directory may not exist yet.
        let _ = self.snapshots.clean();
        IndexFile::new(Arc::clone(&self.env.disk), self.options.paths.index(), Sizes::default())
            .remove_draft();
    }

    /// Opens or creates the database, and then the WAL in the start mode that applies.
    pub(crate) async fn boot(&self) -> Result<Booted, Error> {
        let disk = &*self.env.disk;
        let paths = &self.options.paths;

        self.remove_temporary_files();
        self.check_has_data_to_bump()?;
        data_dir::create(disk, paths)?;

        // Side files that do not describe this database must go before it is opened.
        let has_wal = wal::exists(disk, &paths.wal)?;
        if has_wal {
            data_dir::check_log(disk, paths)?;
            database::discard_outdated_checksums(disk, self.options)?;
        }
        let is_copy = has_wal && copied::is_sole_voters_copy(disk, self.options);
        let is_live_copy = if is_copy { copied::discard_newer_files(disk, paths)? } else { false };

        // Go's `openBackend`. Opening creates a missing database, so look for it first.
        let has_database = disk
            .exists(&paths.database())
            .map_err(|source| Error::io("look for", &paths.database(), source))?;
        let (backend, committer) = database::open(self.env, self.options).await?;
        self.snapshots.clean()?;

        if !has_wal {
            data_dir::sync_names(disk, paths)?;
            // Go's `startNode`.
            return self.first_start(backend, committer).await;
        }

        let recovered = self.recover(backend, committer, has_database, is_copy).await?;
        let booted = if self.options.force_new_cluster {
            // Go's `restartAsStandaloneNode`.
            self.force_new_cluster(recovered)?
        } else {
            // Go's `restartNode`. The first start after a restore is a restart too.
            self.restart(recovered)?
        };

        if is_live_copy {
            copied::warn_of_missing_writes(booted.storage.last_index());
        }

        // A blank WAL is what an interrupted first start leaves.
        if booted.is_blank(self.options.cluster_state) {
            self.repeat_first_start(booted).await
        } else {
            Ok(booted)
        }
    }

    pub(crate) fn wal_options(&self) -> wal::Options {
        let mut options = wal::Options::new(Arc::clone(&self.env.clock));
        options.segment_bytes = self.options.segment_bytes;
        options.marking = wal::Marking::On;
        // Load no more entries than raft keeps in memory.
        options.entries_bytes_max = self.options.limits.raft_log_bytes;
        if self.options.unsafe_no_fsync {
            options.durability = wal::Durability::UnsafeNoSync;
        }
        options
    }

    pub(crate) fn wal_dir(&self) -> PathBuf {
        self.options.paths.wal.clone()
    }

    /// Removes snapshots beyond the commit index, which were received but never adopted. The log
    /// may continue with a different history. A stale database could then be mistaken for a later
    /// one with the same index, and a purge could keep a stale snapshot file instead of one that a
    /// restart needs.
    fn discard_snapshots_after(&self, commit: Index) -> Result<(), Error> {
        for path in self.snapshots.discard_after(commit)? {
            tracing::info!(path = %path.display(), "removed a snapshot that was never adopted");
        }
        Ok(())
    }
}

/// Encodes the metadata record that starts each WAL segment.
pub(crate) fn encode_metadata((cluster, member): (ClusterId, MemberId)) -> Vec<u8> {
    Metadata { node_id: Some(member.get()), cluster_id: Some(cluster.get()) }.encode_to_vec()
}

/// Decodes the cluster and member IDs from a WAL metadata record.
pub(crate) fn decode_metadata(metadata: &Bytes) -> Result<(ClusterId, MemberId), Error> {
    let metadata: Metadata =
        proto::decode(metadata.clone()).map_err(|error| Error::Metadata(error.to_string()))?;
    let (Some(node), Some(cluster)) = (metadata.node_id, metadata.cluster_id) else {
        return Err(Error::Metadata("it lacks the member ID or the cluster ID".to_owned()));
    };
    Ok((ClusterId(cluster), MemberId(node)))
}
