//! The keys that a call reads and writes, according to etcd's permission rules.
//!
//! Traverses requests independently of the server's code, so that it does not share the server's
//! omissions.

use bytes::Bytes;
use checker::Call;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest};
use types::{KeyRange, LeaseId};

/// The permissions that a call requires.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Requirements {
    /// Keys that must be readable.
    pub(super) read: Vec<KeyRange>,
    /// Keys that must be writable.
    pub(super) written: Vec<KeyRange>,
    /// Leases whose keys must all be readable.
    pub(super) readable_leases: Vec<LeaseId>,
    /// Leases whose keys must all be writable.
    pub(super) writable_leases: Vec<LeaseId>,
}

impl Requirements {
    /// The requirements of a call. `None` if it involves neither keys nor a lease's keys.
    pub(super) fn of(call: &Call) -> Option<Self> {
        let mut requirements = Self::default();
        match call {
            Call::Range(range) => requirements.read(&range.key, &range.range_end),
            Call::Put(put) => requirements.put(put),
            Call::Delete(delete) => requirements.delete(delete),
            Call::Txn(txn) => requirements.txn(txn),
            Call::Revoke(lease) | Call::KeepAlive(lease) => {
                requirements.writable_leases.push(*lease)
            }
            Call::TimeToLive(lease) => requirements.readable_leases.push(*lease),
            Call::Grant(_) | Call::Compact(_) => return None,
        }
        Some(requirements)
    }

    /// Whether the requirements depend on the keys attached to a lease.
    pub(super) const fn names_lease(&self) -> bool {
        !self.readable_leases.is_empty() || !self.writable_leases.is_empty()
    }

    fn read(&mut self, key: &Bytes, range_end: &Bytes) {
        self.read.push(KeyRange::parse(key.clone(), range_end.clone()));
    }

    /// `ignore_value` and `ignore_lease` reveal nothing, so they need no read permission.
    fn put(&mut self, put: &PutRequest) {
        self.written.push(KeyRange::Key(put.key.clone()));
        if put.prev_kv {
            self.read.push(KeyRange::Key(put.key.clone()));
        }
        if put.lease != 0 {
            self.writable_leases.push(LeaseId(put.lease));
        }
    }

    fn delete(&mut self, delete: &DeleteRangeRequest) {
        let range = KeyRange::parse(delete.key.clone(), delete.range_end.clone());
        if delete.prev_kv {
            self.read.push(range.clone());
        }
        self.written.push(range);
    }

    /// Both branches count, whichever is taken.
    fn txn(&mut self, txn: &TxnRequest) {
        for compare in &txn.compare {
            self.read(&compare.key, &compare.range_end);
        }
        for operation in txn.success.iter().chain(&txn.failure) {
            match &operation.request {
                Some(Request::RequestRange(range)) => self.read(&range.key, &range.range_end),
                Some(Request::RequestPut(put)) => self.put(put),
                Some(Request::RequestDeleteRange(delete)) => self.delete(delete),
                Some(Request::RequestTxn(inner)) => self.txn(inner),
                None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::etcdserverpb::{Compare, RequestOp};

    fn key(name: &'static str) -> KeyRange {
        KeyRange::Key(Bytes::from_static(name.as_bytes()))
    }

    fn operation(request: Request) -> RequestOp {
        RequestOp { request: Some(request) }
    }

    #[test]
    fn nested_transactions_contribute_their_requirements() {
        let put = PutRequest { key: "b".into(), prev_kv: true, lease: 7, ..Default::default() };
        let delete = DeleteRangeRequest { key: "c".into(), prev_kv: true, ..Default::default() };
        let inner = TxnRequest {
            compare: vec![Compare { key: "d".into(), ..Compare::default() }],
            success: vec![operation(Request::RequestPut(put))],
            failure: vec![operation(Request::RequestDeleteRange(delete))],
        };
        let txn = TxnRequest {
            compare: vec![Compare { key: "a".into(), ..Compare::default() }],
            failure: vec![operation(Request::RequestTxn(inner))],
            ..TxnRequest::default()
        };
        let requirements = Requirements::of(&Call::Txn(txn)).expect("the call involves keys");
        assert_eq!(requirements.read, ["a", "d", "b", "c"].map(key));
        assert_eq!(requirements.written, ["b", "c"].map(key));
        assert_eq!(
            (requirements.writable_leases, requirements.readable_leases),
            (vec![LeaseId(7)], vec![])
        );
    }
}
