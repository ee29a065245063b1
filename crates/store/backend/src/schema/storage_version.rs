//! `meta/storageVersion`: the schema version, as text such as `3.6.0`.
//!
//! Present since 3.6. It follows the cluster version, and its patch number is always 0
//! (docs/dev/formats/schema.md).

use proto::version::Version;

/// The row's key.
pub const KEY: &[u8] = b"storageVersion";

/// Encodes the major and minor version, with patch number 0.
#[must_use]
pub fn encode(version: Version) -> Vec<u8> {
    format!("{}.{}.0", version.major, version.minor).into_bytes()
}

/// Decodes the row's value. As in Go, invalid text is treated as no version.
#[must_use]
pub fn decode(value: &[u8]) -> Option<Version> {
    std::str::from_utf8(value).ok()?.parse().ok()
}
