//! `KV.RangeStream`: a range in chunks. Each chunk is read from the view that is current when the
//! stream has capacity for it.
//!
//! Invariant: at most [`CHUNKS_MAX`] chunks are buffered for the caller; a chunk is read only when
//! it can be queued immediately.

use mvcc::{Counts, RangeStream};
use node::ReadKind;
use proto::access::Op;
use proto::error::Error as EtcdError;
use proto::etcdserverpb as pb;
use proto::raw;
use tokio::sync::mpsc;
use types::KeyRange;

use crate::server::authorize::Principal;
use crate::server::read::read_error;
use crate::server::{Server, stream_login};
use service::{Error, Replies, check, stream};

/// The most chunks buffered for the caller. One chunk can be a few times `--max-request-bytes`.
const CHUNKS_MAX: usize = 2;

type Slots = mpsc::Sender<Result<raw::RangeStreamResponse, Error>>;

pub(crate) async fn open(
    server: &Server,
    principal: &Principal,
    request: pb::RangeRequest,
) -> Result<Replies<raw::RangeStreamResponse>, Error> {
    check::range_stream(&request)?;
    let mut principal = match request.serializable {
        true => principal.clone(),
        false => server.linearize(principal).await?,
    };
    let view = server.node.view();
    let op = Op::from(&request);
    view.auth
        .check_op(&principal.identity, op, |lease| view.leases.keys(lease))
        .map_err(EtcdError::from)?;
    principal.caller = principal.caller.for_stream().into();
    stream_login::record(&view, &principal.caller, &principal.identity);
    drop(view);
    let keys = KeyRange::parse(request.key.clone(), request.range_end.clone());
    let chunks = RangeStream::new(request, server.settings.request_bytes_max);
    let (slots, replies) = stream::replies_of(CHUNKS_MAX);
    let producer = ChunkProducer { server: server.clone(), principal, keys, chunks };
    tokio::spawn(producer.run(slots));
    Ok(replies)
}

/// The state of the task that produces a stream's chunks.
struct ChunkProducer {
    server: Server,
    principal: Principal,
    keys: KeyRange,
    chunks: RangeStream,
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
                Ok(None) => break,
                Ok(Some(chunk)) => slot.send(Ok(self.reply(chunk))),
            }
        }
    }

    /// Reads the next chunk, if the caller still has permission.
    async fn next(mut self) -> Result<(Self, Result<Option<raw::RangeResponse>, Error>), Error> {
        let server = self.server.clone();
        let reading = move || {
            let view = self.server.node.view();
            let permitted = self.server.identity_in(&view, &self.principal).and_then(|identity| {
                Ok(view.auth.access(&identity).read(&self.keys).map_err(EtcdError::from)?)
            });
            let chunk = match permitted {
                Ok(()) => {
                    let chunks = &mut self.chunks;
                    let chunk = self.server.timed(ReadKind::Range, || {
                        let chunk = chunks.next(&view.read)?;
                        let ranges = u64::from(chunk.is_some());
                        Ok((chunk, Counts { ranges, ..Counts::default() }))
                    });
                    chunk.map_err(|error| read_error(&self.server.node, error))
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
