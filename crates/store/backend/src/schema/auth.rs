//! The two rows of `auth`: whether authentication is enabled, and the auth revision
//! (docs/dev/formats/schema.md).

use super::{Bucket, Malformed};

/// The key of the enabled flag.
pub const ENABLED: &[u8] = b"authEnabled";
/// The key of the auth revision.
pub const REVISION: &[u8] = b"authRevision";

/// Encodes the enabled flag as one byte.
#[must_use]
pub const fn encode_enabled(enabled: bool) -> [u8; 1] {
    [enabled as u8]
}

/// Decodes the enabled flag; a missing row means disabled.
///
/// # Errors
/// If the value is neither 0 nor 1: an invalid value must not disable authentication.
pub fn decode_enabled(value: Option<&[u8]>) -> Result<bool, Malformed> {
    match value {
        None | Some([0]) => Ok(false),
        Some([1]) => Ok(true),
        Some(other) => Err(Malformed::new(Bucket::Auth, ENABLED, "one byte, 0 or 1", other)),
    }
}

/// Encodes the auth revision as a big-endian `u64`.
#[must_use]
pub const fn encode_revision(revision: u64) -> [u8; 8] {
    revision.to_be_bytes()
}

/// Decodes the auth revision; a missing row is 0, the state before the first start.
///
/// # Errors
/// If the value is not 8 bytes long.
pub fn decode_revision(value: Option<&[u8]>) -> Result<u64, Malformed> {
    let Some(value) = value else { return Ok(0) };
    let bytes = value
        .try_into()
        .map_err(|_| Malformed::new(Bucket::Auth, REVISION, "8 bytes of a revision", value))?;
    Ok(u64::from_be_bytes(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_round_trip_and_corruption_does_not_disable_auth() {
        assert_eq!(decode_enabled(Some(&encode_enabled(true))), Ok(true));
        assert_eq!(decode_enabled(Some(&encode_enabled(false))), Ok(false));
        assert_eq!(decode_enabled(None), Ok(false));
        assert!(decode_enabled(Some(&[2])).is_err());
        assert!(decode_enabled(Some(&[])).is_err());
        assert_eq!(decode_revision(Some(&encode_revision(258))), Ok(258));
        assert_eq!(decode_revision(None), Ok(0));
        assert!(decode_revision(Some(&[0; 7])).is_err());
    }
}
