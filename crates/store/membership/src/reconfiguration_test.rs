//! Every member change against each mixture of up to seven voters, learners and dead members.
//!
//! The expected results come from one rule: of the voters after the change, more than half must have
//! started, and more than half must be healthy. Each test states Go etcd's exceptions.

use types::Index;

use super::*;
use crate::{Attributes, Change, Contents, Error};

const NOW: Monotonic = Monotonic(100_000_000_000);
const MEMBERS_MAX: usize = 7;
/// The position of the local member in a mixture.
const LOCAL: usize = 0;
const UNKNOWN: MemberId = MemberId(98);
const REMOVED: MemberId = MemberId(99);

/// A member's connection to the local member.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Link {
    Healthy,
    /// Connected for exactly five seconds, which is too short.
    Recent,
    Down,
}

#[derive(Clone, Copy, Debug)]
struct State {
    is_learner: bool,
    is_started: bool,
    link: Link,
}

const VOTER: State = State { is_learner: false, is_started: true, link: Link::Healthy };
const LEARNER: State = State { is_learner: true, ..VOTER };
const STARTING_VOTER: State = State { is_started: false, ..VOTER };
const NEW_VOTER: State = State { link: Link::Down, ..STARTING_VOTER };
const PEERS: [State; 8] = [
    VOTER,
    State { link: Link::Recent, ..VOTER },
    State { link: Link::Down, ..VOTER },
    STARTING_VOTER,
    NEW_VOTER,
    LEARNER,
    State { link: Link::Down, ..LEARNER },
    State { is_learner: true, ..NEW_VOTER },
];

/// Every mixture that has a voter, regardless of the order of the peers.
fn mixtures(members_max: usize) -> Vec<Vec<State>> {
    let mut all = vec![vec![VOTER], vec![STARTING_VOTER], vec![LEARNER]];
    for peer in PEERS {
        for mut mixture in all.clone() {
            while mixture.len() < members_max {
                mixture.push(peer);
                all.push(mixture.clone());
            }
        }
    }
    all.retain(|mixture| voters(mixture) > 0);
    all
}

fn id(position: usize) -> MemberId {
    MemberId(position as u64 + 1)
}

fn url(id: MemberId) -> String {
    format!("http://m{id}:2380")
}

fn member(id: MemberId, state: State) -> Member {
    let name = if state.is_started { "name" } else { "" };
    let attributes = Attributes { name: name.to_owned(), client_urls: Vec::new() };
    Member { id, peer_urls: vec![url(id)], is_learner: state.is_learner, attributes }
}

fn cluster(mixture: &[State]) -> Cluster {
    let mut contents = Contents { removed: [REMOVED].into(), ..Contents::default() };
    for (position, state) in mixture.iter().enumerate() {
        contents.members.insert(id(position), member(id(position), *state));
    }
    contents.into()
}

