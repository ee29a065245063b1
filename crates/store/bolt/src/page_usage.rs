//! Records of the pages in use, which a caller can store to find the free pages without a walk.
//!
//! ```text
//! record   txid u64 | meta checksum u64 | change of the digest u64 | allocated runs u32
//!          | the allocated runs | the freed runs
//! run      first page u32 | pages u32
//! ```
//! All integers are little-endian. The first record allocates all pages of a state, and each
//! further one describes a commit. The digest is a sum over the ID and the checksum of every page
//! in use. It ties the records to the file's content: different files can have equal meta pages.
//!
//! This module does no I/O. Invariant: a [`PageUsage`] is accepted only for the state that its last
//! record names, and only if its digest is that of the file's page checksums.

use std::ops::Range;

use crate::bitmap::Bitmap;
use crate::commit::Prepared;
use crate::error::Result;
use crate::free_pages;
use crate::page::{PageId, u32_at, u64_at};
use crate::page_checksums::{PageChecksums, StateId};
use crate::scan::Run;
use crate::view::View;
use crate::writer::Writer;

const HEAD_BYTES: usize = 28;
const RUN_BYTES: usize = 8;
/// The first page after the meta pages.
const FIRST_PAGE: u64 = 2;

/// The pages in use, replayed from records.
#[derive(Debug)]
pub struct PageUsage {
    used: Bitmap,
    state: Option<StateId>,
    digest: u64,
}

impl PageUsage {
    /// Starts a replay that is to end at the state of `view`.
    #[must_use]
    pub fn new(view: &View) -> Self {
        Self { used: Bitmap::new(view.meta().high_water), state: None, digest: 0 }
    }

    /// Applies the next record. Returns `false` if it is malformed or does not follow from the
    /// earlier ones, after which the usage matches no view.
    #[must_use]
    pub fn apply(&mut self, record: &[u8]) -> bool {
        self.state = self.try_apply(record);
        self.state.is_some()
    }

    fn try_apply(&mut self, record: &[u8]) -> Option<StateId> {
        let (head, runs) = record.split_at_checked(HEAD_BYTES)?;
        let (runs, []) = runs.as_chunks::<RUN_BYTES>() else { return None };
        let (allocated, freed) = runs.split_at_checked(u32_at(head, 24) as usize)?;

        let parse = |run: &[u8]| (PageId(u32_at(run, 0).into()), u64::from(u32_at(run, 4)));
        for (start, pages) in allocated.iter().map(|run| parse(run)) {
            self.used.add(start, pages).ok()?;
            if start.0 < FIRST_PAGE {
                return None;
            }
        }
        for (start, pages) in freed.iter().map(|run| parse(run)) {
            self.used.remove(start, pages).ok()?;
        }

        self.digest = self.digest.wrapping_add(u64_at(head, 16));
        Some((u64_at(head, 0), u64_at(head, 8)))
    }

    /// Whether the last record names the state of `view`.
    #[must_use]
    pub fn has_reached(&self, view: &View) -> bool {
        self.state == Some(view.meta().state_id())
    }

    /// Whether the records were made for exactly the pages of `view`. Visits the checksum of every
    /// page, and is `false` for a file without checksums.
    #[must_use]
    pub fn matches(&self, view: &View) -> bool {
        let used = complement(self.used.gaps(FIRST_PAGE), view.meta().high_water);
        self.has_reached(view)
            && view.file().sums().is_some_and(|sums| digest(sums, &used) == self.digest)
    }
}

impl Writer {
    /// The first record of a [`PageUsage`], for the newest state. `None` for a file without
    /// checksums, or with more than 2³² pages.
    ///
    /// # Errors
    /// As [`find_free_pages`](Self::find_free_pages); [`Error::Poisoned`](crate::Error::Poisoned).
    pub fn page_usage(&mut self) -> Result<Option<Vec<u8>>> {
        self.check_open()?;
        free_pages::find(self)?;
        let Some(freelist) = &self.freelist else { return Ok(None) };
        let meta = self.view.meta();
        let used = complement(merged(freelist.unreachable()).into_iter(), meta.high_water);
        Ok(self.file.sums().and_then(|sums| encode(sums, meta.state_id(), &used, &[])))
    }

    /// Takes the free pages from a usage that [matches](PageUsage::matches) the newest state,
    /// unless they are already known. Returns `false` for the usage of another state.
    pub fn learn_usage(&mut self, usage: &PageUsage) -> bool {
        if !usage.has_reached(&self.view) {
            return false;
        }
        if self.freelist.is_some() {
            return true;
        }
        free_pages::set_used(self, &usage.used).is_ok()
    }
}

