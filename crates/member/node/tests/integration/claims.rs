//! A new sole member serves no client once non-members have requested raft streams from it.

use std::path::Path;
use std::time::Duration;

use membership::{Change, Member};
use node::Options;
use node::stepped::Worker;
use proto::authpb::UserAddOptions;
use proto::etcdserverpb as pb;
use proto::outage::Outage;
use simenv::SimDisk;
use types::{ClusterId, MemberId};
use v2store::{Method, Request};

use crate::support::options;
use crate::support::stepped::SteppedMember;

const OTHER: ClusterId = ClusterId(7);

/// Lets `seconds` pass, in which a member of `cluster`, if any, requests streams. Returns whether
/// the member is then out of service.
async fn is_out_after(
    member: &mut SteppedMember,
    seconds: u64,
    cluster: Option<ClusterId>,
) -> bool {
    let end = member.now() + Duration::from_secs(seconds);
    while member.now() < end {
        if let Some(cluster) = cluster {
            member.node().cluster().note_stream_request(cluster, MemberId(8), "http://10.0.0.8");
        }
        member.work(&Worker::ALL).await;
    }
    member.node().outages().has(Outage::Claimed)
}

/// What a client can write.
#[derive(Clone, Copy, Debug)]
enum Data {
    Key,
    V2Key,
    User,
    Lease,
}

async fn write(member: &mut SteppedMember, data: Data) {
    let node = member.node();
    let writing = tokio::spawn(async move {
        let mut request = pb::InternalRaftRequest::default();
        match data {
            Data::Key => {
                request.put = Some(pb::PutRequest { key: "k".into(), ..Default::default() })
            }
            Data::V2Key => {
                let request =
                    Request { method: Method::Put, path: "/1/k".to_owned(), ..Request::default() };
                return drop(node.v2().request(request).await.unwrap());
            }
            Data::User => {
                let options = Some(UserAddOptions { no_password: true });
                let user =
                    pb::AuthUserAddRequest { name: "root".into(), options, ..Default::default() };
                request.auth_user_add = Some(user);
            }
            Data::Lease => request.lease_grant = Some(pb::LeaseGrantRequest { ttl: 600, id: 1 }),
        }
        node.propose_as_root(request).await.unwrap();
    });
    while !writing.is_finished() {
        member.work(&Worker::ALL).await;
    }
    writing.await.unwrap();
}

async fn restart(member: SteppedMember, force_new_cluster: bool) -> SteppedMember {
    let options = Options { force_new_cluster, ..options(Path::new("/data")) };
    SteppedMember::start_on(member.after_power_cut(), &options).await
}

#[tokio::test]
async fn only_a_member_that_is_young_or_unused_leaves_service() {
    for data in [None, Some(Data::Key), Some(Data::V2Key), Some(Data::User), Some(Data::Lease)] {
        for age in [1, 11] {
            for is_same_cluster in [false, true] {
                let mut options = options(Path::new("/data"));
                options.settings.enable_v2 = true;
                let mut member = SteppedMember::start_on(SimDisk::new(), &options).await;
                if let Some(data) = data {
                    write(&mut member, data).await;
                }
                assert!(!is_out_after(&mut member, age, None).await);

                let cluster = if is_same_cluster { member.node().cluster_id() } else { OTHER };
                let is_out = is_out_after(&mut member, 1, Some(cluster)).await;
                assert_eq!(is_out, data.is_none() || age < 10, "{data:?} {age} {is_same_cluster}");
            }
        }
    }
}

#[tokio::test]
async fn root_user_from_the_environment_is_no_write_of_a_client() {
    let options = Options { has_root_password: true, ..options(Path::new("/data")) };
    let mut member = SteppedMember::start_on(SimDisk::new(), &options).await;
    write(&mut member, Data::User).await;
    assert!(!is_out_after(&mut member, 11, None).await);
    assert!(is_out_after(&mut member, 1, Some(OTHER)).await);
}

#[tokio::test]
async fn outage_outlasts_silence_and_restarts_until_the_operator_consents() {
    let mut member = SteppedMember::start().await;
    write(&mut member, Data::Key).await;
    assert!(is_out_after(&mut member, 1, Some(OTHER)).await);
    assert!(is_out_after(&mut member, 30, None).await);

    let mut member = restart(member, false).await;
    assert!(is_out_after(&mut member, 0, None).await);
    assert!(is_out_after(&mut member, 30, None).await);

    let consent = Options { allow_empty_start: true, ..options(Path::new("/data")) };
    let mut member = SteppedMember::start_on(member.after_power_cut(), &consent).await;
    assert!(!is_out_after(&mut member, 1, Some(OTHER)).await);

    // The member has a key, so the flag can go.
    let mut member = restart(member, false).await;
    assert!(!is_out_after(&mut member, 1, Some(OTHER)).await);
}

#[tokio::test]
async fn outage_ends_only_once_all_senders_are_members() {
    for has_other_sender in [false, true] {
        let mut member = SteppedMember::start().await;
        let node = member.node();
        assert!(is_out_after(&mut member, 1, Some(node.cluster_id())).await);
        assert!(is_out_after(&mut member, 1, has_other_sender.then_some(OTHER)).await);

        let peer_urls = vec!["http://10.0.0.8:2380".to_owned()];
        let sender = Member { id: MemberId(8), peer_urls, is_learner: true, ..Member::default() };
        let adding =
            tokio::spawn(async move { node.cluster().change_members(Change::Add(sender)).await });
        assert_eq!(is_out_after(&mut member, 2, None).await, has_other_sender);
        adding.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn forced_member_is_exempt() {
    let mut member = restart(SteppedMember::start().await, true).await;
    assert!(!is_out_after(&mut member, 1, Some(OTHER)).await);
}

#[tokio::test]
async fn force_flag_that_was_left_on_a_wiped_member_does_not_exempt_it() {
    let options = Options { force_new_cluster: true, ..options(Path::new("/data")) };
    let mut member = SteppedMember::start_on(SimDisk::new(), &options).await;
    assert!(is_out_after(&mut member, 1, Some(OTHER)).await);

    let mut member = restart(member, true).await;
    assert!(is_out_after(&mut member, 12, Some(OTHER)).await);
}
