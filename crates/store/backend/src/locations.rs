//! Names the records for the file's table of [locations](crate::View::locate).

use bolt::{Locating, LocationLimits};
use types::{RecordKey, Revision};

use crate::Bucket;

/// The bits of a name that hold the sub-revision.
const SUB_BITS: u32 = 16;

/// Gives locations to the records of puts.
pub(crate) const fn of_records(limits: LocationLimits) -> Locating {
    Locating { bucket: Bucket::Key.as_bytes(), name: name_of_key, limits }
}

/// The name of the put at a revision; `None` if the revision does not fit one.
pub(crate) fn name(revision: Revision) -> Option<u64> {
    let main = u64::try_from(revision.main).ok()?.checked_mul(1 << SUB_BITS)?;
    let sub = u16::try_from(revision.sub).ok()?;
    Some(main | u64::from(sub))
}

fn name_of_key(key: &[u8]) -> Option<u64> {
    name(RecordKey::parse(key).filter(|key| !key.tombstone)?.revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_records_share_a_name() {
        let name = |main, sub| name(Revision::new(main, sub));
        assert_eq!([name(1, 65_535), name(2, 0)], [Some(131_071), Some(131_072)]);
        assert_eq!([name(1, 65_536), name(1 << 48, 0), name(-1, 0), name(1, -1)], [None; 4]);

        let tombstone = RecordKey { revision: Revision::new(2, 0), tombstone: true };
        assert_eq!(name_of_key(&tombstone.to_bytes()), None);
    }
}
