//! Members with different member lists. oxetcd members compare theirs; those of Go members are
//! compared here.

use std::collections::BTreeSet;

use proto::etcdserverpb as pb;
use proto::oxetcd::v1::Agreement;

use super::agreement::labels;
use crate::shell::{Flag, lines};
use crate::{Commands, Facts, Finding, Member, Observation, Severity};

pub fn membership_mismatch(facts: &Facts) -> Finding {
    let among_oxetcd = mismatch_among_oxetcd(facts);

    let mut has_voter = false;
    let (evidence, command) = facts.cases(|member, observation| {
        let Some((other, theirs)) = differing_go_member(facts, observation) else {
            return Vec::new();
        };
        has_voter |= !member.info.is_learner;
        let line = format!(
            "lists {} members, and differs from the Go member {}, which lists {}",
            observation.members.len(),
            other.label(),
            theirs.members.len()
        );
        let removal = format!("member remove {}", facts.argument(member.info.id));
        let words = if member.info.is_learner { &removal } else { "member list -w table" };
        vec![(line, facts.etcdctl(words))]
    });

    // One finding covers both comparisons, and that among oxetcd members takes precedence.
    if !among_oxetcd.evidence.is_empty() {
        return among_oxetcd;
    }
    Finding {
        severity: Severity::critical_if(has_voter),
        evidence,
        advice: "The usual cause is an unequal --max-learners. Give the oxetcd members the Go members' \
                 value. Then replace those that differ, one at a time: remove the member, empty its \
                 data directory, and let it join again.",
        command,
        ..among_oxetcd
    }
}

/// A Go member whose list differs from that of the oxetcd member `own`, unless lag or a change during
/// the examination can explain that.
fn differing_go_member<'a>(
    facts: &'a Facts,
    own: &Observation,
) -> Option<(&'a Member, &'a Observation)> {
    let applied = |it: &Observation| it.status.raft_applied_index;
    let is_current = |it: &Observation| !it.members.is_empty() && applied(it) >= facts.commit_index;
    if !own.has_report || !is_current(own) {
        return None;
    }

    let at_start = ids(facts.members.iter().map(|member| &member.info));
    facts.observed().filter(|(_, it)| !it.has_report && is_current(it)).find(|(_, other)| {
        let listed = ids(&other.members);
        let is_comparable = listed == at_start || applied(other) == applied(own);
        is_comparable && listed != ids(&own.members)
    })
}

fn ids<'a>(members: impl IntoIterator<Item = &'a pb::Member>) -> BTreeSet<u64> {
    members.into_iter().map(|member| member.id).collect()
}

fn mismatch_among_oxetcd(facts: &Facts) -> Finding {
    // A member that is catching up may yet apply an entry that ends the difference.
    let is_lasting = mismatches(facts).any(|(_, agreement)| agreement.index >= facts.commit_index);
    let (advice, command) = match source(facts) {
        Some((source, agreement)) => (
            "The members can count different quorums, so add, promote and remove none for now. The \
             usual cause is an unequal --max-learners. Give all members one list, and then stop any \
             member that it lacks:",
            cure(facts, source, &agreement.other_membership),
        ),
        None => (
            "List the members at each endpoint. Give all members the highest --max-learners among \
             them. Then run etcdctl member resync with --from for each member whose list is wrong.",
            facts.etcdctl("member list --consistency=s -w table"),
        ),
    };

    let describe = |(member, agreement): (&Member, &Agreement)| {
        format!("{}: differs from {}", member.label(), labels(facts, &agreement.other_membership))
    };
    Finding {
        name: "membership-mismatch",
        severity: Severity::critical_if(is_lasting),
        summary: "The members have different member lists after the same entries.".to_owned(),
        evidence: mismatches(facts).map(describe).collect(),
        advice,
        command,
        last_resort: None,
    }
}

/// The members that have found a peer with another list, and their comparisons.
fn mismatches(facts: &Facts) -> impl Iterator<Item = (&Member, &Agreement)> {
    facts.observed().filter_map(|(member, observation)| {
        let agreement = observation.check.agreement.as_ref()?;
        (!agreement.other_membership.is_empty()).then_some((member, agreement))
    })
}

/// A member whose list at least half of the voters have. The leader decides a tie.
fn source(facts: &Facts) -> Option<(&Member, &Agreement)> {
    let voters = || facts.members.iter().filter(|member| !member.info.is_learner);
    let votes = |agreement: &Agreement| {
        let compared = agreement.groups.iter().flat_map(|group| &group.members);
        let agreeing = compared.filter(|id| !agreement.other_membership.contains(id));
        agreeing.filter(|id| voters().any(|voter| voter.info.id == **id)).count()
    };
    let leads =
        |member: &Member| member.observation().is_some_and(|it| it.status.leader == member.info.id);

    // A resync also replaces the data, and `data-mismatch` leaves that choice to the operator.
    mismatches(facts)
        .filter(|(_, agreement)| agreement.groups.len() == 1)
        .filter(|(_, agreement)| 2 * votes(agreement) >= voters().count())
        .max_by_key(|(member, agreement)| (votes(agreement), leads(member)))
}

/// The commands that give the members `differing` the list of `source`.
fn cure(facts: &Facts, source: &Member, differing: &[u64]) -> Commands {
    let mut commands = Vec::new();

    // A member does not start with more learners than its limit.
    for member in facts.members.iter().filter(|member| differing.contains(&member.info.id)) {
        if let (Some(own), Some(needed)) = (learners_max(member), learners_max(source))
            && own < needed
        {
            commands.push(member.etcd(&[Flag::new("max-learners", needed)]));
        }
    }

    // Without `--from`, any member with the majority's keys could be the source.
    let from = facts.argument(source.info.id);
    for id in differing {
        let words = format!("member resync {} --from={from}", facts.argument(*id));
        commands.push(facts.etcdctl_for_all(&words));
    }
    lines(commands)
}

fn learners_max(member: &Member) -> Option<u64> {
    member.trial()?.settings.get("max-learners")?.parse().ok()
}
