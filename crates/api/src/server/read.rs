//! Reads from views, with the caller's permissions. Large reads run off the network threads.
//!
//! Invariants: permissions are checked in the view that is read; no view outlives a read or is held
//! across an await; at most [`LARGE_READS_MAX`] large reads run at a time.

use std::sync::Arc;

use ::auth::Identity;
use mvcc::{Counts, ReadView};
use node::{Node, ReadKind};
use proto::access::{Access, Kind, Op, accesses};
use proto::error::{Code, Error as EtcdError};
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::range_request::SortTarget;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::KeyRange;

use crate::server::Server;
use crate::server::authorize::Principal;
use service::Error;

/// The most large reads that run concurrently. Each may hold a large response in memory.
pub(crate) const LARGE_READS_MAX: usize = 16;
/// The most of them for one connection, so that its queue does not delay other connections.
pub(crate) const CONNECTION_READS_MAX: usize = LARGE_READS_MAX / 2;
/// The most large range responses that one connection has in progress. Each holds a few MiB until
/// the client has read it.
pub(crate) const CONNECTION_RESPONSES_MAX: usize = 64;
/// The most keys that a read may visit on a network thread.
const KEYS_INLINE_MAX: i64 = 1000;
/// The most bytes of records that a read may load on a network thread, unless it reads a single
/// key.
const BYTES_INLINE_MAX: usize = 512 << 10;

/// Executes a request on a view. Returns the response and the store's operation counts. A large
/// read, which runs off the network threads, also gets its allowance.
pub(crate) type Run<R, T> = fn(&ReadView, &R, Option<Allowance>) -> mvcc::Result<(T, Counts)>;

/// What a large response may hold until it is sent.
pub(crate) struct Allowance {
    /// The server's budget, in bytes.
    pub(crate) budget: Arc<Semaphore>,
    /// One of its connection's [`CONNECTION_RESPONSES_MAX`] places.
    pub(crate) place: Option<OwnedSemaphorePermit>,
}

/// Where a read runs.
enum Place {
    /// On a network thread, with an optional limit on the bytes of records.
    Inline(Option<usize>),
    /// On a blocking thread.
    Blocking(Allowance),
}

impl Server {
    /// Serves a read-only request from the newest view.
    pub(crate) async fn read<R, T>(
        &self,
        principal: &Principal,
        kind: ReadKind,
        request: &Arc<R>,
        run: Run<R, T>,
    ) -> Result<T, Error>
    where
        R: Send + Sync + 'static,
        T: Send + 'static,
        for<'a> Op<'a>: From<&'a R>,
    {
        let read_large = || async move {
            let place = self.connection_responses.acquire(&principal.caller).await;
            let allowance = Allowance { budget: Arc::clone(&self.response_budget), place };
            let turn = self.connection_reads.acquire(&principal.caller).await;
            let (server, identity) = (self.clone(), principal.identity.clone());
            let request = Arc::clone(request);
            let reading = self.spawn_large_read(move || {
                // Held until the read is done, even if the call is canceled.
                let _turn = turn;
                read_now(&server, &identity, kind, &*request, run, Place::Blocking(allowance))
            });
            reading.await?.unwrap_or_else(|| Err(EtcdError::RequestTooLarge.into()))
        };
        let result = match read_inline(self, &principal.identity, kind, &**request, run) {
            Some(result) => result,
            // Boxed, because most reads are small and would otherwise carry this state in their
            // future.
            None => Box::pin(read_large()).await,
        };
        self.check_unchanged(principal)?;
        result
    }

    /// Runs a read of the store and records its metrics.
    pub(crate) fn timed<T>(
        &self,
        kind: ReadKind,
        read: impl FnOnce() -> mvcc::Result<(T, Counts)>,
    ) -> mvcc::Result<T> {
        let start = self.node.now();
        let result = read();
        if let Err(mvcc::Error::TooMuch) = result {
            // The read is retried off the network thread, and is counted then.
            return Err(mvcc::Error::TooMuch);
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
        blocking(&self.node, &self.large_reads, work).await
    }

    /// Fails if the auth revision changed during a read, because the caller may have lost
    /// permission to see the result.
    pub(crate) fn check_unchanged(&self, principal: &Principal) -> Result<(), Error> {
        let revision = principal.identity.revision;
        if revision != 0 && revision != self.node.view().auth.revision() {
            return Err(EtcdError::AuthOldRevision.into());
        }
        Ok(())
    }
}

/// Runs blocking work on its own thread, after acquiring a permit. The permit is held until the
/// work is done, even if the caller is canceled.
pub(crate) async fn blocking<T: Send + 'static>(
    node: &Node,
    permits: &Arc<Semaphore>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let permit = Arc::clone(permits).acquire_owned().await;
    let permit = permit.map_err(|_| Error::from(EtcdError::Stopped))?;
    let working = node.blocking(move || {
        let result = work();
        drop(permit);
        result
    });
    // There is no result only if the runtime is shutting down.
    working.await.ok_or_else(|| EtcdError::Stopped.into())
}

