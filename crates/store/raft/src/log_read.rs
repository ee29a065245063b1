//! Requests to read evicted entries back into memory.

use std::collections::BTreeSet;
use std::ops::Range;

use types::{Index, MemberId};

/// A request to load persisted entries so that [`Storage::entries`](crate::Storage::entries) can
/// return them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogRead {
    /// The first index to read.
    pub low: Index,
    /// The end of the useful range, exclusive.
    pub high: Index,
    /// The maximum number of bytes worth reading; at least one entry is read.
    pub size_max: u64,
}

/// Tracks outstanding log reads and the followers that wait for them.
///
/// One read may serve several followers, so all of them retry whenever a read completes. A read
/// that is still outstanding is not requested again.
#[derive(Debug, Default)]
pub(crate) struct LogReads {
    followers: BTreeSet<MemberId>,
    requests: Vec<LogRead>,
    /// The start indexes of the reads that have not completed, whether dispatched or not.
    outstanding: BTreeSet<Index>,
}

impl LogReads {
    /// Requests a follower's next entries, unless the follower is already waiting for a read.
    pub(crate) fn request_for_follower(
        &mut self,
        id: MemberId,
        range: Range<Index>,
        size_max: u64,
    ) {
        if self.followers.insert(id) {
            self.request(range, size_max);
        }
    }

    pub(crate) fn request(&mut self, range: Range<Index>, size_max: u64) {
        if self.outstanding.insert(range.start) {
            self.requests.push(LogRead { low: range.start, high: range.end, size_max });
        }
    }

    /// Marks the read that starts at `low` as complete.
    pub(crate) fn complete(&mut self, low: Index) {
        self.outstanding.remove(&low);
    }

    pub(crate) fn is_awaited_by(&self, follower: MemberId) -> bool {
        self.followers.contains(&follower)
    }

    /// Clears the waiting followers. Outstanding reads still complete.
    pub(crate) fn clear_followers(&mut self) {
        self.followers.clear();
    }

    pub(crate) fn take_followers(&mut self) -> BTreeSet<MemberId> {
        std::mem::take(&mut self.followers)
    }

    pub(crate) fn has_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    pub(crate) fn take_requests(&mut self) -> Vec<LogRead> {
        std::mem::take(&mut self.requests)
    }
}
