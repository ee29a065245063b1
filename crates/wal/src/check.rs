//! Looking through the segments for damage while the log is written, and letting go of damaged ones
//! that nobody needs.
//!
//! Whoever opens a log reads all of its segments, also those that were released and wait to be purged.

use std::path::PathBuf;
use std::sync::Arc;

use env::Disk;

use crate::error::{Context, Result};
use crate::kind::Kind;
use crate::log::Wal;
use crate::name::{self, SegmentName};
use crate::record::{End, Records};
use crate::scan::open_sources;

/// A look through one segment for damage: a job for another thread.
pub struct CheckJob {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    name: SegmentName,
    /// The one behind it, whose first record tells how this one ends.
    next: Option<SegmentName>,
    /// How far it is written, if it is the last.
    written: u64,
}

impl Wal {
    /// Jobs that look through what is written of all segments.
    #[must_use]
    pub fn check_jobs(&self) -> Vec<CheckJob> {
        // If the directory cannot be read now, it can be the next time.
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

    /// Renames a damaged segment, and all before it, to `<name>.broken`, if nobody needs it any more: a
    /// log must have no gap. Returns their new names, or `None` if it is needed.
    ///
    /// # Errors
    /// [`Error::Io`](crate::Error::Io).
    pub fn set_aside(&self, damaged: SegmentName) -> Result<Option<Vec<PathBuf>>> {
        if damaged >= self.segments[0].name {
            return Ok(None);
        }
        let mut renamed = Vec::new();
        for name in name::list(&*self.disk, &self.dir)?.iter().take_while(|name| **name <= damaged)
        {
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
    /// The segment.
    #[must_use]
    pub const fn name(&self) -> SegmentName {
        self.name
    }

    /// Reads the segment from the disk. One that cannot be opened is not damaged: it may have been
    /// purged.
    ///
    /// # Errors
    /// [`Error::Corrupted`](crate::Error::Corrupted), [`Error::Io`](crate::Error::Io).
    pub fn run(self) -> Result<()> {
        let Ok(mut sources) = open_sources(&*self.disk, &self.dir, &[self.name]) else {
            return Ok(());
        };
        for source in &mut sources {
            source.file.forget_cached(0, source.len);
            if self.next.is_none() {
                source.len = self.written;
            }
        }
        let mut records = Records::new(sources, End::Whole);
        while records.next()?.is_some() {}
        let is_whole = match self.next {
            None => records.is_at_end(),
            // It may go on with zeros, if its end was not synced. Damage there is for another job.
            Some(next) => self.first_crc(next).is_none_or(|crc| crc == records.crc()),
        };
        if is_whole { Ok(()) } else { Err(records.early_end()) }
    }

    /// The running CRC with which a segment begins, if what follows fits it.
    fn first_crc(&self, segment: SegmentName) -> Option<u32> {
        let sources = open_sources(&*self.disk, &self.dir, &[segment]).ok()?;
        let mut records = Records::new(sources, End::Whole);
        let first = records.next().ok()??;
        records.next().ok()??;
        (first.kind == Kind::Crc).then_some(first.crc)
    }
}
