//! A sparse index of entry positions, so that a range can be read back without a full scan.
//!
//! An entry record replaces earlier records at its index *and all later indexes*. So besides seek
//! points (an entry at regular byte intervals, with the state needed to start reading there), the
//! index keeps the positions at which the raft log was truncated.
//!
//! Invariants: seek points ascend in index and position, and each refers to a live entry;
//! truncations ascend in index and position; an entry record is live iff the first truncation after
//! it has a higher index.

use types::Index;

use crate::record::Position;

/// The distance between seek points.
const SEEK_INTERVAL_BYTES: u64 = 256 * 1024;

/// The position of an entry record, and the running CRC before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SeekPoint {
    pub(crate) index: Index,
    pub(crate) position: Position,
    pub(crate) crc_before: u32,
}

/// An entry record that replaced the entries at and after its index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Truncation {
    index: Index,
    position: Position,
}

/// The seek points and truncations of a WAL.
#[derive(Clone, Debug, Default)]
pub(crate) struct Positions {
    points: Vec<SeekPoint>,
    truncations: Vec<Truncation>,
    /// The index of the last live entry.
    last: Option<Index>,
}

impl Positions {
    /// Registers the next entry record of the WAL.
    pub(crate) fn push(&mut self, entry: SeekPoint) {
        if self.last.is_some_and(|last| entry.index <= last) {
            self.truncate(entry);
        }
        self.last = Some(entry.index);

        let is_near_last_point = self.points.last().is_some_and(|point| {
            point.position.sequence == entry.position.sequence
                && entry.position.offset < point.position.offset.saturating_add(SEEK_INTERVAL_BYTES)
        });
        if !is_near_last_point {
            self.points.push(entry);
        }
    }

    /// Forgets all entries, because the WAL continues from a snapshot beyond them.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Forgets the positions before segment `sequence`.
    pub(crate) fn release(&mut self, sequence: u64) {
        let points = self.points.partition_point(|point| point.position.sequence < sequence);
        self.points.drain(..points);
        let truncations = self.truncations.partition_point(|at| at.position.sequence < sequence);
        self.truncations.drain(..truncations);
    }

    /// Returns the seek point for `index` and the truncations after it, or `None` if `index`
    /// precedes the first seek point.
    pub(crate) fn find(&self, index: Index) -> Option<(SeekPoint, Truncations)> {
        let after = self.points.partition_point(|point| point.index <= index);
        let point = *self.points.get(after.checked_sub(1)?)?;
        let from = self.truncations.partition_point(|at| at.position <= point.position);
        Some((point, Truncations(self.truncations[from..].to_vec())))
    }

    /// The lowest index that [`find`](Self::find) can locate.
    pub(crate) fn first(&self) -> Option<Index> {
        self.points.first().map(|point| point.index)
    }

    fn truncate(&mut self, to: SeekPoint) {
        let points = self.points.partition_point(|point| point.index < to.index);
        self.points.truncate(points);

        // This truncation covers every earlier one at the same or a higher index.
        let truncations = self.truncations.partition_point(|at| at.index < to.index);
        self.truncations.truncate(truncations);
        self.truncations.push(Truncation { index: to.index, position: to.position });
    }
}

/// The truncations after some position.
#[derive(Clone, Debug, Default)]
pub(crate) struct Truncations(Vec<Truncation>);

impl Truncations {
    /// Whether the entry record at this position was never replaced.
    pub(crate) fn is_live(&self, index: Index, position: Position) -> bool {
        let after = self.0.partition_point(|at| at.position <= position);
        self.0.get(after).is_none_or(|at| index < at.index)
    }
}

#[cfg(test)]
mod tests {
    use env::{Rng, SeededRng};

    use super::*;

    /// Pushes random entries with overwrites and compares the index with a plain list.
    #[test]
    fn the_index_agrees_with_a_plain_list() {
        for seed in 0..200 {
            let mut rng = SeededRng::new(seed);
            let mut positions = Positions::default();
            let mut records: Vec<(Index, Position)> = Vec::new();
            let mut live: Vec<(Index, Position)> = Vec::new();
            let mut position = Position::default();
            for _ in 0..rng.below(300) {
                let last = live.last().map_or(0, |(index, _)| index.0);
                let back = if rng.below(8) == 0 { rng.below(last.min(20) + 1) } else { 0 };
                let index = Index(last + 1 - back.min(last));
                if rng.below(40) == 0 {
                    position = Position { sequence: position.sequence + 1, offset: 0 };
                }
                position.offset += rng.below(SEEK_INTERVAL_BYTES / 4) + 8;
                live.retain(|(kept, _)| *kept < index);
                live.push((index, position));
                records.push((index, position));
                positions.push(SeekPoint { index, position, crc_before: 0 });
            }
            for (wanted, at) in &live {
                let (point, truncations) =
                    positions.find(*wanted).expect("every index has a seek point");
                assert!(point.index <= *wanted && point.position <= *at, "seed {seed}");
                assert!(live.contains(&(point.index, point.position)), "seed {seed}");
                for (index, position) in records.iter().filter(|(_, at)| *at >= point.position) {
                    let is_live = live.contains(&(*index, *position));
                    assert_eq!(truncations.is_live(*index, *position), is_live, "seed {seed}");
                }
            }
        }
    }
}
