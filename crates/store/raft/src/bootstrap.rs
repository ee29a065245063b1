//! Bootstraps the raft log of a new cluster.

use bytes::Bytes;
use proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState};
use types::{Index, MemberId, Term};

use crate::NONE;
use crate::confchange::ConfChangeEntry;
use crate::error::{Error, Result};
use crate::raw_node::RawNode;
use crate::storage::Storage;

/// An initial member of a new cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Peer {
    /// The member's id.
    pub id: MemberId,
    /// The context of the configuration change that adds the member. etcd uses the member's JSON.
    pub context: Bytes,
}

impl<S: Storage> RawNode<S> {
    /// Appends one committed configuration change per peer to an empty log, at term 1. Every
    /// initial member does the same, so their logs match. The caller still applies the entries when
    /// they arrive in a [`Ready`](crate::Ready); they also take effect here immediately, so that
    /// the member can campaign before then.
    ///
    /// # Errors
    /// `Bootstrap` if `peers` is empty or the log is not.
    pub fn bootstrap(&mut self, peers: &[Peer]) -> Result<()> {
        if peers.is_empty() {
            return Err(Error::Bootstrap("must provide at least one peer to Bootstrap"));
        }
        if self.storage().last_index() != Index(0) {
            return Err(Error::Bootstrap("can't bootstrap a nonempty Storage"));
        }

        // The first `Ready` must include the hard state, so that the driver persists it.
        self.previous_hard_state = HardState::default();
        self.raft.become_follower(Term(1), NONE);

        let change = |peer: &Peer| {
            ConfChangeEntry::V1(ConfChange {
                change_type: ConfChangeType::AddNode,
                node_id: peer.id.0,
                context: peer.context.clone(),
                ..ConfChange::default()
            })
        };
        let changes: Vec<_> = peers.iter().map(change).collect();

        let mut entries = Vec::with_capacity(changes.len());
        for (index, change) in (1..).zip(&changes) {
            let (entry_type, data) = change.encode();
            debug_assert_eq!(entry_type, EntryType::ConfChange);
            entries.push(Entry { entry_type, term: 1, index, data });
        }
        let last = self.raft.log.append(entries);
        self.raft.log.committed = last;

        for (index, change) in (1..).zip(changes) {
            self.apply_conf_change(Index(index), change)?;
        }
        Ok(())
    }
}
