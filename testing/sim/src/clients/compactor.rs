//! Clients that compact, either as a Kubernetes API server does or at random revisions.
//!
//! Invariant: revisions that the watch on all keys has not yet seen are never compacted.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use checker::{Call, Outcome, Reply};
use env::Rng as _;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    CompactionRequest, Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};

use crate::clients::session::Session;

/// The key whose version counts the compaction rounds of all API servers.
const ROUNDS_KEY: &str = "compact_rev_key";
/// A compaction stays at most this many revisions below the recorded revision.
const KEPT_MAX: u64 = 100;

/// Compacts at random revisions, without coordination.
pub(super) async fn anywhere(mut session: Session, pause: Duration) {
    let mut compacted = 0;
    while !session.record.is_stopped() {
        session.pause(2 * pause).await;
        let recorded = session.record.recorded.load(Ordering::Relaxed);
        let revision = recorded - session.rng.below(KEPT_MAX) as i64;
        if revision <= compacted {
            continue;
        }
        if compact(&mut session, revision).await.is_none() {
            return;
        }
        compacted = revision;
    }
}

/// The last compaction round that an API server saw.
#[derive(Clone, Copy, Default)]
struct Round {
    number: i64,
    /// The newest revision at that time, or 0 before the first round.
    revision: i64,
}

/// Compacts in rounds, as multiple API servers do: the one that increments the round counter
/// compacts at the newest revision of the previous round.
pub(super) async fn in_rounds(mut session: Session, pause: Duration) {
    let mut last = Round::default();
    for attempt in 0_u64.. {
        session.pause(2 * pause).await;
        session.pick_random_member();
        let count =
            increment_round(last, &format!("{} by {}:{attempt}", last.revision, session.client));
        let Some(outcome) = session.call(Call::Txn(count)).await else { return };
        let Outcome::Done { header, reply: Reply::Txn(reply), .. } = outcome else { continue };
        session.count(|tally| {
            tally.rounds_won += u64::from(reply.succeeded);
            tally.rounds_lost += u64::from(!reply.succeeded);
        });
        let number = if reply.succeeded { last.number + 1 } else { current_round(&reply) };
        let before = std::mem::replace(&mut last, Round { number, revision: header.revision });
        let seen = session.record.recorded.load(Ordering::Relaxed);
        let revision = before.revision.min(seen);
        if reply.succeeded && revision > 0 && compact(&mut session, revision).await.is_none() {
            return;
        }
    }
}

async fn compact(session: &mut Session, revision: i64) -> Option<Outcome> {
    let physical = session.rng.below(2) == 0;
    session.pick_random_member();
    session.call(Call::Compact(CompactionRequest { revision, physical })).await
}

/// A transaction that increments the round counter if it is unchanged since `last`, and otherwise
/// reads it.
fn increment_round(last: Round, value: &str) -> TxnRequest {
    let key = Bytes::from_static(ROUNDS_KEY.as_bytes());
    let value = Bytes::copy_from_slice(value.as_bytes());
    let is_last = Compare {
        key: key.clone(),
        target: CompareTarget::Version.into(),
        result: CompareResult::Equal.into(),
        target_union: Some(TargetUnion::Version(last.number)),
        range_end: Bytes::new(),
    };
    let put = PutRequest { key: key.clone(), value, ..PutRequest::default() };
    let get = RangeRequest { key, ..RangeRequest::default() };
    let operation = |request| vec![RequestOp { request: Some(request) }];
    TxnRequest {
        compare: vec![is_last],
        success: operation(Request::RequestPut(put)),
        failure: operation(Request::RequestRange(get)),
    }
}

/// The round counter from the response to a failed increment.
fn current_round(reply: &TxnResponse) -> i64 {
    let response = reply.responses.first().and_then(|first| first.response.as_ref());
    match response {
        Some(Response::ResponseRange(range)) => range.kvs.first().map_or(0, |kv| kv.version),
        _ => 0,
    }
}
