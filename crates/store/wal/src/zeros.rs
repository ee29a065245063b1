//! Decides when the writer puts zeros ahead of the tail's records.
//!
//! The first write to a reserved block changes file system metadata, so its sync also commits the
//! journal. A sync that has to do so anyway takes a step of zeros along. The following records then
//! overwrite blocks, and their syncs need one flush.
//!
//! Invariant: zeros start at a block boundary after the last record, where the file already reads
//! as zeros. So no crash image differs from one without them.

use std::ops::Range;

use crate::record::Position;

/// The size of one write of zeros. A larger write would make the page cache use large pages, which
/// each small append would then dirty whole.
pub(crate) const BLOCK_BYTES: u64 = 4096;
/// The zeros that one sync writes ahead.
const STEP_BYTES: u64 = 128 << 10;
/// A step is worth writing only if it serves at least this many syncs. A bulk load gets none.
const SYNCS_PER_STEP_MIN: u64 = 6;

/// The extent of the zeros in the tail, and the recent load.
#[derive(Default)]
pub(crate) struct ZerosAhead {
    /// The end of the last step.
    end: Option<Position>,
    /// A moving average.
    bytes_per_sync: u64,
}

impl ZerosAhead {
    /// The range to zero, if any, before the sync of `bytes` of records that end at `records_end`.
    pub(crate) fn next_step(
        &mut self,
        records_end: Position,
        bytes: u64,
        segment_bytes: u64,
    ) -> Option<Range<u64>> {
        self.bytes_per_sync = (7 * self.bytes_per_sync + bytes) / 8;
        let is_within_zeros = self.end.is_some_and(|end| records_end <= end);
        let is_bulk_load = self.bytes_per_sync > STEP_BYTES / SYNCS_PER_STEP_MIN;
        if is_within_zeros || is_bulk_load {
            return None;
        }

        let start = records_end.offset.next_multiple_of(BLOCK_BYTES);
        // Tests with small segments also take several steps.
        let end = (start + STEP_BYTES.min(segment_bytes / 4)).min(segment_bytes);
        self.end = Some(Position { offset: end, ..records_end });
        (start < end).then_some(start..end)
    }
}
