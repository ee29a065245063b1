//! Reads from views, with the caller's permissions. Large and uncached reads run off the network
//! threads.
//!
//! Work and size are limited separately: a read that visits many keys takes a blocking thread, but
//! only one with a large response waits for its connection's other large responses.
//!
//! Invariants: permissions are checked in the view that is read; a read that waits holds no view;
//! only a [few](large_reads) large reads run at a time.

use std::sync::Arc;

use ::auth::Identity;
use apply::View;
use flow::{Budget, Capacity, MemoryPlan, Permit, Pool};
use mvcc::{Applied, Counts, Draft, KEYS_INLINE_MAX, ReadView};
use node::{Node, ReadKind};
use prost::Message;
use proto::access::{Kind, Op, accesses};
use proto::error::{Code, Error as EtcdError};
use proto::etcdserverpb::{RangeRequest, ResponseHeader, TxnRequest};
use proto::raw;

use crate::Server;
use crate::authorize::Principal;
use crate::large_response::{Origin, Outcome};
use crate::response_budget::{MEDIUM_BYTES_MAX, PLACE_BYTES};
use service::{Caller, ConnectionId, Error};

/// The most reads of a single key that wait for the disk concurrently.
pub(crate) const KEY_READS_MAX: usize = 16;

/// What a large read can pin: the two write buffers of its view.
const PINNED_BYTES: usize = 16 << 20;

/// The pool of running large reads. One connection gets half, so that another need not wait for its
/// reads to finish.
pub(crate) fn large_reads(plan: &MemoryPlan) -> Arc<Pool> {
    let shared = plan.bytes(Budget::PinnedBuffers);
    let capacity = Capacity { per_connection: shared / 2, ..Capacity::of(shared) };
    plan.pool(Some(Budget::PinnedBuffers), capacity)
}

/// The pool of the running reads of a large response's chunks. In the pool of [`large_reads`], each
/// chunk would wait for a whole scan, even at the head of the queue. A chunk pins no further view,
/// since its response already holds one.
pub(crate) fn chunk_reads(plan: &MemoryPlan) -> Arc<Pool> {
    plan.pool(None, Capacity::of((plan.bytes(Budget::PinnedBuffers) / PINNED_BYTES).max(1)))
}

/// A read-only request. Both ways to execute it also return the store's operation counts.
pub(crate) trait Query: Send + Sync + 'static {
    type Response: Message + 'static;
    const KIND: ReadKind;

    fn op(&self) -> Op<'_>;

    fn whole(&self, view: &ReadView) -> mvcc::Result<(Self::Response, Counts)>;

    fn draft(&self, view: &ReadView) -> mvcc::Result<(Draft, Counts)>;

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader>;
}

impl Query for RangeRequest {
    type Response = raw::RangeResponse;
    const KIND: ReadKind = ReadKind::Range;

    fn op(&self) -> Op<'_> {
        Op::Range(self)
    }

    fn whole(&self, view: &ReadView) -> mvcc::Result<(Self::Response, Counts)> {
        Ok((view.range(self)?, Counts { ranges: 1, ..Counts::default() }))
    }

    fn draft(&self, view: &ReadView) -> mvcc::Result<(Draft, Counts)> {
        Ok((view.draft_range(self)?, Counts { ranges: 1, ..Counts::default() }))
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader> {
        &mut response.header
    }
}

impl Query for TxnRequest {
    type Response = raw::TxnResponse;
    const KIND: ReadKind = ReadKind::Txn;

    fn op(&self) -> Op<'_> {
        Op::Txn(self)
    }

    fn whole(&self, view: &ReadView) -> mvcc::Result<(Self::Response, Counts)> {
        view.txn(self).map(|applied| (applied.response, applied.counts))
    }

    fn draft(&self, view: &ReadView) -> mvcc::Result<(Draft, Counts)> {
        let Applied { response, deferred, counts, .. } = view.draft_txn(self)?;
        Ok((Draft { response: raw::Response::ResponseTxn(response), deferred }, counts))
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader> {
        &mut response.header
    }
}

