//! The peers of a removed leader close their connections, which says nothing about their service.

use env::Monotonic;
use fitness::{Core, Own, Peer};
use proto::outage::Outage;
use types::{MemberId, Term};

/// For a leader whose other voters are all disconnected.
fn pauses_leases(outage: Outage, other_voters: u64) -> bool {
    let own =
        Own { is_voter: true, leads_in: Some(Term(1)), outage: Some(outage), ..Own::default() };
    let mut peers = Vec::from_iter((1..=other_voters).map(|id| Peer::new(MemberId(id))));
    for peer in &mut peers {
        peer.is_voter = true;
    }

    let mut core = Core::default();
    core.step(Monotonic(0), &own, &peers);
    core.conclusions().pauses_leases()
}

#[test]
fn removed_leader_does_not_conclude_that_no_voter_serves() {
    assert!(!pauses_leases(Outage::Removed, 2));
    assert!(pauses_leases(Outage::Diverged, 2));
    assert!(pauses_leases(Outage::Removed, 0), "a restored sole voter may still serve again");
}
