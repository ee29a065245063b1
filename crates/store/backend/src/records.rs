//! The write buffer of the `key` bucket: an append-only list of records in revision order.
//!
//! Records are stored in chunks of write-once slots, which the buffer shares with its readers. An
//! append fills the next slot. A reader holds the chunk list and a length, so publishing a state
//! only takes a new length, and a reader's records never change. The list is copied only when a
//! chunk is added. Truncation copies the chunk that it splits, because readers may still hold it.
//!
//! This module does no I/O.
//!
//! Invariants: keys strictly ascend; slots `0..len` of a prefix are filled and never change;
//! `chunks.len() == len.div_ceil(CHUNK_RECORDS)`.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use types::{RecordKey, Revision};

/// Records per chunk.
const CHUNK_RECORDS: usize = 256;

/// The per-row overhead in the file: one leaf element (docs/dev/formats/bbolt.md).
pub(crate) const ROW_OVERHEAD_BYTES: usize = 16;

/// A record: its key and its encoded `mvccpb.KeyValue`.
type Record = (RecordKey, Bytes);

/// A fixed number of slots, filled from the front.
struct Chunk {
    slots: Box<[OnceLock<Record>]>,
}

impl Chunk {
    fn new() -> Self {
        Self { slots: std::iter::repeat_with(OnceLock::new).take(CHUNK_RECORDS).collect() }
    }

    /// A chunk with the first `len` records of another.
    fn copy_of(other: &Self, len: usize) -> Self {
        let chunk = Self::new();
        for (slot, record) in chunk.slots.iter().zip(&other.slots[..len]) {
            if let Some(record) = record.get() {
                slot.get_or_init(|| record.clone());
            }
        }
        chunk
    }
}

/// An immutable snapshot of the buffer: its first `len` records. Cheap to clone and usable from any
/// thread.
#[derive(Clone, Default)]
pub(crate) struct Prefix {
    chunks: Arc<Vec<Arc<Chunk>>>,
    len: usize,
}

impl Prefix {
    /// The number of records.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// The record at a position below [`len`](Self::len).
    pub(crate) fn at(&self, position: usize) -> Option<&Record> {
        if position >= self.len {
            return None;
        }
        let chunk = self.chunks.get(position / CHUNK_RECORDS)?;
        chunk.slots.get(position % CHUNK_RECORDS)?.get()
    }

    /// The first record's key.
    pub(crate) fn first(&self) -> Option<RecordKey> {
        self.at(0).map(|(key, _)| *key)
    }

    /// The last record's key.
    pub(crate) fn last(&self) -> Option<RecordKey> {
        self.at(self.len.checked_sub(1)?).map(|(key, _)| *key)
    }

    /// The position of the first record at or after a revision; [`len`](Self::len) if none is.
    pub(crate) fn position(&self, from: Revision) -> usize {
        let mut low = 0;
        let mut high = self.len;
        while low < high {
            let middle = low + (high - low) / 2;
            match self.at(middle) {
                Some((key, _)) if key.revision < from => low = middle + 1,
                _ => high = middle,
            }
        }
        low
    }

    /// The value of the record with this key.
    pub(crate) fn get(&self, key: RecordKey) -> Option<&Bytes> {
        let mut position = self.position(key.revision);
        while let Some((found, value)) = self.at(position) {
            if *found == key {
                return Some(value);
            }
            if *found > key {
                return None;
            }
            position += 1;
        }
        None
    }

    /// The records in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Record> {
        (0..self.len).filter_map(|position| self.at(position))
    }
}

/// The mutable buffer, which has a single owner.
#[derive(Default)]
pub(crate) struct Records {
    prefix: Prefix,
    bytes: usize,
}

/// A length to which the buffer can be truncated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Length {
    records: usize,
    bytes: usize,
}

impl Length {
    /// The number of records.
    pub(crate) const fn records(self) -> usize {
        self.records
    }
}

impl Records {
    /// Appends a record.
    ///
    /// # Panics
    /// If the key is not greater than the last one: revisions never decrease.
    pub(crate) fn push(&mut self, key: RecordKey, value: Bytes) {
        assert!(self.prefix.last() < Some(key), "record {key:?} does not follow {:?}", self.last());

        let bytes = row_bytes(key.len(), value.len());
        let slot = self.prefix.len % CHUNK_RECORDS;
        if slot == 0 {
            // Readers share the list of chunks, so it is replaced rather than changed.
            let mut chunks = Vec::with_capacity(self.prefix.chunks.len() + 1);
            chunks.extend_from_slice(&self.prefix.chunks);
            chunks.push(Arc::new(Chunk::new()));
            self.prefix.chunks = Arc::new(chunks);
        }

        let chunk = self.prefix.chunks.last().expect("a chunk was added when the last was full");
        let empty = chunk.slots[slot].set((key, value)).is_ok();
        assert!(empty, "slot {slot} past the buffer's end was already filled");
        self.prefix.len += 1;
        self.bytes += bytes;
    }

    /// The current contents as an immutable prefix.
    pub(crate) fn prefix(&self) -> &Prefix {
        &self.prefix
    }

    /// The last record's key.
    pub(crate) fn last(&self) -> Option<RecordKey> {
        self.prefix.last()
    }

    /// The size that the records take in the file, excluding page overhead.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The current length, for [`truncate`](Self::truncate).
    pub(crate) const fn length(&self) -> Length {
        Length { records: self.prefix.len, bytes: self.bytes }
    }

    /// Removes the records after `length`. Existing readers are unaffected.
    ///
    /// # Panics
    /// If the buffer is shorter, which means that `length` was not taken from it.
    pub(crate) fn truncate(&mut self, length: Length) {
        assert!(length.records <= self.prefix.len, "cut to {length:?} of {}", self.prefix.len);
        if length.records == self.prefix.len {
            return;
        }

        // A slot is written only once, so the chunk that is split must be copied.
        let whole = length.records / CHUNK_RECORDS;
        let rest = length.records % CHUNK_RECORDS;
        let mut chunks = self.prefix.chunks[..whole].to_vec();
        if rest > 0 {
            chunks.push(Arc::new(Chunk::copy_of(&self.prefix.chunks[whole], rest)));
        }
        self.prefix = Prefix { chunks: Arc::new(chunks), len: length.records };
        self.bytes = length.bytes;
    }
}

/// The size that a row takes in the file.
pub(crate) const fn row_bytes(key_len: usize, value_len: usize) -> usize {
    key_len + value_len + ROW_OVERHEAD_BYTES
}

#[cfg(test)]
#[path = "records_test.rs"]
mod tests;
