//! The cluster's keys as the proxy's clients see them: inside `--namespace`, and with revisions
//! that never decrease under `--experimental-serializable-ordering`.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use client::Namespace;
use proto::error::Code;
use proto::etcdserverpb as pb;
use proto::raw;
use service::{Caller, Error, Method, Replies};

use super::op::{self, Op, OpResponse, response_as};
use crate::upstream::Upstream;

/// clientv3's `ErrNoGreaterRev`.
const NO_GREATER_REVISION: &str =
    "etcdclient: no cluster members have a revision higher than the previously received revision";

pub struct Keyspace {
    pub upstream: Arc<Upstream>,
    pub namespace: Namespace,
    /// The highest revision returned so far, or 0. `None` without ordering.
    highest: Option<AtomicI64>,
}

impl Keyspace {
    pub fn new(upstream: Arc<Upstream>, namespace: Namespace, is_ordered: bool) -> Self {
        Self { upstream, namespace, highest: is_ordered.then(AtomicI64::default) }
    }

    /// The lowest revision that a response may have.
    pub fn revision_min(&self) -> i64 {
        self.highest.as_ref().map_or(0, |highest| highest.load(Ordering::SeqCst))
    }

    /// Notes a revision that is returned to a client.
    fn record(&self, revision: i64) {
        if let Some(highest) = &self.highest {
            highest.fetch_max(revision, Ordering::SeqCst);
        }
    }

    pub async fn range(
        &self,
        caller: &Caller,
        request: pb::RangeRequest,
    ) -> Result<pb::RangeResponse, Error> {
        response_as!(ResponseRange, self.execute(caller, Op::RequestRange(request)).await)
    }

    pub async fn txn(
        &self,
        caller: &Caller,
        request: pb::TxnRequest,
    ) -> Result<pb::TxnResponse, Error> {
        response_as!(ResponseTxn, self.execute(caller, Op::RequestTxn(request)).await)
    }

    /// Has a member check that the caller may make this read, which transfers no keys. Returns the
    /// member's header.
    pub async fn authorize(
        &self,
        caller: &Caller,
        read: pb::RangeRequest,
    ) -> Result<pb::ResponseHeader, Error> {
        let mut request = pb::RangeRequest { count_only: true, ..read };
        self.namespace.prefix_range(&mut request.key, &mut request.range_end);
        let response: pb::RangeResponse =
            self.upstream.call(Method::Range, caller, &request).await?;
        Ok(response.header.unwrap_or_default())
    }

    pub async fn range_stream(
        self: &Arc<Self>,
        caller: &Caller,
        mut request: pb::RangeRequest,
    ) -> Result<Replies<raw::RangeStreamResponse>, Error> {
        self.namespace.prefix_range(&mut request.key, &mut request.range_end);
        // The revision comes with the last chunk, which is too late to try another member.
        request.serializable &= self.highest.is_none();

        let keyspace = Arc::clone(self);
        let convert = move |mut response: pb::RangeStreamResponse| {
            if let Some(chunk) = &mut response.range_response {
                keyspace.namespace.strip(&mut chunk.kvs);
                keyspace.record(op::revision(chunk.header));
            }
            raw::RangeStreamResponse::from(&response)
        };
        self.upstream.stream(Method::RangeStream, caller, &request, convert).await
    }

    pub async fn execute(&self, caller: &Caller, mut op: Op) -> Result<OpResponse, Error> {
        match &mut op {
            Op::RequestRange(it) => self.namespace.prefix_range(&mut it.key, &mut it.range_end),
            Op::RequestPut(it) => self.namespace.prefix_key(&mut it.key),
            Op::RequestDeleteRange(it) => {
                self.namespace.prefix_range(&mut it.key, &mut it.range_end);
            }
            Op::RequestTxn(it) => self.namespace.prefix_txn(it),
        }

        if self.highest.is_none() {
            return self.send(caller, &op).await;
        }
        let revision_min = self.revision_min();
        let is_write = !op::written(&op).is_empty();

        // What an earlier run of the proxy returned is unknown, so the first read is linearizable.
        let tries = if revision_min == 0 { 0 } else { self.upstream.relay.endpoints().len() };
        // The relay takes the members in turn, and another one may lag less.
        for remaining in (0..=tries).rev() {
            if remaining == 0 {
                op::make_linearizable(&mut op);
            }
            let mut response = self.send(caller, &op).await?;
            let revision = op::revision(*op::header_mut(&mut response));
            // A write has taken effect, so it must not be sent again.
            if is_write || revision >= revision_min {
                self.record(revision);
                return Ok(response);
            }
        }
        Err(Error::new(Code::Unknown, NO_GREATER_REVISION))
    }

    /// Sends an operation that has the namespace's prefix, and removes that from the response.
    async fn send(&self, caller: &Caller, op: &Op) -> Result<OpResponse, Error> {
        let Self { upstream, namespace, .. } = self;
        let mut response = match op {
            Op::RequestRange(it) => {
                OpResponse::ResponseRange(upstream.call(Method::Range, caller, it).await?)
            }
            Op::RequestPut(it) => {
                OpResponse::ResponsePut(upstream.call(Method::Put, caller, it).await?)
            }
            Op::RequestDeleteRange(it) => OpResponse::ResponseDeleteRange(
                upstream.call(Method::DeleteRange, caller, it).await?,
            ),
            Op::RequestTxn(it) => {
                OpResponse::ResponseTxn(upstream.call(Method::Txn, caller, it).await?)
            }
        };
        match &mut response {
            OpResponse::ResponseRange(it) => namespace.strip(&mut it.kvs),
            OpResponse::ResponsePut(it) => namespace.strip(&mut it.prev_kv),
            OpResponse::ResponseDeleteRange(it) => namespace.strip(&mut it.prev_kvs),
            OpResponse::ResponseTxn(it) => namespace.strip_txn(it),
        }
        Ok(response)
    }
}
