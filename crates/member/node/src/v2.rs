//! Requests to the v2 store, and the leader's task that expires its keys.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use apply::{Response, V2};
use proto::error::{Error as EtcdError, Status};
use service::Caller;
use tokio::sync::Semaphore;
use v2store::{CLUSTER_PREFIX, Code, Error, Event, Method, Request, Stats, Watcher};

use crate::disk::DiskGuard;
use crate::pipeline::Owners;
use crate::raft_client::{MEMBER, RaftClient};
use crate::state::{Context, PublishedState};

/// How often the leader checks for expired keys while any key has a TTL.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);
/// A larger read runs on a blocking thread, so that it does not hold up other clients' requests.
const INLINE_BYTES_MAX: usize = 256 << 10;
/// The most large reads that run at once.
const LARGE_READS_MAX: usize = 2;

/// Why a v2 request failed.
#[derive(Debug, thiserror::Error)]
pub enum V2Error {
    /// The store rejected the request.
    #[error(transparent)]
    Store(#[from] Error),
    /// The request was refused or timed out. After a timeout it may still be applied.
    #[error("{}", .0.message)]
    Server(Status),
}

/// Reads, writes and waits on the v2 store.
#[derive(Clone)]
pub struct V2Service {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    raft: Arc<RaftClient>,
    disk: DiskGuard,
    large_reads: Arc<Semaphore>,
}

impl V2Service {
    pub(crate) fn new(owners: &Owners, raft: &Arc<RaftClient>, disk: &DiskGuard) -> Self {
        let context = Arc::clone(&owners.context);
        let state = Arc::clone(&owners.state);
        let large_reads = Arc::new(Semaphore::new(LARGE_READS_MAX));
        Self { context, state, raft: Arc::clone(raft), disk: disk.clone(), large_reads }
    }

    /// Whether `--enable-v2` is set and the cluster version allows it.
    #[must_use]
    pub fn is_served(&self) -> bool {
        self.context.settings().serves_v2(self.state.cluster_version())
    }

    /// Executes a client's request: [`Method::Get`] on the local store, the others through raft.
    ///
    /// # Errors
    /// If the request is rejected or times out.
    pub async fn request(&self, request: Request) -> Result<Event, V2Error> {
        self.execute(&MEMBER, request).await
    }

    /// Like [`request`](Self::request), in turn with the other proposals of the caller's
    /// connection. Returns the result of `encode`, which runs on a blocking thread for a large read.
    ///
    /// # Errors
    /// If the request is rejected or times out.
    pub async fn request_for<T: Send + 'static>(
        &self,
        caller: &Caller,
        request: Request,
        encode: impl FnOnce(Event) -> T + Send + 'static,
    ) -> Result<T, V2Error> {
        let is_large = matches!(request.method, Method::Get | Method::QuorumGet)
            && self.state.v2().lock().get_exceeds(
                &request.path,
                request.recursive,
                INLINE_BYTES_MAX,
            );
        if !is_large {
            return self.execute(caller, request).await.map(encode);
        }

        if request.method == Method::QuorumGet {
            let event = self.execute(caller, request).await?;
            return self.run_large_read(move || encode(event)).await;
        }
        let service = self.clone();
        let read = move || service.get(&request.path, request.recursive).map(encode);
        Ok(self.run_large_read(read).await??)
    }

    async fn run_large_read<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, V2Error> {
        // The semaphore is never closed. The thread keeps the permit even if the caller leaves.
        let permit = Arc::clone(&self.large_reads).acquire_owned().await;
        let done = self.context.blocking(move || (read(), permit)).await;
        done.map(|(result, _)| result).ok_or_else(|| V2Error::Server(EtcdError::Stopped.into()))
    }

    async fn execute(&self, caller: &Caller, request: Request) -> Result<Event, V2Error> {
        if request.method == Method::Get {
            return Ok(self.get(&request.path, request.recursive)?);
        }

        self.check(&request)?;
        let cost = match request.method {
            Method::Put | Method::Post => (request.path.len() + request.value.len()) as u64,
            _ => 0,
        };
        let _space = self.disk.reserve_disk_for_v2(caller, cost).await.map_err(V2Error::Server)?;

        match self.raft.propose_v2(caller, request).await.map_err(V2Error::Server)?.response {
            Response::V2(result) => Ok((*result)?),
            _ => Err(Error::new(Code::RaftInternal, "the request has no result", 0).into()),
        }
    }

    /// Keeps requests out of the raft log that would crash members or corrupt the membership.
    fn check(&self, request: &Request) -> Result<(), Error> {
        if !self.is_served() {
            return Err(Error::new(Code::RaftInternal, "the v2 API is not enabled", 0));
        }
        v2store::check_path(&request.path)?;
        let is_cluster = |path: &str| path.starts_with(CLUSTER_PREFIX);
        if is_cluster(&request.path) || is_cluster(&go_format::path::clean(&request.path)) {
            return Err(Error::new(Code::RootReadOnly, "/", self.index()));
        }
        Ok(())
    }

    /// Reads from the local store, which may lag.
    ///
    /// # Errors
    /// If there is no such node, or the path is too deep.
    pub fn get(&self, path: &str, recursive: bool) -> Result<Event, Error> {
        v2store::check_path(path)?;
        self.state.v2().lock().get(path, recursive, self.now())
    }

    /// Waits for events at or after the index `since`, or for future ones if it is 0.
    ///
    /// # Errors
    /// If `since` is older than the history, or the path is too deep.
    pub fn watch(
        &self,
        path: &str,
        recursive: bool,
        stream: bool,
        since: u64,
    ) -> Result<Watcher, Error> {
        v2store::check_path(path)?;
        self.state.v2().lock().watch(path, recursive, stream, since)
    }

    /// The store's index.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.state.v2().lock().index()
    }

    /// The store's counters.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.state.v2().lock().stats()
    }

    /// The wall-clock time in nanoseconds since 1970, from which expirations are computed.
    #[must_use]
    pub fn now(&self) -> i64 {
        self.context.clock().wall().0.cast_signed()
    }

    /// Proposes the removal of expired keys while this member leads, with or without
    /// `--enable-v2`. Sets no timer while no key has a TTL.
    pub(crate) async fn expire_keys(self) {
        loop {
            let first = poll_fn(|task| self.state.v2().lock().poll_expiration(task)).await;

            let time = self.now();
            if first <= time
                && self.state.raft_status().is_leader
                && V2::is_supported(self.state.cluster_version())
            {
                let request = Request { method: Method::Sync, time, ..Request::default() };
                if let Err(error) = self.raft.propose_v2(&MEMBER, request).await {
                    tracing::warn!(%error, "failed to expire v2 keys");
                }
            }

            self.context.sleep(SYNC_INTERVAL).await;
        }
    }
}
