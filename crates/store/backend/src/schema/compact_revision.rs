//! `meta/scheduledCompactRev` and `meta/finishedCompactRev`: the revisions up to which compaction
//! was scheduled and has finished (docs/dev/formats/schema.md).
//!
//! Invariant in every file: finished <= scheduled. The scheduled revision is durable before the
//! first record is deleted; the finished revision is committed with the last deletion.

use types::{RecordKey, Revision};

use super::{Bucket, Malformed};

/// The key of the scheduled compaction revision.
pub const SCHEDULED: &[u8] = b"scheduledCompactRev";
/// The key of the finished compaction revision.
pub const FINISHED: &[u8] = b"finishedCompactRev";

/// Encodes either row's value: a record key with sub-revision 0.
#[must_use]
pub fn encode(main: i64) -> [u8; RecordKey::PUT_LEN] {
    RecordKey::revision_bytes(Revision::new(main, 0))
}

/// Decodes either row's value into the main revision.
///
/// # Errors
/// If the value is not a revision.
pub fn decode(key: &[u8], value: &[u8]) -> Result<i64, Malformed> {
    match RecordKey::parse(value) {
        Some(RecordKey { revision, tombstone: false }) if revision.main >= 0 => Ok(revision.main),
        _ => Err(Malformed::new(Bucket::Meta, key, "17 bytes of a revision", value)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_round_trip_and_other_values_are_rejected() {
        assert_eq!(encode(30)[..], *b"\0\0\0\0\0\0\0\x1e_\0\0\0\0\0\0\0\0");
        assert_eq!(decode(FINISHED, &encode(i64::MAX)), Ok(i64::MAX));
        let tombstone = [&encode(30)[..], b"t"].concat();
        for value in [&b""[..], b"30", &encode(-1), &tombstone] {
            assert!(decode(SCHEDULED, value).is_err(), "{value:?}");
        }
    }
}
