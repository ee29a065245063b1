//! Replaces this member's database with one that arrived with a snapshot, and loads it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use apply::snapshot_data;
use backend::{Committer, Generation, Sizes};
use env::Disk;
use member_base::{Error, Options};
use membership::Store as Members;
use proto::raftpb::Snapshot;
use snap::Snapshots;
use startup::database::{self, Loaded};
use startup::received;
use startup::store_loader::StoreLoader;
use types::{Index, MemberId, Term};

/// Installs and loads a received database, which gets the given generation.
pub type InstallJob =
    Box<dyn FnOnce(Generation) -> Result<(Loaded, Committer), apply::Error> + Send>;

/// Installs databases that arrive with snapshots while the member runs.
#[derive(Clone)]
pub(crate) struct Installer {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) options: Options,
    pub(crate) snapshots: Snapshots,
    pub(crate) member: MemberId,
    pub(crate) sizes: Sizes,
    /// Set if a received database is corrupt. The next start repairs that.
    pub(crate) has_corrupt_file: Arc<AtomicBool>,
}

impl Installer {
    /// Builds the commit thread's job for a snapshot whose file is already saved.
    pub(crate) fn job(&self, snapshot: &Snapshot) -> InstallJob {
        let installer = self.clone();
        let snapshot = snapshot.clone();
        Box::new(move |generation| installer.install(&snapshot, generation))
    }

    fn install(
        &self,
        snapshot: &Snapshot,
        generation: Generation,
    ) -> Result<(Loaded, Committer), apply::Error> {
        env::fail_point!("applyBeforeOpenSnapshot");
        let index = Index(snapshot.metadata.index);
        let wrong = |reason: String| apply::Error::Entry { index, reason };

        let installed =
            received::install_database(&*self.disk, &self.snapshots, &self.options.paths, index);
        if installed.as_ref().is_err_and(Error::is_corruption) {
            self.has_corrupt_file.store(true, Ordering::Relaxed);
        }
        installed.map_err(|error| wrong(format!("install the snapshot's database: {error}")))?;

        let config = backend::Options {
            generation,
            sizes: self.sizes.clone(),
            ..database::backend_options(&self.options)
        };
        let (mut backend, committer) = backend::open(Arc::clone(&self.disk), config)?;
        let found = backend.last_committed().position().index;
        if found != index {
            return Err(wrong(format!("the snapshot's database has entries up to {found}")));
        }
        release_databases(&self.snapshots, index);
        env::fail_point!("applyAfterOpenSnapshot");

        let store_loader = StoreLoader::start(&backend, &self.disk, &self.options.paths);
        let mut members = Members::open(&backend)?;
        if snapshot_data::is_authority(&backend)? {
            let cluster = snapshot_data::cluster(&snapshot.data, members.cluster());
            let cluster = cluster.map_err(|error| wrong(format!("the members: {error}")))?;
            members.reset(&mut backend, cluster);
        }

        let at = (Term(snapshot.metadata.term), snapshot.metadata.conf_state.clone());
        let v2 = snapshot_data::v2(&snapshot.data, members.cluster());
        let store = (backend, store_loader);
        let loaded = database::load(&self.options, self.member, store, (members, v2), at)?;
        tracing::info!(index = index.get(), "installed the database of a snapshot");
        Ok((loaded, committer))
    }
}

/// Removes the databases received before `index`. After a failure, the next snapshot tries again.
pub(crate) fn release_databases(snapshots: &Snapshots, index: Index) {
    if let Err(error) = snapshots.release_databases(index) {
        tracing::warn!(%error, "failed to remove an obsolete received database");
    }
}
