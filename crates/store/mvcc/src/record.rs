//! The stored form of a change: an encoded `mvccpb.KeyValue`, written byte for byte as Go etcd
//! writes it and parsed without copying (`docs/dev/formats/schema.md`).
//!
//! Invariant: [`Record::parse`] reads back what [`Record::encode`] and [`tombstone`] wrote; fields
//! are in ascending order and defaults are omitted, since hashes are computed over the bytes.

use bytes::{BufMut, Bytes};
use proto::varint;
use types::LeaseId;

const KEY: u64 = 1;
const CREATE_REVISION: u64 = 2;
const MOD_REVISION: u64 = 3;
const VERSION: u64 = 4;
const VALUE: u64 = 5;
const LEASE: u64 = 6;

const WIRE_VARINT: u64 = 0;
const WIRE_FIXED64: u64 = 1;
const WIRE_BYTES: u64 = 2;
const WIRE_FIXED32: u64 = 5;

/// A record that borrows its key and value.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Record<'a> {
    pub(crate) key: &'a [u8],
    /// The main revision at which the key was created.
    pub(crate) create_revision: i64,
    /// The main revision of this change; 0 in a stored tombstone.
    pub(crate) mod_revision: i64,
    /// The number of puts since the key was created, including this one.
    pub(crate) version: i64,
    pub(crate) value: &'a [u8],
    pub(crate) lease: LeaseId,
}

impl<'a> Record<'a> {
    /// Encodes the record into a new allocation of exactly its size.
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.encoded_len());
        put_bytes(&mut out, KEY, self.key);
        put_number(&mut out, CREATE_REVISION, self.create_revision);
        put_number(&mut out, MOD_REVISION, self.mod_revision);
        put_number(&mut out, VERSION, self.version);
        put_bytes(&mut out, VALUE, self.value);
        put_number(&mut out, LEASE, self.lease.get());
        debug_assert_eq!(out.len(), self.encoded_len(), "wrong encoded length of a record");
        out.into()
    }

    fn encoded_len(&self) -> usize {
        bytes_len(self.key)
            + number_len(self.create_revision)
            + number_len(self.mod_revision)
            + number_len(self.version)
            + bytes_len(self.value)
            + number_len(self.lease.get())
    }

    /// Parses a record without copying, or returns `None` if it is malformed. As in any protobuf
    /// reader, fields may come in any order, the last occurrence wins, and unknown fields are
    /// skipped.
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let mut record = Self::default();
        let mut rest = bytes;
        while !rest.is_empty() {
            let tag = varint::take(&mut rest).ok()?;
            match (tag >> 3, tag & 7) {
                (KEY, WIRE_BYTES) => record.key = take_bytes(&mut rest)?,
                (CREATE_REVISION, WIRE_VARINT) => record.create_revision = take_number(&mut rest)?,
                (MOD_REVISION, WIRE_VARINT) => record.mod_revision = take_number(&mut rest)?,
                (VERSION, WIRE_VARINT) => record.version = take_number(&mut rest)?,
                (VALUE, WIRE_BYTES) => record.value = take_bytes(&mut rest)?,
                (LEASE, WIRE_VARINT) => record.lease = LeaseId(take_number(&mut rest)?),

                // Protobuf has no field 0, and the others here have the wrong type.
                (0, _) | (KEY..=LEASE, WIRE_VARINT | WIRE_BYTES) => return None,
                (_, WIRE_VARINT) => _ = take_number(&mut rest)?,
                (_, WIRE_BYTES) => _ = take_bytes(&mut rest)?,
                (_, WIRE_FIXED64) => _ = rest.split_off(..8)?,
                (_, WIRE_FIXED32) => _ = rest.split_off(..4)?,
                _ => return None,
            }
        }
        Some(record)
    }
}

/// The user's key in a stored record; `None` if the record is malformed.
#[must_use]
pub fn user_key(record: &[u8]) -> Option<&[u8]> {
    Record::parse(record).map(|record| record.key)
}

/// The offset at which the value ends in a record that starts with `head`. `None` unless `head` has
/// only the fields that etcd writes before the value, and then the value's length.
pub(crate) fn value_end(head: &[u8]) -> Option<usize> {
    let mut rest = head;
    loop {
        let tag = varint::take(&mut rest).ok()?;
        let number = usize::try_from(varint::take(&mut rest).ok()?).ok()?;
        match (tag >> 3, tag & 7) {
            (KEY, WIRE_BYTES) => _ = rest.split_off(..number)?,
            (CREATE_REVISION | MOD_REVISION | VERSION, WIRE_VARINT) => {}
            (VALUE, WIRE_BYTES) => return (head.len() - rest.len()).checked_add(number),
            _ => return None,
        }
    }
}

