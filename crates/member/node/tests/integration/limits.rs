//! A member enforces the limits in its options. The test steps the workers.

use std::path::Path;

use proto::error::Error as EtcdError;
use proto::etcdserverpb::AlarmType;
use simenv::SimDisk;

use crate::support::stepped::SteppedMember;
use crate::support::{options, put_request, soon};

#[tokio::test]
async fn request_beyond_the_size_limit_is_not_proposed() {
    let mut member = SteppedMember::start().await;
    let result = member.apply(put_request("k", &"v".repeat(1 << 20))).await;
    assert_eq!(result.unwrap_err(), EtcdError::RequestTooLarge.into());
}

#[tokio::test]
async fn entry_beyond_the_quota_returns_its_result_and_raises_the_members_alarm() {
    let mut options = options(Path::new("/data"));
    options.settings.quota = apply::Quota::Bytes(1);
    let mut member = SteppedMember::start_on(SimDisk::new(), &options).await;

    member.apply(put_request("k", "v")).await.unwrap();

    member.settle().await;
    let node = member.node();
    assert!(node.view().alarms.is_raised_by(node.member_id(), AlarmType::Nospace));
    let revision = node.view().read.revision();

    let result = member.apply(put_request("refused", "v")).await;
    assert_eq!(result.unwrap_err(), EtcdError::NoSpace.into());
    assert_eq!(member.node().view().read.revision(), revision);
}

#[tokio::test]
async fn watch_stream_is_closed_rather_than_skipping_a_response() {
    let mut options = options(Path::new("/data"));
    options.limits.watch.stream_responses = 2;
    let mut member = SteppedMember::start_on(SimDisk::new(), &options).await;
    let (requests, mut stream) = member.node().open_watch();

    // The first two fill the outbox, and the last overflows it.
    for reasons in [&["a", "b"][..], &["c", "d", "e"]] {
        for reason in reasons {
            requests.refuse((*reason).to_owned()).await;
        }
        member.settle().await;
        for reason in &reasons[..2] {
            assert_eq!(soon("a response", stream.next()).await.unwrap().cancel_reason, *reason);
        }
    }
    assert_eq!(soon("the end", stream.next()).await, None);
}
