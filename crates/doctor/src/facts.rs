//! What is known about a cluster.

use proto::etcdserverpb as pb;
use proto::oxetcd::v1::{Peer, ReportResponse};

use crate::Observation;

/// The input of the rules. Reasons and errors in it must be printable.
#[derive(Clone, Debug)]
pub struct Facts {
    /// The member list.
    pub members: Vec<Member>,
    /// The highest commit index, read before the members were observed, so that the time between
    /// two observations does not look like lag.
    pub commit_index: u64,
    /// Whether authentication is enabled, or why that is unknown.
    pub auth_enabled: Result<bool, String>,
    /// The members' hashes at one revision, or why there are none.
    pub hashes: Result<Vec<Hash>, String>,
}

/// An entry of the member list.
#[derive(Clone, Debug)]
pub struct Member {
    /// Its ID, name and URLs.
    pub info: pb::Member,
    /// The result of querying it.
    pub state: State,
}

/// The result of querying a member.
#[derive(Clone, Debug)]
pub enum State {
    /// It is known only through its peers.
    NotQueried,
    /// It did not respond, for this reason.
    Unreachable(String),
    /// It responded.
    Observed(Box<Observation>),
}

/// The result of `HashKV` on one member.
#[derive(Clone, Debug)]
pub struct Hash {
    /// The member's [`label`].
    pub member: String,
    /// The revision that was hashed.
    pub revision: i64,
    /// The response, or the error.
    pub response: Result<pb::HashKvResponse, String>,
}

/// A member's printable name, or its ID if it has never started.
#[must_use]
pub fn label(member: &pb::Member) -> String {
    if member.name.is_empty() { format!("{:x}", member.id) } else { display::name(&member.name) }
}

impl Facts {
    /// The cluster as one member sees it.
    #[must_use]
    pub fn of_member(report: &ReportResponse) -> Self {
        let own = report.header.unwrap_or_default().member_id;
        let member = |info: &pb::Member| Member {
            info: info.clone(),
            state: match info.id == own {
                true => State::Observed(Box::new(Observation::of_report(report))),
                false => State::NotQueried,
            },
        };
        Self {
            members: report.members.iter().map(member).collect(),
            commit_index: report.status.as_ref().map_or(0, |status| status.raft_index),
            auth_enabled: Ok(report.auth_enabled),
            hashes: Err("etcdctl doctor compares them".to_owned()),
        }
    }

    /// The members that responded.
    pub(crate) fn observed(&self) -> impl Iterator<Item = (&Member, &Observation)> {
        self.members.iter().filter_map(|member| match &member.state {
            State::Observed(observation) => Some((member, &**observation)),
            _ => None,
        })
    }

    /// One line of evidence for each member for which `describe` returns a text.
    pub(crate) fn evidence(
        &self,
        mut describe: impl FnMut(&Observation) -> Option<String>,
    ) -> Vec<String> {
        let lines = self.observed().filter_map(|(member, observation)| {
            Some(format!("{}: {}", member.label(), describe(observation)?))
        });
        lines.collect()
    }

    /// What the observed members know about the peer `id`.
    pub(crate) fn views_of(&self, id: u64) -> impl Iterator<Item = &Peer> {
        let peers = self.observed().flat_map(|(_, observation)| &observation.peers);
        peers.filter(move |peer| peer.id == id)
    }

    /// The label of the member `id`, which may have been removed.
    pub(crate) fn label_of(&self, id: u64) -> String {
        let member = self.members.iter().find(|member| member.info.id == id);
        member.map_or_else(|| format!("{id:x}"), Member::label)
    }
}

impl Member {
    pub(crate) fn label(&self) -> String {
        label(&self.info)
    }
}
