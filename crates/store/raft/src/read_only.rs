//! Read index requests that wait for a quorum to confirm the leader's leadership.
//!
//! Reads are numbered sequentially within a leadership, and heartbeats carry that number as their
//! context. An acknowledgement therefore identifies one attempt of this leader, never a caller's
//! context, which may repeat.
//!
//! Invariants: `confirmed + unconfirmed.len()` is the number of reads accepted; no acknowledgement
//! exceeds it.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use proto::raftpb::Message;
use types::{Index, MemberId};

use crate::quorum::JointConfig;

/// The maximum number of pending reads. Further requests are dropped as if lost in transit.
pub(crate) const READS_MAX: usize = 65_536;

/// The result of a read index request. The read is linearizable once `index` is applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadState {
    /// The commit index at the time the leader accepted the request.
    pub index: Index,
    /// The context that the caller passed to [`read_index`](crate::RawNode::read_index).
    pub context: Bytes,
}

/// A read that awaits confirmation.
#[derive(Debug)]
pub(crate) struct ReadRequest {
    pub(crate) message: Message,
    pub(crate) index: Index,
}

/// The reads of one leadership.
#[derive(Debug, Default)]
pub(crate) struct ReadOnly {
    acknowledged: BTreeMap<MemberId, u64>,
    unconfirmed: VecDeque<ReadRequest>,
    confirmed: u64,
}

impl ReadOnly {
    /// Queues a read; returns false if too many are pending.
    pub(crate) fn add(&mut self, index: Index, message: Message) -> bool {
        let room = self.unconfirmed.len() < READS_MAX;
        if room {
            self.unconfirmed.push_back(ReadRequest { message, index });
        }
        room
    }

    fn accepted(&self) -> u64 {
        self.confirmed + self.unconfirmed.len() as u64
    }

    /// The heartbeat context that confirms all pending reads; empty if there are none.
    pub(crate) fn heartbeat_context(&self) -> Bytes {
        if self.unconfirmed.is_empty() {
            return Bytes::new();
        }
        Bytes::copy_from_slice(&self.accepted().to_le_bytes())
    }

    /// Records the context of a heartbeat response. Ignores contexts that this leader cannot have
    /// sent.
    pub(crate) fn receive(&mut self, from: MemberId, context: &[u8]) {
        let number = context.try_into().map(u64::from_le_bytes);
        env::planted!("late-answer-confirms", number = Ok(self.accepted()));
        if let Ok(number) = number
            && number <= self.accepted()
        {
            let known = self.acknowledged.entry(from).or_default();
            *known = number.max(*known);
        }
    }

    /// Removes and returns the reads that a quorum has confirmed.
    pub(crate) fn advance(&mut self, voters: &JointConfig) -> Vec<ReadRequest> {
        // A response confirms all reads up to its number, as an acknowledgement covers all entries
        // up to its index. So the rule for the commit index applies to these numbers too.
        let acknowledged = |id| self.acknowledged.get(&id).copied().map(Index);
        let confirmed = voters.committed_index(acknowledged).0.min(self.accepted());
        if confirmed <= self.confirmed {
            return Vec::new();
        }

        let count = (confirmed - self.confirmed) as usize;
        self.confirmed = confirmed;
        self.unconfirmed.drain(..count).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three_voters() -> JointConfig {
        let incoming = [1, 2, 3].into_iter().map(MemberId).collect();
        JointConfig { incoming, ..JointConfig::default() }
    }

    #[test]
    fn response_to_an_earlier_attempt_does_not_confirm_a_later_read() {
        let mut reads = ReadOnly::default();
        reads.add(Index(5), Message::default());
        reads.receive(MemberId(1), &reads.heartbeat_context());
        let first = reads.heartbeat_context();
        // A retry of the request, with the same caller context.
        reads.add(Index(9), Message::default());
        reads.receive(MemberId(1), &reads.heartbeat_context());
        reads.receive(MemberId(2), &first);
        let done: Vec<_> = reads.advance(&three_voters()).iter().map(|read| read.index).collect();
        assert_eq!(done, [Index(5)]);
        reads.receive(MemberId(2), &first);
        assert!(reads.advance(&three_voters()).is_empty());
    }

    #[test]
    fn contexts_that_were_never_sent_confirm_nothing() {
        let mut reads = ReadOnly::default();
        reads.add(Index(5), Message::default());
        for context in [&b"short"[..], &u64::MAX.to_le_bytes(), &2_u64.to_le_bytes(), &[]] {
            reads.receive(MemberId(2), context);
            reads.receive(MemberId(3), context);
        }
        assert!(reads.advance(&three_voters()).is_empty());
    }
}
