//! Reads request messages from an HTTP body or a WebSocket, under the size limits of gRPC and the
//! budget for requests.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use flow::{Allotment, CALL_BYTES};
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use prost::{Message, Name};
use prost_reflect::MessageDescriptor;
use proto::error::{Code, Error as EtcdError};
use proto::etcdserverpb::TxnRequest;
use service::dispatch::AnyRequest;
use service::{Error, Method};

use crate::json::{self, Splitter};
use crate::metrics::CallMetrics;

/// How much longer than the protobuf limit a message's JSON may be. Base64 alone takes 4/3.
const JSON_EXPANSION_MAX: usize = 2;
/// How much of an HTTP body is read and discarded after its request or an error. A client that is
/// still writing when the connection closes may never see the response.
const DISCARDED_BYTES_MAX: usize = 64 << 20;

/// The bytes that a client sends.
pub(crate) type Chunks = BoxStream<'static, Result<Bytes, Error>>;

/// Where the chunks come from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Transport {
    Http,
    /// The chunks end only when the client disconnects.
    WebSocket,
}

/// The request messages of one call.
pub(crate) struct Input {
    chunks: stream::Fuse<Chunks>,
    transport: Transport,
    /// The part of the last chunk that has not been scanned.
    unread: Bytes,
    splitter: Splitter,
    message: MessageDescriptor,
    message_bytes_max: usize,
    allotment: Allotment,
    /// The most text of a single request, for which memory is reserved. `None` for a stream, which
    /// may not be polled and so must not keep a reservation.
    expected_bytes: Option<usize>,
    body_bytes: Option<usize>,
}

/// The limit on the JSON text of one message.
pub(crate) const fn json_bytes_max(message_bytes_max: usize) -> usize {
    message_bytes_max.saturating_mul(JSON_EXPANSION_MAX)
}

impl Input {
    pub(crate) fn new(
        chunks: Chunks,
        transport: Transport,
        message: MessageDescriptor,
        message_bytes_max: usize,
    ) -> Self {
        let splitter = Splitter::new(json_bytes_max(message_bytes_max));
        let chunks = chunks.fuse();
        let unread = Bytes::new();
        Self {
            chunks,
            transport,
            unread,
            splitter,
            message,
            message_bytes_max,
            allotment: Allotment::default(),
            expected_bytes: None,
            body_bytes: None,
        }
    }

    /// Accounts for the memory of the requests, in a body of this length.
    pub(crate) fn charged_to(self, allotment: Allotment, body_bytes: Option<usize>) -> Self {
        Self { allotment, body_bytes, ..self }
    }

    /// The request of a method that takes one. As in Go, an empty body is an empty message and
    /// whatever follows the first JSON value is ignored. The allotment covers the call.
    pub(crate) async fn single(
        mut self,
        method: Method,
        txn_ops_max: usize,
    ) -> Result<(AnyRequest, Allotment), Error> {
        let bytes_max = json_bytes_max(self.message_bytes_max);
        self.expected_bytes = Some(self.body_bytes.unwrap_or(bytes_max).min(bytes_max));
        let encoded = self.next_encoded().await;

        // Free the buffers before the rest of the body is awaited.
        self.splitter = Splitter::new(0);
        self.unread = Bytes::new();
        if encoded.is_err() {
            self.allotment.release();
        }
        if self.transport == Transport::Http {
            let is_charged = encoded.is_ok();
            self.discard_rest(is_charged).await?;
        }

        let encoded = encoded?.unwrap_or_default();
        if method == Method::Txn {
            service::check::encoded_txn(&encoded, txn_ops_max)?;
        }
        let request = AnyRequest::decode(method, encoded.into()).map_err(undecodable)?;
        self.check_size(request.message().size())?;
        Ok((request, self.allotment))
    }

