//! Compares the verdicts on a digest round with the rules of `docs/agreement.md`, for all rounds of
//! up to five members.

use std::time::Duration;

use env::Monotonic;
use fitness::{Admission, Ballot, Vote, Votes};
use types::MemberId;

const OWN: char = 'a';
const OTHERS: [char; 2] = ['b', 'c'];
const START: Monotonic = Monotonic(0);

fn voter(vote: Vote<char>) -> Ballot<char> {
    Ballot { is_voter: true, vote, ..Ballot::default() }
}

fn learner(vote: Vote<char>) -> Ballot<char> {
    Ballot { vote, ..Ballot::default() }
}

/// A round in which a voter compares its data with `peers`.
fn round(peers: &[Ballot<char>]) -> Votes<char> {
    let mut ballots = [&[voter(Vote::Holds(OWN))], peers].concat();
    for (id, ballot) in (1..).zip(&mut ballots) {
        ballot.id = MemberId(id);
    }
    Votes { own: OWN, ballots }
}

/// Calls `check` with every order of up to four peers, at a voter and at a learner.
fn for_each_round(check: impl Fn(&Votes<char>)) {
    let kinds = [
        voter(Vote::Holds(OWN)),
        voter(Vote::Holds('b')),
        voter(Vote::Holds('c')),
        Ballot { is_diverged: true, ..voter(Vote::Holds('b')) },
        voter(Vote::Unsupported),
        voter(Vote::Refused),
        voter(Vote::OtherIndex),
        voter(Vote::Failed),
        voter(Vote::Unreachable),
        learner(Vote::Holds(OWN)),
        learner(Vote::Holds('b')),
    ];

    let mut pending = vec![Vec::new()];
    while let Some(peers) = pending.pop() {
        let mut votes = round(&peers);
        check(&votes);
        if peers.iter().any(|peer| peer.is_voter) {
            votes.ballots[0].is_voter = false;
            check(&votes);
        }

        if peers.len() < 4 {
            pending.extend(kinds.map(|kind| [&peers[..], &[kind]].concat()));
        }
    }
}

/// Whether the voters with one of these votes outnumber the other voters.
fn most_voted(votes: &Votes<char>, counted: &[Vote<char>]) -> bool {
    let voters = votes.ballots.iter().filter(|ballot| ballot.is_voter);
    let lead: i32 = voters.map(|ballot| if counted.contains(&ballot.vote) { 1 } else { -1 }).sum();
    lead > 0
}

/// Whether a majority would differ if all silent voters held the same other data.
fn may_be_outvoted(votes: &Votes<char>) -> bool {
    use Vote::{Failed, Holds, OtherIndex, Refused, Unreachable};

    let may_hold = |data| [Holds(data), Refused, OtherIndex, Failed, Unreachable];
    OTHERS.into_iter().any(|data| most_voted(votes, &may_hold(data)))
}

#[test]
fn member_is_outvoted_only_by_a_majority_that_still_serves() {
    for_each_round(|votes| {
        let is_served =
            |data| votes.ballots.iter().any(|it| it.vote == Vote::Holds(data) && !it.is_diverged);
        let wins = |data: &char| most_voted(votes, &[Vote::Holds(*data)]) && is_served(*data);

        let found = votes.outvoted_by().map(|group| group.contents);

        assert_eq!(found, OTHERS.into_iter().find(wins), "{votes:?}");
    });
}

/// Why a member's data is in doubt.
#[derive(Clone, Copy, Debug)]
enum Doubt {
    None,
    New,
    Restored,
    Diverged,
    RestoredAndDiverged,
}

fn admission(doubt: Doubt, is_enforced: bool) -> Admission {
    let mut admission = Admission::new(is_enforced, Admission::GRACE);
    match doubt {
        Doubt::New => admission.await_confirmation(false),
        Doubt::Restored | Doubt::RestoredAndDiverged => admission.await_confirmation(true),
        Doubt::None | Doubt::Diverged => {}
    }
    if matches!(doubt, Doubt::Diverged | Doubt::RestoredAndDiverged) {
        admission.exclude();
    }
    admission.begin(START);
    admission
}

fn is_admitted(votes: &Votes<char>, doubt: Doubt, is_enforced: bool, is_overdue: bool) -> bool {
    use Vote::{Failed, Holds, Refused, Unsupported};

    match doubt {
        // Neither Go members nor the member's own vote can bring it back.
        Doubt::Diverged | Doubt::RestoredAndDiverged if is_enforced => {
            let is_seconded =
                votes.ballots[1..].iter().any(|it| it.is_voter && it.vote == Holds(OWN));
            is_seconded && most_voted(votes, &[Holds(OWN)])
        }
        Doubt::Restored if is_overdue => most_voted(votes, &[Holds(OWN), Unsupported, Refused]),
        Doubt::Restored | Doubt::RestoredAndDiverged => {
            most_voted(votes, &[Holds(OWN), Unsupported])
        }
        Doubt::New if is_enforced && is_overdue => {
            most_voted(votes, &[Holds(OWN), Unsupported, Refused, Failed])
        }
        Doubt::New if is_enforced => most_voted(votes, &[Holds(OWN), Unsupported, Refused]),
        Doubt::None | Doubt::New | Doubt::Diverged => !may_be_outvoted(votes),
    }
}

