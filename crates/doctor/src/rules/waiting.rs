//! Members that run without data, and wait to join.

use proto::outage::Outage;

use crate::{Commands, Facts, Finding, Member, Severity, shell};

pub fn is_waiting(member: &Member) -> bool {
    member.outage() == Some(Outage::Joining)
}

/// The command that shows why `member` waits. Only its log tells, since the reason can name the
/// backup's store.
pub fn show_reason(member: &Member) -> Commands {
    member.on_host("journalctl -u etcd | grep 'waiting to join' | tail -1")
}

pub fn member_waiting(facts: &Facts) -> Finding {
    let waiting = || facts.members.iter().filter(|member| is_waiting(member));
    let is_leaderless = facts.observed().all(|(_, it)| it.status.leader == 0);
    Finding {
        name: "member-waiting",
        severity: Severity::critical_if(is_leaderless),
        summary: "A member is waiting to join or restore its cluster.".to_owned(),
        evidence: waiting()
            .map(|it| format!("{}: runs, but has no data yet", it.label()))
            .collect(),
        advice: "A new cluster forms once all its initial members run. A cluster that has lost its \
                 data may wait for a restore. The member's log has the reason, and any command to \
                 run.",
        command: shell::lines(waiting().map(show_reason)),
        last_resort: None,
    }
}
