//! A membership change as stored in the raft log: a raft configuration change whose context is the
//! member in JSON.
//!
//! This module handles only the encoding; `cluster` validates a change.
//!
//! Invariants: the change and its context have the same member id; a member is added as a learner
//! if and only if its JSON marks it as one.

use bytes::Bytes;
use proto::raftpb::{ConfChange, ConfChangeType};
use types::MemberId;

use crate::json::Fields;
use crate::{Cluster, Malformed, Member};

/// A change of one member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// Adds a voter or a learner.
    Add(Member),
    /// Promotes a learner to a voter.
    Promote(MemberId),
    /// Removes a member permanently.
    Remove(MemberId),
    /// Replaces a member's peer URLs and nothing else.
    Update {
        /// The member to update.
        id: MemberId,
        /// The new peer URLs.
        peer_urls: Vec<String>,
    },
}

impl Change {
    /// The id of the affected member.
    #[must_use]
    pub const fn id(&self) -> MemberId {
        match self {
            Self::Add(member) => member.id,
            Self::Promote(id) | Self::Remove(id) | Self::Update { id, .. } => *id,
        }
    }

    /// Encodes the change for a proposal. `request_id` is the id that the proposer waits on, or 0
    /// for the initial members at bootstrap.
    #[must_use]
    pub fn to_conf_change(&self, request_id: u64) -> ConfChange {
        let bare = |id, peer_urls| Member { id, peer_urls, ..Member::default() };
        let (change_type, context) = match self {
            Self::Add(member) if member.is_learner => {
                (ConfChangeType::AddLearnerNode, member.to_json())
            }
            Self::Add(member) => (ConfChangeType::AddNode, member.to_json()),
            Self::Promote(id) => {
                let fields = bare(*id, Vec::new()).fields();
                (ConfChangeType::AddNode, fields.boolean("isPromote", true).end())
            }
            Self::Remove(_) => (ConfChangeType::RemoveNode, String::new()),
            Self::Update { id, peer_urls } => {
                (ConfChangeType::UpdateNode, bare(*id, peer_urls.clone()).to_json())
            }
        };
        ConfChange {
            id: request_id,
            change_type,
            node_id: self.id().0,
            context: Bytes::from(context),
        }
    }

    /// Like [`to_conf_change`](Self::to_conf_change), but an update of a learner in `cluster` also
    /// sets `isLearner`. Go etcd up to 3.5.30 and 3.6.11 takes that flag from the update too;
    /// without it, those members would later reject a promotion that the others accept.
    #[must_use]
    pub fn to_conf_change_in(&self, cluster: &Cluster, request_id: u64) -> ConfChange {
        let mut change = self.to_conf_change(request_id);
        if let Self::Update { id, peer_urls } = self
            && cluster.member(*id).is_some_and(|member| member.is_learner)
        {
            let id = *id;
            let peer_urls = peer_urls.clone();
            let learner = Member { id, peer_urls, is_learner: true, ..Member::default() };
            change.context = learner.to_json().into();
        }
        change
    }

    /// Decodes a change from the raft log.
    ///
    /// # Errors
    /// [`Malformed`]: no etcd writes such a change, and Go etcd crashes on it. The caller must
    /// reject it like an invalid change.
    pub fn parse(change: &ConfChange) -> Result<Self, Malformed> {
        let id = MemberId(change.node_id);
        // A removal has no context.
        if change.change_type == ConfChangeType::RemoveNode {
            return Ok(Self::Remove(id));
        }

        let fields = Fields::parse("member change", &change.context)?;
        let member = Member::of(&fields)?;
        let malformed = |reason| Err(Malformed::new("member change", reason));
        if member.id != id {
            return malformed(format!("node id {id} differs from member id {}", member.id));
        }
        // An update of id 0 is left to validation, which finds no such member.
        if id == MemberId(0) && change.change_type != ConfChangeType::UpdateNode {
            return malformed("the member id is 0".to_owned());
        }

        // Raft has no type for a promotion: it is an `AddNode` whose context says so.
        let is_learner = change.change_type == ConfChangeType::AddLearnerNode;
        match change.change_type {
            ConfChangeType::UpdateNode => Ok(Self::Update { id, peer_urls: member.peer_urls }),
            ConfChangeType::AddNode if fields.boolean("isPromote")? => Ok(Self::Promote(id)),
            _ if is_learner != member.is_learner => {
                malformed(format!("change type and isLearner disagree for {id}"))
            }
            _ => Ok(Self::Add(member)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64) -> Member {
        let peer_urls = vec!["http://127.0.0.1:2380".to_owned()];
        Member { id: MemberId(id), peer_urls, ..Member::default() }
    }

    #[test]
    fn changes_round_trip() {
        let learner = Member { is_learner: true, ..member(2) };
        let peer_urls = vec!["http://a:1".to_owned(), "http://b:1".to_owned()];
        for change in [
            Change::Add(member(1)),
            Change::Add(learner),
            Change::Promote(MemberId(2)),
            Change::Remove(MemberId(u64::MAX)),
            Change::Update { id: MemberId(3), peer_urls },
        ] {
            assert_eq!(Change::parse(&change.to_conf_change(9)), Ok(change));
        }
    }

    #[test]
    fn contexts_match_go() {
        let context =
            |change: Change| String::from_utf8(change.to_conf_change(0).context.to_vec()).unwrap();
        assert_eq!(
            context(Change::Promote(MemberId(1))),
            r#"{"id":1,"peerURLs":null,"isPromote":true}"#
        );
        assert_eq!(context(Change::Remove(MemberId(1))), "");
        assert_eq!(
            context(Change::Add(member(1))),
            r#"{"id":1,"peerURLs":["http://127.0.0.1:2380"]}"#
        );
    }

    #[test]
    fn update_of_a_learner_sets_is_learner() {
        let learner = Member { is_learner: true, ..member(2) };
        let members = [member(1), learner].map(|member| (member.id, member)).into();
        let cluster = crate::Contents { members, ..Default::default() }.into();
        for (id, is_learner) in [(1, false), (2, true), (3, false)] {
            let update = Change::Update { id: MemberId(id), peer_urls: vec!["http://a:1".into()] };
            let proposed = update.to_conf_change_in(&cluster, 9);
            assert_eq!(Member::from_json(&proposed.context).unwrap().is_learner, is_learner);
            assert_eq!(Change::parse(&proposed), Ok(update));
        }
    }

    #[test]
    fn malformed_changes_are_rejected() {
        let change = |change_type, node_id, context: &'static str| {
            let context = Bytes::from_static(context.as_bytes());
            Change::parse(&ConfChange { id: 1, change_type, node_id, context })
        };
        use ConfChangeType::{AddLearnerNode, AddNode, UpdateNode};
        for (change_type, node_id, context) in [
            (AddNode, 1, ""),
            (AddNode, 1, "{"),
            (AddNode, 1, r#"{"id":2}"#),
            (AddNode, 0, r#"{"id":0}"#),
            (AddNode, 1, r#"{"id":1,"isLearner":true}"#),
            (AddLearnerNode, 1, r#"{"id":1}"#),
            (UpdateNode, 1, r#"{"id":2}"#),
            (AddNode, 1, r#"{"id":"1"}"#),
        ] {
            assert!(change(change_type, node_id, context).is_err(), "{change_type:?} {context}");
        }
    }
}
