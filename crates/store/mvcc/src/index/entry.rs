//! An index entry for one revision of a key, and its packed encoding.
//!
//! Invariants: `create <= revision.main`; a tombstone has `create == revision.main` and version 0.

use backend::Fingerprint;
use types::Revision;

use proto::varint;

/// The type of an entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// The key was written.
    Put,
    /// The key was deleted.
    Tombstone,
}

/// One revision of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Entry {
    pub(crate) revision: Revision,
    /// The main revision at which the key was created.
    pub(crate) create: i64,
    /// The number of puts since the key was created, including this one.
    pub(crate) version: i64,
    pub(crate) kind: Kind,
    /// If false, the record has no lease, so a keys-only read need not fetch it. It is exact except
    /// in a superseded entry from the index file, which stores only current leases.
    pub(crate) may_have_lease: bool,
}

impl Entry {
    /// The first write of a key, or the first after a deletion.
    pub(crate) const fn created(revision: Revision) -> Self {
        Self { revision, create: revision.main, version: 1, kind: Kind::Put, may_have_lease: false }
    }

    /// A deletion.
    pub(crate) const fn tombstone(revision: Revision) -> Self {
        Self {
            revision,
            create: revision.main,
            version: 0,
            kind: Kind::Tombstone,
            may_have_lease: false,
        }
    }

    /// The entry of a put that follows this entry. The create revision and version of `put` are
    /// ignored.
    pub(crate) const fn rewritten(&self, put: &Self) -> Self {
        match self.kind {
            Kind::Tombstone => Self { create: put.revision.main, version: 1, ..*put },
            Kind::Put => Self { create: self.create, version: self.version + 1, ..*put },
        }
    }

    /// Whether the key exists after this entry.
    pub(crate) const fn is_live(&self) -> bool {
        matches!(self.kind, Kind::Put)
    }

    /// The key's share in the digest of the live keys. The empty key, which only marks a bumped
    /// revision, has none.
    #[inline]
    pub(crate) fn digest(&self, key: &[u8]) -> u64 {
        if !self.is_live() || key.is_empty() {
            return 0;
        }
        let hash = Fingerprint::EMPTY.bytes(key).number(self.revision.main as u64);
        hash.number(self.create as u64).number(self.version as u64).finish()
    }

    /// The main revision of the key's last creation or deletion.
    pub(crate) const fn liveness_changed_at(&self) -> i64 {
        match self.kind {
            Kind::Put => self.create,
            Kind::Tombstone => self.revision.main,
        }
    }

    /// The lowest revision at which a compaction removes this entry, given the main revision that
    /// superseded it. An entry is removed once it is superseded, or if it is a tombstone below the
    /// compact revision.
    pub(crate) fn compactable_at(&self, superseded_by: Option<i64>) -> i64 {
        let by = superseded_by.unwrap_or(i64::MAX);
        match self.kind {
            Kind::Put => by,
            Kind::Tombstone => {
                let obsolete_at = self.revision.main + 1;
                env::planted!("compaction-takes-tombstone", obsolete_at = self.revision.main);
                by.min(obsolete_at)
            }
        }
    }

    /// Packs everything except the main revision, plus one flag bit for the caller.
    ///
    /// ```text
    /// sub revision << 2 | flag << 1 | tombstone,  main - create,  version << 1 | may_have_lease
    /// ```
    pub(super) fn pack(&self, out: &mut Vec<u8>, bit: bool) {
        let tombstone = self.kind == Kind::Tombstone;
        varint::put(
            out,
            (self.revision.sub as u64) << 2 | u64::from(bit) << 1 | u64::from(tombstone),
        );
        varint::put(out, (self.revision.main - self.create) as u64);
        varint::put(out, (self.version as u64) << 1 | u64::from(self.may_have_lease));
    }

    /// Whether the entry that [`pack`](Self::pack) wrote is live, which its first byte shows.
    pub(super) const fn is_packed_live(packed: &[u8]) -> bool {
        packed[0] & 1 == 0
    }

    /// Consumes what [`pack`](Self::pack) wrote from the front of `rest`. Returns the entry and
    /// the caller's flag bit.
    #[inline(always)]
    pub(super) fn unpack(main: i64, rest: &mut &[u8]) -> (Self, bool) {
        let head = unpack_varint(rest);
        let create = main - unpack_varint(rest) as i64;
        let tail = unpack_varint(rest);

        let version = (tail >> 1) as i64;
        let may_have_lease = tail & 1 == 1;
        let kind = if head & 1 == 1 { Kind::Tombstone } else { Kind::Put };
        let revision = Revision::new(main, (head >> 2) as i64);
        (Self { revision, create, version, kind, may_have_lease }, head & 2 == 2)
    }
}

/// Reads a varint that the index itself wrote, so the input is trusted.
#[inline(always)]
pub(super) fn unpack_varint(rest: &mut &[u8]) -> u64 {
    varint::take(rest).expect("truncated varint in the index")
}