/// The stored bytes of a tombstone: only the key.
pub(crate) fn tombstone(key: &[u8]) -> Bytes {
    Record { key, ..Record::default() }.encode()
}

/// The `mvccpb.KeyValue` of a delete event: the stored tombstone with its revision.
pub(crate) fn deletion(tombstone: &[u8], mod_revision: i64) -> Bytes {
    let mut out = Vec::with_capacity(tombstone.len() + number_len(mod_revision));
    out.extend_from_slice(tombstone);
    put_number(&mut out, MOD_REVISION, mod_revision);
    out.into()
}

#[inline(always)]
fn take_number(rest: &mut &[u8]) -> Option<i64> {
    Some(varint::take(rest).ok()? as i64)
}

#[inline(always)]
fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(varint::take(rest).ok()?).ok()?;
    rest.split_off(..len)
}

fn put_number(out: &mut Vec<u8>, field: u64, number: i64) {
    if number != 0 {
        varint::put(out, field << 3 | WIRE_VARINT);
        varint::put(out, number as u64);
    }
}

fn put_bytes(out: &mut Vec<u8>, field: u64, bytes: &[u8]) {
    if !bytes.is_empty() {
        varint::put(out, field << 3 | WIRE_BYTES);
        varint::put(out, bytes.len() as u64);
        out.put_slice(bytes);
    }
}

const fn number_len(number: i64) -> usize {
    if number == 0 { 0 } else { 1 + varint::len(number as u64) }
}

const fn bytes_len(bytes: &[u8]) -> usize {
    if bytes.is_empty() { 0 } else { 1 + varint::len(bytes.len() as u64) + bytes.len() }
}

#[cfg(test)]
mod tests {
    use env::{Rng, SeededRng};
    use proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn encoding_matches_protobuf_and_round_trips() {
        let mut rng = SeededRng::new(1);
        let numbers = [0, 1, 127, 128, 1 << 40, i64::MAX, -1];
        for round in 0..2000 {
            let mut number = || numbers[rng.below(numbers.len() as u64) as usize];
            let kv = KeyValue {
                key: vec![b'k'; round % 200].into(),
                create_revision: number(),
                mod_revision: number(),
                version: number(),
                value: vec![b'v'; round % 301].into(),
                lease: number(),
            };
            let record = Record {
                key: &kv.key,
                create_revision: kv.create_revision,
                mod_revision: kv.mod_revision,
                version: kv.version,
                value: &kv.value,
                lease: LeaseId(kv.lease),
            };
            let bytes = record.encode();
            assert_eq!(bytes, prost::Message::encode_to_vec(&kv));
            assert_eq!(Record::parse(&bytes), Some(record));
        }
    }

    #[test]
    fn a_delete_event_carries_key_and_revision() {
        let bytes = deletion(&tombstone(b"key"), 300);
        let kv = <KeyValue as prost::Message>::decode(bytes).unwrap();
        assert_eq!(kv, KeyValue { key: "key".into(), mod_revision: 300, ..KeyValue::default() });
    }

    #[test]
    fn unknown_fields_are_skipped_but_known_ones_must_have_their_type() {
        let unknown = [0x38, 0x81, 1, 0x42, 1, b'x', 0x20, 7];
        assert_eq!(Record::parse(&unknown), Some(Record { version: 7, ..Record::default() }));

        for tag in [0x00, 0x02, 0x08, 0x12, 0x1a, 0x22, 0x28, 0x32] {
            assert_eq!(Record::parse(&[tag, 0]), None, "{tag:#x}");
        }
    }

    #[test]
    fn parsing_corrupt_bytes_does_not_panic() {
        let whole = Record { key: b"key", version: 300, value: b"value", ..Record::default() };
        let bytes = whole.encode();
        let mut rng = SeededRng::new(2);
        for _ in 0..20_000 {
            let mut corrupt = bytes.to_vec();
            corrupt[rng.below(bytes.len() as u64) as usize] = rng.next_u64() as u8;
            corrupt.truncate(rng.below(bytes.len() as u64 + 1) as usize);
            let _ = Record::parse(&corrupt);
        }
        assert_eq!(Record::parse(&[0x0a, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f]), None);
        assert_eq!(Record::parse(b""), Some(Record::default()));
    }
}
