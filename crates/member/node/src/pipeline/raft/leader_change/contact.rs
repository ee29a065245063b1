//! When the member last had contact with a working leader.
//!
//! A member can lose its leader long before an election timeout: when the leader exits, transfers
//! the leadership or steps down for a stalled disk. Clients must not notice that sooner than they
//! would notice a leader that has fallen silent.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Monotonic;
use proto::raftpb::{Message, MessageType};
use raft::{MemoryStorage, RawNode};
use types::MemberId;

/// The time of each peer's last replication message.
#[derive(Debug, Default)]
pub(crate) struct Contacts(BTreeMap<MemberId, Monotonic>);

impl Contacts {
    /// Records a message between a leader and its follower.
    pub(crate) fn observe(&mut self, now: Monotonic, message: &Message) {
        use MessageType::{App, AppResp, Heartbeat, HeartbeatResp, Snap};
        if matches!(message.message_type, App | AppResp | Heartbeat | HeartbeatResp | Snap) {
            self.0.insert(MemberId(message.from), now);
        }
    }

    /// Forgets the contacts that are older than `age`.
    pub(crate) fn expire(&mut self, now: Monotonic, age: Duration) {
        self.0.retain(|_, heard| now.since(*heard) < age);
    }

    /// When `leader` was last heard or, if that is this member, when a quorum was.
    pub(crate) fn last(&self, leader: MemberId, raw: &RawNode<MemoryStorage>) -> Option<Monotonic> {
        if leader != raw.status().id {
            return self.0.get(&leader).copied();
        }

        // The leader counts toward its own quorum. The contact is as old as the oldest message
        // among the followers that complete that quorum.
        let voters = raw.config().voters.ids();
        let mut heard: Vec<_> = voters.iter().filter_map(|id| self.0.get(id).copied()).collect();
        heard.sort_unstable();
        let followers_in_quorum = voters.len() / 2;
        heard.into_iter().nth_back(followers_in_quorum.checked_sub(1)?)
    }
}
