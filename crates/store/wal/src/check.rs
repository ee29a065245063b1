//! Checks segments for corruption while the WAL is open, and sets aside corrupt segments that are
//! no longer needed.
//!
//! Released segments that await purging are checked too, because the backup and Go etcd read them.

use std::path::PathBuf;
use std::sync::Arc;

use env::{Disk, PathContext as _};

use crate::error::Result;
use crate::kind::Kind;
use crate::log::Wal;
use crate::name::{self, SegmentName};
use crate::record::{Records, TailState};
use crate::scan::open_sources;

/// A corruption check of one segment, to be run on another thread.
pub struct CheckJob {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    name: SegmentName,
    /// The next segment, whose first record holds the final CRC of this one.
    next: Option<SegmentName>,
    /// The number of bytes written, used if this is the last segment.
    written: u64,
}

impl Wal {
    /// Returns one job per segment; together they check everything written so far.
    #[must_use]
    pub fn check_jobs(&self) -> Vec<CheckJob> {
        // If the directory cannot be listed now, a later check covers the released segments.
        let mut names = name::list(&*self.disk, &self.dir).unwrap_or_default();
        names.retain(|name| *name < self.segments[0].name);
        names.extend(self.segments.iter().map(|segment| segment.name));

        let job = |(at, name): (usize, &SegmentName)| CheckJob {
            disk: Arc::clone(&self.disk),
            dir: self.dir.clone(),
            name: *name,
            next: names.get(at + 1).copied(),
            written: self.offset,
        };
        names.iter().enumerate().map(job).collect()
    }

    /// Renames a corrupt segment to `<name>.broken` if it has been released. All earlier segments
    /// are renamed too, because the WAL must have no gap. Returns the new paths, or `None` if the
    /// segment is still needed.
    ///
    /// # Errors
    /// [`Error::Io`](crate::Error::Io).
    pub fn set_aside(&self, corrupt: SegmentName) -> Result<Option<Vec<PathBuf>>> {
        if corrupt >= self.segments[0].name {
            return Ok(None);
        }

        // Oldest first, so that an error leaves no gap between the remaining segments.
        let names = name::list(&*self.disk, &self.dir)?;
        let mut renamed = Vec::new();
        for name in names.iter().take_while(|name| **name <= corrupt) {
            let path = self.dir.join(name.to_string());
            let broken = self.dir.join(format!("{name}.broken"));
            self.disk.rename(&path, &broken).context("rename", &path)?;
            renamed.push(broken);
        }
        self.disk.sync_dir(&self.dir).context("sync", &self.dir)?;
        Ok(Some(renamed))
    }
}

impl CheckJob {
    /// The name of the segment to check.
    #[must_use]
    pub const fn name(&self) -> SegmentName {
        self.name
    }

    /// Reads the segment from disk and verifies it. A segment that cannot be opened passes, because
    /// it may have been purged.
    ///
    /// # Errors
    /// [`Error::Corrupted`](crate::Error::Corrupted), [`Error::Io`](crate::Error::Io).
    pub fn run(self) -> Result<()> {
        let Ok(mut sources) = open_sources(&*self.disk, &self.dir, &[self.name]) else {
            return Ok(());
        };
        for source in &mut sources {
            // The page cache could hide corruption on the disk.
            source.file.forget_cached(0, source.len);
            // In the last segment, the writer may be appending after `written`.
            if self.next.is_none() {
                source.len = self.written;
            }
        }

        let mut records = Records::new(sources, TailState::Complete);
        while records.next_ref()?.is_some() {}

        // A zeroed length field looks like the segment's end, so check where the records ended.
        let is_intact = match self.next {
            None => records.is_at_end(),
            // The segment may have trailing zeros if its truncation was not synced. Corruption in
            // the next segment is reported by that segment's job.
            Some(next) => self.first_crc(next).is_none_or(|crc| crc == records.crc()),
        };
        if is_intact { Ok(()) } else { Err(records.early_end()) }
    }

    /// The running CRC that starts a segment, provided that the second record confirms it.
    fn first_crc(&self, segment: SegmentName) -> Option<u32> {
        let sources = open_sources(&*self.disk, &self.dir, &[segment]).ok()?;
        let mut records = Records::new(sources, TailState::Complete);
        let Ok(Some(first)) = records.next() else { return None };
        let Ok(Some(_second)) = records.next() else { return None };
        (first.kind == Kind::Crc).then_some(first.crc)
    }
}
