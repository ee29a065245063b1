//! The lowest revision at which a sole member is restored by default.
//!
//! A snapshot cannot show that it was restored before. With a fixed bump, Tuesday's restore would
//! start where Monday's did, and give Monday's revisions another meaning. The floor rises faster than
//! a cluster writes, so Tuesday's restore starts above them.
//!
//! Several members cannot use it, because their hosts must agree on the revision.

use env::WallTime;

/// When the floor was 0: 2025-01-01T00:00:00Z.
const EPOCH_MS: u64 = 1_735_689_600_000;
/// 50,000 revisions a second.
const REVISIONS_PER_MS: u64 = 50;
/// Lua's JSON prints revisions exactly only below 10^14. This leaves a tenth for later writes, and
/// is reached in 2082.
const FLOOR_MAX: u64 = 90_000_000_000_000;

/// The bump that takes `revision` to the floor at `now`, or `bump` if that is larger.
pub fn bump_to_floor(revision: i64, bump: u64, now: WallTime) -> u64 {
    let floor = now.unix_millis().saturating_sub(EPOCH_MS).saturating_mul(REVISIONS_PER_MS);
    // A clock that is decades ahead would put all later restores above the right clock's floor.
    if floor > FLOOR_MAX {
        return bump;
    }
    bump.max(floor.saturating_sub(revision.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 86_400_000;
    const BUMP: u64 = types::REVISION_BUMP;

    fn restored_at(revision: u64, unix_ms: u64) -> u64 {
        let now = WallTime(unix_ms * 1_000_000);
        revision + bump_to_floor(revision.cast_signed(), BUMP, now)
    }

    #[test]
    fn later_restore_starts_higher_whatever_its_snapshot() {
        let monday = EPOCH_MS + 700 * DAY_MS;
        assert_eq!(restored_at(5, monday), restored_at(5_000_000, monday));
        assert_eq!(restored_at(5, monday + 1000) - restored_at(5, monday), 50_000);
    }

    #[test]
    fn snapshot_near_the_floor_gets_the_whole_bump() {
        let now = EPOCH_MS + 700 * DAY_MS;
        let floor = restored_at(5, now);
        assert_eq!(restored_at(floor - 1, now), floor - 1 + BUMP);
    }

    #[test]
    fn no_clock_gives_less_than_the_bump_or_fifteen_digits() {
        for year in 0..200 {
            let restored = restored_at(5, year * 365 * DAY_MS);
            assert!((5 + BUMP..=FLOOR_MAX).contains(&restored), "{year}: {restored}");
        }
        assert_eq!(restored_at(5, 0), 5 + BUMP);
    }
}