    /// The requests of a client stream. An error is the last item.
    pub(crate) fn into_stream<M: Message + Name + Default + 'static>(
        self,
        metrics: Arc<dyn CallMetrics>,
    ) -> impl Stream<Item = Result<M, Error>> + Send {
        let requests = stream::try_unfold(self, |mut input| async move {
            let Some(encoded) = input.next_encoded().await? else { return Ok(None) };
            Ok(Some((input.decode(encoded)?, input)))
        });
        requests.inspect(move |request: &Result<M, Error>| {
            if let Ok(request) = request {
                metrics.received(request, request.encode_to_vec().into());
            }
        })
    }

    /// The next message in the protobuf wire format.
    async fn next_encoded(&mut self) -> Result<Option<Vec<u8>>, Error> {
        // One chunk can hold thousands of messages.
        tokio::task::coop::consume_budget().await;
        let value = loop {
            match self.splitter.next(&mut self.unread) {
                Ok(None) => {}
                value => break value,
            }
            match poll_fn(|context| self.poll_chunk(context)).await {
                Some(chunk) => self.unread = chunk?,
                None => break self.splitter.finish(),
            }
        };

        if let (Ok(Some(value)), Some(_)) = (&value, self.expected_bytes) {
            let bytes = value.as_bytes().len();
            poll_fn(|context| self.allotment.poll_text((bytes, bytes), context)).await?;
            self.allotment.settle_text(bytes)?;
        }

        let transcode = |value| json::to_protobuf(&self.message, &value);
        let encoded = value.and_then(|value| value.map(transcode).transpose());
        encoded.map_err(|error| self.status(&error))
    }

    /// Polls for the next chunk, once the budget has memory for it.
    fn poll_chunk(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes, Error>>> {
        let buffered = self.splitter.buffered();
        match self.expected_bytes {
            Some(expected) => ready!(self.allotment.poll_text((buffered, expected), context))?,
            None => self.allotment.hold(CALL_BYTES + buffered)?,
        }
        let chunk = self.chunks.poll_next_unpin(context);
        if chunk.is_pending() && buffered > 0 {
            self.allotment.watch_upload(context)?;
        }
        chunk
    }

    fn decode<M: Message + Name + Default>(&self, encoded: Vec<u8>) -> Result<M, Error> {
        let message: M = proto::decode(encoded).map_err(undecodable)?;
        self.check_size(message.encoded_len())?;
        Ok(message)
    }

    /// Checks the size of a decoded message. The transcoder's output is not canonical, so its
    /// length is not what gRPC would carry.
    fn check_size(&self, size: usize) -> Result<(), Error> {
        if size > self.message_bytes_max {
            return Err(Error::message_too_large(size, self.message_bytes_max));
        }
        Ok(())
    }

    /// Reads and drops the rest of the body, up to [`DISCARDED_BYTES_MAX`]. While the request
    /// `is_charged` to the allotment, an upload that stalls can be refused.
    async fn discard_rest(&mut self, is_charged: bool) -> Result<(), Error> {
        let mut discarded = 0;
        while discarded <= DISCARDED_BYTES_MAX {
            let next = poll_fn(|context| {
                let chunk = self.chunks.poll_next_unpin(context);
                if chunk.is_pending() && is_charged {
                    self.allotment.watch_upload(context)?;
                }
                chunk
            });
            let Some(chunk) = next.await else { break };
            discarded += chunk?.len();
        }
        Ok(())
    }

    fn status(&self, error: &json::Error) -> Error {
        match error {
            // The same error as over gRPC.
            json::Error::TooDeep if self.message.name() == TxnRequest::NAME => {
                EtcdError::TooManyOps.into()
            }
            json::Error::TooLong { .. } => Error::new(Code::ResourceExhausted, error.to_string()),
            _ => Error::new(Code::InvalidArgument, error.to_string()),
        }
    }
}

fn undecodable(error: proto::DecodeError) -> Error {
    Error::new(Code::InvalidArgument, error.to_string())
}
