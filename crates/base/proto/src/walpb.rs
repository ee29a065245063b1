//! WAL records (`docs/dev/formats/wal.md`).
//!
//! This module encodes and decodes a record. Framing, the CRC chain and the meaning of each type
//! are handled elsewhere.

use bytes::Bytes;

use crate::DecodeError;
use crate::raftpb::ConfState;
use crate::wire::{Fields, Sink, Value, codec};

/// One record. Type and CRC are always written.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Record {
    /// The type of `data`: one of this type's constants, or a value from a future version.
    pub record_type: i64,
    /// CRC-32C over the data of all records up to and including this one.
    pub crc: u32,
    /// The payload. Only `None` is omitted from the encoding; empty data is written.
    pub data: Option<Bytes>,
}

impl Record {
    /// Type of a record whose data is an `etcdserverpb.Metadata`.
    pub const METADATA: i64 = 1;
    /// Type of a record whose data is a [`raftpb::Entry`](crate::raftpb::Entry).
    pub const ENTRY: i64 = 2;
    /// Type of a record whose data is a [`raftpb::HardState`](crate::raftpb::HardState).
    pub const STATE: i64 = 3;
    /// Type of a record without data, which carries the CRC from one file to the next.
    pub const CRC: i64 = 4;
    /// Type of a record whose data is a [`Snapshot`].
    pub const SNAPSHOT: i64 = 5;
}

codec!(Record, Snapshot);

impl Fields for Record {
    fn write(&self, out: &mut impl Sink) {
        out.varint(1, self.record_type as u64);
        out.varint(2, u64::from(self.crc));
        if let Some(data) = &self.data {
            out.bytes(3, data);
        }
    }

    fn merge_field(&mut self, number: u32, value: Value<'_>) -> Result<(), DecodeError> {
        match number {
            1 => self.record_type = value.varint()? as i64,
            2 => self.crc = value.varint()? as u32,
            3 => self.data = Some(value.bytes()?),
            _ => {}
        }
        Ok(())
    }
}

/// Records in the WAL that a snapshot was taken at an index.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Snapshot {
    /// The last index that the snapshot covers.
    pub index: u64,
    /// The term of that index.
    pub term: u64,
    /// The configuration as of `index`. Since 3.5; absent at index 0.
    pub conf_state: Option<ConfState>,
}

impl Fields for Snapshot {
    fn write(&self, out: &mut impl Sink) {
        out.varint(1, self.index);
        out.varint(2, self.term);
        if let Some(conf_state) = &self.conf_state {
            out.message(3, conf_state);
        }
    }

    fn merge_field(&mut self, number: u32, value: Value<'_>) -> Result<(), DecodeError> {
        match number {
            1 => self.index = value.varint()?,
            2 => self.term = value.varint()?,
            3 => value.merge_into(self.conf_state.get_or_insert_default())?,
            _ => {}
        }
        Ok(())
    }
}
