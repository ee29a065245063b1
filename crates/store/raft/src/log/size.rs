//! Size accounting for entries.

use proto::raftpb::{Entry, EntryType};

/// The size that an entry counts against limits, in bytes: that of its encoding by etcd 3.7, which
/// omits zero and empty fields.
#[must_use]
pub fn entry_size(entry: &Entry) -> u64 {
    let number = |value: u64| if value == 0 { 0 } else { 1 + varint_len(value) };
    let data = entry.data.len() as u64;
    let kind = if entry.entry_type == EntryType::Normal { 0 } else { 2 };
    let content = if data == 0 { 0 } else { 1 + varint_len(data) + data };
    kind + number(entry.term) + number(entry.index) + content
}

/// The sum of [`entry_size`] over `entries`.
#[must_use]
pub fn entries_size(entries: &[Entry]) -> u64 {
    entries.iter().map(entry_size).sum()
}

/// The size of the payloads alone, in bytes. Empty entries count as 0, so that a leader's first
/// entry and the entry that leaves a joint configuration always fit.
pub(crate) fn payload_size(entries: &[Entry]) -> u64 {
    entries.iter().map(|entry| entry.data.len() as u64).sum()
}

/// The longest prefix of at most `size_max` bytes, but at least one entry if there is any.
#[must_use]
pub fn limit_size<'a>(entries: impl Iterator<Item = &'a Entry>, size_max: u64) -> Vec<Entry> {
    let mut size = 0_u64;
    let mut kept = Vec::new();
    for entry in entries {
        size = size.saturating_add(entry_size(entry));
        if size > size_max && !kept.is_empty() {
            break;
        }
        kept.push(entry.clone());
    }
    kept
}

fn varint_len(value: u64) -> u64 {
    proto::varint::len(value) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_size_is_that_of_the_shortest_encoding() {
        let entry = |term, index, data: &'static [u8]| Entry {
            term,
            index,
            data: bytes::Bytes::from_static(data),
            ..Entry::default()
        };
        assert_eq!(entry_size(&Entry::default()), 0);
        assert_eq!(entry_size(&entry(1, 127, b"")), 4);
        assert_eq!(entry_size(&entry(1, 128, b"abc")), 10);
        assert_eq!(entry_size(&entry(u64::MAX, 1, b"")), 13);
        let change = Entry { entry_type: EntryType::ConfChange, ..entry(1, 1, b"") };
        assert_eq!(entry_size(&change), 6);
    }
}
