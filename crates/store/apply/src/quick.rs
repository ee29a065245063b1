//! Recognizes the entries that a thread which must not block can apply.

use proto::etcdserverpb::compare::CompareTarget;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, InternalRaftRequest, PutRequest, RequestOp, TxnRequest};
use proto::raftpb::{Entry, EntryType};

use crate::applier::Applier;

/// The largest quick entry.
const ENTRY_BYTES_MAX: usize = 32 << 10;
/// The most compares, and the most operations in a branch, of a quick transaction.
const TXN_OPS_MAX: usize = 4;

impl Applier {
    /// Whether applying this entry next takes microseconds and reads nothing from the database.
    /// That holds for a small put, and for a small transaction that compares revisions and then
    /// puts.
    #[must_use]
    pub fn is_quick(&self, entry: &Entry) -> bool {
        if entry.entry_type != EntryType::Normal || entry.data.len() > ENTRY_BYTES_MAX {
            return false;
        }
        let Ok(mut request) = proto::decode::<InternalRaftRequest>(entry.data.clone()) else {
            return false;
        };

        // Any field besides these three makes it another kind of request.
        let put = request.put.take();
        let txn = request.txn.take();
        request.header = None;
        if request != InternalRaftRequest::default() {
            return false;
        }

        match (put, txn) {
            (Some(put), None) => self.is_quick_put(&put),
            (None, Some(txn)) => self.is_quick_txn(txn),
            _ => false,
        }
    }

    fn is_quick_put(&self, put: &PutRequest) -> bool {
        let reads_record = put.prev_kv || put.ignore_value || put.ignore_lease;
        // The permission check visits every key of the lease.
        let visits_lease = put.lease != 0 && self.auth.view().is_enabled();
        !reads_record && !visits_lease
    }

    fn is_quick_txn(&self, txn: TxnRequest) -> bool {
        let TxnRequest { compare, success, failure } = txn;
        let is_write = |op: &RequestOp| match &op.request {
            Some(Request::RequestPut(put)) => self.is_quick_put(put),
            _ => false,
        };
        let is_read = |op: &RequestOp| matches!(op.request, Some(Request::RequestRange(_)));

        // Both branches are checked, whichever runs.
        if compare.len().max(success.len()).max(failure.len()) > TXN_OPS_MAX
            || !compare.iter().all(needs_only_index)
            || !success.iter().chain(&failure).all(|op| is_write(op) || is_read(op))
        {
            return false;
        }

        // A range is allowed only in the branch that does not run, so evaluate the compares now.
        let compares = TxnRequest { compare, ..TxnRequest::default() };
        let Ok(compared) = self.store.view(&self.backend).txn(&compares) else { return false };
        let branch = if compared.response.succeeded { success } else { failure };
        !branch.iter().any(is_read)
    }
}

/// Whether a compare is on a single key, and on neither its value nor its lease.
fn needs_only_index(compare: &Compare) -> bool {
    compare.range_end.is_empty()
        && !matches!(compare.target(), CompareTarget::Value | CompareTarget::Lease)
}
