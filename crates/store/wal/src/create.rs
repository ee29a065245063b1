//! Creates a WAL, or replaces a corrupt one, inside its directory.
//!
//! The directory belongs to the operator: it may be a mount point or a symlink, have a read-only
//! parent, and hold other files. It is never renamed or removed. The first segment is written under
//! a temporary name and renamed, so a crash leaves either no WAL or one with a complete header.
//!
//! ```text
//! create   write 0.tmp -> rename to the first segment
//! replace  write 0.tmp -> rename to repaired.tmp (commit point)
//!          -> rename each old segment to *.wal.damaged -> rename repaired.tmp to the first segment
//! ```

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, OpenMode, PathContext as _};
use proto::raftpb::HardState;
use proto::walpb;
use types::Index;

use crate::batch::Batch;
use crate::error::{Error, Result};
use crate::log::{Flushed, NextSegment, Wal};
use crate::name::{self, SegmentName};
use crate::options::Options;
use crate::positions::Positions;
use crate::segment::{self, Segment};
use crate::zeros::ZerosAhead;
use crate::{clean_shutdown, durable_offsets};

const FIRST: SegmentName = SegmentName { sequence: 0, first: Index(0) };
/// A segment that is being written. etcd uses this name for the same purpose.
const TEMPORARY: &str = "0.tmp";
/// A complete, durable segment that replaces all others.
const REPLACEMENT: &str = "repaired.tmp";
/// Appended to the names of replaced segments.
const DAMAGED: &str = ".damaged";

impl Wal {
    /// Creates a WAL whose segments begin with `metadata`, ready for appending. `dir` is created if
    /// it is missing; its parent should exist and be durable. Other files in `dir` are left alone.
    ///
    /// # Errors
    /// [`Error::Exists`] if there is a WAL already; [`Error::Locked`] if another process is
    /// creating one; [`Error::DiskFull`], [`Error::Io`].
    pub fn create(
        disk: Arc<dyn Disk>,
        dir: &Path,
        metadata: &[u8],
        options: Options,
    ) -> Result<Self> {
        refuse_existing(&*disk, dir)?;
        disk.create_dir_all(dir).context("create", dir)?;
        let mut wal = Self::stage(Arc::clone(&disk), dir, metadata, options)?;
        // Another process may have finished before the staged segment was locked.
        refuse_existing(&*disk, dir)?;

        // Once the segment has its name, an earlier WAL's durable offsets would apply to it. So
        // their removal must be durable first.
        remove_side_files(&*disk, dir)?;
        wal.durable_offsets = wal.options.open_durable_offsets(&*disk, dir)?;
        if wal.is_fsync_enabled() {
            disk.sync_dir(dir).context("sync", dir)?;
            if let Some(parent) = dir.parent() {
                disk.sync_dir_if_permitted(parent).context("sync", parent)?;
            }
        }

        // From this rename on, a start finds a WAL and restarts the member.
        let path = dir.join(FIRST.to_string());
        disk.rename(&wal.tail().path, &path).context("rename", &wal.tail().path)?;
        if wal.is_fsync_enabled() {
            let synced = disk.sync_dir(dir).context("sync", dir);
            if let Err(error) = synced {
                // The next start must not append to a segment whose name may not be durable.
                let _ = disk.remove_file(&path);
                return Err(error.into());
            }
        }

        wal.segments[0].path = path;
        wal.record_durable_offset();
        Ok(wal)
    }

    /// Writes and syncs a first segment under the temporary name.
    fn stage(disk: Arc<dyn Disk>, dir: &Path, metadata: &[u8], options: Options) -> Result<Self> {
        // Lock before truncating, because another process may be writing the same file.
        let path = dir.join(TEMPORARY);
        let file = disk.open(&path, OpenMode::Create).context("create", &path)?;
        segment::lock(&*file, &path)?;
        file.set_len(0).context("truncate", &path)?;
        segment::extend(&*disk, &*file, &path, options.segment_bytes)?;

        let mut wal = Self {
            disk,
            dir: dir.to_path_buf(),
            options,
            metadata: Bytes::copy_from_slice(metadata),
            segments: VecDeque::from([Segment { name: FIRST, path, file }]),
            offset: 0,
            batch: Batch::new(0),
            sync_due: false,
            unsynced: false,
            hard_state: HardState::default(),
            last_index: Index(0),
            positions: Positions::default(),
            next: NextSegment::None,
            zeros: ZerosAhead::default(),
            poisoned: false,
            durable_offsets: None,
        };

        // As in Go, the record at index 0 lets the WAL be opened before its first snapshot.
        wal.push_header();
        wal.save_snapshot(&walpb::Snapshot::default())?;
        Ok(wal)
    }
}

