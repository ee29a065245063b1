//! Write requests and transactions: compares, checks, then the operations in order, with the
//! responses, errors and revisions of etcd 3.7's package `etcdserver/txn`.
//!
//! The compares and checks of all nested transactions see the state before the outermost one; each
//! operation sees the changes of earlier operations. A failed check changes nothing; see
//! [`crate::write`] for later failures.
//!
//! The crate has no lessor: the caller supplies a function that reports whether a lease exists.

mod check;
mod compare;
mod execute;

use backend::Backend;
use bytes::Bytes;
use proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, ResponseHeader, TxnRequest,
};
use proto::raw::{DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse};
use types::{KeyRange, LeaseId};

use crate::range::Deferral;
use crate::write::{Undo, Write};
use crate::{Applied, Counts, ReadView, Result, Store};

/// Whether the ranges in a transaction are executed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ranges {
    /// Execute the ranges.
    Execute,
    /// Return empty results, because no client on this member waits for the response. The revisions
    /// are still checked, so that every member applies the same transactions.
    Skip,
}

impl Store {
    /// Executes a put.
    ///
    /// # Errors
    /// [`Error::LeaseNotFound`](crate::Error::LeaseNotFound) if `is_lease` rejects the lease,
    /// [`Error::KeyNotFound`](crate::Error::KeyNotFound) if `ignore_value` or `ignore_lease` is set
    /// and the key does not exist, or if the backend cannot be read.
    pub fn put(
        &mut self,
        backend: &mut Backend,
        request: &PutRequest,
        is_lease: &dyn Fn(LeaseId) -> bool,
    ) -> Result<Applied<PutResponse>> {
        check::lease(request, is_lease)?;
        let mut counts = Counts::default();
        let mut deferral = self.deferral();
        let mut write = Write::begin(self, backend, Undo::Needless);
        let mut response = execute::put(&mut write, request, &mut counts, &mut deferral)?;
        let (changes, revision) = write.commit();
        response.header = header(revision);
        Ok(Applied { response, deferred: deferral.deferred, changes, counts: counts.close_txn() })
    }

    /// Deletes the keys of a range. Takes a revision only if it deletes a key.
    ///
    /// # Errors
    /// If the backend cannot be read.
    pub fn delete_range(
        &mut self,
        backend: &mut Backend,
        request: &DeleteRangeRequest,
    ) -> Result<Applied<DeleteRangeResponse>> {
        let mut counts = Counts::default();
        let mut deferral = self.deferral();
        let mut write = Write::begin(self, backend, Undo::Needless);
        let response = execute::delete_range(&mut write, request, &mut counts, &mut deferral)?;
        let (changes, _) = write.commit();
        Ok(Applied { response, deferred: deferral.deferred, changes, counts: counts.close_txn() })
    }

    /// Deletes individual keys in one transaction, in the given order, as a lease revocation does.
    /// Missing keys are skipped. The response is the store's revision.
    pub fn delete_keys(&mut self, backend: &mut Backend, keys: &[Bytes]) -> Applied<i64> {
        let mut write = Write::begin(self, backend, Undo::Needless);
        for key in keys {
            write.delete_range(&KeyRange::Key(key.clone()));
        }
        let (changes, response) = write.commit();
        let counts = Counts { deletes: keys.len() as u64, ..Counts::default() };
        Applied { response, deferred: Vec::new(), changes, counts: counts.close_txn() }
    }

    /// Executes a transaction. It takes one revision if it changes anything.
    ///
    /// # Errors
    /// As for [`put`](Self::put) and [`ReadView::range`], for the operations of the branches taken.
    /// A failed transaction changes nothing.
    pub fn txn(
        &mut self,
        backend: &mut Backend,
        request: &TxnRequest,
        is_lease: &dyn Fn(LeaseId) -> bool,
        ranges: Ranges,
    ) -> Result<Applied<TxnResponse>> {
        // Choose and check all branches against the state before the transaction.
        let mut checked = Counts::default();
        let before = self.view(backend);
        let path = compare::path(&before, request, &mut checked)?;
        let writes = check::txn(&before, request, &path, is_lease, &mut checked);
        env::planted!(
            "range-decides-txn",
            writes = if ranges == Ranges::Skip { writes.or(Ok(2)) } else { writes }
        );
        let writes = writes?;
        // The view shares the index's nodes, which each write would then have to copy.
        drop(before);

        // After a single write, only a backend error is possible.
        let undo = if writes > 1 { Undo::Possible } else { Undo::Needless };
        let mut deferral = self.deferral();
        let mut write = Write::begin(self, backend, undo);
        let (mut response, counts) =
            execute::txn(&mut write, request, &path, ranges, &mut deferral)?;
        let (changes, revision) = write.commit();

        response.header = header(revision);
        let counts = checked.close_txn().plus(counts.close_txn());
        Ok(Applied { response, deferred: deferral.deferred, changes, counts })
    }

    const fn deferral(&self) -> Deferral {
        Deferral::new(self.response_bytes_max, self.revision)
    }
}

impl ReadView {
    /// Executes a read-only transaction.
    ///
    /// # Errors
    /// As for [`range`](Self::range), for the ranges of the branches taken.
    ///
    /// # Panics
    /// If the transaction can write. The caller must check [`proto::access::is_read_only`].
    pub fn txn(&self, request: &TxnRequest) -> Result<Applied<TxnResponse>> {
        self.read_txn(request, Deferral::new(None, self.revision))
    }

    /// Like [`txn`](Self::txn), but the results of the ranges are [deferred](Applied::deferred).
    ///
    /// # Errors
    /// As for [`txn`](Self::txn).
    pub fn draft_txn(&self, request: &TxnRequest) -> Result<Applied<TxnResponse>> {
        self.read_txn(request, Deferral::new(Some(0), self.revision))
    }

    fn read_txn(
        &self,
        request: &TxnRequest,
        mut deferral: Deferral,
    ) -> Result<Applied<TxnResponse>> {
        let mut counts = Counts::default();
        let path = compare::path(self, request, &mut counts)?;
        check::txn(self, request, &path, &|_| false, &mut counts)?;
        let (mut response, executed) = execute::read_only_txn(self, request, &path, &mut deferral)?;
        response.header = header(self.revision());
        let counts = counts.plus(executed).close_txn();
        Ok(Applied { response, deferred: deferral.deferred, changes: Vec::new(), counts })
    }
}

/// A header with a revision only.
fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}

/// The empty response of a skipped range.
fn skipped(revision: i64) -> RangeResponse {
    RangeResponse { header: header(revision), ..RangeResponse::default() }
}

/// The branch of a transaction that its compares have chosen.
fn branch(request: &TxnRequest, succeeded: bool) -> &[proto::etcdserverpb::RequestOp] {
    if succeeded { &request.success } else { &request.failure }
}

/// Checks the revision of a range in a transaction before anything is executed.
fn check_range(view: &ReadView, request: &RangeRequest) -> Result<()> {
    match request.revision {
        0 => Ok(()),
        revision if revision > view.revision() => Err(crate::Error::FutureRevision),
        revision if revision < view.compact_revision() => Err(crate::Error::Compacted),
        _ => Ok(()),
    }
}
