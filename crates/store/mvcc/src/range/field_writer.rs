//! Writes key-values into a buffer as the repeated field of a response.
//!
//! The length of each is known before its content. So a record that has a
//! [location](backend::Location) is read from the file straight to its position.

use backend::{LocatedRead, Location, View};
use proto::varint;

use crate::Result;
use crate::view::read_error;

/// The most bytes of a field before its content: the tag and the length.
pub(super) const PREFIX_BYTES_MAX: usize = 6;

/// The tag of a length-delimited field.
pub(super) const fn tag(field: u8) -> u8 {
    field << 3 | 2
}

/// The tag of `RangeResponse.kvs`.
pub(super) const KVS_TAG: u8 = tag(2);

/// The length of a key-value as a field. The backend limits records to 2 GiB.
pub(super) const fn field_len(kv_len: usize) -> u32 {
    (1 + varint::len(kv_len as u64) + kv_len) as u32
}

/// The inverse of [`field_len`].
pub(super) const fn kv_len(field_len: u32) -> usize {
    // Taken from the whole field, the length of the varint can be one too many.
    let untagged = field_len as usize - 1;
    let estimate = untagged - varint::len(untagged as u64);
    untagged - varint::len(estimate as u64)
}

/// Appends the part of a field before its content.
pub(super) fn put_prefix(out: &mut impl bytes::BufMut, tag: u8, kv_len: usize) {
    out.put_u8(tag);
    varint::put(out, kv_len as u64);
}

/// Fills a buffer, field by field.
pub(super) struct FieldWriter<'a> {
    out: &'a mut [u8],
    tag: u8,
    /// The end of the last field.
    end: usize,
    reads: Vec<LocatedRead>,
}

impl<'a> FieldWriter<'a> {
    pub(super) const fn new(out: &'a mut [u8], tag: u8) -> Self {
        Self { out, tag, end: 0, reads: Vec::new() }
    }

    /// Adds the field of a key-value.
    pub(super) fn add(&mut self, kv: &[u8]) {
        let start = self.reserve(kv.len());
        self.out[start..self.end].copy_from_slice(kv);
    }

    /// Adds a field whose key-value the caller writes later. Returns the position for that.
    pub(super) fn reserve(&mut self, kv_len: usize) -> usize {
        put_prefix(&mut &mut self.out[self.end..], self.tag, kv_len);
        self.end += field_len(kv_len) as usize;
        self.end - kv_len
    }

    /// Adds the field of a located record. Returns the position of the record.
    pub(super) fn add_located(&mut self, location: Location) -> usize {
        let start = self.reserve(location.value_len());
        self.reads.push((location, start));
        start
    }

    /// Reads the located records from the view that has found them.
    ///
    /// # Panics
    /// If the fields do not fill the buffer, whose rest would be sent with its earlier content.
    pub(super) fn finish(mut self, records: &View) -> Result<()> {
        assert_eq!(self.end, self.out.len(), "the fields do not fill their buffer");
        records.read_located(&mut self.reads, self.out).map_err(read_error)
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use super::*;

    #[test]
    fn length_of_a_field_gives_that_of_its_key_value() {
        let steps = (1..=4).flat_map(|bytes| (1 << (7 * bytes)) - 9..(1 << (7 * bytes)) + 9);
        for len in (0..9).chain(steps) {
            assert_eq!(kv_len(field_len(len)), len);
        }
    }

    #[test]
    #[should_panic(expected = "the fields do not fill their buffer")]
    fn earlier_content_of_a_buffer_is_never_sent() {
        let disk = simenv::SimDisk::new();
        disk.put_dir(Path::new("/data"));
        let options = backend::Options::new("/data/db");
        let (backend, _committer) = backend::open(Arc::new(disk), options).unwrap();

        let mut buffer = *b"another client's data";
        let mut writer = FieldWriter::new(&mut buffer, KVS_TAG);
        writer.add(b"short");
        writer.finish(&backend.view()).unwrap();
    }
}
