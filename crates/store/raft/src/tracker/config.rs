//! The cluster configuration: voters and learners.

use std::collections::BTreeSet;
use std::fmt;

use proto::raftpb::ConfState;
use types::MemberId;

use crate::quorum::{JointConfig, write_ids};

/// The voters and learners of a cluster.
///
/// Invariants: voters (of either half) and `learners` are disjoint; `learners_next` are outgoing
/// voters; without outgoing voters, `learners_next` is empty and `auto_leave` is false.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Config {
    /// The members that count towards a quorum.
    pub voters: JointConfig,
    /// Whether the leader leaves the joint configuration as soon as it is applied.
    pub auto_leave: bool,
    /// The members that receive the log but do not count towards a quorum.
    pub learners: BTreeSet<MemberId>,
    /// Outgoing voters that become learners when the joint configuration is left. They cannot be in
    /// `learners` yet, because they vote until then.
    pub learners_next: BTreeSet<MemberId>,
}

impl Config {
    /// All voters and learners.
    #[must_use]
    pub fn members(&self) -> BTreeSet<MemberId> {
        // `learners_next` is a subset of the outgoing voters.
        self.voters.ids().union(&self.learners).copied().collect()
    }

    /// The voter's id, if there is exactly one and the configuration is not joint.
    #[must_use]
    pub fn sole_voter(&self) -> Option<MemberId> {
        let incoming = &self.voters.incoming.0;
        if incoming.len() != 1 || self.voters.is_joint() {
            return None;
        }
        incoming.first().copied()
    }

    /// The configuration as a protobuf message, with sorted lists.
    #[must_use]
    pub fn conf_state(&self) -> ConfState {
        let list = |ids: &BTreeSet<MemberId>| ids.iter().map(|id| id.0).collect();
        ConfState {
            voters: list(&self.voters.incoming.0),
            learners: list(&self.learners),
            voters_outgoing: list(&self.voters.outgoing.0),
            learners_next: list(&self.learners_next),
            auto_leave: self.auto_leave,
        }
    }
}

/// Formats like etcd-raft: `voters=(1 2)&&(1) learners=(3) autoleave`.
impl fmt::Display for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "voters={}", self.voters)?;
        for (name, ids) in [("learners", &self.learners), ("learners_next", &self.learners_next)] {
            if !ids.is_empty() {
                write!(f, " {name}=")?;
                write_ids(ids, f)?;
            }
        }
        f.write_str(if self.auto_leave { " autoleave" } else { "" })
    }
}
