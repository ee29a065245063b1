//! The wait queue of a lock or election: keys under one prefix, each attached to its session's
//! lease and ordered by create revision. The first key owns the lock or is the leader.
//!
//! This is the layout of clientv3's `concurrency` package, so Go and oxetcd clients exclude each
//! other.
//!
//! Invariants: a session's key is `<prefix>/<lease in hexadecimal>`; only keys created earlier are
//! ahead of a key.

use std::sync::Arc;

use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp,
    ResponseHeader, TxnRequest, TxnResponse, WatchCreateRequest,
};
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;

use crate::client::{Client, Safety};
use crate::error::Error;
use crate::grpc::etcdserverpb::kv_client::KvClient;
use crate::session::Session;
use crate::watch::Watch;

/// A session's entry in a queue.
#[derive(Debug)]
pub(crate) struct QueueEntry {
    pub key: Bytes,
    /// The key's create revision.
    pub revision: i64,
    /// The header of the response that created or found the entry.
    pub header: ResponseHeader,
    /// The existing key-value pair, if the session was already in the queue.
    pub existing: Option<KeyValue>,
    prefix: Bytes,
}

/// Appends the session to the queue `name`. A session that is already queued keeps its position.
pub(crate) async fn enqueue(
    session: &Session,
    name: &[u8],
    value: &[u8],
) -> Result<QueueEntry, Error> {
    let prefix = Bytes::from([name, b"/"].concat());
    let key = Bytes::from([&prefix[..], format!("{:x}", session.lease().0).as_bytes()].concat());
    let put = PutRequest {
        key: key.clone(),
        value: Bytes::copy_from_slice(value),
        lease: session.lease().0,
        ..PutRequest::default()
    };
    let get = RangeRequest { key: key.clone(), ..RangeRequest::default() };
    let txn = TxnRequest {
        compare: vec![created_in(&key, 0)],
        success: vec![operation(Request::RequestPut(put))],
        failure: vec![operation(Request::RequestRange(get))],
    };
    let response = transact(session.client(), txn).await?;
    let header = response.header.unwrap_or_default();
    let existing = match response.responses.into_iter().next().and_then(|op| op.response) {
        Some(Response::ResponseRange(range)) => range.kvs.into_iter().next(),
        _ => None,
    };
    let revision = existing.as_ref().map_or(header.revision, |kv| kv.create_revision);
    Ok(QueueEntry { key, revision, header, existing, prefix })
}

impl QueueEntry {
    /// Waits until all earlier entries are deleted.
    pub(crate) async fn wait(&self, client: &Arc<Client>) -> Result<(), Error> {
        loop {
            let ahead = RangeRequest {
                key: self.prefix.clone(),
                range_end: end_of_prefix(&self.prefix),
                limit: 1,
                sort_order: SortOrder::Descend.into(),
                sort_target: SortTarget::Create.into(),
                max_create_revision: self.revision - 1,
                ..RangeRequest::default()
            };
            let response = read(client, ahead).await?;
            let Some(last) = response.kvs.into_iter().next() else { return Ok(()) };
            let revision = response.header.unwrap_or_default().revision;
            wait_for_delete(client, last.key, revision).await?;
        }
    }

    /// Deletes the entry's key, if its create revision still matches.
    pub(crate) async fn dequeue(&self, client: &Client) -> Result<ResponseHeader, Error> {
        let delete = DeleteRangeRequest { key: self.key.clone(), ..DeleteRangeRequest::default() };
        let txn = TxnRequest {
            compare: vec![created_in(&self.key, self.revision)],
            success: vec![operation(Request::RequestDeleteRange(delete))],
            failure: Vec::new(),
        };
        Ok(transact(client, txn).await?.header.unwrap_or_default())
    }
}

/// Waits until a key that existed at `revision` is deleted.
async fn wait_for_delete(client: &Arc<Client>, key: Bytes, revision: i64) -> Result<(), Error> {
    let request =
        WatchCreateRequest { key, start_revision: revision, ..WatchCreateRequest::default() };
    let mut watch = Watch::new(client.clone(), request);
    while let Some(response) = watch.next().await? {
        if response.events.iter().any(|event| event.r#type() == EventType::Delete) {
            return Ok(());
        }
    }
    Err(Error::WatchLost)
}

/// Reads the first entry of the queue under `prefix`.
pub(crate) async fn first(client: &Client, prefix: &[u8]) -> Result<RangeResponse, Error> {
    let range = RangeRequest {
        key: Bytes::copy_from_slice(prefix),
        range_end: end_of_prefix(prefix),
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    };
    read(client, range).await
}

/// Sends a range request with no limit on the response size.
pub(crate) async fn read(client: &Client, range: RangeRequest) -> Result<RangeResponse, Error> {
    let send = |channel| {
        let range = range.clone();
        let mut kv = KvClient::new(channel).max_decoding_message_size(usize::MAX);
        async move { kv.range(range).await }
    };
    client.call(Safety::Read, send).await
}

pub(crate) async fn transact(client: &Client, txn: TxnRequest) -> Result<TxnResponse, Error> {
    let send = |channel| {
        let txn = txn.clone();
        async move { KvClient::new(channel).txn(txn).await }
    };
    client.call(Safety::Write, send).await
}

pub(crate) fn operation(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// A comparison that holds if `key` was created at `revision`; for 0, if it does not exist.
pub(crate) fn created_in(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
        range_end: Bytes::new(),
    }
}

/// The range end that covers all keys with `prefix`: the prefix up to its last byte below 0xff,
/// with that byte incremented. If there is no such byte, a single zero byte (no upper bound).
#[must_use]
pub fn end_of_prefix(prefix: &[u8]) -> Bytes {
    match prefix.iter().rposition(|byte| *byte < 0xff) {
        Some(last) => {
            let mut end = prefix[..=last].to_vec();
            end[last] += 1;
            Bytes::from(end)
        }
        None => Bytes::from_static(b"\0"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_range_end_increments_last_byte_below_0xff() {
        assert_eq!(end_of_prefix(b"abc"), &b"abd"[..]);
        assert_eq!(end_of_prefix(b"a\xff\xff"), &b"b"[..]);
        assert_eq!(end_of_prefix(b"\xff"), &b"\0"[..]);
        assert_eq!(end_of_prefix(b""), &b"\0"[..]);
    }
}
