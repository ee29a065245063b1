//! The members' own comparison of their data.

use std::cmp::Reverse;

use proto::outage::Outage;
use proto::oxetcd::v1::{Agreement, DataGroup};

use crate::shell::lines;
use crate::{Commands, Facts, Finding, Remedy, Severity, Unchecked};

/// The comparison that shows a mismatch most completely.
pub fn mismatch(facts: &Facts) -> Option<&Agreement> {
    let all = facts.observed().filter_map(|(_, observation)| observation.check.agreement.as_ref());
    all.filter(|it| it.groups.len() > 1).max_by_key(|it| {
        let members: usize = it.groups.iter().map(|group| group.members.len()).sum();
        (members, it.groups.len(), it.differing_keys.len())
    })
}

pub fn data_mismatch(facts: &Facts) -> Finding {
    let agreement = mismatch(facts).cloned().unwrap_or_default();
    let mut groups: Vec<&DataGroup> = agreement.groups.iter().collect();
    // Members that started empty beside a restored one are a majority, but hardly the right one.
    groups.sort_by_key(|it| {
        Reverse((it.revision > 1, is_majority(facts, it), !is_diverged(facts, it), it.revision))
    });

    let describe = |group: &&DataGroup| {
        let members = labels(facts, &group.members);
        let keys = display::count(group.keys as u64);
        let majority = if is_majority(facts, group) { " (the majority)" } else { "" };
        format!("{members}{majority}: revision {}, key count {keys}", group.revision)
    };
    let mut evidence: Vec<String> = groups.iter().map(describe).collect();
    if let [first, second, ..] = &agreement.groups[..] {
        let [one, other] = [first, second].map(|group| labels(facts, &group.members));
        let index = agreement.index;
        let parts = display::name(second.differences.join(", "));
        evidence.push(format!("{one} against {other} at index {index}: different {parts}"));
    }
    let keys = agreement.differing_keys.iter().map(display::name);
    evidence.extend(keys.map(|key| format!("a key that differs: {key}")));

    Finding {
        name: "data-mismatch",
        severity: Severity::Critical,
        summary: "The members hold different data after the same entries.".to_owned(),
        evidence,
        advice: "Decide which data is right; it need not be the majority's. A resync keeps the \
                 member's former database in its data directory. To give all members the data \
                 that is listed first, run:",
        command: groups.first().map(|kept| resyncs(facts, &groups, kept)).unwrap_or_default(),
        last_resort: groups.get(1).map(|kept| Remedy {
            advice: "To give all members the data that is listed second, run this instead. Then \
                     restart the clients that have cached the other data, such as kube-apiserver.",
            command: resyncs(facts, &groups, kept),
        }),
    }
}

/// Whether a majority has outvoted a member of the group. That majority may since have shrunk.
fn is_diverged(facts: &Facts, group: &DataGroup) -> bool {
    let mut members = facts.members.iter().filter(|it| group.members.contains(&it.info.id));
    members.any(|member| member.outage() == Some(Outage::Diverged))
}

fn is_majority(facts: &Facts, group: &DataGroup) -> bool {
    let voters = || facts.members.iter().filter(|member| !member.info.is_learner);
    2 * voters().filter(|voter| group.members.contains(&voter.info.id)).count() > voters().count()
}

/// The commands that give every group the data of `kept`.
fn resyncs(facts: &Facts, groups: &[&DataGroup], kept: &DataGroup) -> Commands {
    let from = match kept.members.first() {
        Some(id) if !is_majority(facts, kept) => format!(" --from={}", facts.argument(*id)),
        _ => String::new(),
    };
    let others = groups.iter().filter(|group| **group != kept).flat_map(|group| &group.members);
    lines(
        others.map(|id| {
            facts.etcdctl_for_all(&format!("member resync {}{from}", facts.argument(*id)))
        }),
    )
}

pub fn labels(facts: &Facts, ids: &[u64]) -> String {
    let mut labels: Vec<String> = ids.iter().map(|id| facts.label_of(*id)).collect();
    labels.sort();
    labels.join(", ")
}

pub fn unchecked_digests(facts: &Facts) -> impl Iterator<Item = Unchecked> {
    facts.observed().filter_map(|(member, observation)| {
        let peers = &observation.check.agreement.as_ref()?.refusing_peers;
        if peers.is_empty() {
            return None;
        }
        Some(Unchecked {
            what: format!("leases and users of {}", member.label()),
            reason: format!(
                "neither its certificate nor its address matches its peer URL, so {} will not \
                 compare or repair its data; behind NAT, use peer certificates with \
                 --peer-client-cert-auth",
                labels(facts, peers)
            ),
        })
    })
}
