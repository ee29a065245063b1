//! Requests that were tried and failed. These findings state the symptom, and leave the cause to the
//! rules that measure one.

use crate::{Facts, Finding, Severity};

pub fn read_failing(facts: &Facts) -> Finding {
    let (evidence, command) = facts.cases(|_, observation| {
        let Some(refusal) = &observation.failed_read else { return Vec::new() };
        let applied = observation.status.raft_applied_index;
        let committed = facts.commit_index;
        let line = if applied < committed {
            format!("{refusal}; it had applied entry {applied} of {committed}")
        } else {
            refusal.to_string()
        };
        let command = match &observation.endpoint {
            Some(endpoint) if facts.endpoint.is_some() => {
                facts.etcdctl_at(Some(endpoint), "endpoint health")
            }
            _ => facts.etcdctl("endpoint health --cluster"),
        };
        vec![(line, command)]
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
        if !observation.check_timed_out {
            return Vec::new();
        }
        let line = "responds, but the check of its files and peers timed out";
        vec![(line.to_owned(), member.on_host("ps -L -C etcd -o tid,stat,wchan,pcpu"))]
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
