//! The budget of file descriptors.
//!
//! Invariant: every connection whose number depends on the load holds a permit, so the WAL, the
//! database and raft's own connections always find a descriptor.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, LazyLock, Mutex};
use std::task::{Context, Poll};

use peer::{Connector, Io, PeerUrl};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::locked;

use crate::Error;

/// File descriptors that clients cannot use up: for files, peers and the listeners' reserves.
const RESERVED: usize = 150;
/// The part of them for the requests to one peer URL.
const RESERVED_PER_URL: usize = 4;
/// Further connections to peers leave this many of the shared descriptors to new clients.
const LEFT_TO_CLIENTS: usize = 64;

/// The descriptors that are not reserved. All servers in the process share them, as they do its limit.
pub fn shared() -> Arc<Semaphore> {
    // A limit that is too low fails the start.
    static SHARED: LazyLock<Arc<Semaphore>> =
        LazyLock::new(|| Arc::new(Semaphore::new(client_connections_max().unwrap_or(0))));
    Arc::clone(&SHARED)
}

pub fn client_connections_max() -> Result<usize, Error> {
    let limit = httpd::descriptor_limit();
    if limit <= RESERVED {
        return Err(Error::Fatal(format!(
            "file descriptor limit of etcd process is too low; please set higher (limit: {limit}, \
             recommended-limit: {RESERVED})"
        )));
    }
    Ok(limit - RESERVED)
}

/// A connector whose dials wait for a descriptor. Meanwhile, requests share the open connections.
pub struct Budgeted {
    connector: Arc<dyn Connector>,
    /// The reserves of the URLs that have a connection or a dial.
    reserves: Mutex<Vec<(PeerUrl, Arc<Semaphore>)>>,
}

impl Budgeted {
    pub fn new(connector: Arc<dyn Connector>) -> Self {
        Self { connector, reserves: Mutex::default() }
    }

    fn reserve(&self, url: &PeerUrl) -> Arc<Semaphore> {
        let mut reserves = locked(&self.reserves);
        // Each permit and each dial holds a reference, so a single one means an unused reserve.
        reserves.retain(|(_, reserve)| Arc::strong_count(reserve) > 1);
        let position = reserves.iter().position(|(to, _)| to == url).unwrap_or_else(|| {
            reserves.push((url.clone(), Arc::new(Semaphore::new(RESERVED_PER_URL))));
            reserves.len() - 1
        });
        Arc::clone(&reserves[position].1)
    }
}

impl Connector for Budgeted {
    fn connect<'a>(
        &'a self,
        url: &'a PeerUrl,
    ) -> Pin<Box<dyn Future<Output = io::Result<Box<dyn Io>>> + Send + 'a>> {
        Box::pin(async move {
            let reserve = self.reserve(url);
            let shared = shared();
            let may_borrow = shared.available_permits() > LEFT_TO_CLIENTS;
            let permit = tokio::select! {
                biased;
                permit = reserve.acquire_owned() => permit,
                permit = shared.acquire_owned(), if may_borrow => permit,
            };
            let permit = permit.map_err(io::Error::other)?;

            let io = self.connector.connect(url).await?;
            Ok(Box::new(Counted { io, _permit: permit }) as Box<dyn Io>)
        })
    }
}

struct Counted {
    io: Box<dyn Io>,
    _permit: OwnedSemaphorePermit,
}

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl AsyncWrite for Counted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
