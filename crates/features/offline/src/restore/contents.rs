//! The restored database: a copy of the backup, with the members and raft position of the new
//! cluster. Its rows equal those that Go writes, so members restored by either tool hash alike. Only
//! a cluster of one member, which has no peer to differ from, loses the old alarms and downgrade.

use backend::Bucket;
use backend::schema::{cluster, compact_revision, consistent_index, member, term};
use bolt::{Checksums, Writer};
use bytes::Bytes;
use data_dir::MemberDir;
use env::RealDisk;
use membership::Member;
use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use types::{RecordKey, Revision};

use super::cluster::{NewCluster, TERM};
use crate::database::{Database, Summary};
use crate::error::{IoContext as _, Result, failure};
use crate::member_dir::OfflineMember as _;
use crate::progress::Progress;

const SAME_IDS_WARNING: &str = "this restore reuses an ID of the old cluster with a lower raft term, \
    which a running Patroni may refuse; restart such clients, or restore all members with one new \
    --initial-cluster-token";

/// The bytes to copy between updates of the progress bar.
const CHUNK_BYTES: u64 = 16 << 20;
/// The highest revision to bump to. It leaves room for 2^62 further writes.
const REVISION_MAX: i64 = 1 << 62;

/// Copies the backup's database into `member`, and verifies the backup meanwhile.
pub fn copy_verified(
    source: &Database,
    member: &MemberDir,
    checks_digest: bool,
) -> Result<Summary> {
    std::thread::scope(|scope| {
        let verified = scope.spawn(|| {
            if checks_digest {
                source.verify(Progress::hidden(), |_, _| {})
            } else {
                source.verify_contents(Progress::hidden(), |_, _| {})
            }
        });
        let copied = copy(source, &member.database());
        let summary = verified.join().expect("verification does not panic")?;
        copied.map(|()| summary)
    })
}

/// Checks the copy of a member's database against that member's page checksums, if it has any.
pub fn verify_pages(source: &MemberDir, copy: &MemberDir) -> Result<()> {
    if !source.copy_checksums(&source.wal(), copy)? {
        return Ok(());
    }
    // This reads every page in use, and so checks it against its checksum.
    open_copy(copy).and_then(|mut writer| Ok(writer.find_free_pages()?)).map_err(|error| {
        failure(format!(
            "{} does not match its page checksums: {}; to use it anyway, copy it out of the data \
             directory and restore the copy",
            source.database().display(),
            error.message()
        ))
    })
}

/// Copies the pages up to the high-water mark, which leaves out the digest.
fn copy(source: &Database, path: &Path) -> Result<()> {
    let size = source.state.size();
    let mut progress = Progress::new(size);
    let created = File::options().write(true).create_new(true).mode(0o600).open(path);
    let mut file = created.context("create", path)?;

    let action = format!("copy {} to", source.path.display());
    let mut done = 0;
    while done < size {
        let mut chunk = (&source.file).take(CHUNK_BYTES.min(size - done));
        match io::copy(&mut chunk, &mut file).context(&action, path)? {
            0 => return Err(failure(format!("{} was truncated", source.path.display()))),
            bytes => done += bytes,
        }
        progress.advance_to(done)?;
    }
    file.sync_all().context("sync", path)
}

/// Replaces the old cluster's rows in the copy, raises its revision by `bump`, and writes its page
/// checksums.
pub fn rewrite(dir: &MemberDir, summary: Summary, cluster: &NewCluster, bump: u64) -> Result<()> {
    let mut writer = open_copy(dir)?;
    for footprint in summary.footprints {
        writer.learn(footprint);
    }

    // This reads the old members, so it precedes their replacement.
    if reuses_member_id(&writer, cluster)? {
        tracing::warn!("cluster-id" = %cluster.id, "{SAME_IDS_WARNING}");
    }
    replace_members(&mut writer, &cluster.members)?;

    // An alarm of the old members would refuse writes, and their downgrade would refuse new members.
    if cluster.members.len() == 1 {
        writer.delete_bucket(Bucket::Alarm.as_bytes())?;
        writer.create_bucket(Bucket::Alarm.as_bytes())?;
        writer.delete(Bucket::Cluster.as_bytes(), Bytes::from_static(cluster::DOWNGRADE))?;
    }

    // The new raft log starts over, and a member applies only entries above the stored index.
    let index = consistent_index::encode(cluster.last_index());
    put(&mut writer, Bucket::Meta, consistent_index::KEY, &index)?;
    put(&mut writer, Bucket::Meta, term::KEY, &term::encode(TERM))?;

    if bump > 0 {
        bump_revision(&mut writer, summary.revision, bump)?;
    }
    dir.trim_database(writer.commit()?.size_bytes())
}

/// Whether a new member has the ID of a present or removed member of the backup. A database has no
/// cluster ID, but that derives from the IDs of the initial members.
fn reuses_member_id(writer: &Writer, cluster: &NewCluster) -> Result<bool> {
    for bucket in [Bucket::Members, Bucket::MembersRemoved] {
        if !writer.has_bucket(bucket.as_bytes()) {
            continue;
        }
        for added in &cluster.members {
            if writer.get(bucket.as_bytes(), &member::key(added.id))?.is_some() {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Opens the database in a staged directory, with page checksums. Creates it if it is missing.
pub fn open_copy(dir: &MemberDir) -> Result<Writer> {
    let options =
        bolt::Options { checksums: Checksums::At(dir.checksums()), ..bolt::Options::default() };
    Ok(bolt::open(&RealDisk, &dir.database(), &options)?.0)
}

/// Replaces the rows of present and removed members, and creates any missing bucket.
pub fn replace_members(writer: &mut Writer, members: &[Member]) -> Result<()> {
    for bucket in [Bucket::Members, Bucket::MembersRemoved] {
        if writer.has_bucket(bucket.as_bytes()) {
            writer.delete_bucket(bucket.as_bytes())?;
        }
    }

    for bucket in Bucket::ALL {
        writer.create_bucket(bucket.as_bytes())?;
    }
    for added in members {
        put(writer, Bucket::Members, &member::key(added.id), added.to_json().as_bytes())?;
    }
    Ok(())
}

/// Adds an empty record `bump` revisions after the latest, and schedules a compaction at it.
fn bump_revision(writer: &mut Writer, last_record: i64, bump: u64) -> Result<()> {
    // A compaction by etcd before 3.5.16 may have removed the newest records.
    let mut latest = last_record;
    for key in [compact_revision::SCHEDULED, compact_revision::FINISHED] {
        if let Some(row) = writer.get(Bucket::Meta.as_bytes(), key)? {
            latest = latest.max(compact_revision::decode(key, &row)?);
        }
    }

    let bumped = latest.checked_add_unsigned(bump).filter(|bumped| *bumped <= REVISION_MAX);
    let Some(bumped) = bumped else {
        return Err(failure(format!(
            "--bump-revision={bump} would raise the revision {latest} above {REVISION_MAX}"
        )));
    };

    tracing::info!(
        "latest-revision" = latest,
        "bump-amount" = bump,
        "new-latest-revision" = bumped,
        "bumping latest revision"
    );
    put(writer, Bucket::Key, &RecordKey::revision_bytes(Revision::new(bumped, 0)), b"")?;
    tracing::info!(revision = bumped, "marking revision compacted");
    put(writer, Bucket::Meta, compact_revision::SCHEDULED, &compact_revision::encode(bumped))
}

/// Writes a row.
pub fn put(writer: &mut Writer, bucket: Bucket, key: &[u8], value: &[u8]) -> Result<()> {
    Ok(writer.put(bucket.as_bytes(), Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))?)
}
