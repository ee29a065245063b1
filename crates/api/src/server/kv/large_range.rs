//! Large range responses, under a budget for the whole server.
//!
//! A response that fits in the budget stays in memory until it is sent. Any other is read from the
//! store a second time, as the client receives it. So no request waits for another
//! connection's slow client.
//!
//! Invariant: beyond the budget, a response holds a few chunks and some bytes for each key.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use mvcc::{LargeRange, ReadView};
use proto::etcdserverpb::RangeRequest;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, timeout_at};

use crate::server::Server;
use crate::server::read::{Allowance, read_error};
use service::stream::{self, ReplySource};
use service::{ChunkedRange, Error, Replies};

/// The bytes that all large range responses together may hold in memory.
pub(crate) const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// The size of a chunk that is read from the store. A response may hold as much outside the budget.
const STORED_CHUNK_BYTES: usize = 1 << 20;
/// The size of a chunk that is copied from memory, on a network thread.
const HELD_CHUNK_BYTES: usize = 256 << 10;
/// How long a response may pin its view, which keeps the database from reusing pages. Later chunks
/// come from the newest view, and fail if a key was overwritten and its record compacted.
const PIN_MAX: Duration = Duration::from_secs(60);

/// A range that was read once and is not sent yet.
pub(super) struct LargeResponse {
    pub(super) range: LargeRange,
    /// The view that was read, if the records are not in memory.
    view: Option<ReadView>,
    /// The share of the budget that the records take.
    _permit: Option<OwnedSemaphorePermit>,
    /// Its place among the connection's responses.
    _place: Option<OwnedSemaphorePermit>,
}

impl LargeResponse {
    /// Reads a range, and keeps its records if the budget has room for all of them.
    pub(super) fn read(
        view: &ReadView,
        request: &RangeRequest,
        Allowance { budget, place }: Allowance,
    ) -> mvcc::Result<Self> {
        let mut permit: Option<OwnedSemaphorePermit> = None;
        let mut total = 0;
        let range = view.large_range(request, &mut |bytes| {
            total += bytes;
            if total <= STORED_CHUNK_BYTES {
                return true;
            }
            let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
            match (Arc::clone(&budget).try_acquire_many_owned(bytes), &mut permit) {
                (Ok(more), Some(permit)) => permit.merge(more),
                (more, permit) => *permit = more.ok(),
            }
            permit.is_some()
        })?;
        let view = (!range.is_held()).then(|| view.clone());
        Ok(Self { range, view, _permit: permit, _place: place })
    }

    /// Starts sending. The header must be complete.
    pub(super) fn into_chunks(self, server: &Server) -> ChunkedRange {
        let (count, bytes) = (self.range.count(), self.range.encoded_len());
        if self.range.is_held() {
            return ChunkedRange { count, bytes, chunks: Replies::new(self) };
        }
        let (slots, chunks) = stream::replies_of(1);
        tokio::spawn(self.read_again(server.clone(), slots));
        ChunkedRange { count, bytes, chunks }
    }

    /// Reads a chunk whenever the queue has room, until the caller drops it.
    async fn read_again(mut self, server: Server, slots: mpsc::Sender<Result<Bytes, Error>>) {
        let unpin_at = Instant::now() + PIN_MAX;
        while !self.range.is_finished() {
            if timeout_at(unpin_at, slots.reserve()).await.is_err() || Instant::now() >= unpin_at {
                self.view = None;
            }
            let Ok(slot) = slots.reserve().await else { return };
            let node = server.node.clone();
            let reading = server.spawn_large_read(move || {
                let view = self.view.clone().unwrap_or_else(|| node.view().read.clone());
                let chunk = self.range.read_chunk(&view, STORED_CHUNK_BYTES);
                chunk.map(|chunk| (self, chunk)).map_err(|error| read_error(&node, error))
            });
            let chunk;
            (self, chunk) = match reading.await.and_then(|read| read) {
                Ok(read) => read,
                Err(error) => return slot.send(Err(error)),
            };
            slot.send(Ok(chunk));
        }
    }
}

impl ReplySource<Bytes> for LargeResponse {
    fn poll_next(&mut self, _: &mut Context<'_>) -> Poll<Option<Result<Bytes, Error>>> {
        let has_more = !self.range.is_finished();
        Poll::Ready(has_more.then(|| Ok(self.range.held_chunk(HELD_CHUNK_BYTES))))
    }
}
