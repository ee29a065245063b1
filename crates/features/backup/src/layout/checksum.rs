//! The length and the checksum of an object as it is stored, so that checking it needs no key.

use std::io::{self, Write};

use serde::{Deserialize, Serialize};

use super::Object;

/// The length and the CRC-32C of the bytes that were written to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Checksum {
    /// The length.
    pub bytes: u64,
    crc32c: u32,
}

impl Write for Checksum {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes += bytes.len() as u64;
        self.crc32c = crc32c::crc32c_append(self.crc32c, bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Adds what it passes on to a checksum.
pub(super) struct Summing<'a> {
    pub out: &'a mut dyn Write,
    pub checksum: Checksum,
}

impl Write for Summing<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.out.write(bytes)?;
        self.checksum.write(&bytes[..len])
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// A full snapshot as it was uploaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StoredFull {
    /// The snapshot's [`Object::id`].
    pub of: (u64, u64),
    /// Of the object as it was uploaded.
    #[serde(flatten)]
    pub checksum: Checksum,
    /// Whether a check has found other bytes in the store.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub corrupt: bool,
}

impl StoredFull {
    /// The record of `full`, if there is one.
    pub fn find(all: &[Self], full: Object) -> Option<Self> {
        all.iter().find(|it| it.of == full.id()).copied()
    }
}
