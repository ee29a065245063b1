//! Requests to the v2 store, and the leader's task that expires its keys.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use apply::{Response, V2};
use proto::error::Status;
use service::Caller;
use v2store::{CLUSTER_PREFIX, Code, Error, Event, Method, Request, Stats, Watcher};

use crate::disk::DiskGuard;
use crate::pipeline::Owners;
use crate::raft_client::{MEMBER, RaftClient};
use crate::state::{Context, PublishedState};

/// How often the leader checks for expired keys while any key has a TTL.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);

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
}

impl V2Service {
    pub(crate) fn new(owners: &Owners, raft: &Arc<RaftClient>, disk: &DiskGuard) -> Self {
        let context = Arc::clone(&owners.context);
        let state = Arc::clone(&owners.state);
        Self { context, state, raft: Arc::clone(raft), disk: disk.clone() }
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
        self.request_for(&MEMBER, request).await
    }

    /// Like [`request`](Self::request), in turn with the other proposals of the caller's
    /// connection.
    ///
    /// # Errors
    /// If the request is rejected or times out.
    pub async fn request_for(&self, caller: &Caller, request: Request) -> Result<Event, V2Error> {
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
