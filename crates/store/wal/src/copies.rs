//! Distinguishes a copied WAL directory from the original.
//!
//! Files are copied one after another, so a copy's [durable offsets](crate::DURABLE_OFFSETS_FILE)
//! can be newer than its segments. In the original, that would mean that the disk lost writes. The
//! second sector of the offsets' file therefore holds a stamp, which copying invalidates:
//!
//! ```text
//! inode u64  creation time u64  the reference file's modification time u64  crc-32c u32
//! ```
//! The first two describe the offsets' file, and reveal a new file. The reference is a file that
//! the member never rewrites, so its time reveals a copy that was written over the original files.
//! Device numbers and change times are not used: a remount or a `chown` alters them.

use std::io;
use std::path::Path;

use env::{Disk, OpenMode, WallTime};

use crate::clean_shutdown::read_newest;
use crate::durable_offsets::NAME;
use crate::error::{Error, Result};
use crate::name;
use crate::record::{Records, TailState};
use crate::scan::open_sources;

const STAMP_AT: u64 = 512;
const STAMP_BYTES: usize = 28;

/// Times are in nanoseconds since 1970, and 0 if unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stamp {
    inode: u64,
    created: u64,
    reference_modified: u64,
}

impl Stamp {
    fn current(disk: &dyn Disk, dir: &Path, reference: &Path) -> Option<Self> {
        let nanos = |time: Option<WallTime>| time.map_or(0, |time| time.0);
        let own = disk.inode(&dir.join(NAME)).ok()?;
        let reference_modified = nanos(disk.inode(reference).ok().and_then(|inode| inode.modified));
        Some(Self { inode: own.number, created: nanos(own.created), reference_modified })
    }

    fn stored(disk: &dyn Disk, dir: &Path) -> Option<Self> {
        let file = disk.open(&dir.join(NAME), OpenMode::Read).ok()?;
        let mut bytes = [0; STAMP_BYTES];
        file.read_exact_at(&mut bytes, STAMP_AT).ok()?;

        let word = |number: usize| u64::from_le_bytes(bytes.as_chunks::<8>().0[number]);
        let stamp = Self { inode: word(0), created: word(1), reference_modified: word(2) };
        // Encoding it again checks the CRC.
        (stamp.encode() == bytes).then_some(stamp)
    }

    fn encode(self) -> Vec<u8> {
        let words = [self.inode, self.created, self.reference_modified];
        let mut bytes = words.map(u64::to_le_bytes).concat();
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    /// Whether the file is a new one or the reference was rewritten. Unknown times are ignored.
    fn is_copy_of(self, stored: Self) -> bool {
        let are_known = |one: u64, other: u64| one != 0 && other != 0;
        // Inode numbers are the weaker evidence: they are reused, and some mounts assign them anew.
        let is_new_file = if are_known(self.created, stored.created) {
            self.created != stored.created
        } else {
            self.inode != stored.inode
        };
        let was_overwritten = are_known(self.reference_modified, stored.reference_modified)
            && self.reference_modified != stored.reference_modified;
        is_new_file || was_overwritten
    }
}

/// Marks the WAL in `dir` as the original. `reference` is a file that is copied along with it, and
/// that nothing else writes. Does nothing if the WAL has no durable offsets.
///
/// # Errors
/// If the stamp cannot be written.
pub fn stamp(disk: &dyn Disk, dir: &Path, reference: &Path) -> io::Result<()> {
    match Stamp::current(disk, dir, reference) {
        Some(current) if Stamp::stored(disk, dir) != Some(current) => {
            let file = disk.open(&dir.join(NAME), OpenMode::Write)?;
            file.write_at(&current.encode(), STAMP_AT)?;
            file.sync_data()
        }
        _ => Ok(()),
    }
}

/// Whether the files were copied since the last [`stamp`]; `false` if that is unknown.
pub fn is_copy(disk: &dyn Disk, dir: &Path, reference: &Path) -> bool {
    let Some(current) = Stamp::current(disk, dir, reference) else { return false };
    let Some(stored) = Stamp::stored(disk, dir) else { return false };
    current.is_copy_of(stored)
}

/// Whether the last segment ends, cleanly or in a torn record, before the newest durable offset.
///
/// # Errors
/// [`Error::Corrupted`] if it ends in a corrupt record; [`Error::Io`].
pub fn offsets_are_newer(disk: &dyn Disk, dir: &Path) -> Result<bool> {
    let Some(durable) = read_newest(disk, &dir.join(NAME)) else { return Ok(false) };
    let Some(last) = name::list(disk, dir)?.pop() else { return Ok(false) };

    let mut records = Records::new(open_sources(disk, dir, &[last])?, TailState::MayBeTorn);
    let mut end = None;
    loop {
        match records.next_ref() {
            Ok(Some(_)) => end = Some(records.end()),
            Ok(None) | Err(Error::Torn { .. }) => return Ok(end < Some(durable.end)),
            Err(error) => return Err(error),
        }
    }
}
