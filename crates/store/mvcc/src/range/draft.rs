//! Responses whose key-values are left out, to be read later from the view that the request saw.
//!
//! A large range, or the previous values of a write, then cost the apply thread neither time nor
//! memory, and neither does a range that is not cached.
//!
//! Invariant: deferring changes neither the effect of a request nor its error.

use std::fmt;

use bytes::Bytes;
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use proto::raw::{RangeResponse, Response};
use types::KeyRange;

use super::KEYS_INLINE_MAX;
use crate::{Error, ReadView, Result};

/// A response without the results of some operations. A [`LargeResponse`](crate::LargeResponse)
/// completes it.
#[derive(Clone, PartialEq, Debug)]
pub struct Draft {
    /// The response to the whole request.
    pub response: Response,
    /// In the order of execution.
    pub deferred: Vec<Deferred>,
}

/// The range that yields the key-values of one operation.
#[derive(Clone)]
pub struct Deferred {
    /// The number of ranges, puts and deletes that were executed before the operation.
    pub(super) op: usize,
    pub(super) view: ReadView,
    pub(super) request: RangeRequest,
    /// The revision that is read.
    pub(super) at: i64,
    /// The range sees only a part of revision `at`, because it was between two writes of the
    /// transaction that made it. No later index shows that state.
    is_partial: bool,
}

impl Draft {
    /// The outermost header, at first with only the revision.
    pub const fn header(&mut self) -> &mut Option<ResponseHeader> {
        match &mut self.response {
            Response::ResponseRange(range) => &mut range.header,
            Response::ResponsePut(put) => &mut put.header,
            Response::ResponseDeleteRange(delete) => &mut delete.header,
            Response::ResponseTxn(txn) => &mut txn.header,
        }
    }

    /// Moves to a newer view as far as that has the same results, so that the old one stops pinning
    /// pages and buffers. Returns false if any of the old view is still needed.
    pub fn follow(&mut self, newest: &ReadView) -> bool {
        let mut is_released = true;
        for deferred in &mut self.deferred {
            is_released &= deferred.follow(newest);
        }
        is_released
    }
}

impl Deferred {
    /// See [`Draft::follow`].
    pub(super) fn follow(&mut self, newest: &ReadView) -> bool {
        if newest.revision < self.view.revision {
            return true;
        }

        // A partial range can return records that its own transaction superseded later. A
        // compaction at `at` removes those.
        let oldest_needed = if self.is_partial { self.at - 1 } else { self.at };
        if newest.compact_revision > oldest_needed {
            return false;
        }

        if self.is_partial {
            self.view.records = newest.records.clone();
        } else {
            self.view = newest.clone();
        }
        !self.is_partial
    }
}

impl PartialEq for Deferred {
    fn eq(&self, other: &Self) -> bool {
        (self.op, &self.request, self.at) == (other.op, &other.request, other.at)
    }
}

impl fmt::Debug for Deferred {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = formatter.debug_struct("Deferred");
        fields.field("op", &self.op).field("at", &self.at).finish_non_exhaustive()
    }
}

/// Decides, operation by operation, which results of a request are deferred.
pub(crate) struct Deferral {
    /// The bytes of key-values that may still be read at once; `None` for no limit.
    bytes_left: Option<usize>,
    /// The store's revision before the request.
    revision: i64,
    /// The number of ranges, puts and deletes that have finished.
    op: usize,
    /// The number of deferred ranges that a write has followed.
    overtaken: usize,
    pub(crate) deferred: Vec<Deferred>,
}

impl Deferral {
    pub(crate) const fn new(bytes_max: Option<usize>, revision: i64) -> Self {
        Self { bytes_left: bytes_max, revision, op: 0, overtaken: 0, deferred: Vec::new() }
    }

    /// Call after each range, put and delete.
    pub(crate) fn finish_op(&mut self, is_write: bool) {
        self.op += 1;
        if is_write {
            // A range that read the transaction's own revision saw it without this write.
            for deferred in &mut self.deferred[self.overtaken..] {
                deferred.is_partial = deferred.at > self.revision;
            }
            self.overtaken = self.deferred.len();
        }
    }

    /// Executes a range, or defers it and returns only its header.
    pub(crate) fn range(
        &mut self,
        view: &ReadView,
        request: &RangeRequest,
    ) -> Result<RangeResponse> {
        let Some(left) = &mut self.bytes_left else { return view.range(request) };

        // The size of the result is known only by reading it, so try within the limit.
        let keys = KeyRange::parse(request.key.clone(), request.range_end.clone());
        if view.keys_visited(&keys, Some(request)) <= KEYS_INLINE_MAX {
            match view.with_read_limit(*left).non_blocking().range(request) {
                Err(Error::OverBudget) => {}
                Err(error) => return Err(error),
                Ok(response) => {
                    *left = left.saturating_sub(response.kvs.iter().map(Bytes::len).sum());
                    return Ok(response);
                }
            }
        }
        self.defer(view, request.clone())
    }

    /// Returns the previous record of a key that is about to be put, unless it is deferred.
    pub(crate) fn previous(
        &mut self,
        view: &ReadView,
        key: &Bytes,
        record: Bytes,
    ) -> Result<Option<Bytes>> {
        match &mut self.bytes_left {
            None => {}
            Some(left) if record.len() <= *left => *left -= record.len(),
            Some(_) => {
                self.defer(view, RangeRequest { key: key.clone(), ..RangeRequest::default() })?;
                return Ok(None);
            }
        }
        Ok(Some(record))
    }

    fn defer(&mut self, view: &ReadView, request: RangeRequest) -> Result<RangeResponse> {
        let at = view.read_at(request.revision)?;
        // Copies, because a slice would keep the whole request or log entry in memory.
        let [key, range_end] =
            [&request.key, &request.range_end].map(|bytes| Bytes::copy_from_slice(bytes));
        let request = RangeRequest { key, range_end, ..request };

        let deferred = Deferred { op: self.op, view: view.clone(), request, at, is_partial: false };
        self.deferred.push(deferred);
        let header = Some(ResponseHeader { revision: view.revision, ..ResponseHeader::default() });
        Ok(RangeResponse { header, ..RangeResponse::default() })
    }
}

impl ReadView {
    /// Like [`range`](Self::range), but only checks the revision and defers the rest.
    ///
    /// # Errors
    /// [`Error::FutureRevision`] and [`Error::Compacted`].
    pub fn draft_range(&self, request: &RangeRequest) -> Result<Draft> {
        let mut deferral = Deferral::new(None, self.revision);
        let response = Response::ResponseRange(deferral.defer(self, request.clone())?);
        Ok(Draft { response, deferred: deferral.deferred })
    }
}
