//! The views and permissions that reach a watch hub which lags behind apply.

use futures_util::FutureExt as _;
use node::WatchStream;
use node::stepped::Worker;
use proto::etcdserverpb::{AuthUserAddRequest, CompactionRequest, InternalRaftRequest};

use crate::support::put_request;
use crate::support::stepped::SteppedMember;
use crate::tokens::enabling;
use crate::watches::from_now;

async fn watch_as(member: &mut SteppedMember, user: &str) -> WatchStream {
    let (requests, stream) = member.node().open_watch();
    requests.set_user(user);
    requests.create(from_now()).await;
    member.settle().await;
    stream
}

/// Applies a request while the hub does not run.
async fn apply(member: &mut SteppedMember, request: InternalRaftRequest) {
    let node = member.node();
    let proposal = tokio::spawn(async move { node.propose_as_root(request).await });
    member.run(12, &[Worker::Raft, Worker::Log, Worker::Apply, Worker::Commit]).await;
    proposal.now_or_never().expect("the request is applied").unwrap().unwrap();
}

fn queued_events(stream: &mut WatchStream) -> usize {
    let responses = std::iter::from_fn(|| stream.next().now_or_never().flatten());
    responses.map(|response| response.events.len()).sum()
}

#[tokio::test]
async fn watcher_gets_the_writes_before_it_lost_its_permission_and_none_after() {
    for (user, events) in [("root", 2), ("", 1), ("roleless", 1), ("unknown", 1)] {
        let mut member = SteppedMember::start().await;
        let mut stream = watch_as(&mut member, user).await;
        let name = "roleless".to_owned();
        let add = AuthUserAddRequest { hashed_password: name.clone(), name, ..Default::default() };
        let add = InternalRaftRequest { auth_user_add: Some(add), ..Default::default() };

        apply(&mut member, add).await;
        apply(&mut member, put_request("public", "v")).await;
        for request in enabling() {
            apply(&mut member, request).await;
        }
        apply(&mut member, put_request("secret", "v")).await;

        member.settle().await;
        assert_eq!(queued_events(&mut stream), events, "for {user:?}");
    }
}

#[tokio::test]
async fn watcher_gets_the_writes_that_were_compacted_before_the_hub_ran() {
    let mut member = SteppedMember::start().await;
    let mut stream = watch_as(&mut member, "").await;

    for value in ["a", "b", "c"] {
        apply(&mut member, put_request("k", value)).await;
    }
    let compaction = Some(CompactionRequest { revision: 4, physical: false });
    apply(&mut member, InternalRaftRequest { compaction, ..Default::default() }).await;

    member.settle().await;
    assert_eq!(queued_events(&mut stream), 3);
}

#[tokio::test]
async fn progress_and_cancellation_follow_the_earlier_writes() {
    let mut member = SteppedMember::start().await;
    let (requests, mut stream) = member.node().open_watch();
    requests.create(from_now()).await;
    member.settle().await;

    apply(&mut member, put_request("k", "v")).await;
    requests.progress().now_or_never().unwrap();
    member.settle().await;
    requests.cancel(from_now().watch_id).now_or_never().unwrap();
    member.settle().await;

    let mut next = || stream.next().now_or_never().flatten().unwrap();
    assert!(next().created);
    assert_eq!(next().events.len(), 1);
    assert_eq!(next().header.unwrap().revision, 2);
    assert!(next().canceled);
}
