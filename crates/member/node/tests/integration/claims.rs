//! A new sole member serves no client while non-members request raft streams from it.

use std::path::Path;
use std::time::Duration;

use node::Options;
use node::stepped::Worker;
use proto::outage::Outage;
use simenv::SimDisk;
use types::{ClusterId, MemberId};

use crate::support::stepped::SteppedMember;
use crate::support::{options, put};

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

async fn write(member: &mut SteppedMember) {
    let node = member.node();
    let writing = tokio::spawn(async move { put(&node, "k", "v").await });
    while !writing.is_finished() {
        member.work(&Worker::ALL).await;
    }
    writing.await.unwrap().unwrap();
}

async fn restart(member: SteppedMember, force_new_cluster: bool) -> SteppedMember {
    let options = Options { force_new_cluster, ..options(Path::new("/data")) };
    SteppedMember::start_on(member.after_power_cut(), &options).await
}

#[tokio::test]
async fn only_a_member_that_is_young_or_has_no_keys_leaves_service() {
    for has_keys in [false, true] {
        for age in [1, 11] {
            for is_same_cluster in [false, true] {
                let mut member = SteppedMember::start().await;
                if has_keys {
                    write(&mut member).await;
                }
                assert!(!is_out_after(&mut member, age, None).await);

                let cluster = if is_same_cluster { member.node().ids().0 } else { OTHER };
                let is_out = is_out_after(&mut member, 1, Some(cluster)).await;
                assert_eq!(is_out, !has_keys || age < 10, "{has_keys} {age} {is_same_cluster}");
            }
        }
    }
}

#[tokio::test]
async fn outage_outlasts_a_restart_and_ends_with_the_requests() {
    let mut member = SteppedMember::start().await;
    write(&mut member).await;
    assert!(is_out_after(&mut member, 20, Some(OTHER)).await);

    let mut member = restart(member, false).await;
    assert!(is_out_after(&mut member, 0, None).await);
    assert!(is_out_after(&mut member, 20, Some(OTHER)).await);
    assert!(is_out_after(&mut member, 9, None).await);
    assert!(!is_out_after(&mut member, 2, None).await);

    let mut member = restart(member, false).await;
    assert!(!is_out_after(&mut member, 1, Some(OTHER)).await);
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
