//! Where the log ended when it was closed: by that it is told whether another program has run since.
//!
//! One [mark](crate::marks) in a file that etcd passes over. It says what the other marks cannot, that
//! no record behind it is ours. It is not synced: without it nothing is known, as after a kill.
//!
//! Invariant: its removal is durable before anything is appended to a log that keeps marks.

use std::io;
use std::path::Path;

use env::{Disk, OpenMode};

use crate::error::{Error, Result};
use crate::marks::{self, Mark};
use crate::name;
use crate::record::{End, Records};
use crate::scan::open_sources;

/// The file's name.
pub(crate) const NAME: &str = "closed.tmp";

/// Notes that the log is durable up to here, and gets no further record.
pub(crate) fn note(disk: &dyn Disk, dir: &Path, tail: Mark) -> io::Result<()> {
    disk.open(&dir.join(NAME), OpenMode::Truncate)?.write_at(&marks::encode(&[tail]), 0)
}

/// Whether another program has written the log since it was [closed](crate::Wal::close), for certain:
/// `false` if it was not closed, or has lost its end. Reads the last segment.
///
/// # Errors
/// [`Error::Io`].
pub fn is_written_by_another(disk: &dyn Disk, dir: &Path) -> Result<bool> {
    let Some(closed) = noted(disk, &dir.join(NAME)) else { return Ok(false) };
    let is_other = tail(disk, dir)?.is_some_and(|tail| tail.end >= closed.end && tail != closed);
    // The note may be a stale sector, or a second process of ours may have opened the log meanwhile.
    let went_on = noted(disk, &dir.join(marks::NAME)).is_some_and(|ours| ours.end > closed.end);
    Ok(is_other && !went_on)
}

/// The newest mark in a file. One that cannot be read is none: the log is no worse for it.
fn noted(disk: &dyn Disk, path: &Path) -> Option<Mark> {
    marks::read(&*disk.open(path, OpenMode::Read).ok()?, path).ok()?.first().copied()
}

/// The end of the last segment's sound records. Damage behind them is told by who opens the log.
fn tail(disk: &dyn Disk, dir: &Path) -> Result<Option<Mark>> {
    let Some(last) = name::list(disk, dir)?.pop() else { return Ok(None) };
    let mut records = Records::new(open_sources(disk, dir, &[last])?, End::MayBeTorn);
    let mut tail = None;
    loop {
        match records.next() {
            Ok(Some(_)) => tail = Some(Mark { end: records.end(), crc: records.crc() }),
            Ok(None) | Err(Error::Torn { .. } | Error::Corrupted { .. }) => return Ok(tail),
            Err(error) => return Err(error),
        }
    }
}
