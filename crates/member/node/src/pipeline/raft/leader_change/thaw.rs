//! Makes a member that was frozen confirm its leader before it takes its clients' proposals.
//!
//! The leader may have been replaced, and the peers may have closed their streams. Either would
//! lose a proposal, which can be repeated only if it is bound and the leader changes. Messages from
//! before the freeze may still be queued, so only a new read index counts as confirmation.

use std::time::Duration;

use bytes::Bytes;
use env::Monotonic;
use raft::{MemoryStorage, RawNode};

use crate::state::RequestIds;

/// The longest wait, in election timeouts. By then, a leader without a quorum has stepped down.
const WAIT_MAX: u32 = 2;
/// The election timeouts from one wait's start to the next, so that a starved member still writes.
const WAIT_INTERVAL: u32 = 4;
/// The most requests for a read index in one election timeout.
const REQUESTS_MAX: u32 = 10;

/// Notices a gap between two rounds of the raft core, and tracks the confirmation after it.
#[derive(Debug)]
pub(crate) struct Thaw {
    election: Duration,
    last_round: Option<Monotonic>,
    /// When the last wait began.
    began: Option<Monotonic>,
    /// The IDs and times of the current wait's requests. Empty outside a wait.
    requests: Vec<(u64, Monotonic)>,
}

impl Thaw {
    pub(crate) const fn new(election: Duration) -> Self {
        Self { election, last_round: None, began: None, requests: Vec::new() }
    }

    /// Call this once in each round. Returns whether proposals must wait.
    pub(crate) fn update(
        &mut self,
        now: Monotonic,
        raw: &mut RawNode<MemoryStorage>,
        ids: &RequestIds,
    ) -> bool {
        let gap = now.since(self.last_round.unwrap_or(now));
        self.last_round = Some(now);

        let waited = self.began.map_or(Duration::MAX, |began| now.since(began));
        if waited >= WAIT_MAX * self.election {
            self.requests.clear();
        }

        // Rounds are at most a tick apart, so a gap of an election timeout means a freeze.
        let begins =
            gap >= self.election && waited >= WAIT_INTERVAL * self.election && !raw.is_sole_voter();
        if begins {
            self.began = Some(now);
        }

        // The request is repeated, because it may have gone to a former leader or a closed stream.
        let is_late = |(_, sent): &(u64, _)| now.since(*sent) >= self.election / REQUESTS_MAX;
        if begins || self.requests.last().is_some_and(is_late) {
            let id = ids.next();
            raw.read_index(Bytes::copy_from_slice(&id.to_be_bytes()));
            self.requests.push((id, now));
        }
        !self.requests.is_empty()
    }

    pub(crate) fn on_read_index(&mut self, id: u64) {
        if self.requests.iter().any(|(requested, _)| *requested == id) {
            self.requests.clear();
        }
    }
}
