//! `meta/consistent_index`: the last raft entry whose effects are in the file, as a big-endian
//! `u64`.
//!
//! Index 0 is never stored (docs/dev/formats/schema.md).

use types::Index;

use super::{Bucket, Malformed};

/// The row's key.
pub const KEY: &[u8] = b"consistent_index";

/// Encodes an index as a big-endian `u64`.
#[must_use]
pub const fn encode(index: Index) -> [u8; 8] {
    index.0.to_be_bytes()
}

/// Decodes the row's value.
///
/// # Errors
/// If the value is not 8 bytes long.
pub fn decode(value: &[u8]) -> Result<Index, Malformed> {
    let bytes = value
        .try_into()
        .map_err(|_| Malformed::new(Bucket::Meta, KEY, "8 bytes of an index", value))?;
    Ok(Index(u64::from_be_bytes(bytes)))
}
