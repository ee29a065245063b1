//! Members that run without data, and wait to join or for their directory.

use proto::outage::Outage;

use crate::{Cause, Commands, Facts, Finding, Member, Severity, State, shell};

pub fn is_waiting(member: &Member) -> bool {
    is_joining(member) || waits_for_directory(member)
}

fn is_joining(member: &Member) -> bool {
    member.outage() == Some(Outage::Joining)
}

pub const fn waits_for_directory(member: &Member) -> bool {
    matches!(member.state, State::Unreachable(Cause::WaitsForDirectory, _))
}

/// The command that shows why `member` waits. Only its log tells, since the reason can name the
/// backup's store or a path, and such a member authenticates no caller.
pub fn show_reason(member: &Member) -> Commands {
    if waits_for_directory(member) {
        let lines = "waiting for the new data directory|does not join its cluster again";
        return member.on_host(&format!("journalctl -u etcd | grep -E '{lines}' | tail -2"));
    }
    member.on_host("journalctl -u etcd | grep 'waiting to join' | tail -1")
}

fn severity(facts: &Facts) -> Severity {
    Severity::critical_if(facts.observed().all(|(_, it)| it.status.leader == 0))
}

pub fn directory_missing(facts: &Facts) -> Finding {
    let waiting = || facts.members.iter().filter(|member| waits_for_directory(member));
    let line = |member: &Member| {
        format!("{}: its data or WAL directory was removed or replaced", member.label())
    };
    Finding {
        name: "directory-missing",
        severity: severity(facts),
        summary: "A member has stopped serving, and waits for its directory.".to_owned(),
        evidence: waiting().map(line).collect(),
        advice: "Put the directory back, or finish the copy. The member then exits: start it again. \
                 With --join, it can also join again once its directories have been empty for 30 s. \
                 If it keeps waiting and no copy is coming, stop it and replace it, or restore a \
                 backup if no member has the data. A plain restart can serve an empty store. Its \
                 log names the directory, and any obstacle to a join.",
        command: shell::lines(waiting().map(show_reason)),
        last_resort: None,
    }
}

pub fn member_waiting(facts: &Facts) -> Finding {
    let waiting = || facts.members.iter().filter(|member| is_joining(member));
    Finding {
        name: "member-waiting",
        severity: severity(facts),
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
