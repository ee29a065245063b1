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
pub(super) fn kv_len(field_len: u32) -> usize {
    let field_len = field_len as usize;
    let mut candidates = field_len.saturating_sub(PREFIX_BYTES_MAX)..field_len;
    let found = candidates.find(|len| 1 + varint::len(*len as u64) + len == field_len);
    found.expect("the length is that of a field")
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

    /// Adds a field that is encoded already.
    pub(super) fn copy(&mut self, field: &[u8]) {
        self.out[self.end..][..field.len()].copy_from_slice(field);
        self.end += field.len();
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
    #[should_panic(expected = "the fields do not fill their buffer")]
    fn earlier_content_of_a_buffer_is_never_sent() {
        let disk = simenv::SimDisk::new();
        disk.put_dir(Path::new("/data"));
        let options = backend::Options::new("/data/db");
        let (backend, _committer) = backend::open(Arc::new(disk), options).unwrap();

        let mut buffer = *b"another client's data";
        let mut writer = FieldWriter::new(&mut buffer, KVS_TAG);
        writer.copy(b"\x12\x00");
        writer.finish(&backend.view()).unwrap();
    }
}
