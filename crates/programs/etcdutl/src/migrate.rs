//! `migrate`: changes the storage version of a stopped member (`docs/dev/formats/schema.md`).
//!
//! The change is one transaction of the database, so a crash leaves the old version or the new.

use backend::Bucket;
use backend::schema::migration::{self, Step};
use backend::schema::{cluster, storage_version, term};
use bolt::{Checksums, Writer};
use bytes::Bytes;
use cli::failure::Failure;
use cli::{Arguments, Flag, Spec, flags};
use data_dir::MemberDir;
use env::RealDisk;
use go_format::quote;
use go_format::strconv::parse_int;
use offline::error::{Result, failure};
use offline::lock;
use offline::member_dir::OfflineMember as _;
use proto::etcdserverpb::InternalRaftRequest;
use proto::raftpb::{Entry, EntryType};
use proto::version::{V3_5, V3_6, Version};
use std::path::Path;

use crate::flags::{DATA_DIR, TIMEOUT, member_dir};
use crate::v2;

pub const TARGET_VERSION: Flag<String> =
    Flag::new("target-version", "storage version as X.Y, at least 3.5 (required)");
const FORCE: Flag<bool> =
    Flag::new("force", "set the version even if the migration is refused (unsafe)");

const META: &[u8] = Bucket::Meta.as_bytes();

const V2_WARNING: &str = "this member has v2 data; it is still there, but Go etcd 3.6 refuses to \
                          start with it and Go etcd 3.7 drops it";

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "migrate",
        summary: "Changes the storage version of a stopped member",
        flags: flags![DATA_DIR, TARGET_VERSION, FORCE],
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let target = parse_target(&arguments.get(TARGET_VERSION)).map_err(Failure::arguments)?;
    let member = member_dir(arguments)?;
    let timeout = arguments.get(TIMEOUT);
    let path = member.database();
    let checksums = member.prepare_for_writing(timeout)?.map_or(Checksums::Off, Checksums::At);
    let options = bolt::Options { checksums, ..bolt::Options::default() };

    member.keeping_access(|| {
        let (mut writer, _) =
            lock::open_when_free(&path, timeout, || Ok(bolt::open(&RealDisk, &path, &options)?))?;
        migrate(&member, &mut writer, target, arguments.get(FORCE))
    })
}

fn parse_target(text: &str) -> Result<Version, String> {
    let [major, minor] = text.split('.').collect::<Vec<_>>()[..] else {
        return Err(format!("wrong target version format, expected \"X.Y\", got {}", quote(text)));
    };

    let number = |part| {
        let number = parse_int(part, 10).and_then(|number| {
            u64::try_from(number).map_err(|_| format!("{} is negative", quote(part)))
        });
        number.map_err(|cause| format!("failed to parse target version: {cause}"))
    };

    let target = Version::new(number(major)?, number(minor)?, 0);
    if target < V3_5 {
        return Err(format!("target version \"{}\" not supported. Minimal \"3.5\"", short(target)));
    }
    Ok(target)
}

fn short(version: Version) -> String {
    format!("{}.{}", version.major, version.minor)
}

fn migrate(member: &MemberDir, writer: &mut Writer, target: Version, force: bool) -> Result<()> {
    // This reads every page in use, and so checks it against its checksum.
    writer.find_free_pages()?;

    let term = writer.get(META, term::KEY)?.map(|row| term::decode(&row)).transpose()?;
    let stored = writer.get(META, storage_version::KEY)?;
    let current = migration::detect(stored.as_deref(), term.unwrap_or_default())
        .map_err(|error| failure(format!("{}: {error}", member.database().display())))?;
    if current == target {
        tracing::info!("storage-version" = short(current), "storage version up-to-date");
        return Ok(());
    }

    match migration::migrate(current, target, minimal_wal_version(&member.wal())?) {
        Ok(steps) => {
            // Only the last version is stored, so that the change is one transaction.
            store(writer, Step { target }.storage_version())?;
            for step in steps {
                tracing::info!("new-storage-version" = %step.target, "updated storage version");
            }
        }
        Err(error) if force => {
            tracing::info!(%error, "normal migrate failed, trying with force");
            if target >= V3_6 {
                store(writer, Some(storage_version::encode(target)))?;
                tracing::warn!("storage-version" = short(target), "forcefully set storage version");
            } else {
                store(writer, None)?;
                tracing::warn!("forcefully cleared storage version");
            }
        }
        Err(error) => return Err(error.into()),
    }

    if target >= V3_6 {
        v2::check::warn_of_data(member, V2_WARNING);
    }
    warn_of_cluster_version(writer, target)
}

/// Commits the row of the storage version, or its removal.
fn store(writer: &mut Writer, row: Option<Vec<u8>>) -> Result<()> {
    let key = Bytes::from_static(storage_version::KEY);
    match row {
        Some(row) => writer.put(META, key, row.into())?,
        None => writer.delete(META, key)?,
    }
    writer.commit()?;
    Ok(())
}

fn warn_of_cluster_version(writer: &Writer, target: Version) -> Result<()> {
    let row = writer.get(Bucket::Cluster.as_bytes(), cluster::VERSION)?;
    let version = row.and_then(|row| std::str::from_utf8(&row).ok()?.parse::<Version>().ok());
    if let Some(version) = version.filter(|version| version.without_patch() > target) {
        tracing::warn!(
            "cluster-version" = %version,
            "the cluster version is still above the target; an older server refuses this \
             directory until `etcdctl downgrade` has lowered it"
        );
    }
    Ok(())
}

/// The lowest version that can read the entries after the WAL's last snapshot; `None` if 3.5 can.
fn minimal_wal_version(dir: &Path) -> Result<Option<Version>> {
    let unreadable = |error| failure(format!("failed to read wal: {error}"));
    let snapshot = wal::valid_snapshot_entries(&RealDisk, dir).map_err(unreadable)?.pop();
    let contents =
        wal::read_only(&RealDisk, dir, &snapshot.unwrap_or_default()).map_err(unreadable)?;
    Ok(contents.entries.iter().filter_map(minimal_version).max())
}

/// The only request that is newer than 3.5 is the one with which etcd tests downgrades.
fn minimal_version(entry: &Entry) -> Option<Version> {
    if entry.entry_type != EntryType::Normal {
        return None;
    }
    let request: InternalRaftRequest = proto::decode(entry.data.clone()).ok()?;
    let named = request.downgrade_version_test?.ver.parse().unwrap_or(V3_6);
    Some(named.max(V3_6))
}
