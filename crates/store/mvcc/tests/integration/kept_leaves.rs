//! Large lists of short values: when they keep the leaves, and when copies.

use mvcc::{LargeResponse, ResponseMemory};
use prost::Message;
use proto::etcdserverpb::{PutRequest, RangeRequest};

use crate::support::Fixture;

const KEYS: usize = 2000;
/// The memory for the rows of a list, and for its first block of copies.
const ROWS_AND_BLOCK_BYTES: usize = 32 * KEYS + (256 << 10);

/// A store in which the keys of the prefix `k` were written in another order than they are listed,
/// each followed by `others` different keys.
fn filled(others: usize) -> Fixture {
    let mut fixture = Fixture::new();
    for write in 0..KEYS {
        let listed = format!("k{:05}", write * 237 % KEYS);
        let unlisted = (0..others).map(|other| format!("o{other:05}"));
        for key in std::iter::once(listed).chain(unlisted) {
            let value = key.repeat(16).into();
            let put = PutRequest { key: key.into(), value, ..PutRequest::default() };
            fixture.store.put(&mut fixture.backend, &put, &|_| true).unwrap();
        }
    }
    fixture.commit();
    fixture
}

/// Checks the list of the prefix `k`. Returns the memory that it has kept, and whether it has read
/// its records again.
fn list(fixture: &Fixture, kept_max: usize) -> (usize, bool) {
    let request = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    let view = fixture.view();
    let memory = ResponseMemory::new(kept_max, 8 << 20);
    let draft = view.draft_range(&request).unwrap();
    let mut response = LargeResponse::new(draft, &memory, usize::MAX).unwrap();
    let kept = memory.kept();

    let sent = response.next_chunk(usize::MAX).unwrap().concat();
    assert!(sent == view.range(&request).unwrap().encode_to_vec());
    (kept, response.has_read_file())
}

#[test]
fn list_that_needs_most_of_its_leaves_keeps_them_within_the_budget() {
    let fixture = filled(0);
    let (kept, has_read_again) = list(&fixture, 8 << 20);
    let cached = fixture.view().committed().cached_bytes();
    assert!(kept > ROWS_AND_BLOCK_BYTES + cached / 2 && !has_read_again, "{kept} of {cached}");

    let (kept_in_less, has_read_again) = list(&fixture, kept);
    assert!(kept_in_less < ROWS_AND_BLOCK_BYTES && has_read_again, "{kept_in_less}");
}

#[test]
fn list_that_needs_little_of_its_leaves_keeps_only_copies() {
    assert_eq!(list(&filled(3), 8 << 20), (ROWS_AND_BLOCK_BYTES, false));
}
