//! File names in the snapshot directory (docs/dev/formats/snapshot.md): `%016x-%016x.snap` holds
//! the term and index, and `%016x.snap.db` the index.

use types::{Index, Term};

/// A parsed `.snap` file name. Ordered by term and then index, as etcd picks the newest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct SnapName {
    /// The term of the entry at `index`.
    pub term: Term,
    /// The last index that the snapshot covers.
    pub index: Index,
}

impl SnapName {
    /// Parses a file name; returns `None` if it is not a snapshot name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let (term, index) = name.strip_suffix(".snap")?.split_once('-')?;
        Some(Self { term: Term(hex16(term)?), index: Index(hex16(index)?) })
    }
}

impl std::fmt::Display for SnapName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:016x}-{:016x}.snap", self.term.0, self.index.0)
    }
}

/// The name of a database received at an index.
pub(crate) fn database(index: Index) -> String {
    format!("{:016x}.snap.db", index.0)
}

/// The index in a received database's name.
pub(crate) fn parse_database(name: &str) -> Option<Index> {
    hex16(name.strip_suffix(".snap.db")?).map(Index)
}

/// The name of a receipt: an empty file whose name holds the index and CRC-32C of a received
/// database. Go etcd removes `db.tmp*` at startup, so no receipt exists for a database that it
/// received itself.
pub(crate) fn receipt(index: Index, crc: u32) -> String {
    format!("db.tmp-{:016x}-{crc:08x}.crc", index.0)
}

/// The index in the name of a receipt.
pub(crate) fn parse_receipt(name: &str) -> Option<Index> {
    let (index, _) = name.strip_prefix("db.tmp-")?.strip_suffix(".crc")?.split_once('-')?;
    hex16(index).map(Index)
}

/// Parses exactly 16 hexadecimal digits. `from_str_radix` alone would also accept a sign.
fn hex16(digits: &str) -> Option<u64> {
    if digits.len() != 16 || !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    u64::from_str_radix(digits, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip() {
        let name = SnapName { term: Term(2), index: Index(0x99) };
        assert_eq!(name.to_string(), "0000000000000002-0000000000000099.snap");
        assert_eq!(SnapName::parse(&name.to_string()), Some(name));
        assert_eq!(parse_database(&database(Index(0x99))), Some(Index(0x99)));
    }

    #[test]
    fn other_files_are_not_snapshots() {
        for name in ["db", "tmp123", "db.tmp.1", "2-99.snap", "x.snap.broken"] {
            assert_eq!(SnapName::parse(name), None, "{name}");
            assert_eq!(parse_database(name), None, "{name}");
        }
    }
}
