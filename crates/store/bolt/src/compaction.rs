//! Copies a state into a new file without free pages, for defragmentation.
//!
//! The copy proceeds bucket by bucket in key order, in transactions of bounded size, so that it can
//! be interleaved with other work. Later commits to the source are not tracked: the caller must
//! copy them before it swaps the files.
//!
//! Invariant: memory use is bounded by one transaction plus the read-ahead window of one scan.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use env::{Clock, Disk, SyncStep};

use crate::error::{Error, Result};
use crate::open::open;
use crate::options::{Checksums, Fill, Options, Sync};
use crate::page::Page;
use crate::scan::{Footprint, LeafScan};
use crate::view::View;
use crate::writer::Writer;

/// The number of keys per transaction (etcd `defragLimit`).
const KEYS_PER_STEP: usize = 10_000;
/// The number of bytes per transaction, unless a single page run is larger.
const BYTES_PER_STEP: usize = 2 << 20;

/// Whether there is more to copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    /// Call [`Compaction::step`] again.
    More,
    /// The copy is complete.
    Done,
}

/// A copy in progress.
pub struct Compaction {
    source: View,
    writer: Writer,
    sync: Sync,
    /// Bytes copied since the last sync.
    unsynced: u64,
    sync_step: SyncStep,
    clock: Option<Arc<dyn Clock>>,
    /// The remaining buckets, in reverse order.
    names: Vec<Bytes>,
    current: Option<(Bytes, LeafScan)>,
    /// The pages read so far. A page referenced twice is corruption and must not be copied into two
    /// valid pages.
    footprint: Footprint,
}

impl Compaction {
    /// Starts copying a state to `path`, removing any existing file there. The copy is durable only
    /// after [`finish`](Self::finish).
    ///
    /// # Errors
    /// If the new file cannot be created.
    pub fn start(source: View, disk: &dyn Disk, path: &Path, options: &Options) -> Result<Self> {
        let failed = |source| Error::io(path, "remove", source);
        if disk.exists(path).map_err(failed)? {
            disk.remove_file(path).map_err(failed)?;
        }

        let checksums = match options.checksums {
            Checksums::Off => Checksums::Off,
            // The checksum file belongs to the source.
            Checksums::InMemory | Checksums::At(_) => Checksums::InMemory,
        };
        // The copy has no value until it is finished, so its commits need no syncs of their own.
        let unsynced = Options { sync: Sync::Off, checksums, ..options.clone() };
        let (mut writer, _) = open(disk, path, &unsynced)?;
        // The source's table still takes the memory for locations.
        writer.adds_locations = false;

        let names = source.buckets().keys().rev().cloned().collect();
        let footprint = Footprint::new(&source);
        Ok(Self {
            source,
            writer,
            sync: options.sync,
            unsynced: 0,
            sync_step: SyncStep::default(),
            clock: None,
            names,
            current: None,
            footprint,
        })
    }

    /// Times the syncs with `clock`, so that slow ones become less frequent; see [`SyncStep`].
    pub fn time_syncs(&mut self, clock: Arc<dyn Clock>) {
        self.clock = Some(clock);
    }

    /// Copies one transaction's worth of keys.
    ///
    /// # Errors
    /// If the source cannot be read or is corrupt, or the copy cannot be written.
    pub fn step(&mut self) -> Result<Progress> {
        let mut keys = 0;
        let mut bytes = 0;
        while keys < KEYS_PER_STEP && bytes < BYTES_PER_STEP {
            let Some((name, leaf)) = self.next_leaf()? else {
                self.writer.commit()?;
                return Ok(Progress::Done);
            };
            for index in 0..leaf.count() {
                let key = leaf.shared_key(index);
                let value = leaf.shared_value(index);
                self.writer.put(&name, key, value)?;
            }
            keys += leaf.count();
            bytes += leaf.len();
        }
        self.writer.commit()?;

        self.unsynced += bytes as u64;
        if self.unsynced >= self.sync_step.bytes() {
            let start = self.clock.as_ref().map(|clock| clock.now());
            self.sync()?;
            if let (Some(clock), Some(start)) = (&self.clock, start) {
                self.sync_step.record(clock.now().since(start));
            }
        }
        Ok(Progress::More)
    }

    /// The size of the copy so far, in bytes.
    #[must_use]
    pub fn copied_bytes(&self) -> u64 {
        self.writer.view().size_bytes()
    }

    fn sync(&mut self) -> Result<()> {
        self.unsynced = 0;
        match self.sync {
            Sync::Required => self.writer.file.sync(),
            Sync::Off => Ok(()),
        }
    }

    /// Returns the next leaf with its bucket's name. Creates each bucket in the copy on the way.
    fn next_leaf(&mut self) -> Result<Option<(Bytes, Arc<Page>)>> {
        loop {
            if let Some((name, scan)) = &mut self.current {
                if let Some(leaf) = scan.next()? {
                    self.footprint.add(&self.source, leaf.run())?;
                    return Ok(Some((name.clone(), leaf)));
                }
                self.footprint.add_branches(&self.source, scan)?;
                self.current = None;
            }

            let Some(name) = self.names.pop() else { return Ok(None) };
            let sequence = self.source.buckets().get(&name).map_or(0, |bucket| bucket.sequence);
            self.writer.create_bucket_at(&name, sequence)?;
            self.writer.set_fill(&name, Fill::SEQUENTIAL);
            let scan = LeafScan::of_bucket(&self.source, &name)?;
            self.current = Some((name, scan));
        }
    }

    /// Syncs the copy and returns its writer and view. The writer's fill factors are reset to the
    /// default.
    ///
    /// # Errors
    /// If the copy cannot be synced.
    pub fn finish(mut self) -> Result<(Writer, View)> {
        self.sync()?;
        let mut writer = self.writer;
        writer.fills.clear();
        writer.adds_locations = true;
        writer.sync = self.sync;
        let view = writer.view().clone();
        Ok((writer, view))
    }
}

/// Copies a state into a new file by running a [`Compaction`] to completion.
///
/// # Errors
/// As [`Compaction::step`].
pub fn compact_to(
    view: &View,
    disk: &dyn Disk,
    path: &Path,
    options: &Options,
) -> Result<(Writer, View)> {
    let mut compaction = Compaction::start(view.clone(), disk, path, options)?;
    while compaction.step()? == Progress::More {}
    compaction.finish()
}