/// Replaces the WAL in `dir` by one that holds only `snapshot` and `hard_state`. The old segments
/// are kept as `*.wal.damaged` until the next replacement. After a crash, [`finish_replace`] leaves
/// either the old WAL or the new one.
///
/// # Errors
/// [`Error::Locked`], [`Error::DiskFull`], [`Error::Io`].
pub fn replace(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    metadata: &[u8],
    (snapshot, hard_state): (&walpb::Snapshot, HardState),
    options: Options,
) -> Result<()> {
    for entry in disk.list(dir).context("list", dir)? {
        if entry.name.strip_suffix(DAMAGED).and_then(SegmentName::parse).is_some() {
            remove_if_present(&**disk, &dir.join(entry.name))?;
        }
    }

    let mut wal = Wal::stage(Arc::clone(disk), dir, metadata, options)?;
    wal.save_snapshot(snapshot)?;
    wal.append(Some(hard_state), &[])?;
    // Not `flush`, which could begin a second segment.
    wal.write(&mut Flushed::default())?;
    wal.sync(&mut Flushed::default())?;

    let staged = &wal.tail().path;
    disk.rename(staged, &dir.join(REPLACEMENT)).context("rename", staged)?;
    finish_replace(&**disk, dir)
}

/// Whether [`finish_replace`] has work to do. Does not list `dir`, and counts an error as no.
pub fn is_replace_unfinished(disk: &dyn Disk, dir: &Path) -> bool {
    disk.exists(&dir.join(REPLACEMENT)).unwrap_or(false)
}

/// Completes a [`replace`] that was interrupted after its commit point; otherwise does nothing.
/// Call it before anything else reads `dir`.
///
/// # Errors
/// [`Error::Io`].
pub fn finish_replace(disk: &dyn Disk, dir: &Path) -> Result<()> {
    let replacement = dir.join(REPLACEMENT);
    match disk.list(dir) {
        Ok(entries) if entries.iter().any(|entry| entry.name == REPLACEMENT) => {}
        Err(error) if error.kind() != ErrorKind::NotFound => {
            return Err(Error::io("list", dir, error));
        }
        _ => return Ok(()),
    }

    // The replacement's name must be durable before an old segment loses its name.
    disk.sync_dir(dir).context("sync", dir)?;
    for name in name::list(disk, dir)? {
        let path = dir.join(name.to_string());
        disk.rename(&path, &dir.join(format!("{name}{DAMAGED}"))).context("rename", &path)?;
    }
    remove_side_files(disk, dir)?;

    // No old segment or side file may reappear beside the new segment after a power loss.
    disk.sync_dir(dir).context("sync", dir)?;
    disk.rename(&replacement, &dir.join(FIRST.to_string())).context("rename", &replacement)?;
    Ok(disk.sync_dir(dir).context("sync", dir)?)
}

fn refuse_existing(disk: &dyn Disk, dir: &Path) -> Result<()> {
    if name::exists(disk, dir)? { Err(Error::Exists { dir: dir.to_path_buf() }) } else { Ok(()) }
}

/// Removes the files that record where an earlier WAL ended: they would make a new one look
/// truncated.
fn remove_side_files(disk: &dyn Disk, dir: &Path) -> Result<()> {
    remove_if_present(disk, &dir.join(durable_offsets::NAME))?;
    remove_if_present(disk, &dir.join(clean_shutdown::NAME))
}

fn remove_if_present(disk: &dyn Disk, path: &Path) -> Result<()> {
    match disk.remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => Ok(removed.context("remove", path)?),
    }
}
