//! `KV.RangeStream`: a range in chunks. Each chunk is read from the view that is current when the
//! stream has capacity for it.
//!
//! A short list is a single chunk, which takes the same threads and budgets as a
//! [`Range`](crate::read).
//!
//! Invariants: at most [`CHUNKS_MAX`] chunks are buffered for the caller; a chunk is read only when
//! it can be queued immediately; each holds a share of a budget until it is sent; the header is in
//! the last chunk that has keys, where Kubernetes expects it.

use std::task::{Context, Poll, ready};

use ::auth::Identity;
use mvcc::{Buffers, Counts, KEYS_INLINE_MAX, RangeStream, ReadView};
use node::ReadKind;
use prost::Message;
use proto::access::Op;
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use proto::raw;
use tokio::sync::mpsc;
use types::{KeyRange, Term};

use crate::authorize::Principal;
use crate::read::{read_error, run_holding};
use crate::response_budget::MEDIUM_BYTES_MAX;
use crate::{Server, stream_login};
use service::stream::ReplySource;
use service::{Caller, ConnectionId, Error, Replies, Share, check};

/// The most chunks buffered for the caller. With two, one is read while the other is sent.
const CHUNKS_MAX: usize = 2;

/// A chunk with its share of a budget, or the error that fails the stream.
type Item = Result<(raw::RangeStreamResponse, Share), Error>;

/// Whether the stream finishes with this item: an error, or the only chunk that has a header. That
/// header carries the revision of all chunks.
fn is_last(item: &Item) -> bool {
    let Ok((message, _)) = item else { return true };
    message.range_response.as_ref().is_some_and(|chunk| chunk.header.is_some())
}

pub(crate) async fn open(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::RangeRequest,
) -> Result<Replies<raw::RangeStreamResponse>, Error> {
    check::range_stream(&request)?;
    let Principal { caller, identity, has_auth_or_alarm } =
        if request.serializable { principal.clone() } else { server.linearize(principal).await? };
    let view = server.node.view();
    let op = Op::from(&request);
    view.auth
        .check_op(&identity, op, |id, from| view.leases.seek_key(id, from))
        .map_err(EtcdError::from)?;

    let keys = KeyRange::parse(request.key.clone(), request.range_end.clone());
    let keys_visited = view.read.keys_visited(&keys, Some(&request));
    let mut reader = ChunkReader {
        chunks: RangeStream::new(request, server.chunk_bytes_max),
        term: view.term,
        connection: caller.connection,
        is_single_key: keys_visited <= 1,
        places: None,
        buffers: Buffers::default(),
    };

    // A short list that is in memory needs neither a task nor a queue.
    let first = match keys_visited {
        ..=KEYS_INLINE_MAX => reader.read(server, &view.read, Thread::Shared),
        _ => None,
    };
    if first.as_ref().is_some_and(is_last) {
        return Ok(Replies::new(Queue { items: Items::Only(first), share: None }));
    }

    let (slots, receiver) = mpsc::channel(CHUNKS_MAX);
    if let Some(first) = first {
        slots.try_reserve().expect("a new queue has room").send(first);
    }
    let caller = caller.for_stream();
    stream_login::record(&view, &caller, &identity);
    let producer =
        ChunkProducer { server: server.clone(), caller, identity, has_auth_or_alarm, keys, reader };
    server.spawn_producer(slots.clone(), Box::pin(producer.run(slots)));
    Ok(Replies::new(Queue { items: Items::Produced(receiver), share: None }))
}

/// The caller's end of a stream.
struct Queue {
    items: Items,
    /// Covers the chunk that was returned last.
    share: Option<Share>,
}

enum Items {
    /// The whole list was read on the caller's task.
    Only(Option<Item>),
    Produced(mpsc::Receiver<Item>),
}

impl ReplySource<raw::RangeStreamResponse> for Queue {
    fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<raw::RangeStreamResponse, Error>>> {
        self.share = None;
        let item = match &mut self.items {
            Items::Only(item) => item.take(),
            Items::Produced(receiver) => ready!(receiver.poll_recv(context)),
        };
        Poll::Ready(item).map_ok(|(message, share)| {
            self.share = Some(share);
            message
        })
    }

    fn take_share(&mut self) -> Option<Share> {
        self.share.take()
    }
}

/// The thread on which a chunk is read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Thread {
    /// Other requests wait for it, so it reads little, and never waits for the disk.
    Shared,
    Blocking,
}

/// Reads a stream's chunks within the budgets for responses.
struct ChunkReader {
    chunks: RangeStream,
    /// The applied term when the stream began. Later views are read at the first chunk's revision.
    term: Term,
    connection: Option<ConnectionId>,
    is_single_key: bool,
    /// Without places, each chunk must pass as a small or medium response.
    places: Option<Share>,
    /// They are kept between chunks only while the places cover them.
    buffers: Buffers,
}

