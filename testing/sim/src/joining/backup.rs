//! A joiner's access to the store. The restore code works on real files, so it runs in a temporary
//! directory of the host, whose files are then copied to the simulated disk.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use backup::Target;
use env::{Disk, OpenMode};
use join::{Backup, Holding};
use membership::{InitialCluster, Url};
use node::data_dir::Paths;
use offline::continuous::{Restore, newest};
use offline::error::{Result, failure};
use offline::restore::{Destination, NewCluster, Staging, publish};

use crate::backups::{Bucket, restore};
use crate::blocking::{self, Blocker};

/// The rest of a restored WAL segment is preallocated space.
const WAL_BYTES: u64 = 32 << 10;

type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The [`Backup`] of a simulated process.
#[derive(Clone)]
pub(super) struct SimBackup {
    pub(super) bucket: Arc<Bucket>,
    pub(super) disk: Arc<dyn Disk>,
    pub(super) name: String,
    pub(super) peer_urls: Vec<Url>,
}

impl Backup for SimBackup {
    fn examine(&self) -> Boxed<Holding> {
        let bucket = Arc::clone(&self.bucket);
        Box::pin(blocking::run(move |blocker| {
            let listed = newest::catalogs(&bucket.client(&blocker)).map_err(|it| it.to_string());
            let holding =
                match listed.and_then(|all| Ok(newest::choose(&all)?.map(newest::describe))) {
                    Ok(Some(point)) => Holding::Restorable { point, choices: String::new() },
                    Ok(None) => Holding::Nothing,
                    Err(reason) => Holding::Blocked(reason),
                };
            bucket.kernel.trace("all", format_args!("store: {holding:?}"));
            holding
        }))
    }

    fn build(&self, target: Paths, token: String) -> Boxed<Result<Vec<String>, String>> {
        let own = self.clone();
        Box::pin(blocking::run(move |blocker| {
            let built =
                own.restore(&blocker, &target, &token).map_err(|it| it.message().to_owned());
            own.bucket.kernel.trace(&own.name, format_args!("builds a restore: {built:?}"));
            built
        }))
    }
}

impl SimBackup {
    fn restore(&self, blocker: &Rc<Blocker>, target: &Paths, token: &str) -> Result<Vec<String>> {
        let store = self.bucket.client(blocker);
        let mut catalogs = newest::catalogs(&store)?;
        let chosen = newest::choose(&catalogs).map_err(failure)?.map(|it| it.timeline);
        catalogs.retain(|catalog| Some(catalog.timeline) == chosen);
        let source = restore::source(self.bucket.client(blocker));
        let mut restore = Restore::new(source, catalogs, Target::Newest)?;
        let dir = tempfile::tempdir()?;
        let [data, wal] = ["data", "wal"].map(|name| dir.path().join(name));
        let built = Destination::new(("data-dir", data), ("wal-dir", Some(wal)))?;
        let staging = Staging::create(&built)?;
        let (point, summary) = restore.stage(&staging.member)?;
        let initial = InitialCluster { urls: [(self.name.clone(), self.peer_urls.clone())].into() };
        let cluster = NewCluster::new(&self.name, &self.peer_urls, &initial, token)?;
        publish(
            staging,
            summary,
            &cluster,
            newest::reserve_revision(&store)?.abs_diff(point.revision),
        )?;
        self.copy(&built.data, &target.data, u64::MAX)?;
        self.copy(&built.wal, &target.wal, WAL_BYTES)?;
        Ok(restore.peer_urls)
    }

    /// Durably copies a tree to the simulated disk, with at most `bytes_max` of each file.
    fn copy(&self, from: &Path, to: &Path, bytes_max: u64) -> io::Result<()> {
        if from.is_file() {
            let mut content = Vec::new();
            File::open(from)?.take(bytes_max).read_to_end(&mut content)?;
            let file = self.disk.open(to, OpenMode::CreateNew)?;
            return file.write_at(&content, 0).and_then(|()| file.sync_all());
        }
        self.disk.create_dir_all(to)?;
        let names = fs::read_dir(from)?.map(|entry| Ok(entry?.file_name()));
        let mut names = names.collect::<io::Result<Vec<_>>>()?;
        names.sort();
        names.iter().try_for_each(|name| self.copy(&from.join(name), &to.join(name), bytes_max))?;
        // The directory and its parent may be new.
        to.ancestors().take(3).try_for_each(|dir| self.disk.sync_dir(dir))
    }
}
