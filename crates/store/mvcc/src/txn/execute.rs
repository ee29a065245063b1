//! Executes the operations of a transaction in order and builds their responses.

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest,
};
use proto::raw::{
    DeleteRangeResponse, PutResponse, RangeResponse, Response, ResponseOp, TxnResponse,
};
use types::{KeyRange, LeaseId};

use super::check::reads_previous;
use super::{Ranges, branch, header, skipped};
use crate::range::Deferral;
use crate::record::Record;
use crate::write::Write;
use crate::{Counts, Error, ReadView, Result};

/// Executes the chosen branches of a transaction. The caller fills in the outermost header.
pub(super) fn txn(
    write: &mut Write<'_>,
    request: &TxnRequest,
    path: &[bool],
    ranges: Ranges,
    deferral: &mut Deferral,
) -> Result<(TxnResponse, Counts)> {
    let target = Target::Write(write, ranges);
    Execution { target, path: path.iter(), counts: Counts::default(), deferral }.run(request)
}

/// Executes the chosen branches of a read-only transaction.
pub(super) fn read_only_txn(
    view: &ReadView,
    request: &TxnRequest,
    path: &[bool],
    deferral: &mut Deferral,
) -> Result<(TxnResponse, Counts)> {
    let target = Target::View(view);
    Execution { target, path: path.iter(), counts: Counts::default(), deferral }.run(request)
}

/// What the operations run against.
enum Target<'a, 'w> {
    View(&'a ReadView),
    Write(&'a mut Write<'w>, Ranges),
}

struct Execution<'a, 'w> {
    target: Target<'a, 'w>,
    /// The branch that each transaction takes, in execution order.
    path: std::slice::Iter<'a, bool>,
    counts: Counts,
    deferral: &'a mut Deferral,
}

impl<'w> Execution<'_, 'w> {
    fn run(mut self, request: &TxnRequest) -> Result<(TxnResponse, Counts)> {
        let response = self.txn(request)?;
        Ok((response, self.counts))
    }

    /// The header of a nested transaction stays empty, as in Go etcd.
    fn txn(&mut self, request: &TxnRequest) -> Result<TxnResponse> {
        let succeeded = *self.path.next().expect("the path has a branch for each transaction");
        let ops = branch(request, succeeded);
        let mut responses = Vec::with_capacity(ops.len());
        for op in ops {
            responses.push(ResponseOp { response: self.op(op)? });
        }
        Ok(TxnResponse { header: Some(ResponseHeader::default()), succeeded, responses })
    }

    fn op(&mut self, op: &RequestOp) -> Result<Option<Response>> {
        let response = match &op.request {
            Some(Request::RequestRange(range)) => Response::ResponseRange(self.range(range)?),
            Some(Request::RequestPut(request)) => {
                let (write, counts, deferral) = self.write();
                Response::ResponsePut(put(write, request, counts, deferral)?)
            }
            Some(Request::RequestDeleteRange(request)) => {
                let (write, counts, deferral) = self.write();
                Response::ResponseDeleteRange(delete_range(write, request, counts, deferral)?)
            }
            Some(Request::RequestTxn(nested)) => {
                return Ok(Some(Response::ResponseTxn(self.txn(nested)?)));
            }
            None => return Ok(None),
        };

        let is_write = !matches!(response, Response::ResponseRange(_));
        self.deferral.finish_op(is_write);
        Ok(Some(response))
    }

    fn range(&mut self, request: &RangeRequest) -> Result<RangeResponse> {
        match &self.target {
            Target::Write(write, Ranges::Skip) => Ok(skipped(write.revision())),
            Target::Write(write, Ranges::Execute) => {
                self.counts.ranges += 1;
                self.deferral.range(&write.view(), request)
            }
            Target::View(view) => {
                self.counts.ranges += 1;
                self.deferral.range(view, request)
            }
        }
    }

    fn write(&mut self) -> (&mut Write<'w>, &mut Counts, &mut Deferral) {
        match &mut self.target {
            Target::Write(write, _) => (write, &mut self.counts, self.deferral),
            Target::View(_) => panic!("write in a read-only transaction"),
        }
    }
}

/// Writes a key.
pub(super) fn put(
    write: &mut Write<'_>,
    request: &PutRequest,
    counts: &mut Counts,
    deferral: &mut Deferral,
) -> Result<PutResponse> {
    let before = if reads_previous(request) {
        counts.ranges += 1;
        write.view().get(&request.key, 0)?
    } else {
        None
    };

    let kept = before
        .as_ref()
        .map(|bytes| Record::parse(bytes).expect("a view returns validated records"));
    let mut value = &request.value[..];
    let mut lease = LeaseId(request.lease);
    if request.ignore_value {
        value = kept.ok_or(Error::KeyNotFound)?.value;
    }
    if request.ignore_lease {
        lease = kept.ok_or(Error::KeyNotFound)?.lease;
    }

    counts.puts += 1;
    counts.put_bytes += (request.key.len() + value.len()) as u64;

    // A deferred `prev_kv` is read from the current view, so take that before the write.
    let prev_kv = match &before {
        Some(record) if request.prev_kv => {
            deferral.previous(&write.view(), &request.key, record.clone())?
        }
        _ => None,
    };
    write.put(&request.key, value, lease);
    Ok(PutResponse { header: header(write.revision()), prev_kv })
}

/// Deletes the keys of a range.
pub(super) fn delete_range(
    write: &mut Write<'_>,
    request: &DeleteRangeRequest,
    counts: &mut Counts,
    deferral: &mut Deferral,
) -> Result<DeleteRangeResponse> {
    let DeleteRangeRequest { key, range_end, prev_kv } = request;
    let mut prev_kvs = Vec::new();
    if *prev_kv {
        counts.ranges += 1;
        let all = RangeRequest {
            key: key.clone(),
            range_end: range_end.clone(),
            ..RangeRequest::default()
        };
        prev_kvs = deferral.range(&write.view(), &all)?.kvs;
    }

    counts.deletes += 1;
    let deleted = write.delete_range(&KeyRange::parse(key.clone(), range_end.clone()));
    Ok(DeleteRangeResponse { header: header(write.revision()), deleted, prev_kvs })
}
