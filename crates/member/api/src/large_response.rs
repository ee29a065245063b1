//! Large responses: measures them, and sends them chunk by chunk as the client reads.
//!
//! A response whose client pauses returns its share of the cache. It follows the newest view until
//! its revision is compacted, and then pins the last view that has it.
//!
//! Invariants: a response fails for a compaction only after [`PINNED_IDLE_MAX`] without progress,
//! or after a shorter pause if the database needs the pinned pages; a chunk does not wait for reads
//! that have not begun; no turn is held while waiting for the client.

use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use flow::Permit;
use mvcc::{Draft, LargeResponse, ReadView};
use proto::error::Error as EtcdError;
use service::stream::ReplySource;
use service::{Caller, Chunked, ConnectionId, Error, Replies, Reply, Share};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::Server;
use crate::read::{read_error, run_holding};
use crate::response_budget::{MEDIUM_BYTES_MAX, PLACE_BYTES};

/// Up to three chunks are on their way to the socket. They lie in four pieces, which leave a
/// quarter of the response's place to its rows.
const CHUNK_BYTES: usize = mvcc::PIECE_BYTES;
const _: () = assert!(4 * CHUNK_BYTES <= PLACE_BYTES / 4 * 3);
/// How often a response moves to the newest view. Together, the responses may pin the write buffers
/// of this long a time.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);
/// The pause after which a response returns its cache.
const CACHED_IDLE_MAX: Duration = Duration::from_secs(2);
/// How long a response without progress may pin a view, which keeps the database from reusing
/// pages.
const PINNED_IDLE_MAX: Duration = Duration::from_secs(60);

/// A response that is not sent yet, with its share of the budget. Its header is complete.
pub(crate) enum Outcome<T> {
    Whole(T, Share),
    Large(Box<LargeResponse>, Share, Origin),
}

/// Whether the request of a response has changed the store.
#[derive(Clone, Copy)]
pub(crate) enum Origin {
    Read,
    Write,
}

impl Origin {
    /// The error of a response that has pinned a view for too long. That of a write must not say
    /// that the write failed.
    fn abandoned(self) -> Error {
        match self {
            Self::Read => EtcdError::Compacted.into(),
            Self::Write => EtcdError::Timeout.into(),
        }
    }
}

impl Server {
    /// Reads a draft's results once, on a blocking thread. Without a place, fails with `OverBudget`
    /// unless the response turns out to be small or medium. The draft's header must be complete.
    pub(crate) fn measure<T>(
        &self,
        connection: Option<ConnectionId>,
        draft: Draft,
        place: Option<Share>,
        origin: Origin,
    ) -> mvcc::Result<Outcome<T>> {
        let bytes_max = if place.is_some() { usize::MAX } else { MEDIUM_BYTES_MAX };
        let response = LargeResponse::new(draft, &self.responses.memory, bytes_max)?;

        let bytes = response.encoded_len();
        let medium_share =
            if bytes <= MEDIUM_BYTES_MAX { self.responses.whole(connection, bytes) } else { None };
        let share = medium_share.or(place).ok_or(mvcc::Error::OverBudget)?;
        Ok(Outcome::Large(Box::new(response), share, origin))
    }

