//! The leader, members that are down, and the quorum.

use crate::{Facts, Finding, Member, Severity, State};

const START: &str = "etcd --name=NAME --data-dir=DIRECTORY ...";

fn has_leader(facts: &Facts) -> bool {
    facts.observed().any(|(_, observation)| observation.status.leader != 0)
}

/// Why a member takes no part in raft; `None` if it does, as far as is known.
fn why_down(facts: &Facts, member: &Member) -> Option<String> {
    let mut views = facts.views_of(member.info.id);
    match &member.state {
        // The connections of a stalled member stay open for a while, but its probes fail.
        State::Unreachable(reason) => {
            let works = views.any(|peer| peer.connected && peer.round_trip_us.is_some());
            (!works).then(|| reason.clone())
        }
        State::NotQueried => (!views.any(|peer| peer.connected)).then(|| "not connected".into()),
        State::Observed(observation) => (observation.status.leader == 0 && has_leader(facts))
            .then(|| "responds, but is cut off from the leader".to_owned()),
    }
}

/// The numbers of voters.
struct Voters {
    all: usize,
    up: usize,
    quorum: usize,
}

impl Voters {
    fn count(facts: &Facts) -> Self {
        let voters = || facts.members.iter().filter(|member| !member.info.is_learner);
        let up = voters().filter(|member| why_down(facts, member).is_none()).count();
        Self { all: voters().count(), up, quorum: voters().count() / 2 + 1 }
    }

    fn describe(&self) -> String {
        format!("voters up: {} of {}; a quorum is {}", self.up, self.all, self.quorum)
    }
}

pub fn no_leader(facts: &Facts) -> Finding {
    let mut evidence = facts.evidence(|observation| {
        let term = observation.status.raft_term;
        let term = if term > 0 { format!(" in term {term}") } else { String::new() };
        (!has_leader(facts)).then(|| format!("no leader{term}"))
    });
    let voters = Voters::count(facts);
    if !evidence.is_empty() && voters.up < voters.quorum {
        evidence.push(voters.describe());
    }
    Finding {
        name: "no-leader",
        severity: Severity::Critical,
        summary: "The cluster has no leader, so writes and linearizable reads fail.".to_owned(),
        evidence,
        advice: "Start the stopped members and check the network between the peer URLs. Only if a \
                 majority is lost for good, restart one survivor with --force-new-cluster.",
        command: START.to_owned(),
    }
}

pub fn member_down(facts: &Facts) -> Finding {
    let down = facts.members.iter().filter_map(|it| Some((it, why_down(facts, it)?)));
    let down: Vec<(&Member, String)> = down.collect();
    let voters = Voters::count(facts);
    let line = |(member, why): &(&Member, String)| {
        format!("{} (ID {:x}): {why}", member.label(), member.info.id)
    };
    Finding {
        name: "member-down",
        severity: Severity::critical_if(voters.up < voters.quorum),
        summary: match down.len() {
            1 => "A member is down.".to_owned(),
            count => format!("{count} members are down."),
        },
        evidence: down.iter().map(line).collect(),
        advice: "Start the member on its data directory, or repair its network. If it is lost for \
                 good, replace it: etcdctl member remove ID, then etcdctl member add.",
        command: START.to_owned(),
    }
}

pub fn member_unreachable(facts: &Facts) -> Finding {
    let evidence = facts.members.iter().filter_map(|member| {
        let State::Unreachable(reason) = &member.state else { return None };
        why_down(facts, member).is_none().then(|| format!("{}: {reason}", member.label()))
    });
    Finding {
        name: "member-unreachable",
        severity: Severity::Warning,
        summary: "A member is connected to its peers, but its client URLs do not respond."
            .to_owned(),
        evidence: evidence.collect(),
        advice: "Advertise a URL that clients can reach, or add a working one to --endpoints.",
        command: "etcd --advertise-client-urls=URL ...".to_owned(),
    }
}

pub fn no_failure_tolerated(facts: &Facts) -> Finding {
    let voters = Voters::count(facts);
    // A sole member that only its own machine can reach is not meant to be highly available.
    let mut listeners = facts.observed().flat_map(|(_, observation)| &observation.listeners);
    let is_local = voters.all == 1 && listeners.all(|listener| listener.loopback);
    let is_at_limit = voters.up == voters.quorum && !is_local;
    let (advice, command) = match voters.up < voters.all {
        true => (
            "Bring the other voters back before you restart or replace any member.",
            "etcdctl endpoint status --cluster -w table",
        ),
        false => (
            "Grow to three voters: add each as a learner, start it, and promote it.",
            "etcdctl member add NAME --learner --peer-urls=URL",
        ),
    };
    Finding {
        name: "no-failure-tolerated",
        severity: Severity::Warning,
        summary: "The cluster stops if one more voter fails.".to_owned(),
        evidence: is_at_limit.then(|| voters.describe()).into_iter().collect(),
        advice,
        command: command.to_owned(),
    }
}
