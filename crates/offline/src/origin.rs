//! The file `member/origin`: how the cluster's history relates to the timelines that its backup's
//! store already had (`docs/formats/side-files.md`).

use backup::layout::Timeline;
use env::{Disk, OpenMode};
use std::io;
use std::path::Path;

const FILE_NAME: &str = "origin";
const BYTES_MAX: usize = 64;

/// How a cluster began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// It was restored from this timeline.
    Restored(Timeline),
    /// It started empty without a look at the store, at this time in milliseconds since 1970.
    Empty(u64),
}

impl Origin {
    /// Reads the file in the directory `member`. An unusable file counts as none.
    pub fn load(disk: &dyn Disk, member: &Path) -> Option<Self> {
        let mut bytes = [0; BYTES_MAX];
        let file = disk.open(&member.join(FILE_NAME), OpenMode::Read).ok()?;
        let len = file.read_at(&mut bytes, 0).ok()?;
        match str::from_utf8(&bytes[..len]).ok()?.strip_suffix('\n')?.split_once(' ')? {
            ("restored", timeline) => Timeline::parse(timeline).map(Self::Restored),
            ("empty", time_ms) => time_ms.parse().ok().map(Self::Empty),
            _ => None,
        }
    }

    /// Writes the file durably.
    pub fn store(self, disk: &dyn Disk, member: &Path) -> io::Result<()> {
        let line = match self {
            Self::Restored(timeline) => format!("restored {timeline}\n"),
            Self::Empty(time_ms) => format!("empty {time_ms}\n"),
        };
        let file = disk.open(&member.join(FILE_NAME), OpenMode::Truncate)?;
        file.write_at(line.as_bytes(), 0)?;
        file.sync_all()?;
        disk.sync_dir(member)
    }

    /// Removes the file.
    pub fn remove(disk: &dyn Disk, member: &Path) -> io::Result<()> {
        disk.remove_file(&member.join(FILE_NAME))
    }
}
