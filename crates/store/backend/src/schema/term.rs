//! `meta/term`: the raft term of the entry at the consistent index, as a big-endian `u64`.
//!
//! Present since 3.5; its absence marks an older file. Term 0 is never stored
//! (docs/dev/formats/schema.md).

use types::Term;

use super::{Bucket, Malformed};

/// The row's key.
pub const KEY: &[u8] = b"term";

/// Encodes a term as a big-endian `u64`.
#[must_use]
pub const fn encode(term: Term) -> [u8; 8] {
    term.0.to_be_bytes()
}

/// Decodes the row's value.
///
/// # Errors
/// If the value is not 8 bytes long.
pub fn decode(value: &[u8]) -> Result<Term, Malformed> {
    let bytes = value
        .try_into()
        .map_err(|_| Malformed::new(Bucket::Meta, KEY, "8 bytes of a term", value))?;
    Ok(Term(u64::from_be_bytes(bytes)))
}