    /// Completes the response to a write, of which apply has deferred the key-values.
    pub(crate) async fn complete<T: Send + 'static>(
        &self,
        caller: &Caller,
        mut draft: Box<Draft>,
    ) -> Result<Reply<T>, Error> {
        self.fill_header(draft.header(), &self.node.view());
        let connection = caller.connection;

        let mut place = self.responses.try_place(connection);
        loop {
            let turn =
                self.turn_following(self.turn(Some(caller)), |view| draft.follow(view)).await;
            let server = self.clone();
            let copy = Draft::clone(&draft);
            let measure = move || server.measure(connection, copy, place, Origin::Write);
            match run_holding(&self.node, turn, measure).await? {
                Err(mvcc::Error::OverBudget) => {}
                Err(error) => return Err(read_error(&self.node, error)),
                Ok(outcome) => return Ok(self.reply(caller, outcome)),
            }

            // The response needs a place. Its turn is already returned, so this wait blocks no
            // read.
            let waiting = self.responses.places(connection, PLACE_BYTES);
            let waited = wait(self, waiting, |_| draft.follow(&self.node.view().read)).await;
            place = Some(waited.ok_or_else(|| Origin::Write.abandoned())?);
        }
    }

    /// Starts sending a response.
    pub(crate) fn reply<T>(&self, caller: &Caller, outcome: Outcome<T>) -> Reply<T> {
        match outcome {
            Outcome::Whole(response, share) => Reply::Whole(response, share),
            Outcome::Large(mut response, share, origin) => {
                if caller.needs_two_passes {
                    response.repeat();
                }
                Reply::Chunked(self.start(response, share, origin))
            }
        }
    }

    /// Spawns the task that produces the chunks of a response.
    fn start(&self, response: Box<LargeResponse>, share: Share, origin: Origin) -> Chunked {
        let count = response.count;
        let succeeded = response.succeeded;
        let bytes = response.encoded_len();

        let (slots, receiver) = mpsc::channel(1);
        let chunks = Replies::new(PieceQueue { receiver, current: Vec::new().into_iter() });

        let server = self.clone();
        self.spawn_producer(
            slots.clone(),
            Box::pin(async move {
                if let Err(error) = server.send(response, &slots, origin).await {
                    // The view is already released, so it is harmless if the caller never reads
                    // this.
                    let _ = slots.send(Err(error)).await;
                }
            }),
        );
        Chunked { count, succeeded, bytes, chunks, share }
    }

    /// Produces a chunk whenever the queue has room, until the caller drops it.
    async fn send(
        &self,
        mut response: Box<LargeResponse>,
        slots: &mpsc::Sender<Result<Vec<Bytes>, Error>>,
        origin: Origin,
    ) -> Result<(), Error> {
        let mut followed = self.node.now();
        while !response.is_finished() {
            let paused = |idle| {
                if idle == CACHED_IDLE_MAX {
                    response.release();
                }
                response.follow(&self.node.view().read)
            };
            let slot =
                wait(self, slots.reserve(), paused).await.ok_or_else(|| origin.abandoned())?;
            let Ok(slot) = slot else { break };

            if self.node.now().since(followed) >= FOLLOW_INTERVAL {
                followed = self.node.now();
                response.follow(&self.node.view().read);
            }

            // Only a chunk that is not in memory needs a blocking thread.
            let cached = response.next_cached_chunk(CHUNK_BYTES);
            let mut chunk = cached.map_err(|error| read_error(&self.node, error))?;
            if chunk.is_empty() {
                (response, chunk) = self.next_chunk(response).await?;
            }
            slot.send(Ok(chunk));

            // While the client keeps up, nothing else would make this task leave its thread. Kept
            // key-values take little time, and yielding would add a twentieth to their list's cost.
            if response.has_read_file() {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Reads a chunk on a blocking thread.
    async fn next_chunk(
        &self,
        mut response: Box<LargeResponse>,
    ) -> Result<(Box<LargeResponse>, Vec<Bytes>), Error> {
        let turn = self.chunk_reads.acquire(None, 1);
        let turn = self.turn_following(turn, |view| response.follow(view)).await;
        let take = move || response.next_chunk(CHUNK_BYTES).map(|chunk| (response, chunk));
        let taken = run_holding(&self.node, turn, take).await?;
        taken.map_err(|error| read_error(&self.node, error))
    }

    /// Waits for a turn, and meanwhile passes the newest view to `follow`. Otherwise every response
    /// in the queue would pin other write buffers.
    async fn turn_following(
        &self,
        turn: impl Future<Output = Permit>,
        mut follow: impl FnMut(&ReadView) -> bool,
    ) -> Permit {
        let mut turn = pin!(turn);
        loop {
            if let Ok(turn) = timeout(FOLLOW_INTERVAL, &mut turn).await {
                return turn;
            }
            follow(&self.node.view().read);
        }
    }
}

/// The caller's end of a response. The pieces of a chunk cross the queue together.
struct PieceQueue {
    receiver: mpsc::Receiver<Result<Vec<Bytes>, Error>>,
    current: std::vec::IntoIter<Bytes>,
}

impl ReplySource<Bytes> for PieceQueue {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, Error>>> {
        loop {
            if let Some(piece) = self.current.next() {
                return Poll::Ready(Some(Ok(piece)));
            }
            let Some(chunk) = ready!(self.receiver.poll_recv(context)) else {
                return Poll::Ready(None);
            };
            self.current = chunk?.into_iter();
        }
    }
}

/// Waits for `event`, and meanwhile calls `follow` with each multiple of [`FOLLOW_INTERVAL`] that
/// has passed. Returns `None` if `follow` returns false and the old view must go.
async fn wait<T>(
    server: &Server,
    event: impl Future<Output = T>,
    mut follow: impl FnMut(Duration) -> bool,
) -> Option<T> {
    let mut event = pin!(event);
    let mut idle = Duration::ZERO;
    loop {
        if let Ok(value) = timeout(FOLLOW_INTERVAL, &mut event).await {
            return Some(value);
        }

        idle += FOLLOW_INTERVAL;
        let is_pinning = !follow(idle);
        if is_pinning && (idle >= PINNED_IDLE_MAX || server.node.maintenance().needs_held_pages()) {
            tracing::warn!(?idle, "aborted an unread response that held compacted database pages");
            return None;
        }
    }
}
