//! A member's state, for inspection.

use std::collections::BTreeMap;
use std::fmt;

use proto::raftpb::HardState;
use types::{Index, MemberId};

use crate::raft::{Role, SoftState};
use crate::tracker::{Config, Progress};

/// A copy of a member's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// This member's id.
    pub id: MemberId,
    /// The term, vote and commit index, which may not be persisted yet.
    pub hard_state: HardState,
    /// The current leader and this member's role.
    pub soft_state: SoftState,
    /// The index of the last applied entry.
    pub applied: Index,
    /// The target of the leadership transfer in progress; 0 if there is none.
    pub lead_transferee: MemberId,
    /// The current voters and learners.
    pub config: Config,
    /// The replication progress of each member; empty unless this member is the leader.
    pub progress: BTreeMap<MemberId, Progress>,
}

/// Formats as JSON, with the fields of etcd's `raft.status` variable.
impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let HardState { term, vote, commit } = self.hard_state;
        let SoftState { lead, role } = self.soft_state;
        write!(
            f,
            r#"{{"id":"{}","term":{term},"vote":"{vote:x}","commit":{commit},"lead":"{lead}","raftState":"{role}","applied":{},"progress":{{"#,
            self.id, self.applied
        )?;
        for (position, (id, progress)) in self.progress.iter().enumerate() {
            let comma = if position == 0 { "" } else { "," };
            let Progress { matched, next, state, .. } = progress;
            write!(f, r#"{comma}"{id}":{{"match":{matched},"next":{next},"state":"{state}"}}"#)?;
        }
        write!(f, r#"}},"leadtransferee":"{}"}}"#, self.lead_transferee)
    }
}

impl Status {
    /// Whether this member is the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.soft_state.role == Role::Leader
    }
}