fn for_each_mixture(check: impl Fn(&[State], &Cluster, Connections<'_>)) {
    for mixture in mixtures(MEMBERS_MAX) {
        let active_since = |peer: MemberId| match mixture.get(peer.0 as usize - 1)?.link {
            // A transport has no connection to its own member.
            _ if peer == id(LOCAL) => None,
            Link::Healthy => Some(Monotonic(NOW.0 - 5_000_000_001)),
            Link::Recent => Some(Monotonic(NOW.0 - 5_000_000_000)),
            Link::Down => None,
        };
        let connections = Connections { local: id(LOCAL), now: NOW, active_since: &active_since };
        check(&mixture, &cluster(&mixture), connections);
    }
}

fn voters(mixture: &[State]) -> usize {
    mixture.iter().filter(|it| !it.is_learner).count()
}

fn most_voters(mixture: &[State], condition: fn(&State) -> bool) -> bool {
    let matching = mixture.iter().filter(|it| !it.is_learner && condition(it)).count();
    matching > voters(mixture) - matching
}

fn most_started(mixture: &[State]) -> Result<(), Refusal> {
    if most_voters(mixture, |it| it.is_started) { Ok(()) } else { Err(Refusal::NotEnoughStarted) }
}

fn most_healthy(mixture: &[State]) -> Result<(), Refusal> {
    if most_voters(mixture, |it| it.link == Link::Healthy) {
        Ok(())
    } else {
        Err(Refusal::Unhealthy)
    }
}

#[test]
fn addition_needs_a_quorum_while_the_new_member_is_down() {
    for_each_mixture(|mixture, cluster, connections| {
        let after = [mixture, &[NEW_VOTER]].concat();
        let mut for_voter = most_started(&after).and(most_healthy(&after));
        // A learner needs the same connections as a voter.
        let mut for_learner = most_healthy(&after);
        // A sole voter could otherwise never get a second one.
        if voters(mixture) == 1 {
            for_voter = most_started(mixture);
            for_learner = Ok(());
        }

        assert_eq!(may_add(cluster, false, connections), for_voter, "{mixture:?}");
        assert_eq!(may_add(cluster, true, connections), for_learner, "{mixture:?}");
    });
}

fn expected_removal(mixture: &[State], position: usize) -> Result<(), Refusal> {
    let mut after = mixture.to_vec();
    let removed = after.remove(position);
    if removed.is_learner {
        return Ok(());
    }

    most_started(&after)?;
    match removed.link {
        Link::Healthy => most_healthy(&after),
        // The removal of a dead voter can only help.
        Link::Down => Ok(()),
        // The removal costs a healthy voter, although the removed one did not count as healthy.
        Link::Recent => {
            let healthy = after.iter_mut().find(|it| !it.is_learner && it.link == Link::Healthy);
            healthy.ok_or(Refusal::Unhealthy)?.link = Link::Down;
            most_healthy(&after)
        }
    }
}

#[test]
fn removal_needs_a_quorum_of_the_remaining_voters() {
    for_each_mixture(|mixture, cluster, connections| {
        for position in 0..mixture.len() {
            let found = may_remove(cluster, id(position), connections);
            assert_eq!(found, expected_removal(mixture, position), "{position} of {mixture:?}");
        }
        assert_eq!(may_remove(cluster, UNKNOWN, connections), most_started(mixture), "{mixture:?}");
    });
}

/// Connections do not count: the caller is a leader, and it checks the learner's connection.
#[test]
fn promotion_needs_a_started_quorum_that_includes_the_learner() {
    for_each_mixture(|mixture, cluster, _| {
        let after = [mixture, &[VOTER]].concat();
        assert_eq!(may_promote(cluster), most_started(&after), "{mixture:?}");
    });
}

#[test]
fn learner_is_ready_at_nine_tenths_of_the_log() {
    assert!(is_learner_ready(Index(90), Index(100)));
    assert!(!is_learner_ready(Index(89), Index(100)));
    assert!(is_learner_ready(Index(0), Index(0)));
}

/// Changes with their results at apply time, if there is room for another learner.
fn committed_changes(mixture: &[State]) -> Vec<(Change, Result<(), Error>)> {
    let urls = |owner| vec!["http://free:2380".to_owned(), url(owner)];
    let update = |id, owner| Change::Update { id, peer_urls: urls(owner) };

    let mut rows = vec![(Change::Add(member(REMOVED, VOTER)), Err(Error::IdRemoved))];
    for (absent, error) in [(UNKNOWN, Error::IdNotFound), (REMOVED, Error::IdRemoved)] {
        for change in [Change::Promote(absent), Change::Remove(absent), update(absent, absent)] {
            rows.push((change, Err(error.clone())));
        }
    }
    for (position, state) in mixture.iter().enumerate() {
        let target = id(position);
        let promoted = if state.is_learner { Ok(()) } else { Err(Error::NotLearner) };
        rows.push((Change::Promote(target), promoted));
        rows.push((Change::Remove(target), Ok(())));
        for added in [VOTER, LEARNER] {
            let same_url = Member { peer_urls: urls(target), ..member(UNKNOWN, added) };
            rows.push((Change::Add(same_url), Err(Error::PeerUrlExists)));
            rows.push((Change::Add(member(target, added)), Err(Error::IdExists)));
        }
        for owner in (0..mixture.len()).map(id) {
            let updated = if owner == target { Ok(()) } else { Err(Error::PeerUrlExists) };
            rows.push((update(target, owner), updated));
        }
    }
    rows
}

#[test]
fn committed_change_is_validated_against_all_members_whatever_their_health() {
    for mixture in mixtures(4) {
        let cluster = cluster(&mixture);
        for (change, expected) in committed_changes(&mixture) {
            assert_eq!(cluster.validate(&change, MEMBERS_MAX), expected, "{change:?}, {mixture:?}");
        }

        let learners = mixture.len() - voters(&mixture);
        let add = |state, limit| cluster.validate(&Change::Add(member(UNKNOWN, state)), limit);
        assert_eq!(add(LEARNER, learners + 1), Ok(()), "{mixture:?}");
        for limit in 0..=learners {
            assert_eq!(add(LEARNER, limit), Err(Error::TooManyLearners), "{mixture:?}");
            assert_eq!(add(VOTER, limit), Ok(()), "{mixture:?}");
        }
    }
}

#[test]
fn error_texts_match_the_api() {
    for refusal in [Refusal::NotEnoughStarted, Refusal::Unhealthy] {
        assert_eq!(proto::error::Error::from(refusal).text(), refusal.to_string());
    }
}
