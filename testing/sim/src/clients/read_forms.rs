//! The forms in which a client reads. Each takes its own path to the read index and to the
//! permission check.
//!
//! Forms follow from counters, so they take nothing from a client's random generator.

use checker::{Call, unchanged_since};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};

/// The server's method that receives a range.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Handler {
    /// `range`.
    Unary,
    /// `range_stream`.
    Stream,
}

impl Handler {
    /// The handler whose turn it is after this many calls.
    pub(super) const fn in_turn(calls: u64) -> Self {
        if calls % 3 == 2 { Self::Stream } else { Self::Unary }
    }

    /// This handler, or the other if it cannot serve the call.
    pub(super) fn for_call(self, call: &Call) -> Self {
        let can_stream =
            matches!(call, Call::Range(range) if service::check::range_stream(range).is_ok());
        if can_stream { self } else { Self::Unary }
    }
}

/// Turns every other range into one of the kinds of read-only transaction.
#[derive(Default)]
pub(super) struct ReadTxns {
    /// The number of ranges so far.
    ranges: u64,
}

impl ReadTxns {
    pub(super) fn wrap(&mut self, call: Call) -> Call {
        let Call::Range(range) = call else { return call };
        self.ranges += 1;

        match self.ranges % 8 {
            1 => Call::Txn(unconditional(Request::RequestRange(range))),
            3 => Call::Txn(conditional(range)),
            5 => Call::Txn(unconditional(Request::RequestTxn(conditional(range)))),
            7 => Call::Txn(only_compare(&range)),
            _ => Call::Range(range),
        }
    }
}

fn unconditional(request: Request) -> TxnRequest {
    TxnRequest { success: branch(request), ..TxnRequest::default() }
}

/// Succeeds if the range's first key is missing.
fn only_compare(range: &RangeRequest) -> TxnRequest {
    TxnRequest { compare: vec![unchanged_since(range.key.clone(), 0)], ..TxnRequest::default() }
}

/// Counts the range if its first key is missing, and otherwise reads it.
fn conditional(range: RangeRequest) -> TxnRequest {
    let compare = only_compare(&range);
    let count = RangeRequest { count_only: true, ..range.clone() };
    TxnRequest {
        success: branch(Request::RequestRange(count)),
        failure: branch(Request::RequestRange(range)),
        ..compare
    }
}

fn branch(request: Request) -> Vec<RequestOp> {
    vec![RequestOp { request: Some(request) }]
}
