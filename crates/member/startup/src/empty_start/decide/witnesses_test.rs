//! The responses that let a member without data start.

use super::*;

const ME: MemberId = MemberId(0);

fn members(count: u64) -> Vec<Member> {
    (0..count).map(|id| Member { id: MemberId(id), ..Member::default() }).collect()
}

/// The peers whose bit is set in `set`.
fn peers(set: u32) -> impl Iterator<Item = MemberId> {
    (1..32).filter(move |id| set >> id & 1 == 1).map(MemberId)
}

fn at(seconds: u64) -> Monotonic {
    Monotonic(0) + Duration::from_secs(seconds)
}

#[test]
fn member_starts_exactly_if_every_quorum_with_it_has_another_member_that_responded() {
    for voters in 2..=7_u32 {
        let sets_of_peers = || (0..1_u32 << voters).step_by(2);
        for responded in sets_of_peers() {
            let list = members(voters.into());
            let mut witnesses = Witnesses::new(ME, list.clone(), true);
            let round = peers(responded).map(|peer| (peer, Outcome::Listed(list.clone())));
            witnesses.record(at(0), round.collect());

            let is_quorum = |peers: &u32| 2 * (peers.count_ones() + 1) > voters;
            let meets_all = sets_of_peers().filter(is_quorum).all(|it| it & responded != 0);
            assert_eq!(witnesses.are_enough(), meets_all, "{responded:b} of {voters}");
            assert_eq!(witnesses.has_quorum(), is_quorum(&responded), "{responded:b} of {voters}");
        }
    }
}

#[test]
fn learners_are_neither_needed_nor_counted() {
    let mut list = members(3);
    list[2].is_learner = true;
    for (peer, is_enough) in [(1, true), (2, false)] {
        let mut witnesses = Witnesses::new(ME, list.clone(), true);
        witnesses.record(at(0), vec![(MemberId(peer), Outcome::Listed(list.clone()))]);
        assert_eq!(witnesses.are_enough(), is_enough);
    }

    list.remove(1);
    assert!(Witnesses::new(ME, list, true).are_enough());
}

#[test]
fn tls_refusal_counts_only_in_a_bootstrap_and_beside_a_quorum() {
    // The voters, the responses, the refusals, whether they are accepted, and the verdict.
    let cases = [
        (3, 1, 1, true, true),
        (3, 1, 1, false, false),
        (3, 0, 2, true, false),
        (3, 1, 0, true, false),
        (5, 2, 1, true, true),
        (5, 1, 3, true, false),
    ];
    for case @ (voters, responses, refusals, accepts, is_enough) in cases {
        let outcome = |id| match id {
            _ if id <= responses => Outcome::Listed(members(voters)),
            _ if id <= responses + refusals => Outcome::TlsRefusal("bad certificate".to_owned()),
            _ => Outcome::Silent("EOF".to_owned()),
        };
        let mut witnesses = Witnesses::new(ME, members(voters), accepts);
        witnesses.record(at(0), (1..voters).map(|id| (MemberId(id), outcome(id))).collect());
        assert_eq!(witnesses.are_enough(), is_enough, "{case:?}");
    }
}

#[test]
fn list_of_a_replaying_peer_counts_once_it_has_stayed_the_same_for_five_seconds() {
    let list = |count| Outcome::ListedDuringReplay(members(count));
    let silence = Outcome::Silent("connection refused".to_owned());
    let rounds = [(0, list(1)), (4, list(1)), (5, list(2)), (9, silence), (10, list(2))];

    let mut witnesses = Witnesses::new(ME, members(2), true);
    for (second, outcome) in rounds.into_iter().chain([(14, list(2))]) {
        witnesses.record(at(second), vec![(MemberId(1), outcome)]);
        assert!(!witnesses.are_enough() && !witnesses.has_quorum(), "after {second} s");
    }

    witnesses.record(at(15), vec![(MemberId(1), list(2))]);
    assert!(witnesses.are_enough());
}

#[test]
fn removal_of_a_silent_peer_ends_the_wait_but_a_shorter_initial_list_does_not() {
    let mut witnesses = Witnesses::new(ME, members(3), true);
    let mut list = members(2);
    witnesses.record(at(0), vec![(MemberId(1), Outcome::Listed(list.clone()))]);
    assert!(!witnesses.are_enough());

    list[1].attributes.client_urls = vec!["http://127.0.0.1:2379".to_owned()];
    witnesses.record(at(1), vec![(MemberId(1), Outcome::Listed(list))]);
    assert!(witnesses.are_enough());
}
