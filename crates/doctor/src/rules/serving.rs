//! Requests that were tried and failed. These findings state the symptom, and leave the cause to the
//! rules that measure one.

use crate::{Facts, Finding, Severity};

pub fn read_failing(facts: &Facts) -> Finding {
    let (evidence, command) = facts.cases(|_, observation| {
        Vec::from_iter(observation.failed_read.as_ref().map(|refusal| {
            let applied = observation.status.raft_applied_index;
            let committed = facts.commit_index;
            let line = match applied < committed {
                true => format!("{refusal}; it had applied entry {applied} of {committed}"),
                false => refusal.to_string(),
            };
            let command = match facts.endpoint.as_ref().and(observation.endpoint.as_deref()) {
                Some(endpoint) => facts.etcdctl_at(Some(endpoint), "endpoint health"),
                None => facts.etcdctl("endpoint health --cluster"),
            };
            (line, command)
        }))
    });
    Finding {
        name: "read-failing",
        severity: Severity::Critical,
        summary: "A voter has a leader, but a linearizable read fails there.".to_owned(),
        evidence,
        advice: "If no other finding explains it, the cause is unknown. Read the member's log, and \
                 check its CPU, its disk, and that full-size packets pass between it and the \
                 leader. This tries again.",
        command,
        last_resort: None,
    }
}

pub fn member_stalled(facts: &Facts) -> Finding {
    let (evidence, command) = facts.cases(|member, observation| {
        let line = "responds, but the check of its files and peers timed out";
        let case = || (line.to_owned(), member.on_host("ps -L -C etcd -o tid,stat,wchan,pcpu"));
        Vec::from_iter(observation.check_timed_out.then(case))
    });
    Finding {
        name: "member-stalled",
        severity: Severity::Critical,
        summary: "A member does not finish its self-check.".to_owned(),
        evidence,
        advice: "The cause is unknown. If a thread stays in state D, it waits for a disk: save a \
                 snapshot before you restart the member. Otherwise check the machine's load, and \
                 the network from here.",
        command,
        last_resort: None,
    }
}
