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
    let awaited =
        if waits_for_directory(member) { "for the new data directory" } else { "to join" };
    member.on_host(&format!("journalctl -u etcd | grep 'waiting {awaited}' | tail -1"))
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
                 If no copy is coming, a member with --join replaces itself while the others have a \
                 quorum. Any other can serve an empty store after a restart: stop it and replace \
                 it, or restore a backup if no member has the data. Its log names the directory.",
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
