//! The clean-shutdown marker: records where the WAL ended when it was closed, to detect whether
//! another program has written to it since.
//!
//! The marker is one [durable offset](crate::durable_offsets) in a file that etcd ignores. Unlike
//! the other durable offsets, it proves that oxetcd wrote no later record. It is not synced: if it
//! is lost, nothing is known, as after a kill.
//!
//! Invariant: the marker's removal is durable before anything is appended to a WAL that tracks
//! durable offsets.

use std::io;
use std::path::Path;

use env::{Disk, OpenMode};

use crate::durable_offsets::{self, DurableOffset};
use crate::error::{Error, Result};
use crate::name;
use crate::record::{Records, TailState};
use crate::scan::open_sources;

/// The name of the marker file.
pub(crate) const NAME: &str = "closed.tmp";

/// Records that the WAL is durable up to `tail` and that no further record will be appended.
pub(crate) fn write_marker(disk: &dyn Disk, dir: &Path, tail: DurableOffset) -> io::Result<()> {
    disk.open(&dir.join(NAME), OpenMode::Truncate)?.write_at(&durable_offsets::encode(&[tail]), 0)
}

/// Whether another program has certainly written to the WAL since it was
/// [closed](crate::Wal::close). Returns `false` if the WAL was not closed cleanly or has lost its
/// tail. Reads the last segment.
///
/// # Errors
/// [`Error::Io`].
pub fn is_written_by_another(disk: &dyn Disk, dir: &Path) -> Result<bool> {
    let Some(closed) = read_newest(disk, &dir.join(NAME)) else { return Ok(false) };
    let has_changed = tail(disk, dir)?.is_some_and(|tail| tail.end >= closed.end && tail != closed);

    // The marker may be a stale sector, or a second oxetcd process may have opened the WAL since.
    let was_reopened =
        read_newest(disk, &dir.join(durable_offsets::NAME)).is_some_and(|own| own.end > closed.end);
    Ok(has_changed && !was_reopened)
}

/// The newest durable offset in a file. An unreadable file counts as empty, which does the WAL no
/// harm.
pub(crate) fn read_newest(disk: &dyn Disk, path: &Path) -> Option<DurableOffset> {
    let file = disk.open(path, OpenMode::Read).ok()?;
    let offsets = durable_offsets::read(&*file, path).ok()?;
    offsets.first().copied()
}

/// The end of the last segment's valid records. Corruption after them is reported when the WAL is
/// opened.
fn tail(disk: &dyn Disk, dir: &Path) -> Result<Option<DurableOffset>> {
    let Some(last) = name::list(disk, dir)?.pop() else { return Ok(None) };
    let mut records = Records::new(open_sources(disk, dir, &[last])?, TailState::MayBeTorn);
    let mut tail = None;
    loop {
        match records.next_ref() {
            Ok(Some(_)) => tail = Some(DurableOffset { end: records.end(), crc: records.crc() }),
            Ok(None) | Err(Error::Torn { .. } | Error::Corrupted { .. }) => return Ok(tail),
            Err(error) => return Err(error),
        }
    }
}
