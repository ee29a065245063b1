//! The verdicts on health and on tolerated failures, against what raft can do in each network.

use crate::collect::RefusalKind;
use crate::scripted::facts_of;
use crate::scripted::network::{Network, subsets};
use crate::{Severity, examine};

#[test]
fn cluster_is_healthy_only_if_every_voter_serves_and_every_tried_link_works() {
    for network in (1..=4).flat_map(Network::all) {
        let mut report = examine(&facts_of(&network.members()));
        report.findings.retain(|finding| finding.name != "version-skew");

        // Only an oxetcd member tries its links.
        let is_tried =
            |(one, other): &(u64, u64)| !network.go.contains(one) || !network.go.contains(other);
        let all_serve = network.serving().len() as u64 == network.size;
        // Two voters tolerate no failure. A sole one on loopback is not meant to.
        let is_healthy = all_serve && !network.broken.iter().any(is_tried) && network.size != 2;

        assert_eq!(report.findings.is_empty(), is_healthy, "{network:?}: {report:?}");
        assert_eq!(report.is_incomplete, (network.running.len() as u64) < network.size);
        if !network.has_leader() {
            assert_eq!(report.worst(), Some(Severity::Critical), "{network:?}");
        } else if network.broken.is_empty() {
            assert!(report.worst() < Some(Severity::Critical), "{network:?}: {report:?}");
        }
    }
}

/// The most voters that can fail, whichever they are, so that a survivor can lead.
fn tolerated(network: &Network) -> Option<usize> {
    let is_fatal = |failed: &Vec<u64>| {
        let rest = network.without(failed);
        !rest.running.iter().any(|id| rest.can_lead(*id))
    };
    let fatal = subsets(&network.running).into_iter().filter(is_fatal);
    fatal.map(|failed| failed.len()).min()?.checked_sub(1)
}

#[test]
fn no_more_failures_are_promised_than_the_network_survives() {
    for mut network in (1..=5).flat_map(Network::all).filter(Network::has_leader) {
        network.go.clear();
        let promised = facts_of(&network.members()).failures_tolerated();

        assert!(promised <= tolerated(&network), "{network:?}");
        if network.serving() == network.running {
            assert_eq!(promised, tolerated(&network), "{network:?}");
        }
    }
}

#[test]
fn voter_that_stores_no_entries_counts_as_failed() {
    use proto::outage::Outage::{DiskFull, NotReady, Repairing};

    for (outage, tolerated) in [(DiskFull, 1), (Repairing, 1), (NotReady, 2)] {
        let mut members = Network::healthy(5).members();
        members[3].status.errors.push(outage.text().to_owned());
        assert_eq!(facts_of(&members).failures_tolerated(), Some(tolerated), "{outage:?}");
    }

    let mut members = Network::healthy(5).members();
    members[3].refuses = Some(("read", RefusalKind::TimedOut));
    assert_eq!(facts_of(&members).failures_tolerated(), Some(1));
}

#[test]
fn both_ends_of_a_broken_link_count_as_failed_beyond_fifteen_voters() {
    let tolerated = |size, broken: &[(u64, u64)]| {
        let network = Network { broken: broken.to_vec(), ..Network::healthy(size) };
        facts_of(&network.members()).failures_tolerated()
    };
    assert_eq!(tolerated(15, &[(2, 3)]), Some(7));
    assert_eq!(tolerated(16, &[(2, 3)]), Some(5));
    assert_eq!(tolerated(17, &[(2, 3)]), Some(6));
    assert_eq!(tolerated(17, &[]), Some(8));
}
