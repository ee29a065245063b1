//! Hashes of the live keys and of their values, which members compare.
//!
//! Invariant: unlike `HashKV`, they do not depend on the compact revision.

use std::ops::{ControlFlow, Range};

use backend::Fingerprint;
use types::{KeyRange, Revision};

use crate::index::Direction;
use crate::{ReadView, Result};

/// What a record costs besides its bytes, mostly for its lookup in the index.
const RECORD_COST_BYTES: usize = 64;

impl ReadView {
    /// The wrapping sum of [`visit_key_hashes`](Self::visit_key_hashes) at the newest revision, in
    /// O(1).
    #[must_use]
    pub const fn key_digest(&self) -> u64 {
        self.index.digest()
    }

    /// Calls `visit` with each key that was live at `revision`, and the hash of its name, revisions
    /// and version. Reads only the index.
    ///
    /// # Errors
    /// If the revision is compacted or in the future.
    pub fn visit_key_hashes(&self, revision: i64, visit: &mut dyn FnMut(&[u8], u64)) -> Result<()> {
        let at = self.read_at(revision)?;
        let mut bytes = Vec::new();
        self.index.visit(&KeyRange::All, at, Direction::Ascending, &mut |key, entry| {
            bytes.clear();
            key.write_range(0..key.len(), &mut bytes);
            visit(&bytes, entry.digest(&bytes));
            ControlFlow::Continue(())
        });
        Ok(())
    }

    /// Calls `visit` with each key that was live at `revision` with its mod revision in `written`,
    /// and the hash of its name, value and lease. Stops between two revisions once it has read
    /// `bytes_max`, and returns the end of the part of `written` that it has covered.
    ///
    /// # Errors
    /// If the revision is compacted or in the future, or the backend cannot be read.
    pub fn visit_value_hashes(
        &self,
        revision: i64,
        written: Range<i64>,
        bytes_max: usize,
        visit: &mut dyn FnMut(&[u8], u64),
    ) -> Result<i64> {
        let at = self.read_at(revision)?;
        let [from, to] = [written.start, written.end].map(|main| Revision::new(main.max(0), 0));

        let mut cost = 0;
        let mut previous = from.main;
        for stored in self.records.records(from, to) {
            let (key, bytes) = stored?;
            if cost >= bytes_max && key.revision.main > previous {
                return Ok(key.revision.main);
            }
            cost = cost + bytes.len() + RECORD_COST_BYTES;
            previous = key.revision.main;

            let record = self.parse(key, &bytes)?;
            // The empty key only marks a bumped revision.
            if record.key.is_empty() {
                continue;
            }
            let live = self.index.get(record.key, at);
            if live.is_some_and(|entry| entry.revision == key.revision) {
                let hash = Fingerprint::EMPTY.bytes(record.key).bytes(record.value);
                visit(record.key, hash.number(record.lease.get() as u64).finish());
            }
        }
        Ok(written.end)
    }
}
