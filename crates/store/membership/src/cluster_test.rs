//! Tests of the rules for membership changes, individually and in random histories.

use env::{Rng, SeededRng};
use proto::version::V3_5;

use super::*;

fn url(number: u64) -> String {
    format!("http://10.0.0.{number}:2380")
}

fn voter(id: u64) -> Member {
    Member { id: MemberId(id), peer_urls: vec![url(id)], ..Member::default() }
}

fn learner(id: u64) -> Member {
    Member { is_learner: true, ..voter(id) }
}

/// Voters 1 and 2, learner 3; 9 was removed.
fn cluster() -> Cluster {
    let members = [voter(1), voter(2), learner(3)];
    let contents = Contents {
        members: members.into_iter().map(|member| (member.id, member)).collect(),
        removed: [MemberId(9)].into(),
        version: Some(V3_6),
        ..Contents::default()
    };
    contents.into()
}

fn update(id: u64, urls: &[u64]) -> Change {
    Change::Update { id: MemberId(id), peer_urls: urls.iter().copied().map(url).collect() }
}

#[test]
fn cluster_below_3_6_allows_one_learner_regardless_of_the_flag() {
    assert_eq!([None, Some(V3_5), Some(V3_6)].map(|cluster| learners_max(cluster, 2)), [1, 1, 2]);
}

#[test]
fn error_texts_and_client_errors_match_go() {
    use proto::error::Error as EtcdError;
    for (error, text, wire) in [
        (Error::IdRemoved, "membership: ID removed", EtcdError::MemberNotFound),
        (Error::IdExists, "membership: ID exists", EtcdError::MemberExist),
        (Error::IdNotFound, "membership: ID not found", EtcdError::MemberNotFound),
        (Error::PeerUrlExists, "membership: peerURL exists", EtcdError::PeerUrlExist),
        (
            Error::NotLearner,
            "membership: can only promote a learner member",
            EtcdError::MemberNotLearner,
        ),
        (
            Error::TooManyLearners,
            "membership: too many learner members in cluster",
            EtcdError::TooManyLearners,
        ),
    ] {
        assert_eq!((error.to_string().as_str(), error.client_error()), (text, wire));
    }
}

#[test]
fn an_update_replaces_peer_urls_and_nothing_else() {
    let mut cluster = cluster();
    let attributes =
        Attributes { name: "m3".to_owned(), client_urls: vec!["http://c:1".to_owned()] };
    assert!(cluster.set_attributes(MemberId(3), attributes.clone()));
    cluster.apply(&update(3, &[7, 8]));
    let member = cluster.member(MemberId(3)).unwrap();
    assert!(member.is_learner);
    assert_eq!(member.attributes, attributes);
    assert_eq!(member.peer_urls, [url(7), url(8)]);
    cluster.apply(&Change::Promote(MemberId(3)));
    assert!(!cluster.member(MemberId(3)).unwrap().is_learner);
    assert_eq!(cluster.voters().count(), 3);
}

#[test]
fn attributes_are_set_only_for_existing_members() {
    let mut cluster = cluster();
    let before = cluster.clone();
    let attributes = Attributes { name: "x".to_owned(), client_urls: Vec::new() };
    assert!(!cluster.set_attributes(MemberId(9), attributes.clone()));
    assert!(!cluster.set_attributes(MemberId(4), attributes.clone()));
    assert_eq!(cluster, before);
    assert!(cluster.is_member(MemberId(3)) && !cluster.is_member(MemberId(9)));
    assert!(cluster.set_attributes(MemberId(1), attributes.clone()));
    assert_eq!(cluster.member(MemberId(1)).unwrap().attributes, attributes);
    assert_eq!(before.member(MemberId(1)), Some(&voter(1)), "a copy does not change");
}

#[test]
fn urls_are_listed_sorted() {
    let mut cluster = cluster();
    cluster.apply(&update(1, &[5, 4]));
    assert_eq!(cluster.peer_urls(), [url(2), url(3), url(4), url(5)]);
    assert!(cluster.client_urls().is_empty());
}

#[test]
fn downgrade_json_matches_go_and_round_trips() {
    let on = Downgrade { target: "3.5.0".to_owned(), is_enabled: true };
    assert_eq!(on.to_json(), r#"{"target-version":"3.5.0","enabled":true}"#);
    assert_eq!(on.target_version(), Some(Version::new(3, 5, 0)));
    assert_eq!(Downgrade::from_json(on.to_json().as_bytes()), Ok(on));
    let off = Downgrade::default();
    assert_eq!(off.to_json(), r#"{"target-version":"","enabled":false}"#);
    assert_eq!(Downgrade::from_json(off.to_json().as_bytes()), Ok(off));
    assert!(Downgrade::from_json(br#"{"target-version":"x","enabled":true}"#).is_err());
    let past = Downgrade::from_json(br#"{"target-version":"3.5.0","enabled":false}"#).unwrap();
    assert_eq!(past.target_version(), None);
}

#[test]
fn random_valid_changes_preserve_the_invariants() {
    for seed in 0..200 {
        let mut rng = SeededRng::new(seed);
        let mut cluster = Cluster::default();
        let mut removed = 0;
        for _ in 0..100 {
            let id = 1 + rng.below(12);
            let change = match rng.below(6) {
                0 | 1 => Change::Add(voter(id)),
                2 => Change::Add(learner(id)),
                3 => Change::Promote(MemberId(id)),
                4 => Change::Remove(MemberId(id)),
                _ => update(id, &[1 + rng.below(12)]),
            };
            // Use the change as it would be decoded from the raft log.
            let change = Change::parse(&change.to_conf_change(1)).unwrap();
            if cluster.validate(&change, 1).is_ok() {
                cluster.apply(&change);
                removed += usize::from(matches!(change, Change::Remove(_)));
            }
            cluster.check_invariants();
            assert_eq!(cluster.contents().removed.len(), removed, "seed {seed}");
            let mut urls = cluster.peer_urls();
            let count = urls.len();
            urls.dedup();
            assert_eq!(urls.len(), count, "seed {seed}: two members have one URL");
            let learners = cluster.members().filter(|member| member.is_learner).count();
            assert!(learners <= 1, "seed {seed}");
        }
    }
}
