//! Locks: the head of the queue holds the lock, and releases it by deleting its key.

use bytes::Bytes;
use proto::etcdserverpb::ResponseHeader;
use proto::etcdserverpb::request_op::Request;

use crate::queue::{first_created, first_kv};
use crate::{QueueEntry, Store};

/// Adds a session to a lock's queue. Also returns the response header if the lock was free, and is
/// now held. Otherwise the caller goes on with [`wait`].
///
/// # Errors
/// If the transaction fails.
pub async fn enqueue<S: Store>(
    store: &S,
    name: Bytes,
    lease: i64,
) -> Result<(QueueEntry, Option<ResponseHeader>), S::Error> {
    // Reading the owner in the same transaction makes a free lock cost one request.
    let get_owner = Request::RequestRange(first_created(&name));
    let (entry, response) =
        QueueEntry::create(store, name, lease, Bytes::new(), Some(get_owner)).await?;
    let is_owner = first_kv(&response, 1).is_none_or(|kv| kv.create_revision == entry.revision);
    Ok((entry, is_owner.then(|| response.header.unwrap_or_default())))
}

/// Waits until `entry` holds the lock. Returns `None` if its key was deleted during the wait.
///
/// # Errors
/// If a range or a watch fails. The entry then stays in the queue.
pub async fn wait<S: Store>(
    store: &S,
    entry: &QueueEntry,
) -> Result<Option<ResponseHeader>, S::Error> {
    entry.wait_for_predecessors(store).await?;

    // The predecessors say nothing about this key, whose lease may have expired in the wait.
    let response = store.range(entry.get()).await?;
    // A key that was created again is at the end of the queue.
    let exists = response.kvs.first().is_some_and(|kv| kv.create_revision == entry.revision);
    Ok(exists.then(|| response.header.unwrap_or_default()))
}
