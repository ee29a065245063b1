//! Drives a member without threads, so that a test decides when its entries are applied.

use ::auth::Identity;
use node::stepped::{SteppedNode, Worker};
use proto::error::Status;
use proto::etcdserverpb::InternalRaftRequest;
use tokio::task::JoinHandle;

/// Steps each of these workers once if it is due, then yields to the tasks.
pub async fn step(member: &mut SteppedNode, parts: &[Worker]) {
    step_now(member, parts);
    tokio::task::yield_now().await;
}

/// Like [`step`], without yielding.
pub fn step_now(member: &mut SteppedNode, parts: &[Worker]) {
    for part in parts {
        if member.due(*part).is_some_and(|due| due <= member.node().now()) {
            let written = member.step(*part);
            written.into_iter().for_each(|written| member.deliver(written));
        }
    }
}

pub async fn run_to_completion<T>(member: &mut SteppedNode, task: JoinHandle<T>) -> T {
    while !task.is_finished() {
        step(member, &Worker::ALL).await;
    }
    task.await.unwrap()
}

pub fn propose(
    member: &SteppedNode,
    request: InternalRaftRequest,
) -> JoinHandle<Result<node::ApplyResult, Status>> {
    let node = member.node();
    tokio::spawn(async move { node.propose(Identity::root(u64::MAX), request).await })
}
