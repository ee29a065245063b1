//! The responses that let a member without data start.

use types::ClusterId;

use super::*;

const ME: MemberId = MemberId(0);

fn members(count: u64) -> Vec<Member> {
    (0..count).map(|id| Member { id: MemberId(id), ..Member::default() }).collect()
}

/// The peers whose bit is set in `set`.
fn peers(set: u32) -> impl Iterator<Item = MemberId> {
    (1..32).filter(move |id| set >> id & 1 == 1).map(MemberId)
}

fn witnesses_among(members: Vec<Member>) -> Witnesses {
    Witnesses::new(Candidate { cluster: ClusterId(1), member: ME, members }, true)
}

fn list_of(members: Vec<Member>) -> MemberList {
    MemberList { cluster: ClusterId(1), members }
}

fn listed(members: Vec<Member>) -> Outcome {
    Outcome::Listed(list_of(members))
}

fn record(witnesses: &mut Witnesses, now: Monotonic, round: Vec<(MemberId, Outcome)>) {
    witnesses.record(now, round.into_iter().map(|(id, it)| (id, String::new(), it)).collect());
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
            let mut witnesses = witnesses_among(list.clone());
            let round = peers(responded).map(|peer| (peer, listed(list.clone())));
            record(&mut witnesses, at(0), round.collect());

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
        let mut witnesses = witnesses_among(list.clone());
        record(&mut witnesses, at(0), vec![(MemberId(peer), listed(list.clone()))]);
        assert_eq!(witnesses.are_enough(), is_enough);
    }

    list.remove(1);
    assert!(witnesses_among(list).are_enough());
}

#[test]
fn list_of_a_replaying_peer_counts_once_it_has_stayed_the_same_for_five_seconds() {
    let list = |count| Outcome::ListedDuringReplay(list_of(members(count)));
    let silence = Outcome::Silent("connection refused".to_owned());
    let rounds = [(0, list(1)), (4, list(1)), (5, list(2)), (9, silence), (10, list(2))];

    let mut witnesses = witnesses_among(members(2));
    for (second, outcome) in rounds.into_iter().chain([(14, list(2))]) {
        record(&mut witnesses, at(second), vec![(MemberId(1), outcome)]);
        assert!(!witnesses.are_enough() && !witnesses.has_quorum(), "after {second} s");
    }

    record(&mut witnesses, at(15), vec![(MemberId(1), list(2))]);
    assert!(witnesses.are_enough());
}

#[test]
fn removal_of_a_silent_peer_ends_the_wait_but_a_shorter_initial_list_does_not() {
    let mut witnesses = witnesses_among(members(3));
    let mut list = members(2);
    record(&mut witnesses, at(0), vec![(MemberId(1), listed(list.clone()))]);
    assert!(!witnesses.are_enough());

    list[1].attributes.client_urls = vec!["http://127.0.0.1:2379".to_owned()];
    record(&mut witnesses, at(1), vec![(MemberId(1), listed(list))]);
    assert!(witnesses.are_enough());
}

#[test]
fn learner_needs_no_response() {
    let mut list = members(3);
    list[0].is_learner = true;
    assert!(witnesses_among(list).are_enough());
}

#[test]
fn bootstrap_keeps_its_initial_members_when_the_cluster_has_changed_them() {
    let mut witnesses = witnesses_among(members(3));
    let mut list = members(2);
    list[1].attributes.client_urls = vec!["http://127.0.0.1:2379".to_owned()];
    record(&mut witnesses, at(0), vec![(MemberId(1), listed(list))]);
    assert_eq!(witnesses.into_candidate().members, members(3));
}
