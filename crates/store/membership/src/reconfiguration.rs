//! Checks that run before a membership change is proposed, so that it cannot cause a loss of quorum
//! (`--strict-reconfig-check`, etcd's `server/etcdserver/server.go`).
//!
//! These are pure functions: the caller supplies each peer's connection time. They play no part in
//! applying: a committed change is applied regardless of them.

use std::time::Duration;

use env::Monotonic;
use types::MemberId;

use crate::{Cluster, Member};

/// How long a member must have been connected to count as healthy.
pub const HEALTH_INTERVAL: Duration = Duration::from_secs(5);

/// Why a change is not proposed. `Display` prints the text that clients see.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    /// Too few members have started to form the quorum needed after the change.
    #[error("{}", proto::error::Error::MemberNotEnoughStarted)]
    NotEnoughStarted,
    /// Too few members are connected.
    #[error("{}", proto::error::Error::Unhealthy)]
    Unhealthy,
}

impl From<Refusal> for proto::error::Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotEnoughStarted => Self::MemberNotEnoughStarted,
            Refusal::Unhealthy => Self::Unhealthy,
        }
    }
}

/// The local member's connections to its peers.
#[derive(Clone, Copy)]
pub struct Connections<'a> {
    /// The local member, which always counts as connected.
    pub local: MemberId,
    /// The current time.
    pub now: Monotonic,
    /// The time since which a peer has been connected, or `None` if it is disconnected.
    pub active_since: &'a dyn Fn(MemberId) -> Option<Monotonic>,
}

impl Connections<'_> {
    /// The number of `members` connected for longer than [`HEALTH_INTERVAL`], including the local
    /// member.
    #[must_use]
    pub fn count<'m>(&self, members: impl IntoIterator<Item = &'m Member>) -> usize {
        members.into_iter().filter(|member| self.is_healthy(member.id)).count()
    }

    fn is_healthy(&self, id: MemberId) -> bool {
        let long = |since| self.now.since(since) > HEALTH_INTERVAL;
        id == self.local || (self.active_since)(id).is_some_and(long)
    }
}

/// The quorum size for this number of voters.
#[must_use]
pub const fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Checks whether a member may be added. A new voter counts as neither started nor connected; a
/// single-member cluster may always grow.
///
/// # Errors
/// [`Refusal`].
pub fn may_add(
    cluster: &Cluster,
    is_learner: bool,
    connections: Connections<'_>,
) -> Result<(), Refusal> {
    let voters = cluster.voters().count();
    let started = started(cluster.voters());
    let is_single_member = started == 1 && voters == 1;
    if !is_learner && !is_single_member && started < quorum(voters + 1) {
        return Err(Refusal::NotEnoughStarted);
    }

    let needed = quorum(voters + 1);
    env::planted!("add-needs-all", needed = voters);
    // As in Go etcd, a learner needs the same connections as a voter.
    if voters != 1 && connections.count(cluster.voters()) < needed {
        return Err(Refusal::Unhealthy);
    }
    Ok(())
}

/// Checks whether a member may be removed. A learner always may; a disconnected voter may if enough
/// of the other voters have started.
///
/// # Errors
/// [`Refusal`].
pub fn may_remove(
    cluster: &Cluster,
    id: MemberId,
    connections: Connections<'_>,
) -> Result<(), Refusal> {
    if cluster.member(id).is_some_and(|member| member.is_learner) {
        return Ok(());
    }

    let others: Vec<&Member> = cluster.voters().filter(|member| member.id != id).collect();
    if started(others.iter().copied()) < quorum(others.len()) {
        return Err(Refusal::NotEnoughStarted);
    }

    // The removal of a disconnected voter cannot cost the quorum.
    if id != connections.local && (connections.active_since)(id).is_none() {
        return Ok(());
    }

    // As in Go etcd, the removal costs one healthy voter, even if this voter has connected too
    // recently to count as healthy.
    let voters = cluster.voters().count();
    let active_after = connections.count(cluster.voters()).saturating_sub(1);
    if active_after < 1 + voters.saturating_sub(1) / 2 {
        return Err(Refusal::Unhealthy);
    }
    Ok(())
}

/// Checks whether a learner may be promoted. The learner counts as started.
///
/// # Errors
/// [`Refusal::NotEnoughStarted`].
pub fn may_promote(cluster: &Cluster) -> Result<(), Refusal> {
    let voters = cluster.voters().count();
    let lacks_quorum = started(cluster.voters()) + 1 < quorum(voters + 1);
    env::planted!("promotion-unchecked", lacks_quorum = false);
    if lacks_quorum {
        return Err(Refusal::NotEnoughStarted);
    }
    Ok(())
}

/// Whether a learner has caught up enough to be promoted: its match index must be at least 90% of
/// the leader's.
#[must_use]
pub fn is_learner_ready(learner_match: types::Index, leader_match: types::Index) -> bool {
    // Exact arithmetic, where Go etcd uses floating point. They agree for any realistic log length.
    let is_ready = u128::from(learner_match.0) * 10 >= u128::from(leader_match.0) * 9;
    env::planted!("learner-promoted-unready", is_ready = true);
    is_ready
}

fn started<'a>(members: impl Iterator<Item = &'a Member>) -> usize {
    members.filter(|member| member.is_started()).count()
}

#[cfg(test)]
#[path = "reconfiguration_test.rs"]
mod tests;
