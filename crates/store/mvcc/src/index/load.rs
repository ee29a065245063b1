//! Builds an index from the backend's records, which arrive in revision order.
//!
//! Records are buffered, sorted by key and inserted together, so that a leaf is written once for
//! many records.
//!
//! Invariant: the buffer is bounded in both records and bytes.

use super::Index;
use super::entry::Entry;
use super::key::common_len;
use super::node::Change;

/// The number of buffered records that make a batch.
const ROWS_MAX: usize = 1 << 16;
/// The bytes of buffered keys that make a batch.
const KEY_BYTES_MAX: usize = 8 << 20;
/// The most records that are inserted together, so that their working memory stays in the cache.
const CHANGES_MAX: usize = 2048;
/// The bytes of each key that a round of the sort compares.
const RANK_BYTES: usize = 12;
/// Fewer rows than this, and those that all rounds leave equal, are sorted by their whole keys.
const SORT_ROWS_MIN: usize = 16;
const SORT_ROUNDS_MAX: u32 = 4;

/// Buffered records. Those of one key are in revision order.
#[derive(Default)]
pub(crate) struct RecordBuffer {
    keys: Vec<u8>,
    /// For each record, the start and end of its key in `keys`, and its entry.
    rows: Vec<(u32, u32, Entry)>,
}

impl RecordBuffer {
    /// Adds a record. A put's create revision and version are used only for a key's first record.
    pub(crate) fn push(&mut self, key: &[u8], entry: Entry) {
        let start = self.keys.len() as u32;
        self.keys.extend_from_slice(key);
        self.rows.push((start, self.keys.len() as u32, entry));
    }

    pub(crate) const fn is_full(&self) -> bool {
        self.rows.len() >= ROWS_MAX || self.keys.len() >= KEY_BYTES_MAX
    }

    /// Empties the buffer into a batch.
    pub(crate) fn take_batch(&mut self) -> IndexBatch {
        let mut batch = self.take_sorted_batch();
        sort(&mut batch.order, &|row| batch.records.change(row).key, SORT_ROUNDS_MAX);
        batch
    }

    /// Like [`take_batch`](Self::take_batch), for records that were added in key order.
    pub(crate) fn take_sorted_batch(&mut self) -> IndexBatch {
        let order: Vec<Ranked> = (0..self.rows.len() as u32).map(Ranked::from).collect();
        // The caller fills the buffer again, so the empty one gets room for a batch of this size.
        let keys = Vec::with_capacity(self.keys.len());
        let rows = Vec::with_capacity(order.len());
        IndexBatch { records: std::mem::replace(self, Self { keys, rows }), order }
    }

    #[inline]
    fn change(&self, row: u32) -> Change<'_> {
        let (start, end, entry) = self.rows[row as usize];
        Change { key: &self.keys[start as usize..end as usize], entry }
    }
}

/// The keys and revisions of consecutive records, sorted by key.
pub struct IndexBatch {
    records: RecordBuffer,
    order: Vec<Ranked>,
}

/// Builds an index from the batches of a scan. It does no I/O.
#[derive(Default)]
pub struct IndexBuilder {
    pub(crate) index: Index,
}

impl IndexBuilder {
    /// Inserts the next batch.
    pub fn add(&mut self, batch: &IndexBatch) {
        for rows in batch.order.chunks(CHANGES_MAX) {
            let changes = rows.iter().map(|ranked| batch.records.change(row_of(*ranked)));
            self.index.apply(&changes.collect::<Vec<_>>());
        }
    }
}

/// A row's number in the low 32 bits, and [`RANK_BYTES`] of its key above them.
type Ranked = u128;

const fn row_of(ranked: Ranked) -> u32 {
    ranked as u32
}

/// Sorts rows by key, and rows with equal keys by number.
///
/// Numbers compare much faster than strings. So each round sorts by the bytes that follow the keys'
/// common prefix, and leaves the rows that are equal in those to the next round.
fn sort<'a>(rows: &mut [Ranked], key: &impl Fn(u32) -> &'a [u8], rounds: u32) {
    if rows.len() < SORT_ROWS_MIN || rounds == 0 {
        rows.sort_unstable_by_key(|ranked| (key(row_of(*ranked)), row_of(*ranked)));
        return;
    }

    let mut prefix = key(row_of(rows[0]));
    for key in rows.iter().map(|ranked| key(row_of(*ranked))) {
        if !key.starts_with(prefix) {
            prefix = &prefix[..common_len(prefix, key)];
        }
    }

    for ranked in rows.iter_mut() {
        let row = row_of(*ranked);
        let mut bytes = [0; 16];
        for (byte, of_key) in bytes[..RANK_BYTES].iter_mut().zip(&key(row)[prefix.len()..]) {
            *byte = *of_key;
        }
        *ranked = Ranked::from_be_bytes(bytes) | Ranked::from(row);
    }
    rows.sort_unstable();

    for equal in rows.chunk_by_mut(|a, b| a >> 32 == b >> 32).filter(|rows| rows.len() > 1) {
        sort(equal, key, rounds - 1);
    }
}

#[cfg(test)]
mod tests {
    use env::{Rng, SeededRng};

    use super::*;

    #[test]
    fn rows_are_sorted_by_key_and_then_by_number() {
        // Zero bytes look like the padding of a short key, and long runs need several rounds.
        let parts: [&[u8]; 4] = [b"\0", b"a", b"/registry/pods/", &[0; 13]];
        for seed in 0..50 {
            let mut rng = SeededRng::new(seed);
            let mut keys: Vec<Vec<u8>> = vec![Vec::new(); rng.below(3000) as usize];
            for key in &mut keys {
                (0..rng.below(9)).for_each(|_| key.extend(parts[rng.below(4) as usize]));
            }
            let mut expected: Vec<u32> = (0..keys.len() as u32).collect();
            let mut rows: Vec<Ranked> = expected.iter().copied().map(Ranked::from).collect();
            expected.sort_by_key(|row| &keys[*row as usize]);
            sort(&mut rows, &|row| &keys[row as usize][..], SORT_ROUNDS_MAX);
            let found: Vec<u32> = rows.iter().map(|ranked| row_of(*ranked)).collect();
            assert_eq!(found, expected, "seed {seed}");
        }
    }
}
