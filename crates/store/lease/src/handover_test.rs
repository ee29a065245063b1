//! Tests which deadlines pass from one leader to the next.

use super::*;

fn at(second: i64) -> Monotonic {
    Monotonic(0) + seconds(second)
}

fn lease(id: i64) -> Lease {
    Lease { id: LeaseId(id), ttl: 15, remaining_ttl: 0 }
}

/// The leader of term 2. Leases 1 and 2 are idle, 3 was renewed, and 4 was granted.
fn leader() -> Deadlines {
    let mut deadlines = Deadlines::new(Options::default());
    deadlines.promote(Term(2), at(0), [1, 2, 3].map(lease), seconds(1));
    deadlines.renew(at(1), LeaseId(3)).unwrap();
    deadlines.granted(at(1), lease(4));
    deadlines
}

fn handing_over() -> Deadlines {
    let mut deadlines = leader();
    deadlines.begin_handover(at(9));
    deadlines
}

#[test]
fn lease_that_is_renewed_or_granted_again_during_a_handover_is_left_out() {
    let mut renewed = handing_over();
    let mut granted = handing_over();
    renewed.renew(at(6), LeaseId(2)).unwrap();
    renewed.demote();
    granted.demote();
    granted.revoked(LeaseId(2));
    granted.granted(at(6), lease(2));
    for mut old in [renewed, granted] {
        assert_eq!(old.hand_over(at(7), Term(3)), [(LeaseId(1), seconds(9))]);
        assert!(!old.is_handing_over());
    }
}

#[test]
fn nothing_is_handed_over_in_doubt() {
    for (mut old, demotions, second, term, doubt) in [
        (leader(), 1, 7, 3, "it was deposed"),
        (handing_over(), 0, 7, 3, "it still renews leases"),
        (handing_over(), 2, 7, 3, "a snapshot has replaced its leases"),
        (handing_over(), 1, 9, 3, "the election took long"),
        (handing_over(), 1, 7, 4, "there may have been another leader"),
    ] {
        (0..demotions).for_each(|_| old.demote());
        assert_eq!(old.hand_over(at(second), Term(term)), [], "{doubt}");
    }
}

#[test]
fn inherited_time_only_shortens_an_idle_lease_in_its_term() {
    let mut new = leader();
    for (term, id, left) in
        [(2, 1, 5), (2, 2, i64::MAX), (1, 2, 5), (2, 3, 5), (2, 4, 5), (2, 9, 5)]
    {
        new.inherit(at(2), Term(term), LeaseId(id), seconds(left));
    }
    new.check_invariants();
    let left = [1, 2, 3, 4].map(|id| new.remaining(at(2), LeaseId(id)).unwrap());
    assert_eq!(left, [5, 14, 14, 14].map(seconds));
}

#[test]
fn handover_lasts_until_its_deadline() {
    let mut deadlines = handing_over();
    assert!(deadlines.is_handing_over());
    deadlines.demote();

    deadlines.run_for(at(8), Duration::MAX);
    assert!(deadlines.is_handing_over());
    deadlines.run_for(at(9), Duration::MAX);
    assert!(!deadlines.is_handing_over());
}