impl Server {
    /// Serves a read-only request from the newest view.
    pub(crate) async fn read<Q: Query>(
        &self,
        principal: &Principal<'_>,
        request: &Arc<Q>,
    ) -> Result<Outcome<Q::Response>, Error> {
        if lend::is_borrowed() {
            if let Some(result) = self.read_borrowed(principal, &**request) {
                self.check_unchanged(principal)?;
                return result;
            }
            lend::leave().await;
        }

        let result = match self.read_inline(principal, &**request) {
            Some(result) => result,
            // Boxed, because most reads are small and would otherwise carry this state in their
            // future.
            None => Box::pin(self.read_off_thread(principal, request)).await,
        };
        self.check_unchanged(principal)?;
        result
    }

    /// Reads on a thread that may carry heartbeats. Returns `None` unless the request is for one
    /// key, whose record is small and in memory.
    fn read_borrowed<Q: Query>(
        &self,
        principal: &Principal<'_>,
        request: &Q,
    ) -> Option<Result<Outcome<Q::Response>, Error>> {
        if !matches!(request.op(), Op::Range(range) if range.range_end.is_empty()) {
            return None;
        }
        let caller = (&principal.identity, principal.caller.connection);
        self.read_whole(caller, request, |view| {
            Some(view.with_read_limit(lend::POLL_BYTES_MAX / 2).memory_only())
        })
    }

    /// Reads on the current thread. Returns `None` if the read is too large for that or would wait
    /// for the disk, or if the budget has no room for its response.
    fn read_inline<Q: Query>(
        &self,
        principal: &Principal<'_>,
        request: &Q,
    ) -> Option<Result<Outcome<Q::Response>, Error>> {
        let caller = (&principal.identity, principal.caller.connection);
        self.read_whole(caller, request, |view| match keys_visited(view, request.op()) {
            // A single key is read whatever its size, which the request limit bounds.
            ..=1 => Some(view.clone().non_blocking()),
            2..=KEYS_INLINE_MAX => Some(view.with_read_limit(MEDIUM_BYTES_MAX).non_blocking()),
            _ => None,
        })
    }

    /// Reads a response into memory, from the view that `limit` returns. Returns `None` if there is
    /// none, if the read exceeds its limits, or if the budget has no room for the response.
    fn read_whole<Q: Query>(
        &self,
        (identity, connection): (&Identity, Option<ConnectionId>),
        request: &Q,
        limit: impl FnOnce(&ReadView) -> Option<ReadView>,
    ) -> Option<Result<Outcome<Q::Response>, Error>> {
        self.read_now(identity, request, |view| {
            let limited = limit(&view.read).ok_or(mvcc::Error::OverBudget)?;
            let (mut response, counts) = request.whole(&limited)?;
            let share = self.responses.whole(connection, response.encoded_len());
            self.fill_header(Q::header(&mut response), view);
            Ok((Outcome::Whole(response, share.ok_or(mvcc::Error::OverBudget)?), counts))
        })
    }

    /// Reads on a blocking thread. A single key does not queue behind large reads.
    async fn read_off_thread<Q: Query>(
        &self,
        principal: &Principal<'_>,
        request: &Arc<Q>,
    ) -> Result<Outcome<Q::Response>, Error> {
        if keys_visited(&self.node.view().read, request.op()) <= 1 {
            let server = self.clone();
            let identity = principal.identity.clone();
            let connection = principal.caller.connection;
            let request = Arc::clone(request);
            // The range may gain keys before it is read.
            let limit = |view: &ReadView| Some(view.with_read_limit(MEDIUM_BYTES_MAX));
            let read = move || server.read_whole((&identity, connection), &*request, limit);

            let permit = self.key_reads.acquire(connection, 1).await;
            if let Some(result) = run_holding(&self.node, permit, read).await? {
                return result;
            }
        }

        self.read_large(principal, request).await
    }

    /// Reads on a blocking thread. If no place is free, it waits for one only after the response
    /// has turned out to need it.
    async fn read_large<Q: Query>(
        &self,
        principal: &Principal<'_>,
        request: &Arc<Q>,
    ) -> Result<Outcome<Q::Response>, Error> {
        let connection = principal.caller.connection;
        let mut place = self.responses.try_place(connection);
        loop {
            let server = self.clone();
            let identity = principal.identity.clone();
            let request = Arc::clone(request);
            let read = move || {
                server.read_now(&identity, &*request, |view| {
                    let (mut draft, counts) = request.draft(&view.read)?;
                    server.fill_header(draft.header(), view);
                    Ok((server.measure(connection, draft, place, Origin::Read)?, counts))
                })
            };

            if let Some(result) = self.spawn_read_for(principal.caller, read).await? {
                return result;
            }
            place = Some(self.responses.places(connection, PLACE_BYTES).await);
        }
    }

