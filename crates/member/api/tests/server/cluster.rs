//! Tests of membership changes.

use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use service::Service;

use crate::fixture::{TestMember, anonymous, refusal};

/// Raft learns that a configuration change is applied shortly after the response, and rejects
/// further changes until then. A put that follows the response is applied after that point.
async fn settle(member: &TestMember) {
    member.set("settled", "").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_added_updated_and_removed() {
    let member = TestMember::start("members").await;
    let list = pb::MemberListRequest { linearizable: true };
    let listed = member.member_list(&anonymous(), list).await.unwrap();
    let header = listed.header.unwrap();
    assert!(header.revision == 0 && header.raft_term > 0);
    let me = &listed.members[0];
    assert_eq!((me.name.as_str(), me.id), ("m1", header.member_id));
    assert_eq!(me.peer_urls, ["http://127.0.0.1:2380"]);
    assert_eq!(me.client_urls, ["http://127.0.0.1:2379"]);

    let add =
        |url: &str| pb::MemberAddRequest { peer_urls: vec![url.to_owned()], is_learner: true };
    for url in ["", "127.0.0.1:1", "http://a", "ftp://a:1"] {
        let added = member.member_add(&anonymous(), add(url)).await;
        assert_eq!(refusal(added), Some(EtcdError::MemberBadUrls), "{url}");
    }
    let taken = member.member_add(&anonymous(), add("http://127.0.0.1:2380")).await;
    assert_eq!(refusal(taken), Some(EtcdError::PeerUrlExist));
    settle(&member).await;
    let added = member.member_add(&anonymous(), add("http://127.0.0.1:3")).await.unwrap();
    let learner = added.member.unwrap();
    assert!(learner.is_learner && added.members.contains(&learner) && added.members.len() == 2);
    settle(&member).await;
    let another = member.member_add(&anonymous(), add("http://127.0.0.1:4")).await;
    assert_eq!(refusal(another), Some(EtcdError::TooManyLearners));

    settle(&member).await;
    let promote = |id| pb::MemberPromoteRequest { id };
    let promoted = member.member_promote(&anonymous(), promote(learner.id)).await;
    assert_eq!(refusal(promoted), Some(EtcdError::LearnerNotReady));
    let promoted = member.member_promote(&anonymous(), promote(me.id)).await;
    assert_eq!(refusal(promoted), Some(EtcdError::MemberNotLearner));
    settle(&member).await;
    let promoted = member.member_promote(&anonymous(), promote(7)).await;
    assert_eq!(refusal(promoted), Some(EtcdError::MemberNotFound));

    let update = |id, url: &str| pb::MemberUpdateRequest { id, peer_urls: vec![url.to_owned()] };
    let updated = member.member_update(&anonymous(), update(learner.id, "nonsense")).await;
    assert_eq!(refusal(updated), Some(EtcdError::MemberBadUrls));
    // Without URLs, an unknown member is reported first.
    let without = |id| pb::MemberUpdateRequest { id, peer_urls: Vec::new() };
    let updated = member.member_update(&anonymous(), without(7)).await;
    assert_eq!(refusal(updated), Some(EtcdError::MemberNotFound));
    let updated = member.member_update(&anonymous(), without(learner.id)).await;
    assert_eq!(refusal(updated), Some(EtcdError::MemberBadUrls));
    let updated = member.member_update(&anonymous(), update(7, "http://127.0.0.1:5")).await;
    assert_eq!(refusal(updated), Some(EtcdError::MemberNotFound));
    settle(&member).await;
    let updated =
        member.member_update(&anonymous(), update(learner.id, "http://127.0.0.1:5")).await;
    let urls: Vec<_> = updated.unwrap().members.into_iter().flat_map(|m| m.peer_urls).collect();
    assert!(urls.contains(&"http://127.0.0.1:5".to_owned()), "{urls:?}");

    settle(&member).await;
    let remove = |id| pb::MemberRemoveRequest { id };
    let removed = member.member_remove(&anonymous(), remove(learner.id)).await.unwrap();
    assert_eq!(removed.members.len(), 1);
    settle(&member).await;
    let removed = member.member_remove(&anonymous(), remove(learner.id)).await;
    assert_eq!(refusal(removed), Some(EtcdError::MemberNotFound));
    assert_eq!(member.get("settled", "").await.len(), 1);
    // Without a quorum, that error is reported first.
    let voter = pb::MemberAddRequest {
        peer_urls: vec!["http://127.0.0.1:6".to_owned()],
        ..pb::MemberAddRequest::default()
    };
    member.member_add(&anonymous(), voter).await.unwrap();
    let removed = member.member_remove(&anonymous(), remove(7)).await;
    assert_eq!(refusal(removed), Some(EtcdError::MemberNotEnoughStarted));
}
