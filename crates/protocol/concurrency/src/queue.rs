//! The keys under a prefix as a queue, ordered by create revision.

use bytes::Bytes;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest,
    TxnResponse, WatchCreateRequest, WatchResponse,
};
use proto::mvccpb::{KeyValue, event::EventType};
use types::prefix_end;

use crate::Store;

/// A session's key in a queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueueEntry {
    /// The name of the lock or election.
    pub name: Bytes,
    /// `<name>/<lease in hexadecimal>`.
    pub key: Bytes,
    /// The create revision of the key, which is its position in the queue.
    pub revision: i64,
    /// The session's lease.
    pub lease: i64,
}

impl QueueEntry {
    /// Creates the session's key, or finds it if the session is already in the queue. `also` runs
    /// in the same transaction, as its second operation.
    pub(crate) async fn create<S: Store>(
        store: &S,
        name: Bytes,
        lease: i64,
        value: Bytes,
        also: Option<Request>,
    ) -> Result<(Self, TxnResponse), S::Error> {
        let key = session_key(&name, lease);
        let mut entry = Self { name, key, revision: 0, lease };
        let branch = |first| [Some(first), also.clone()].into_iter().flatten().map(op).collect();
        let txn = TxnRequest {
            compare: vec![entry.is_unchanged()],
            success: branch(entry.put(value)),
            failure: branch(Request::RequestRange(entry.get())),
        };

        let response = store.txn(txn).await?;
        // Only the failure branch reads the key. Otherwise this transaction has created it.
        let existing = first_kv(&response, 0);
        entry.revision = existing.map_or(revision(response.header), |kv| kv.create_revision);
        Ok((entry, response))
    }

    /// Waits until every key that was created before this one is deleted.
    ///
    /// # Errors
    /// If a range or a watch fails.
    pub async fn wait_for_predecessors<S: Store>(&self, store: &S) -> Result<(), S::Error> {
        loop {
            // Each waiter watches only the key before its own, so a release wakes one waiter.
            let predecessor = RangeRequest {
                sort_order: SortOrder::Descend.into(),
                max_create_revision: self.revision - 1,
                ..first_created(&self.name)
            };
            let response = store.range(predecessor).await?;
            let Some(predecessor) = response.kvs.into_iter().next() else { return Ok(()) };

            // The watch starts at the read's revision, so it misses no deletion since. Older keys
            // may outlast this one, so the loop reads the queue again.
            let request = WatchCreateRequest {
                key: predecessor.key,
                start_revision: revision(response.header),
                ..WatchCreateRequest::default()
            };
            let mut watch = store.watch(request).await?;
            while !may_be_deleted(store.next_response(&mut watch).await?) {}
        }
    }

    /// Leaves the queue, which releases the lock or resigns. A key that no longer exists is not an
    /// error.
    ///
    /// # Errors
    /// If the transaction fails.
    pub async fn remove<S: Store>(&self, store: &S) -> Result<ResponseHeader, S::Error> {
        let delete = DeleteRangeRequest { key: self.key.clone(), ..DeleteRangeRequest::default() };
        let response = self.if_unchanged(store, Request::RequestDeleteRange(delete)).await?;
        Ok(response.header.unwrap_or_default())
    }

    /// Runs `request` if the key still has this create revision.
    pub(crate) async fn if_unchanged<S: Store>(
        &self,
        store: &S,
        request: Request,
    ) -> Result<TxnResponse, S::Error> {
        let compare = vec![self.is_unchanged()];
        let success = vec![op(request)];
        store.txn(TxnRequest { compare, success, failure: Vec::new() }).await
    }

    pub(crate) fn get(&self) -> RangeRequest {
        RangeRequest { key: self.key.clone(), ..RangeRequest::default() }
    }

    pub(crate) fn put(&self, value: Bytes) -> Request {
        let key = self.key.clone();
        let lease = self.lease;
        Request::RequestPut(PutRequest { key, value, lease, ..PutRequest::default() })
    }

    /// With revision 0, this holds if the key does not exist.
    fn is_unchanged(&self) -> Compare {
        Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: self.key.clone(),
            range_end: Bytes::new(),
            target_union: Some(TargetUnion::CreateRevision(self.revision)),
        }
    }
}

/// True after a delete event, and after a compaction, which may have hidden one.
fn may_be_deleted(response: Option<WatchResponse>) -> bool {
    response.is_none_or(|response| {
        response.events.iter().any(|event| event.r#type() == EventType::Delete)
    })
}

/// A session's key in the queue `name`. Formats the lease as Go's `%x` does, with a sign.
#[must_use]
pub fn session_key(name: &[u8], lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    [name, format!("/{sign}{:x}", lease.unsigned_abs()).as_bytes()].concat().into()
}

/// The range request for the head of a queue.
pub(crate) fn first_created(name: &[u8]) -> RangeRequest {
    let prefix = [name, b"/"].concat();
    RangeRequest {
        range_end: prefix_end(&prefix),
        key: prefix.into(),
        limit: 1,
        sort_order: SortOrder::Ascend.into(),
        sort_target: SortTarget::Create.into(),
        ..RangeRequest::default()
    }
}

/// The first key that a transaction's operation returned, if the operation is a range.
pub(crate) fn first_kv(response: &TxnResponse, operation: usize) -> Option<&KeyValue> {
    match response.responses.get(operation)?.response.as_ref()? {
        Response::ResponseRange(range) => range.kvs.first(),
        _ => None,
    }
}

fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

#[cfg(test)]
mod tests {
    use proto::mvccpb::Event;

    use super::*;

    #[test]
    fn waiter_checks_the_queue_again_after_a_delete_or_a_compaction() {
        let response = |kind: EventType| {
            let events = vec![Event { r#type: kind.into(), ..Event::default() }];
            Some(WatchResponse { events, ..WatchResponse::default() })
        };
        assert!(!may_be_deleted(response(EventType::Put)));
        assert!(may_be_deleted(response(EventType::Delete)));
        assert!(may_be_deleted(None));
    }

    #[test]
    fn session_keys_match_clientv3() {
        assert_eq!(session_key(b"lock", 0), &b"lock/0"[..]);
        assert_eq!(session_key(b"lock", 255), &b"lock/ff"[..]);
        assert_eq!(session_key(b"lock", -255), &b"lock/-ff"[..]);
    }
}