    /// Reads with the caller's permissions. Returns `None` if `read` finds the response too large.
    fn read_now<Q: Query, T>(
        &self,
        identity: &Identity,
        request: &Q,
        read: impl FnOnce(&View) -> mvcc::Result<(T, Counts)>,
    ) -> Option<Result<T, Error>> {
        let view = self.node.view();
        let permitted =
            view.auth.check_op(identity, request.op(), |id, from| view.leases.seek_key(id, from));
        if let Err(refusal) = permitted {
            return Some(Err(EtcdError::from(refusal).into()));
        }

        match self.timed(Q::KIND, || read(&view)) {
            Err(mvcc::Error::OverBudget) => None,
            result => Some(result.map_err(|error| read_error(&self.node, error))),
        }
    }

    /// Runs a read of the store and records its metrics.
    pub(crate) fn timed<T>(
        &self,
        kind: ReadKind,
        read: impl FnOnce() -> mvcc::Result<(T, Counts)>,
    ) -> mvcc::Result<T> {
        let start = self.node.now();
        let result = read();
        if let Err(mvcc::Error::OverBudget) = result {
            // The read is repeated with a higher limit, and is counted then.
            return Err(mvcc::Error::OverBudget);
        }

        let metrics = self.node.metrics();
        if kind == ReadKind::Range {
            metrics.requests.ranged(self.node.now().since(start), result.is_ok());
        }
        let (response, counts) = result?;
        metrics.store.count(counts);
        Ok(response)
    }

    /// Runs a large read off the network threads, with bounded concurrency.
    pub(crate) async fn spawn_large_read<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        run_holding(&self.node, self.turn(None).await, work).await
    }

    /// Like [`spawn_large_read`](Self::spawn_large_read), within the share of the caller's
    /// connection.
    pub(crate) async fn spawn_read_for<T: Send + 'static>(
        &self,
        caller: &Caller,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        run_holding(&self.node, self.turn(Some(caller)).await, work).await
    }

    /// Waits until a large read may run.
    pub(crate) async fn turn(&self, caller: Option<&Caller>) -> Permit {
        self.large_reads.acquire(caller.and_then(|caller| caller.connection), PINNED_BYTES).await
    }

    /// Fails if the auth revision changed during a read, because the caller may have lost
    /// permission to see the result.
    pub(crate) fn check_unchanged(&self, principal: &Principal<'_>) -> Result<(), Error> {
        let revision = principal.identity.revision;
        if revision != 0 && revision != self.node.view().auth.revision() {
            return Err(EtcdError::AuthOldRevision.into());
        }
        Ok(())
    }
}

/// Runs blocking work on its own thread. `permit` is held until the work is done, even if the
/// caller is canceled.
pub(crate) async fn run_holding<T: Send + 'static>(
    node: &Node,
    permit: impl Send + 'static,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    // The permit leaves with the result, so that the next read finds this thread free.
    let done = node.blocking(move || (work(), permit)).await;
    // There is no result only if the runtime is shutting down.
    done.map(|(result, _)| result).ok_or_else(|| EtcdError::Stopped.into())
}

/// The error for a failed read: either the request is invalid or the database is unreadable.
pub(crate) fn read_error(node: &Node, error: mvcc::Error) -> Error {
    match error.client_error() {
        Some(error) => error.into(),
        None => unreadable(node, &error),
    }
}

/// The error for an unreadable database. Also fails the member, because its later responses could
/// be wrong and the other members have the data. `Unavailable` makes clients repeat a read there.
pub(crate) fn unreadable(node: &Node, error: &dyn std::error::Error) -> Error {
    node.fail(format!("read the database: {error}"));
    Error::new(Code::Unavailable, error.to_string())
}

/// An upper bound on the keys that a request visits. Counting stops above [`KEYS_INLINE_MAX`].
fn keys_visited(view: &ReadView, op: Op<'_>) -> i64 {
    let mut keys = 0;
    for access in accesses(op) {
        let range = if let Kind::Range(range) = access.kind { Some(range) } else { None };
        keys += view.keys_visited(&access.range, range);
        if keys > KEYS_INLINE_MAX {
            break;
        }
    }
    keys
}
