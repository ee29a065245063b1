//! A quorum that started from old or empty directories, beside a member that has kept its own.

use display::shell_word;
use proto::outage::Outage;
use proto::oxetcd::v1::History;
use proto::status_error::StatusError;

use super::history;
use crate::shell::Flag;
use crate::{Facts, Finding, Member, Observation, Remedy, Severity, shell};

const NAME: &str = "quorum-rolled-back";
const SUMMARY: &str =
    "A quorum started from old or empty directories, so the members' logs conflict.";

pub fn quorum_rolled_back(facts: &Facts) -> Finding {
    let sides = history::conflicting_sides(facts);
    match &sides[..] {
        [first, second, ..] => between_sides(facts, &sides, first[0], second[0]),
        _ => with_leader(facts),
    }
}

/// The members have found the conflict themselves, so a resync can end it.
fn between_sides(
    facts: &Facts,
    sides: &[Vec<&History>],
    first: &History,
    second: &History,
) -> Finding {
    let describe = |side: &Vec<&History>| {
        let spans = side.iter().filter_map(|it| it.terms.last());
        let (index, term) = spans.map(|it| (it.last, it.term)).max().unwrap_or_default();
        format!("{}: committed up to index {index}, in term {term}", history::label(side))
    };
    Finding {
        name: NAME,
        severity: Severity::Critical,
        summary: SUMMARY.to_owned(),
        evidence: sides.iter().map(describe).collect(),
        advice: "Each side may have acknowledged writes that the other lacks. If the right volumes \
                 exist, stop all members, mount those and start again. Otherwise choose a side; it \
                 need not be the quorum. A resync keeps the member's former database and WAL in its \
                 data directory. To give all members the history that is listed first, run:",
        command: history::resyncs(facts, sides, first),
        last_resort: Some(history::keep_second(facts, sides, second)),
    }
}

/// Whether an unready member has committed more than its leader, which is in service in the same
/// term.
fn is_ahead(facts: &Facts, own: &Observation, leader: &Observation) -> bool {
    let is_established = leader.outage().is_none()
        && (leader.status.leader, leader.status.raft_term)
            == (own.status.leader, own.status.raft_term);
    // The member's own index may have been read later than the leader's, and so be higher. Only
    // `facts.commit_index` was certainly read before.
    let committed = facts.commit_index.min(own.status.raft_index);
    is_established && committed > leader.status.raft_index && own.outage() == Some(Outage::NotReady)
}

/// Raft never truncates committed entries, so a member cannot follow a leader that lacks them. This
/// also shows beside members that do not report their terms, such as Go's.
fn with_leader(facts: &Facts) -> Finding {
    let mut evidence = Vec::new();
    let mut plans = Vec::new();
    let mut joins = Vec::new();
    for (member, own) in facts.observed() {
        // Members that started empty know no client URL of such a leader, so it may not be observed.
        let leader = facts.members.iter().find(|it| it.info.id == own.status.leader);
        let leader_observation = leader.and_then(Member::observation);
        let has_conflict = StatusError::all(&own.status).any(|it| it == StatusError::LogConflict);
        let is_ahead = leader_observation.is_some_and(|leader| is_ahead(facts, own, leader));
        if !has_conflict && !is_ahead {
            continue;
        }

        evidence.push(format!(
            "{}, at revision {}, has committed entries that its leader {} lacks",
            member.label(),
            own.status.header.unwrap_or_default().revision,
            facts.label_of(own.status.leader)
        ));

        // Either side may have the right data, so each gets a plan.
        for member in leader.into_iter().chain([member]) {
            let known = member.self_check().map(|it| &*it.data_dir).filter(|dir| !dir.is_empty());
            let dir = shell_word(known.unwrap_or("DATA_DIR"));
            plans.push(member.on_host(&format!("etcdutl recover plan {dir}")));
        }
        if let Some(leader) = leader
            && let Some(observation) = leader_observation
            && observation.outage().is_none()
        {
            let urls = shell_word(leader.info.client_urls.join(","));
            joins.push(member.etcd(&[Flag::new("join", urls)]));
        }
    }

    Finding {
        name: NAME,
        severity: Severity::Critical,
        summary: SUMMARY.to_owned(),
        evidence,
        advice: "Stop all members. If their right volumes exist, mount those and start again. Otherwise \
                 choose the member whose data is right, and follow only its plan.",
        command: shell::lines(plans),
        last_resort: (!joins.is_empty()).then(|| Remedy {
            advice: "If the leader has a quorum and the right data, start only the other member with \
                     an empty data directory.",
            command: shell::lines(joins),
        }),
    }
}
