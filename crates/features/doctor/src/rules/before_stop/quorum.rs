//! Whether the other voters form a connected, current quorum.
//!
//! A voter counts only if it has served a linearizable read. That shows that it reaches the leader,
//! and has applied every entry that was committed before.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::etcdserverpb as pb;

use crate::collect::RefusalKind;
use crate::rules::host::WAL_WRITE_MAX;
use crate::rules::tolerance::can_dial;
use crate::{DiskShortage, Facts, Member, disk_shortage};

/// Whether a stop may interrupt a cluster of one or two voters, which has no quorum without either.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Downtime {
    /// The other voters must form a quorum.
    Refused,
    /// The other voter, if any, must be current. A larger cluster must still keep its quorum.
    Accepted,
}

/// The current voters that keep running.
pub struct Remaining<'a> {
    pub voters: Vec<&'a Member>,
    /// Their number, and why each other voter does not count.
    pub summary: String,
}

/// The quorum that remains without `stopped`, or why there is none.
pub fn without<'a>(
    facts: &'a Facts,
    stopped: &Member,
    downtime: Downtime,
) -> Result<Remaining<'a>, String> {
    let all = Vec::from_iter(facts.members.iter().filter(|it| !it.info.is_learner));
    let total = all.len();
    let quorum = total / 2 + 1;

    let mut voters = Vec::new();
    let mut faults = String::new();
    for voter in all.into_iter().filter(|it| it.info.id != stopped.info.id) {
        match fault(voter) {
            Some(fault) => faults += &format!("; {} {fault}", voter.label()),
            None => voters.push(voter),
        }
    }
    let count = voters.len();
    let summary =
        format!("{count} of {total} voters would serve, and a quorum is {quorum}{faults}");

    // A cluster of one or two voters has no quorum without either, however healthy it is.
    let is_only_too_small = total <= 2 && !stopped.info.is_learner && faults.is_empty();
    if is_only_too_small {
        if downtime == Downtime::Refused {
            return Err(format!("{summary}; add --accept-downtime to stop it anyway"));
        }
        if !confirm_member_list(facts, &[&voters[..], &[stopped]].concat()) {
            return Err("the voters do not confirm the member list".to_owned());
        }
        let summary =
            "as --accept-downtime allows, the cluster is down until it returns".to_owned();
        return Ok(Remaining { voters, summary });
    }

    if count < quorum {
        return Err(summary);
    }
    if !confirm_member_list(facts, &voters) {
        return Err("the other voters do not confirm the member list".to_owned());
    }
    if !voters.iter().any(|voter| group_size(voter, &voters) >= quorum) {
        let names = Vec::from_iter(voters.iter().map(|it| it.label())).join(", ");
        let hint = if is_leader(stopped) { "; try move-leader first" } else { "" };
        return Err(format!("no {quorum} of {names} are known to reach each other{hint}"));
    }
    Ok(Remaining { voters, summary })
}

/// Why a voter does not count.
fn fault(voter: &Member) -> Option<&'static str> {
    if voter.outage().is_some() {
        return Some("is out of service");
    }
    let Some(seen) = voter.observation() else {
        let is_new = voter.info.client_urls.is_empty();
        return Some(if is_new { "has never started" } else { "does not respond" });
    };
    let faults = [
        (seen.status.leader == 0, "has no leader"),
        (seen.status.is_learner, "has not applied its promotion"),
        (seen.failed_read.is_some(), "fails a linearizable read"),
        (seen.refused == Some(RefusalKind::NotLoggedIn), "refuses the login"),
        (seen.check_timed_out, "does not finish its self-check"),
        (disk_shortage(&seen.status) == Some(DiskShortage::Full), "has a full disk"),
        (Duration::from_millis(seen.check.wal_write_ms) >= WAL_WRITE_MAX, "has a disk that hangs"),
    ];
    faults.into_iter().find_map(|(applies, fault)| applies.then_some(fault))
}

/// Whether the known member lists of `voters` have the same voters as `facts`. The list in `facts`
/// may come from a lagging member, and lack a voter that raises the quorum.
fn confirm_member_list(facts: &Facts, voters: &[&Member]) -> bool {
    let listed = voter_ids(facts.members.iter().map(|it| &it.info));
    let views = Vec::from_iter(facts.views.iter().filter(|view| {
        let id = view.status.header.unwrap_or_default().member_id;
        !view.members.is_empty() && voters.iter().any(|it| it.info.id == id)
    }));
    !views.is_empty() && views.iter().all(|view| voter_ids(&view.members) == listed)
}

fn voter_ids<'a>(members: impl IntoIterator<Item = &'a pb::Member>) -> BTreeSet<u64> {
    members.into_iter().filter(|it| !it.is_learner).map(|it| it.id).collect()
}

/// The number of voters that can commit together with `first`. A leader needs only its own links.
/// Otherwise all need links to each other, because any of them may have the longest log.
fn group_size(first: &Member, voters: &[&Member]) -> usize {
    let mut group = vec![first];
    for voter in voters.iter().filter(|it| it.info.id != first.info.id) {
        let needed = if is_leader(first) { &group[..1] } else { &group[..] };
        if needed.iter().all(|other| are_linked(voter, other)) {
            group.push(voter);
        }
    }
    group.len()
}

/// Whether `member` reports itself as the leader.
fn is_leader(member: &Member) -> bool {
    leads(member, member)
}

/// Whether `observer` reports `member` as the leader.
fn leads(member: &Member, observer: &Member) -> bool {
    observer.observation().is_some_and(|it| it.status.leader == member.info.id)
}

/// Whether two voters are connected, and can connect anew. One side's report of the connection is
/// enough, because a Go member's metrics may be out of reach.
fn are_linked(one: &Member, other: &Member) -> bool {
    let reaches = |from: &Member, to: &Member| {
        let mut peers = from.observation().into_iter().flat_map(|it| &it.peers);
        leads(to, from) || peers.any(|peer| peer.id == to.info.id && peer.connected)
    };
    can_dial(one, other) && can_dial(other, one) && (reaches(one, other) || reaches(other, one))
}
