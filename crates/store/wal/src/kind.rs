//! Record types, and a plausibility check of a record's type field.
//!
//! A record's CRC covers its data but not its type (docs/dev/formats/wal.md), so the type is
//! validated against the record's place in the segment and the shape of its data. Other records are
//! not consulted.
//!
//! Invariant: no record that etcd writes passes the check after one bit of its type is flipped.

use bytes::Bytes;
use proto::raftpb::{Entry, EntryType, HardState};
use proto::walpb;

/// The maximum size of an encoded hard state: three tags, each with a ten-byte varint.
const STATE_BYTES_MAX: usize = 33;

/// The place of a record in its segment (docs/dev/formats/wal.md).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Place {
    /// The first record.
    First,
    /// The record directly after the CRC record.
    AfterCrc,
    /// Any later record.
    Later,
}

/// The type of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// `etcdserverpb.Metadata`: the member and cluster IDs. Part of each segment's header.
    Metadata = walpb::Record::METADATA as isize,
    /// `raftpb.Entry`.
    Entry = walpb::Record::ENTRY as isize,
    /// `raftpb.HardState`.
    State = walpb::Record::STATE as isize,
    /// The running CRC at the end of the previous segment. Has no data.
    Crc = walpb::Record::CRC as isize,
    /// `walpb.Snapshot`.
    Snapshot = walpb::Record::SNAPSHOT as isize,
}

impl Kind {
    pub(crate) fn from_number(number: i64) -> Option<Self> {
        [Self::Metadata, Self::Entry, Self::State, Self::Crc, Self::Snapshot]
            .into_iter()
            .find(|kind| *kind as i64 == number)
    }

    /// If a record with this place and data cannot be of this type, describes what was expected
    /// instead.
    pub(crate) fn check_plausible(self, place: Place, data: &[u8]) -> Option<&'static str> {
        match (self, place) {
            (Self::Metadata, Place::AfterCrc) => None,
            (_, Place::AfterCrc) => Some("the metadata"),
            (Self::Metadata, _) | (Self::Crc, Place::Later) => Some("a non-header record"),
            (Self::Snapshot, Place::First) if data.is_empty() => Some("the running crc"),
            (Self::State, _) if is_entry(data) => Some("an entry"),
            (Self::Entry, _) if is_state(data) => Some("a state"),
            _ => None,
        }
    }
}

/// Distinguishes an entry from a hard state; both start with three varints. A hard state has no
/// other field, and its first varint, the term, is nonzero. An entry's first varint is its type,
/// which is 0 unless data follows.
fn is_entry(data: &[u8]) -> bool {
    Entry::decode(Bytes::copy_from_slice(data)).is_ok_and(|entry| {
        !entry.data.is_empty() || (entry.entry_type == EntryType::Normal && entry.term != 0)
    })
}

/// Whether the data decodes as a hard state with a term, and does not look like an entry.
fn is_state(data: &[u8]) -> bool {
    data.len() <= STATE_BYTES_MAX
        && !is_entry(data)
        && HardState::decode(Bytes::copy_from_slice(data)).is_ok_and(|state| state.term != 0)
}
