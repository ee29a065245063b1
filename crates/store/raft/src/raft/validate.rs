//! Validates messages from the network.

use proto::raftpb::{Message, MessageType};
use types::{Index, MemberId};

use super::{Raft, Role};
use crate::error::{Error, Result};
use crate::log::AppendSlice;
use crate::storage::Storage;
use crate::{LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD};

/// The highest accepted term or index. No real cluster reaches it, and it leaves room to increment
/// without overflow.
const POSITION_MAX: u64 = u64::MAX / 2;

/// Whether messages of this type may only be generated locally.
fn is_local(kind: MessageType) -> bool {
    use MessageType::{
        Beat, CheckQuorum, ForgetLeader, Hup, SnapStatus, StorageAppend, StorageAppendResp,
        StorageApply, StorageApplyResp, Unreachable,
    };
    matches!(
        kind,
        Hup | Beat
            | ForgetLeader
            | Unreachable
            | SnapStatus
            | CheckQuorum
            | StorageAppend
            | StorageAppendResp
            | StorageApply
            | StorageApplyResp
    )
}

/// Whether messages of this type are responses.
fn is_response(kind: MessageType) -> bool {
    use MessageType::{
        AppResp, HeartbeatResp, PreVoteResp, ReadIndexResp, StorageAppendResp, StorageApplyResp,
        Unreachable, VoteResp,
    };
    matches!(
        kind,
        AppResp
            | VoteResp
            | HeartbeatResp
            | Unreachable
            | ReadIndexResp
            | PreVoteResp
            | StorageAppendResp
            | StorageApplyResp
    )
}

/// Whether messages of this type must carry the sender's term.
fn has_term(kind: MessageType) -> bool {
    use MessageType::{
        App, AppResp, Heartbeat, HeartbeatResp, PreVote, PreVoteResp, ReadIndexResp, Snap,
        TimeoutNow, Vote, VoteResp,
    };
    matches!(
        kind,
        App | AppResp
            | Vote
            | VoteResp
            | Snap
            | Heartbeat
            | HeartbeatResp
            | TimeoutNow
            | ReadIndexResp
            | PreVote
            | PreVoteResp
    )
}

impl<S: Storage> Raft<S> {
    /// Rejects messages that no correct member would send to this one, so that the handlers can
    /// assume valid input.
    pub(crate) fn validate(&self, m: &Message) -> Result<()> {
        let kind = m.message_type;
        let from = MemberId(m.from);
        if is_local(kind) || [LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD].contains(&from) {
            return Err(Error::LocalMessage);
        }
        if MemberId(m.to) != self.id {
            return Err(Error::WrongRecipient { to: MemberId(m.to) });
        }
        // A member's own votes and acknowledgements never cross the network. Its forwarded requests
        // can come back to it.
        if has_term(kind) && from == self.id {
            return Err(Error::LocalMessage);
        }
        if is_response(kind) && self.tracker.get(from).is_none() {
            return Err(Error::PeerNotFound);
        }

        self.validate_shape(m)
    }

    /// Rejects contents that would overflow a counter or break an assertion in a handler.
    fn validate_shape(&self, m: &Message) -> Result<()> {
        let last = self.log.last_index();
        let is_leader = self.role == Role::Leader && m.term == self.term.0;
        let has_gaps = m.message_type == MessageType::App && !AppendSlice::is_well_formed(m);
        env::planted!("malformed-append-taken", has_gaps = false);

        let flaw = match m.message_type {
            _ if m.term.max(m.index).max(m.reject_hint) > POSITION_MAX => Some("out of range"),
            kind if has_term(kind) && m.term == 0 => Some("no term"),
            MessageType::ReadIndex if m.term != 0 => Some("unexpected term"),
            _ if has_gaps => Some("entries with gaps"),
            kind if has_term(kind) && m.from == 0 => Some("no sender"),
            MessageType::AppResp if is_leader && !m.reject && Index(m.index) > last => {
                Some("acknowledges entries that do not exist")
            }
            MessageType::Prop if m.entries.is_empty() => Some("empty proposal"),
            MessageType::ReadIndex if m.entries.len() != 1 => Some("expected exactly one entry"),
            MessageType::Snap if !is_snapshot(m) => Some("no snapshot"),
            _ => None,
        };
        match flaw {
            Some(reason) => Err(Error::Malformed(reason)),
            None => Ok(()),
        }
    }
}

/// Whether the message holds a snapshot that the leader of its term could have.
fn is_snapshot(m: &Message) -> bool {
    let Some(snapshot) = &m.snapshot else {
        return false;
    };
    let at = &snapshot.metadata;
    !snapshot.is_empty() && at.index <= POSITION_MAX && at.term <= m.term
}
