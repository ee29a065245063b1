//! Keeps one copy of equal large responses that wait for their clients.
//!
//! A revision cannot be split, so each connection may have a whole one unsent, whatever the budget
//! for watches. Thousands of connections that stall at the same revisions share their bytes here.
//!
//! Invariant: the table keeps no response alive.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use types::locked;

/// A smaller response is not worth sharing.
pub const SHARED_BYTES_MIN: usize = 24 << 10;
/// While less is unsent, clients keep up, and comparing their responses would only cost time.
const TOTAL_BYTES_MIN: usize = 16 << 20;

static TOTAL_BYTES: AtomicUsize = AtomicUsize::new(0);
static BY_CHECKSUM: Mutex<BTreeMap<u32, Weak<Unsent>>> = Mutex::new(BTreeMap::new());

struct Unsent {
    bytes: Bytes,
    checksum: Option<u32>,
}

/// The same contents, if possible in the memory of an earlier result.
#[must_use]
pub fn deduplicate(bytes: Bytes) -> Bytes {
    if bytes.len() < SHARED_BYTES_MIN {
        return bytes;
    }

    let mut checksum = None;
    if TOTAL_BYTES.load(Relaxed) >= TOTAL_BYTES_MIN {
        checksum = Some(crc32c::crc32c(&bytes));
    }
    let unsent = match find_equal(&bytes, checksum) {
        Some(earlier) => earlier,
        None => register(bytes, checksum),
    };
    crate::Share::new(Arc::clone(&unsent)).attach(unsent.bytes.clone())
}

fn find_equal(bytes: &Bytes, checksum: Option<u32>) -> Option<Arc<Unsent>> {
    let checksum = checksum?;
    // The lock is released before the comparison, because dropping an `Unsent` takes it too.
    let earlier = locked(&BY_CHECKSUM).get(&checksum)?.upgrade()?;
    (earlier.bytes == *bytes).then_some(earlier)
}

fn register(bytes: Bytes, checksum: Option<u32>) -> Arc<Unsent> {
    TOTAL_BYTES.fetch_add(bytes.len(), Relaxed);
    let unsent = Arc::new(Unsent { bytes, checksum });
    if let Some(checksum) = checksum {
        locked(&BY_CHECKSUM).insert(checksum, Arc::downgrade(&unsent));
    }
    unsent
}

impl Drop for Unsent {
    fn drop(&mut self) {
        TOTAL_BYTES.fetch_sub(self.bytes.len(), Relaxed);
        // If another response has taken the entry, the next equal one is kept as a further copy.
        if let Some(checksum) = self.checksum {
            locked(&BY_CHECKSUM).remove(&checksum);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All results have the same checksum, because they end with that of the rest.
    fn colliding(byte: u8) -> Bytes {
        let mut bytes = vec![byte; SHARED_BYTES_MIN];
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes.into()
    }

    #[test]
    fn only_equal_responses_share_memory_and_none_is_kept() {
        let backlog = deduplicate(vec![0; TOTAL_BYTES_MIN].into());
        let [first, equal, other] = [1, 1, 2].map(|byte| deduplicate(colliding(byte)));
        assert_eq!(first.as_ptr(), equal.as_ptr());
        assert_eq!(crc32c::crc32c(&first), crc32c::crc32c(&other));
        assert!(equal == colliding(1) && other == colliding(2));
        drop((backlog, first, equal, other));
        assert_eq!((TOTAL_BYTES.load(Relaxed), locked(&BY_CHECKSUM).len()), (0, 0));
    }
}
