//! Places watches and lease renewals on connections.
//!
//! A server limits the streams of a connection, and further calls wait for a free one. So only a
//! few long-lived streams use the pool's connection, and the rest use extra connections to the same
//! member. tonic does not report the limit: an extra connection counts as full when it stops opening
//! streams. It closes with its last stream.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{Mutex, OnceCell, OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use super::{Generation, tuning};
use crate::connect::Channel;
use crate::error::Error;

/// The long-lived streams on the pool's connection to one member.
const POOLED_MAX: usize = 4;

/// An extra connection is full if it has opened streams, and opens none of the waiting ones for
/// this long. A slow member at worst costs a connection.
const STALL_TIME: Duration = Duration::from_secs(1);

/// The long-lived streams to one endpoint.
#[derive(Debug)]
pub(super) struct Streams {
    pooled: Arc<Semaphore>,
    /// The connection that takes new streams.
    extra: Mutex<Weak<Extra>>,
    failed_dials: AtomicUsize,
    /// See [`Generation::reconnecting`].
    reconnecting: OnceCell<Channel>,
}

impl Default for Streams {
    fn default() -> Self {
        Self {
            pooled: Arc::new(Semaphore::new(POOLED_MAX)),
            extra: Mutex::default(),
            failed_dials: AtomicUsize::new(0),
            reconnecting: OnceCell::new(),
        }
    }
}

#[derive(Debug)]
struct Extra {
    channel: Channel,
    /// The number of streams that were ever opened.
    opened: AtomicUsize,
    /// The connection is full or has failed.
    is_retired: AtomicBool,
}

/// A stream's share of its connection. It must be kept while the stream is open.
#[derive(Debug)]
pub(crate) struct Slot {
    _pooled: Option<OwnedSemaphorePermit>,
    _extra: Option<Arc<Extra>>,
}

impl Generation {
    /// Opens a stream to this connection's member. `open` may be dropped and called again.
    pub(crate) async fn open_stream<T, F: Future<Output = Result<T, Error>>>(
        &self,
        pooled: Channel,
        open: impl Fn(Channel) -> F,
    ) -> Result<(T, Slot), Error> {
        if let Ok(permit) = Arc::clone(&self.streams().pooled).try_acquire_owned() {
            let stream = Box::pin(open(pooled)).await?;
            return Ok((stream, Slot { _pooled: Some(permit), _extra: None }));
        }

        loop {
            let extra = Box::pin(self.extra()).await?;
            let opened = tokio::select! {
                biased;
                opened = Box::pin(open(extra.channel.clone())) => opened,
                () = extra.retire_when_stalled() => continue,
            };

            if opened.as_ref().is_err_and(Error::is_from_transport) {
                extra.is_retired.store(true, Relaxed);
            }
            extra.opened.fetch_add(1, Relaxed);
            return Ok((opened?, Slot { _pooled: None, _extra: Some(extra) }));
        }
    }

    /// A connection to this member that the application may keep. With `auto_sync`, the pool's
    /// connection does not reconnect.
    pub(crate) async fn reconnecting(&self, pooled: Channel) -> Channel {
        if self.dialer.home.is_none() {
            return pooled;
        }
        let dial = || self.dialer.dial_member(self.endpoint(), tuning());
        self.streams().reconnecting.get_or_try_init(dial).await.map_or(pooled, Channel::clone)
    }

    async fn extra(&self) -> Result<Arc<Extra>, Error> {
        let Streams { extra, failed_dials, .. } = self.streams();
        let failed_before = failed_dials.load(Relaxed);
        let mut current = extra.lock().await;
        if let Some(extra) = current.upgrade().filter(|it| !it.is_retired.load(Relaxed)) {
            return Ok(extra);
        }

        // A dial has failed while this call waited for the lock. If each waiting stream dialed too,
        // they would time out at a stalled member one after another.
        if failed_dials.load(Relaxed) != failed_before {
            return Err(Status::unavailable("the member accepted no further connection").into());
        }

        // The server's limit has arrived once it has responded, so no stream is refused.
        let opened = self.dialer.open(self.endpoint(), tuning()).await;
        if opened.is_err() {
            failed_dials.fetch_add(1, Relaxed);
        }
        let (channel, cluster) = opened.map_err(Status::unavailable)?;
        if cluster != self.id.cluster {
            return Err(Status::unavailable("the endpoint now belongs to another cluster").into());
        }

        let extra = Arc::new(Extra { channel, opened: 0.into(), is_retired: false.into() });
        *current = Arc::downgrade(&extra);
        Ok(extra)
    }

    fn endpoint(&self) -> &str {
        &self.dialer.config.endpoints[self.id.position]
    }

    fn streams(&self) -> &Streams {
        &self.dialer.streams[self.id.position]
    }
}

impl Extra {
    async fn retire_when_stalled(&self) {
        loop {
            let before = self.opened.load(Relaxed);
            tokio::time::sleep(STALL_TIME).await;
            if before > 0 && before == self.opened.load(Relaxed) {
                return self.is_retired.store(true, Relaxed);
            }
        }
    }
}