impl Prepared {
    /// The record of this commit for a [`PageUsage`]. `None` if the commit changes nothing, and as
    /// for [`Writer::page_usage`].
    #[must_use]
    pub fn page_changes(&self, writer: &Writer) -> Option<Vec<u8>> {
        let state = self.state.as_ref()?;
        let ranges = |runs: &[Run]| {
            merged(runs.iter().map(|run| run.start.0..run.start.0 + run.pages).collect())
        };
        let allocated = ranges(&state.allocated);
        let freed = ranges(&state.freed);
        encode(writer.file.sums()?, state.meta.state_id(), &allocated, &freed)
    }
}

/// Encodes a record. `None` if a page ID or a count needs more than 32 bits.
fn encode(
    sums: &PageChecksums,
    (txid, checksum): StateId,
    allocated: &[Range<u64>],
    freed: &[Range<u64>],
) -> Option<Vec<u8>> {
    let change = digest(sums, allocated).wrapping_sub(digest(sums, freed));
    let mut record = [txid, checksum, change].map(u64::to_le_bytes).concat();
    let runs = allocated.iter().chain(freed).flat_map(|run| [run.start, run.end - run.start]);
    for number in [allocated.len() as u64].into_iter().chain(runs) {
        record.extend(u32::try_from(number).ok()?.to_le_bytes());
    }
    Some(record)
}

/// The sum of a hash of each page's ID and checksum. The hash is the finalizer of `SplitMix64`.
fn digest(sums: &PageChecksums, runs: &[Range<u64>]) -> u64 {
    let known = sums.known();
    let hash = |id: u64| {
        let word = id << 32 | u64::from(known.get(id as usize).copied().unwrap_or_default());
        let word = (word ^ word >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let word = (word ^ word >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ word >> 31
    };
    runs.iter().cloned().flatten().map(hash).fold(0, u64::wrapping_add)
}

/// Sorts disjoint runs and joins the adjacent ones.
fn merged(mut runs: Vec<Range<u64>>) -> Vec<Range<u64>> {
    runs.sort_by_key(|run| run.start);
    runs.dedup_by(|next, run| {
        let is_adjacent = run.end == next.start;
        if is_adjacent {
            run.end = next.end;
        }
        is_adjacent
    });
    runs
}

/// The pages after the meta pages and below `end` that are in none of the ascending `runs`.
fn complement(runs: impl Iterator<Item = Range<u64>>, end: u64) -> Vec<Range<u64>> {
    let mut gaps = Vec::new();
    let mut from = FIRST_PAGE;
    for run in runs {
        if from < run.start {
            gaps.push(from..run.start);
        }
        from = run.end;
    }
    if from < end {
        gaps.push(from..end);
    }
    gaps
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use env::{Rng, SeededRng};
    use simenv::SimDisk;

    use super::*;
    use crate::{Checksums, Options};

    fn open(disk: &SimDisk) -> Writer {
        let options = Options { checksums: Checksums::At("/sums".into()), ..Options::default() };
        crate::open(disk, Path::new("/db"), &options).unwrap().0
    }

    /// Commits random changes with values of `byte`, while old views hold pages. Returns the
    /// reopened file and its records.
    fn written(byte: u8) -> (Writer, Vec<Vec<u8>>) {
        let disk = SimDisk::new();
        let mut rng = SeededRng::new(1);
        let mut writer = open(&disk);
        let mut records = Vec::new();
        let mut views = Vec::new();
        writer.create_bucket(b"key").unwrap();
        for round in 0..30 {
            for _ in 0..20 {
                let key = rng.below(200).to_string().into();
                match rng.below(3) {
                    0 => writer.delete(b"key", key),
                    _ => writer.put(b"key", key, vec![byte; rng.below(9000) as usize].into()),
                }
                .unwrap();
            }
            let prepared = writer.prepare().unwrap();
            records.extend(prepared.page_changes(&writer));
            views.push(prepared.finish(&mut writer).unwrap());
            views.retain(|_| rng.below(3) > 0);
            if round == 10 {
                records = vec![writer.page_usage().unwrap().unwrap()];
            }
        }
        (open(&disk.killed(disk.operations())), records)
    }

    fn replayed(writer: &Writer, records: &[Vec<u8>]) -> PageUsage {
        let mut usage = PageUsage::new(writer.view());
        assert!(records.iter().all(|record| usage.apply(record)));
        usage
    }

    #[test]
    fn replayed_records_give_exactly_the_free_pages() {
        let (mut writer, records) = written(1);
        let earlier = replayed(&writer, &records[..records.len() - 1]);
        assert!(!earlier.matches(writer.view()) && !writer.learn_usage(&earlier));
        let usage = replayed(&writer, &records);
        assert!(usage.matches(writer.view()) && writer.learn_usage(&usage));
        assert!(writer.view().size_in_use() < writer.view().size_bytes());
        assert_eq!(writer.check_invariants().unwrap(), []);
    }

    #[test]
    fn records_of_another_file_with_the_same_meta_page_do_not_match() {
        let (writer, _) = written(1);
        let (_, records) = written(2);
        let usage = replayed(&writer, &records);
        assert!(usage.has_reached(writer.view()) && !usage.matches(writer.view()));
    }
}