impl ChunkReader {
    /// Reads the next chunk. Returns `None`, and keeps the position, if the chunk needs places, or
    /// a blocking thread.
    fn read(&mut self, server: &Server, view: &ReadView, thread: Thread) -> Option<Item> {
        let is_unlimited =
            self.is_single_key || (self.places.is_some() && thread == Thread::Blocking);
        let view = if is_unlimited { view.clone() } else { view.with_read_limit(MEDIUM_BYTES_MAX) };
        let view = if thread == Thread::Shared { view.non_blocking() } else { view };

        let position = self.chunks.clone();
        let result = server.timed(ReadKind::Range, || {
            let message = self.chunks.next_message(&view, &mut self.buffers)?;
            let mut message = message.expect("no chunk is read after the last");
            let chunk = message.range_response.get_or_insert_default();
            if let Some(header) = chunk.header {
                chunk.header = server.header_at(header.revision, self.term);
            }
            let share = self.share_for(server, chunk).ok_or(mvcc::Error::OverBudget)?;
            Ok(((message, share), Counts { ranges: 1, ..Counts::default() }))
        });
        if self.places.is_none() {
            self.buffers = Buffers::default();
        }

        if let Err(mvcc::Error::OverBudget) = result {
            self.chunks = position;
            return None;
        }
        Some(result.map_err(|error| read_error(&server.node, error)))
    }

    /// A last chunk that is not large does without the places, so that an unread short list holds
    /// only its own size.
    fn share_for(&self, server: &Server, chunk: &raw::RangeResponse) -> Option<Share> {
        let own_share = || server.responses.whole(self.connection, chunk.encoded_len());
        let Some(places) = &self.places else {
            // Stalled large lists would otherwise use up the budget of medium responses.
            return if self.chunks.was_cut_early() { None } else { own_share() };
        };
        let is_short_end = chunk.header.is_some() && chunk.encoded_len() <= MEDIUM_BYTES_MAX;
        if is_short_end && let Some(share) = own_share() {
            return Some(share);
        }
        Some(places.clone())
    }
}

/// The state of the task that reads a stream's chunks.
struct ChunkProducer {
    server: Server,
    /// With the next two fields, the [`Principal`] of the call, which the task outlives.
    caller: Caller,
    identity: Identity,
    has_auth_or_alarm: bool,
    keys: KeyRange,
    reader: ChunkReader,
}

impl ChunkProducer {
    /// If no places are free, waits for them only after a chunk has turned out to need them.
    async fn run(mut self, slots: mpsc::Sender<Item>) {
        let server = self.server.clone();
        let connection = self.caller.connection;
        // The transport holds a chunk too, and a read may exceed its chunk by one value.
        let place_bytes = server.settings.request_bytes_max.saturating_mul(CHUNKS_MAX + 2);
        self.reader.places = server.responses.try_places(connection, place_bytes);

        // The reservation fails once the caller has dropped the stream.
        while let Ok(slot) = slots.reserve().await {
            // Waking a blocking thread would add a fifth to the cost of such a chunk.
            if self.reader.chunks.is_next_brief()
                && let Some(item) = self.read_if_permitted(Thread::Shared)
            {
                if is_last(&item) {
                    return slot.send(item);
                }
                slot.send(item);

                // While the client keeps up, nothing else would make this task leave its thread.
                tokio::task::yield_now().await;
                continue;
            }

            let turn = if self.reader.is_single_key {
                server.key_reads.acquire(connection, 1).await
            } else {
                server.turn(Some(&self.caller)).await
            };
            let read = move || (self.read_if_permitted(Thread::Blocking), self);
            let item;
            (item, self) = match run_holding(&server.node, turn, read).await {
                Ok(done) => done,
                Err(error) => return slot.send(Err(error)),
            };
            // The range may have gained keys since they were counted.
            self.reader.is_single_key = false;

            match item {
                Some(item) if is_last(&item) => return slot.send(item),
                Some(item) => slot.send(item),
                None => tokio::select! {
                    biased;
                    () = slots.closed() => return,
                    places = server.responses.places(connection, place_bytes) => {
                        self.reader.places = Some(places);
                    }
                },
            }
        }
    }

    /// Reads the next chunk, if the caller still has permission. `None` as for [`ChunkReader::read`].
    fn read_if_permitted(&mut self, thread: Thread) -> Option<Item> {
        let view = self.server.node.view();
        let principal = Principal {
            caller: &self.caller,
            identity: self.identity.clone(),
            has_auth_or_alarm: self.has_auth_or_alarm,
        };
        let permitted = self.server.identity_in(&view, &principal).and_then(|identity| {
            view.auth.access(&identity).read(&self.keys).map_err(|it| EtcdError::from(it).into())
        });
        if let Err(refusal) = permitted {
            self.server.log_token_refusal(&self.caller, service::Method::RangeStream, &refusal);
            return Some(Err(refusal));
        }

        self.reader.read(&self.server, &view.read, thread)
    }
}
