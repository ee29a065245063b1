//! The envelope of a `.snap` file (`docs/dev/formats/snapshot.md`).
//!
//! This module only encodes and decodes it; it neither computes nor checks the CRC.

use bytes::Bytes;

use crate::DecodeError;
use crate::wire::{Fields, Sink, Value, codec};

/// A snapshot with its checksum. CRC 0 or no data means an empty snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Snapshot {
    /// The CRC-32C of `data` alone, not chained.
    pub crc: u32,
    /// An encoded [`raftpb::Snapshot`](crate::raftpb::Snapshot).
    pub data: Bytes,
}

codec!(Snapshot);

impl Fields for Snapshot {
    fn write(&self, out: &mut impl Sink) {
        out.varint(1, u64::from(self.crc));
        out.nonempty_bytes(2, &self.data);
    }

    fn merge_field(&mut self, number: u32, value: Value<'_>) -> Result<(), DecodeError> {
        match number {
            1 => self.crc = value.varint()? as u32,
            2 => self.data = value.bytes()?,
            _ => {}
        }
        Ok(())
    }
}
