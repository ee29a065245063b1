//! The keys under a prefix as a queue, ordered by create revision.

use bytes::Bytes;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, WatchCreateRequest,
    WatchRequest,
};
use proto::mvccpb::{Event, KeyValue, event::EventType};
use proto::twin;

use crate::{Caller, Error, Service};

/// The exclusive end of the range of all keys with this prefix.
pub(super) fn prefix_end(prefix: &[u8]) -> Bytes {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if last < 0xff {
            end.push(last + 1);
            return end.into();
        }
    }
    Bytes::from_static(b"\0")
}

/// A range request for the oldest key under a prefix.
pub(super) fn first_created(prefix: &[u8]) -> RangeRequest {
    RangeRequest {
        key: Bytes::copy_from_slice(prefix),
        range_end: prefix_end(prefix),
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}

/// A range request for the newest key under a prefix that was created at or before a revision.
fn last_created(prefix: &[u8], create_revision_max: i64) -> RangeRequest {
    RangeRequest {
        sort_order: SortOrder::Descend.into(),
        max_create_revision: create_revision_max,
        ..first_created(prefix)
    }
}

/// A range request for one key.
pub(super) fn get(key: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), ..RangeRequest::default() }
}

/// A comparison of the key's create revision; 0 tests that the key does not exist.
pub(super) fn created_at(key: &Bytes, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: key.clone(),
        range_end: Bytes::new(),
        target_union: Some(TargetUnion::CreateRevision(revision)),
    }
}

/// A transaction operation that puts a key with a lease.
pub(super) fn put_op(key: &Bytes, value: Bytes, lease: i64) -> RequestOp {
    let put = PutRequest { key: key.clone(), value, lease, ..PutRequest::default() };
    RequestOp { request: Some(Request::RequestPut(put)) }
}

/// A transaction operation that reads a range.
pub(super) fn range_op(range: RangeRequest) -> RequestOp {
    RequestOp { request: Some(Request::RequestRange(range)) }
}

/// A delete request for one key.
pub(super) fn delete(key: &Bytes) -> DeleteRangeRequest {
    DeleteRangeRequest { key: key.clone(), ..DeleteRangeRequest::default() }
}

/// The first key-value pair of a range response.
pub(super) fn first_of(response: &twin::RangeResponse) -> Option<KeyValue> {
    response.kvs.first().and_then(|kv| proto::decode(kv.clone()).ok())
}

/// The first key-value pair in the response to operation number `op` of a transaction.
pub(super) fn first_of_op(response: &twin::TxnResponse, op: usize) -> Option<KeyValue> {
    match response.responses.get(op)?.response.as_ref()? {
        twin::Response::ResponseRange(range) => first_of(range),
        _ => None,
    }
}

/// The revision of a response header; 0 without a header.
pub(super) fn revision(header: Option<&proto::etcdserverpb::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Events of a watch on one range.
pub(super) struct Watch {
    // Dropped together with the replies, which cancels the watch.
    _requests: crate::Requests<WatchRequest>,
    replies: crate::Replies<twin::WatchResponse>,
}

impl Watch {
    /// Watches a key or range, starting at a revision.
    pub(super) async fn start<S: Service>(
        service: &S,
        caller: &Caller,
        key: Bytes,
        range_end: Bytes,
        start_revision: i64,
    ) -> Result<Self, Error> {
        let (requests, replies) = service.watch(caller).await?;
        let create =
            WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        requests.send(request).await;
        Ok(Self { _requests: requests, replies })
    }

    /// The next events, with the revision of their header.
    pub(super) async fn next(&mut self) -> Result<(i64, Vec<Event>), Error> {
        let lost = || Error::from(EtcdError::WatchCanceled);
        let response = self.replies.next().await.ok_or_else(lost)??;
        if response.compact_revision != 0 {
            return Err(EtcdError::Compacted.into());
        }
        if response.canceled {
            return Err(lost());
        }
        let events = response.events.into_iter().map(proto::decode);
        let events = events.collect::<Result<_, _>>().map_err(|_| lost())?;
        Ok((revision(response.header.as_ref()), events))
    }
}

/// Waits until all keys under the prefix that were created at or before a revision are deleted.
pub(super) async fn wait_for_deletes<S: Service>(
    service: &S,
    caller: &Caller,
    prefix: &[u8],
    create_revision_max: i64,
) -> Result<(), Error> {
    loop {
        let response = service.range(caller, last_created(prefix, create_revision_max)).await?;
        let Some(last) = first_of(&response) else { return Ok(()) };
        let from = revision(response.header.as_ref());
        let mut watch = Watch::start(service, caller, last.key, Bytes::new(), from).await?;
        while !may_be_deleted(watch.next().await)? {}
    }
}

/// True if the watched key may have been deleted, so that the queue must be read again. The delete
/// event can be compacted before the watch reaches it.
fn may_be_deleted(next: Result<(i64, Vec<Event>), Error>) -> Result<bool, Error> {
    match next {
        Ok((_, events)) => Ok(events.iter().any(|event| event.r#type() == EventType::Delete)),
        Err(error) if error == EtcdError::Compacted.into() => Ok(true),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compaction_does_not_fail_a_waiter() {
        let event = |kind: EventType| Event { r#type: kind.into(), ..Event::default() };
        assert_eq!(may_be_deleted(Ok((5, vec![event(EventType::Put)]))), Ok(false));
        assert_eq!(may_be_deleted(Ok((5, vec![event(EventType::Delete)]))), Ok(true));
        assert_eq!(may_be_deleted(Err(EtcdError::Compacted.into())), Ok(true));
        let lost: Error = EtcdError::WatchCanceled.into();
        assert_eq!(may_be_deleted(Err(lost.clone())), Err(lost));
    }

    #[test]
    fn prefix_end_increments_the_last_byte_below_0xff() {
        assert_eq!(prefix_end(b"ab"), Bytes::from_static(b"ac"));
        assert_eq!(prefix_end(b"a\xff"), Bytes::from_static(b"b"));
        assert_eq!(prefix_end(b"\xff"), Bytes::from_static(b"\0"));
    }
}
