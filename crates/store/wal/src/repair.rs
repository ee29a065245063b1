//! Truncates a torn record at the end of the WAL (docs/dev/formats/wal.md).

use std::ops::Range;
use std::path::{Path, PathBuf};

use env::{Disk, File, OpenMode, PathContext as _};
use types::Index;

use crate::error::{Error, READ, Result};
use crate::name;
use crate::record::{Records, TailState};
use crate::segment::{Segment, has_room};

/// The size of the copy buffer.
const COPY_BYTES: usize = 1024 * 1024;

/// The result of a repair.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Repaired {
    /// The truncated segment.
    pub file: PathBuf,
    /// The segment's new length.
    pub offset: u64,
    /// The path of the backup made before truncating.
    pub broken: PathBuf,
}

/// If the last segment has a torn tail, truncates it after its last complete record and keeps a
/// copy of the original as `<name>.broken`. On a nearly full disk, the copy has only the part that
/// is cut off. Returns `None` if there is nothing to repair.
///
/// # Errors
/// [`Error::Corrupted`] for corruption other than a torn tail; [`Error::Locked`];
/// [`Error::NotFound`] without segments; [`Error::DiskFull`], [`Error::Io`].
pub fn repair(disk: &dyn Disk, dir: &Path) -> Result<Option<Repaired>> {
    let last = name::list(disk, dir)?.pop().ok_or_else(|| Error::not_found(dir, Index(0)))?;
    let segment = Segment::open(disk, dir, last)?;
    let len = segment.file.len().context("read the size of", &segment.path)?;

    let mut records = Records::new(vec![segment.source(len)], TailState::MayBeTorn);
    let offset = loop {
        match records.next_ref() {
            Ok(Some(_)) => {}
            Ok(None) => return Ok(None),
            Err(Error::Torn { offset, .. }) => break offset,
            Err(error) => return Err(error),
        }
    };

    // The copy is durable before the truncation, so that no crash loses the bytes.
    let broken = dir.join(format!("{last}.broken"));
    let copy = disk.open(&broken, OpenMode::Truncate).context("create", &broken)?;
    let is_whole = has_room(disk, dir, 2 * len);
    let start = if is_whole { 0 } else { offset };
    copy_range(&segment, &*copy, &broken, start..len, is_whole)?;
    copy.sync_all().context("sync", &broken)?;
    disk.sync_dir(dir).context("sync", dir)?;

    segment.file.set_len(offset).context("truncate", &segment.path)?;
    segment.file.sync_all().context("sync", &segment.path)?;
    Ok(Some(Repaired { file: segment.path, offset, broken }))
}

/// Copies a range to the same offsets. Without `with_zeros`, it leaves holes for runs of zeros.
fn copy_range(
    from: &Segment,
    to: &dyn File,
    to_path: &Path,
    range: Range<u64>,
    with_zeros: bool,
) -> Result<()> {
    let mut buffer = vec![0; COPY_BYTES];
    let mut offset = range.start;
    while offset < range.end {
        let read = from.file.read_at(&mut buffer, offset).context(READ, &from.path)?;
        if read == 0 {
            break;
        }
        if with_zeros || buffer[..read].iter().any(|byte| *byte != 0) {
            to.write_at(&buffer[..read], offset).context("write", to_path)?;
        }
        offset += read as u64;
    }
    Ok(())
}
