//! The kinds of records, and whether a record is of the kind that it names.
//!
//! A record's CRC covers its data and not its type (spec/wal.md 3.3), so the type is judged by the
//! record's place and by the shape of its data. Knows nothing of other records.
//!
//! Invariant: no record that etcd writes fits a kind whose number is one bit off its own.

use bytes::Bytes;
use proto::raftpb::{Entry, EntryType, HardState};
use proto::walpb;

/// The longest hard state: three keys, each with a number of ten bytes.
const STATE_BYTES_MAX: usize = 33;

/// Where a record stands in its segment (spec/wal.md 3.4).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Place {
    /// At its beginning.
    First,
    /// Second, behind the running CRC.
    BehindCrc,
    /// Anywhere else.
    Later,
}

/// What a record is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// `etcdserverpb.Metadata`: whose log this is. At the head of each segment.
    Metadata = walpb::Record::METADATA as isize,
    /// `raftpb.Entry`.
    Entry = walpb::Record::ENTRY as isize,
    /// `raftpb.HardState`.
    State = walpb::Record::STATE as isize,
    /// The running CRC at the end of the segment before; no data.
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

    /// What a record at a place and with some data has to be, if it cannot be of this kind.
    pub(crate) fn misfit(self, place: Place, data: &Bytes) -> Option<&'static str> {
        match (self, place) {
            (Self::Metadata, Place::BehindCrc) => None,
            (_, Place::BehindCrc) => Some("the metadata"),
            (Self::Metadata, _) | (Self::Crc, Place::Later) => Some("no record of a head"),
            (Self::Snapshot, Place::First) if data.is_empty() => Some("the running crc"),
            (Self::State, _) if is_entry(data) => Some("an entry"),
            (Self::Entry, _) if is_state(data) => Some("a state"),
            _ => None,
        }
    }
}

/// Both begin with three numbers. A state has nothing else, and its first one, the term, is not 0; an
/// entry's is its type, which is 0 unless data follows.
fn is_entry(data: &Bytes) -> bool {
    Entry::decode(data.clone()).is_ok_and(|entry| {
        !entry.data.is_empty() || entry.entry_type == EntryType::Normal && entry.term != 0
    })
}

fn is_state(data: &Bytes) -> bool {
    data.len() <= STATE_BYTES_MAX
        && !is_entry(data)
        && HardState::decode(data.clone()).is_ok_and(|state| state.term != 0)
}
