//! Restored data directories. The restore code works on real files, so it runs in a temporary
//! directory of the host, whose files are then copied to the simulated disk.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use backup::Target;
use data_dir::MemberDir;
use data_dir::Paths;
use env::{Disk, OpenMode, RealDisk};
use offline::continuous::Restore;
use offline::database::Database;
use offline::error::{Result, failure};
use offline::origin::Origin;
use offline::restore::{
    Destination, NewCluster, Staging, copy_verified, fingerprint, publish, wal_tail,
};
use simenv::SimDisk;

use super::Bucket;
use super::restore::source;
use crate::machine::Machine;

/// The rest of a restored WAL segment is preallocated space.
const WAL_BYTES: u64 = 32 << 10;

/// Runs `restore`, and durably copies its result to `target`.
pub(crate) fn build<T>(
    disk: &dyn Disk,
    target: &Paths,
    restore: impl FnOnce(&Destination) -> Result<T>,
) -> Result<T> {
    let dir = tempfile::tempdir()?;
    let [data, wal] = ["data", "wal"].map(|name| dir.path().join(name));
    let built = Destination::new(("data-dir", data), ("wal-dir", Some(wal)))?;
    let result = restore(&built)?;
    copy(disk, &built.data, &target.data, u64::MAX)?;
    copy(disk, &built.wal, &target.wal, WAL_BYTES)?;
    Ok(result)
}

/// `etcdutl snapshot restore URL`, to the newest point of `timeline`. Without `bump`, it uses the default.
pub(crate) fn from_backup(
    bucket: &Arc<Bucket>,
    timeline: Option<&str>,
    cluster: &NewCluster,
    bump: Option<u64>,
    to: &Destination,
) -> Result<()> {
    let (source, staging) = (source(bucket.reader()), Staging::create(to)?);
    let catalogs = source.catalogs(timeline)?;
    let mut restore = Restore::new(source, catalogs, Target::Newest)?;
    let (point, summary) = restore.stage(&staging.member, bucket.now_ms())?;
    if let Some(bump) = bump {
        return publish(staging, summary, cluster, bump);
    }

    let bump = restore.default_bump(point)?;
    let cluster = cluster.with_data(fingerprint(&staging.member, bump)?);
    publish(staging, summary, &cluster, bump)
}

/// Runs the restore command that a waiting member has logged. Takes the last timeline if the command
/// leaves that choice open.
pub(crate) fn run_printed(bucket: &Arc<Bucket>, machine: &Machine, log: &str) -> Result<()> {
    let command =
        log.split_once("etcdutl snapshot restore ").ok_or_else(|| failure("no command"))?.1;
    let flag = |name: &str| {
        let value = command.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        value.ok_or_else(|| failure(format!("no {name} in {command}")))
    };
    if let Some(file) = machine.disk.files().iter().find(|it| is_in_the_way(machine, it)) {
        return Err(failure(format!("data-dir not empty: {}", file.display())));
    }
    let urls = [flag("--initial-advertise-peer-urls")?.parse().map_err(failure)?];
    let initial = flag("--initial-cluster")?.parse().map_err(failure)?;
    let token = format!("restored-{}", bucket.now_ms());
    let cluster = NewCluster::new(flag("--name")?, &urls, &initial, &token)?;
    let last = bucket.catalogs().into_iter().rfind(|it| it.plan(Target::Newest).is_some());
    let last = last.map(|catalog| catalog.timeline.to_string());
    let timeline = flag("--timeline").ok().or(last.as_deref());
    machine.disk.begin_at(bucket.kernel.now());
    let paths = Paths::new(Path::new(flag("--data-dir")?), None);
    build(&machine.disk, &paths, |to| from_backup(bucket, timeline, &cluster, None, to))
}

fn is_in_the_way(machine: &Machine, file: &Path) -> bool {
    file.starts_with(machine.options.paths.data.join("member")) && !file.ends_with("join")
}

/// The restore that `etcdutl recover plan` prints: of a stopped member's database, with its WAL.
pub(crate) fn from_survivor(
    disk: &SimDisk,
    paths: &Paths,
    cluster: &NewCluster,
    bump: u64,
    to: &Destination,
) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let member = MemberDir(dir.path().join("member"));
    for (from, to) in [(&paths.snap, member.snap()), (&paths.wal, member.wal())] {
        fs::create_dir_all(&to)?;
        for entry in disk.list(from)?.into_iter().filter(|entry| !entry.is_dir) {
            let path = from.join(&entry.name);
            fs::write(to.join(&entry.name), disk.written(&path).unwrap_or_default())?;
            let len = disk.open(&path, OpenMode::Read)?.len()?;
            File::options().write(true).open(to.join(&entry.name))?.set_len(len)?;
        }
    }
    let (source, staging) =
        (Database::open(&member.database(), Duration::ZERO)?, Staging::create(to)?);
    let summary = copy_verified(&source, &staging.member, false)?;
    let missing = wal_tail::missing(&member, &source, summary.revision);
    let recovered = wal_tail::recover(&member, &missing, &staging.member)?;
    Origin::of_database(&source.state).store(&RealDisk, &staging.member.0)?;
    publish(staging, recovered.unwrap_or(summary), cluster, bump)
}

/// Durably copies a tree to the simulated disk, with at most `bytes_max` of each file.
fn copy(disk: &dyn Disk, from: &Path, to: &Path, bytes_max: u64) -> io::Result<()> {
    if from.is_file() {
        let mut content = Vec::new();
        File::open(from)?.take(bytes_max).read_to_end(&mut content)?;
        let file = disk.open(to, OpenMode::CreateNew)?;
        return file.write_at(&content, 0).and_then(|()| file.sync_all());
    }
    disk.create_dir_all(to)?;
    let names = fs::read_dir(from)?.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.sort();
    names.iter().try_for_each(|name| copy(disk, &from.join(name), &to.join(name), bytes_max))?;
    // The directory and its parent may be new.
    to.ancestors().take(3).try_for_each(|dir| disk.sync_dir(dir))
}
