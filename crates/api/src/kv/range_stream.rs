//! `KV.RangeStream`: a range in chunks. Each chunk is read from the view that is current when the
//! stream has capacity for it.
//!
//! Invariants: at most [`CHUNKS_MAX`] chunks are buffered for the caller; a chunk is read only when
//! it can be queued immediately; all are small until the stream has places in the budget.

use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use ::auth::Identity;
use mvcc::{Counts, RangeStream};
use node::ReadKind;
use proto::access::Op;
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use proto::raw;
use tokio::sync::mpsc;
use types::KeyRange;

use crate::authorize::Principal;
use crate::read::read_error;
use crate::response_budget::SMALL_BYTES_MAX;
use crate::{Server, stream_login};
use service::stream::ReplySource;
use service::{Caller, Error, Replies, Share, check, stream};

/// The most chunks buffered for the caller. One chunk can be twice `--max-request-bytes`.
const CHUNKS_MAX: usize = 1;

type Slots = mpsc::Sender<Result<raw::RangeStreamResponse, Error>>;

pub(crate) async fn open(
    server: &Server,
    principal: &Principal<'_>,
    request: pb::RangeRequest,
) -> Result<Replies<raw::RangeStreamResponse>, Error> {
    check::range_stream(&request)?;
    let Principal { caller, identity, has_auth_or_alarm } = match request.serializable {
        true => principal.clone(),
        false => server.linearize(principal).await?,
    };
    let view = server.node.view();
    let op = Op::from(&request);
    view.auth
        .check_op(&identity, op, |id, from| view.leases.seek_key(id, from))
        .map_err(EtcdError::from)?;
    let caller = caller.for_stream();
    stream_login::record(&view, &caller, &identity);
    drop(view);
    let keys = KeyRange::parse(request.key.clone(), request.range_end.clone());
    let chunks = RangeStream::new(request, server.settings.request_bytes_max);
    let (slots, replies) = stream::replies_of(CHUNKS_MAX);
    let places = Arc::default();
    let queue = Queue { replies, _places: Arc::clone(&places) };
    let producer = ChunkProducer {
        server: server.clone(),
        caller,
        identity,
        has_auth_or_alarm,
        keys,
        chunks,
        places,
    };
    server.spawn_producer(slots.clone(), Box::pin(producer.run(slots)));
    Ok(Replies::new(queue))
}

/// The caller's end, which keeps the places after the last chunk has been read.
struct Queue {
    replies: Replies<raw::RangeStreamResponse>,
    _places: Arc<OnceLock<Share>>,
}

impl ReplySource<raw::RangeStreamResponse> for Queue {
    fn poll_next(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<raw::RangeStreamResponse, Error>>> {
        self.replies.poll_next(context)
    }
}

/// The result of reading a chunk.
enum Step {
    Chunk(raw::RangeResponse),
    /// The chunk is not small, and the stream has no places yet.
    NeedsPlaces,
    End,
}

/// The state of the task that produces a stream's chunks.
struct ChunkProducer {
    server: Server,
    /// With the next two fields, the [`Principal`] of the call, which the task outlives.
    caller: Caller,
    identity: Identity,
    has_auth_or_alarm: bool,
    keys: KeyRange,
    chunks: RangeStream,
    places: Arc<OnceLock<Share>>,
}

impl ChunkProducer {
    async fn run(mut self, slots: Slots) {
        // The reservation fails once the caller has dropped the stream.
        while let Ok(slot) = slots.reserve().await {
            let chunk;
            (self, chunk) = match self.next().await {
                Ok(next) => next,
                Err(error) => return slot.send(Err(error)),
            };
            match chunk {
                Err(error) => return slot.send(Err(error)),
                Ok(Step::End) => break,
                Ok(Step::Chunk(chunk)) => slot.send(Ok(self.reply(chunk))),
                Ok(Step::NeedsPlaces) => {
                    // The transport holds a chunk too.
                    let bytes = self.chunks.chunk_bytes_max().saturating_mul(CHUNKS_MAX + 1);
                    let connection = self.caller.connection;
                    tokio::select! {
                        biased;
                        () = slots.closed() => break,
                        places = self.server.responses.places(connection, bytes) => {
                            self.places.get_or_init(|| places);
                        }
                    }
                }
            }
        }
    }

    fn principal(&self) -> Principal<'_> {
        Principal {
            caller: &self.caller,
            identity: self.identity.clone(),
            has_auth_or_alarm: self.has_auth_or_alarm,
        }
    }

    /// Reads the next chunk, if the caller still has permission.
    async fn next(mut self) -> Result<(Self, Result<Step, Error>), Error> {
        let server = self.server.clone();
        let reading = move || {
            let view = self.server.node.view();
            let permitted =
                self.server.identity_in(&view, &self.principal()).and_then(|identity| {
                    Ok(view.auth.access(&identity).read(&self.keys).map_err(EtcdError::from)?)
                });
            let chunk = match permitted {
                Ok(()) => {
                    let chunks = &mut self.chunks;
                    let has_places = self.places.get().is_some();
                    let limited = (!has_places).then(|| view.read.with_read_limit(SMALL_BYTES_MAX));
                    let chunk = self.server.timed(ReadKind::Range, || {
                        let chunk = chunks.next(limited.as_ref().unwrap_or(&view.read))?;
                        let ranges = u64::from(chunk.is_some());
                        Ok((chunk, Counts { ranges, ..Counts::default() }))
                    });
                    match chunk {
                        Ok(chunk) => Ok(chunk.map_or(Step::End, Step::Chunk)),
                        Err(mvcc::Error::TooMuch) => Ok(Step::NeedsPlaces),
                        Err(error) => Err(read_error(&self.server.node, error)),
                    }
                }
                Err(refusal) => Err(refusal),
            };
            (self, chunk)
        };
        server.spawn_large_read(reading).await
    }

    /// Only the last chunk has a header. It carries the revision of all chunks.
    fn reply(&self, mut chunk: raw::RangeResponse) -> raw::RangeStreamResponse {
        if let Some(header) = &mut chunk.header {
            *header = pb::ResponseHeader { revision: header.revision, ..self.server.bare_header() };
        }
        raw::RangeStreamResponse { range_response: Some(chunk) }
    }
}
