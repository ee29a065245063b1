//! What the free space of a file system permits.
//!
//! ```text
//! free space                      the member
//! threshold + reserve             trims its WAL below this
//! threshold                       is nearly full; the threshold is the reserve plus the tombstones
//! threshold - reserve / 4         admits no put that could end below this
//! reserve / 4                     stores no put from a peer that could end below this
//! reserve / 16                    stores no entry from a peer that could end below this
//! ```

/// The reserve is this part of a volume, within bounds.
const RESERVE_PART: u64 = 8;
/// Enough for a few steps of a compaction.
const RESERVE_BYTES_MIN: u64 = 8 << 20;
/// The room for tombstones is at most this part of a volume, and at most `TOMBSTONE_BYTES_MAX`.
/// More keys than that can be deleted in several rounds.
const TOMBSTONE_PART: u64 = 4;
const TOMBSTONE_BYTES_MAX: u64 = 256 << 20;
/// The most bytes that the database takes for a byte of entries: pages may be half empty.
const DATABASE_GROWTH: u64 = 2;
/// The inodes that a trim, a defragmentation and a restart need together.
const RESERVE_INODES: u64 = 16;
/// The inodes for the next WAL segment and snapshot file.
const FLOOR_INODES: u64 = 4;

/// Bytes of entries that may follow the settled ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Allowance {
    /// For this member's clients.
    pub clients: u64,
    /// For entries from other members.
    pub peers: u64,
    /// For entries that a full member needs in order to recover.
    pub essential: u64,
}

/// What all volumes allow.
pub fn allowance_of(volumes: impl Iterator<Item = Volume>) -> Allowance {
    let unlimited = Allowance { clients: u64::MAX, peers: u64::MAX, essential: u64::MAX };
    volumes.map(|volume| volume.allowance()).fold(unlimited, |least, next| Allowance {
        clients: least.clients.min(next.clients),
        peers: least.peers.min(next.peers),
        essential: least.essential.min(next.essential),
    })
}

/// A file system that holds the database, the WAL or both. Sizes are in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Volume {
    /// The free space.
    pub available: u64,
    /// The space for reads, deletes, compactions and restarts, apart from the tombstones.
    pub reserve: u64,
    /// The free space below which the volume is nearly full.
    pub threshold: u64,
    /// Whether `member/snap` is on it.
    pub has_database: bool,
    /// Whether the WAL directory is on it.
    pub has_wal: bool,
    /// The number of files that can still be created.
    pub inodes: u64,
}

/// The bytes that deleting all keys adds to the database.
pub const fn tombstone_bytes(keys: u64, key_bytes: u64) -> u64 {
    (40 * keys + key_bytes) / 4 * 5
}

impl Volume {
    /// A volume of `size` bytes. `tombstones` is `None` if it does not hold the database.
    pub fn new(
        (size, available): (u64, u64),
        reserve_max: u64,
        tombstones: Option<u64>,
        has_wal: bool,
    ) -> Self {
        let reserve = (size / RESERVE_PART).max(RESERVE_BYTES_MIN).min(reserve_max);
        let deletes = tombstones.unwrap_or(0).min(size / TOMBSTONE_PART).min(TOMBSTONE_BYTES_MAX);
        let has_database = tombstones.is_some();
        Self {
            available,
            reserve,
            threshold: reserve + deletes,
            has_database,
            has_wal,
            inodes: u64::MAX,
        }
    }

    /// The volume after the WAL has shrunk by `bytes`.
    pub const fn after_trim(self, bytes: u64) -> Self {
        let available = self.available.saturating_add(if self.has_wal { bytes } else { 0 });
        Self { available, ..self }
    }

    /// The free space that no other member's put may use.
    pub const fn floor(&self) -> u64 {
        self.reserve / 4
    }

    const fn lacks_inodes(&self) -> bool {
        self.inodes < RESERVE_INODES
    }

    /// Whether the next WAL segment and snapshot file have inodes.
    pub const fn can_create_files(&self) -> bool {
        self.inodes >= FLOOR_INODES
    }

    /// The bytes of entries that fit.
    pub fn allowance(&self) -> Allowance {
        // The bytes that this volume loses for each byte of entries.
        let growth = DATABASE_GROWTH * u64::from(self.has_database) + u64::from(self.has_wal);
        let above = |bytes| self.available.saturating_sub(bytes) / growth;
        Allowance {
            clients: if self.lacks_inodes() { 0 } else { above(self.threshold - self.reserve / 4) },
            peers: if self.can_create_files() { above(self.floor()) } else { 0 },
            essential: above(self.floor() / 4),
        }
    }

    /// Whether the volume is nearly full soon, given the `unsettled` bytes, some of which are
    /// already written. One that `was_low` needs more room to count as recovered.
    pub fn is_low(&self, unsettled: u64, was_low: bool) -> bool {
        let coming = if self.has_database { unsettled / 2 } else { 0 };
        let margin = if was_low { self.reserve / 8 } else { 0 };
        self.lacks_inodes() || self.available < self.threshold + coming + margin
    }

    /// Whether the volume is close to its threshold.
    pub const fn is_short(&self) -> bool {
        self.available < self.threshold + self.reserve
    }

    /// Whether a trim that frees `bytes` of the WAL is due. Trims become more frequent towards the
    /// threshold.
    pub fn wants_trim(&self, bytes: u64) -> bool {
        let spare = self.available.saturating_sub(self.threshold);
        self.has_wal && self.is_short() && bytes >= spare.max(self.reserve / 8)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1 << 20;

    fn shared(size: u64, available: u64, tombstones: u64) -> Volume {
        Volume::new((size * MB, available * MB), 64 * MB, Some(tombstones * MB), true)
    }

    #[test]
    fn threshold_scales_with_small_volumes_and_covers_tombstones() {
        for (size, tombstones, threshold) in
            [(32, 0, 8), (128, 0, 16), (512, 0, 64), (512, 500, 192), (99_000, 900, 320)]
        {
            assert_eq!(shared(size, 0, tombstones).threshold, threshold * MB, "{size}");
        }
    }

    #[test]
    fn tombstones_do_not_keep_a_follower_from_storing_entries() {
        let allowance = shared(512, 76, 100).allowance();
        assert_eq!(allowance, Allowance { clients: 0, peers: 20 * MB, essential: 24 * MB });
    }

    #[test]
    fn puts_never_wait_for_a_trim_that_is_not_due() {
        for (available, wal) in (0..200).flat_map(|free| (0..100).map(move |wal| (free, wal * MB)))
        {
            let volume = shared(512, available, 0);
            let is_decided = volume.after_trim(wal).is_low(0, false) || volume.wants_trim(wal);
            assert!(is_decided || volume.allowance().clients > 2 * MB, "{available} {wal}");
        }
    }

    #[test]
    fn volume_with_few_inodes_is_low_despite_its_free_bytes() {
        for (inodes, is_low) in [(RESERVE_INODES - 1, true), (RESERVE_INODES, false)] {
            let volume = Volume { inodes, ..shared(512, 500, 0) };
            assert_eq!(volume.is_low(0, false), is_low, "{inodes}");
            assert_eq!(volume.allowance().clients == 0, is_low, "{inodes}");
        }
    }

    #[test]
    fn separate_database_volume_gains_nothing_from_a_trim() {
        let volume = Volume::new((512 * MB, 10 * MB), 64 * MB, Some(0), false);
        assert!(volume.after_trim(u64::MAX).is_low(0, false) && !volume.wants_trim(u64::MAX));
    }
}