#[test]
fn member_in_doubt_is_admitted_only_by_a_quorum_with_its_data() {
    use Doubt::{Diverged, New, Restored, RestoredAndDiverged};

    let deadline = START + Admission::GRACE;
    for_each_round(|votes| {
        for doubt in [Doubt::None, New, Restored, Diverged, RestoredAndDiverged] {
            for is_enforced in [false, true] {
                let admission = admission(doubt, is_enforced);
                for now in [Monotonic(deadline.0 - 1), deadline] {
                    let expected = is_admitted(votes, doubt, is_enforced, now == deadline);
                    let found = admission.has_votes(now, votes);
                    assert_eq!(found, expected, "{admission:?} at {now:?}: {votes:?}");
                }
            }
        }
    });
}

#[test]
fn two_members_in_doubt_with_different_data_are_never_both_admitted() {
    let data = [OWN, OTHERS[0], OTHERS[1]];
    for size in 2..=5 {
        for number in 0..data.len().pow(size) {
            let holdings = (0..size).map(|voter| data[number / data.len().pow(voter) % data.len()]);
            let holdings: Vec<char> = holdings.collect();

            for doubt in [Doubt::New, Doubt::Restored, Doubt::Diverged] {
                let mut admitted = Vec::new();
                for (position, own) in holdings.iter().enumerate() {
                    let mut votes = round(&vec![voter(Vote::Failed); holdings.len() - 1]);
                    votes.own = *own;
                    for (offset, ballot) in votes.ballots.iter_mut().enumerate() {
                        ballot.vote = Vote::Holds(holdings[(position + offset) % holdings.len()]);
                    }
                    if admission(doubt, true).has_votes(START + Admission::GRACE, &votes) {
                        admitted.push(*own);
                    }
                }

                admitted.dedup();
                assert!(admitted.len() <= 1, "{doubt:?}: {holdings:?}");
            }
        }
    }
}

#[test]
fn split_needs_every_voters_data_and_ends_only_with_a_quorum() {
    for_each_round(|votes| {
        let mut voters = votes.ballots.iter().filter(|it| it.is_voter);
        let are_compared = voters.all(|it| matches!(it.vote, Vote::Holds(_)) && !it.is_diverged);
        let has_majority = ['a', 'b', 'c'].iter().any(|it| most_voted(votes, &[Vote::Holds(*it)]));
        let mut serving = admission(Doubt::None, true);
        assert_eq!(serving.finds_split(votes), are_compared && !has_majority, "{votes:?}");

        assert!(!admission(Doubt::None, false).finds_split(votes));
        for doubt in [Doubt::New, Doubt::Restored, Doubt::Diverged] {
            assert!(!admission(doubt, true).finds_split(votes), "{doubt:?}: {votes:?}");
        }

        serving.split();
        let expected = most_voted(votes, &[Vote::Holds(OWN), Vote::Unsupported]);
        assert_eq!(serving.has_votes(START + Admission::GRACE, votes), expected, "{votes:?}");
    });
}

#[test]
fn differing_peer_that_serves_delays_the_admission() {
    let agreeing = voter(Vote::Holds(OWN));
    let differing = voter(Vote::Holds('b'));
    for (peer, is_out, expected) in [
        (differing, true, [false, false, true]),
        // A serving member repeats the comparison, so that the mismatch stays visible.
        (differing, false, [false; 3]),
        (Ballot { is_diverged: true, ..differing }, true, [true; 3]),
        (Ballot { is_unconfirmed: true, ..differing }, true, [true; 3]),
    ] {
        let mut admission = admission(Doubt::Restored, true);
        let votes = round(&[agreeing, peer]);

        let waits = [Duration::ZERO, Admission::GRACE / 2, Admission::GRACE];
        let found = waits.map(|wait| admission.record_round(START + wait, &votes, is_out));

        assert_eq!(found, expected, "{peer:?}, out of service: {is_out}");
    }
}

#[test]
fn empty_member_is_not_admitted_beside_an_unconfirmed_restore() {
    let empty = voter(Vote::Holds(OWN));
    let restored = Ballot { is_restored: true, ..voter(Vote::Holds('b')) };
    for doubt in [Doubt::None, Doubt::New, Doubt::Diverged] {
        let mut admission = admission(doubt, true);

        // The restored peer restarts, and returns with other data.
        for (peer, expected) in
            [(restored, false), (voter(Vote::Unreachable), false), (empty, true)]
        {
            let votes = round(&[empty, peer]);
            admission.follow_restored_peers(&votes, true);
            assert_eq!(admission.has_votes(START, &votes), expected, "{doubt:?} beside {peer:?}");
        }
    }
}