/// Reads on the current thread. Returns `None` if the read is too large for that.
fn read_inline<R, T>(
    server: &Server,
    identity: &Identity,
    kind: ReadKind,
    request: &R,
    run: Run<R, T>,
) -> Option<Result<T, Error>>
where
    for<'a> Op<'a>: From<&'a R>,
{
    let keys = keys_visited(&server.node.view().read, Op::from(request));
    if keys > KEYS_INLINE_MAX {
        return None;
    }
    let bytes_max = (keys > 1).then_some(BYTES_INLINE_MAX);
    read_now(server, identity, kind, request, run, Place::Inline(bytes_max))
}

/// Reads with the caller's permissions. Returns `None` if the records exceed the limit of `place`.
fn read_now<R, T>(
    server: &Server,
    identity: &Identity,
    kind: ReadKind,
    request: &R,
    run: Run<R, T>,
    place: Place,
) -> Option<Result<T, Error>>
where
    for<'a> Op<'a>: From<&'a R>,
{
    let view = server.node.view();
    let op = Op::from(request);
    if let Err(refusal) = view.auth.check_op(identity, op, |lease| view.leases.keys(lease)) {
        return Some(Err(EtcdError::from(refusal).into()));
    }
    let (bytes_max, allowance) = match place {
        Place::Inline(bytes_max) => (bytes_max, None),
        Place::Blocking(allowance) => (None, Some(allowance)),
    };
    let limited = bytes_max.map(|bytes| view.read.with_read_limit(bytes));
    let read = limited.as_ref().unwrap_or(&view.read);
    match server.timed(kind, || run(read, request, allowance)) {
        Err(mvcc::Error::TooMuch) => None,
        result => Some(result.map_err(|error| read_error(&server.node, error))),
    }
}

/// The error for a failed read: either the request is invalid or the database is unreadable.
pub(crate) fn read_error(node: &Node, error: mvcc::Error) -> Error {
    match error.client_error() {
        Some(error) => error.into(),
        None => unreadable(node, &error),
    }
}

/// The error for an unreadable database. Also fails the member, because its later responses could
/// be wrong and the other members have the data.
pub(crate) fn unreadable(node: &Node, error: &dyn std::error::Error) -> Error {
    node.fail(format!("read the database: {error}"));
    Error::new(Code::Unknown, error.to_string())
}

/// An upper bound on the keys that a request visits. Counting stops above [`KEYS_INLINE_MAX`].
fn keys_visited(view: &ReadView, op: Op<'_>) -> i64 {
    let mut keys = 0;
    for access in accesses(op) {
        keys += keys_of(view, &access);
        if keys > KEYS_INLINE_MAX {
            break;
        }
    }
    keys
}

/// The number of keys that one operation visits.
fn keys_of(view: &ReadView, access: &Access<'_>) -> i64 {
    if matches!(access.range, KeyRange::Key(_)) {
        return 1;
    }
    let (revision, limit) = match access.kind {
        Kind::Range(range) => (range.revision, limit(range)),
        _ => (0, None),
    };
    if 0 < revision && revision < view.revision() {
        // Counting keys at a past revision requires visiting those that changed since.
        return KEYS_INLINE_MAX + 1;
    }
    // An unreadable revision is rejected before any key is visited.
    let keys = view.count(&access.range, revision).unwrap_or(0);
    limit.map_or(keys, |limit| keys.min(limit))
}

/// The number of keys after which a range can stop; `None` if it must visit all of them.
fn limit(range: &RangeRequest) -> Option<i64> {
    if range.count_only {
        return Some(1);
    }
    let filters = [
        range.min_mod_revision,
        range.max_mod_revision,
        range.min_create_revision,
        range.max_create_revision,
    ];
    let in_order = range.sort_target() == SortTarget::Key && filters == [0; 4];
    (in_order && range.limit > 0).then_some(range.limit)
}
