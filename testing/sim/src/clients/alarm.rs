//! Checks calls against the NOSPACE alarm: those that could grow the database are rejected, and all
//! others proceed.
//!
//! Assumes that an alarm is active only when that is certain. One log entry disarms it, and that
//! entry may apply at any time after the request, or never. So a member under the alarm certainly
//! stays under it only until a disarm request is sent, or the disk guard disarms it.

use checker::{Call, Header, Reply};
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{AlarmType, TxnRequest};
use types::Index;

use crate::servers::ServerHandle;

/// Tracks the requests to disarm the alarm.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DisarmRequests {
    /// The number of requests sent.
    sent: u64,
    /// The number of requests without a success response.
    open: u64,
    /// An applied index that includes all successful requests.
    done_at: Index,
}

/// Evidence that a member was under the alarm, with the disarm requests and its applied index then.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Alarmed(DisarmRequests, Index);

impl DisarmRequests {
    pub(super) const fn begin(&mut self) {
        self.sent += 1;
        self.open += 1;
    }

    /// Records that a request succeeded on a member that is now at index `at`.
    pub(super) fn end(&mut self, at: Index) {
        self.open -= 1;
        self.done_at = self.done_at.max(at);
    }

    /// `Some` if the member is certainly under the alarm until the next disarm request.
    pub(super) fn alarmed(self, handle: &ServerHandle) -> Option<Alarmed> {
        let view = handle.node.view();
        let is_alarmed = self.open == 0 && view.index >= self.done_at;
        (is_alarmed && view.alarms.is_active(AlarmType::Nospace))
            .then_some(Alarmed(self, view.index))
    }
}

impl Alarmed {
    /// Whether no disarm request has been sent since, and the alarm has lasted.
    pub(super) fn is_still(self, now: DisarmRequests, handle: &ServerHandle) -> bool {
        self.0.sent == now.sent
            && handle.node.view().alarms.is_active(AlarmType::Nospace)
            && handle.node.disk_guard().alarm_raised_at() <= self.1
    }
}

/// Describes the violation in a call's result, if any. `is_alarmed` means that the member was
/// certainly under the alarm for the whole call.
pub(super) fn violation(
    call: &Call,
    result: &Result<(Header, Reply), Status>,
    is_alarmed: bool,
) -> Option<&'static str> {
    match result {
        // Before 3.6, nested transactions do not count against the quota.
        Ok(_) if is_alarmed && grows(call, false) => Some("allowed under NOSPACE"),
        Err(status) if is_refusal(&status.message) && !grows(call, true) => {
            Some("rejected with NOSPACE but needs no space")
        }
        _ => None,
    }
}

/// Whether the error is NOSPACE, from the quota or from the alarm.
pub(super) fn is_refusal(refusal: &str) -> bool {
    EtcdError::from_text(refusal) == Some(EtcdError::NoSpace)
}

/// Whether a call could grow the database, optionally counting nested transactions.
fn grows(call: &Call, with_nested: bool) -> bool {
    match call {
        Call::Put(_) | Call::Grant(_) => true,
        Call::Txn(txn) => puts(txn, with_nested),
        _ => false,
    }
}

fn puts(txn: &TxnRequest, with_nested: bool) -> bool {
    let mut all = txn.success.iter().chain(&txn.failure);
    all.any(|operation| match &operation.request {
        Some(Request::RequestPut(_)) => true,
        Some(Request::RequestTxn(inner)) => with_nested && puts(inner, with_nested),
        _ => false,
    })
}
