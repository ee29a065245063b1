//! Both directions of a streaming call, for the duration of one poll.
//!
//! Invariants: a poll handles a bounded amount of messages, and the call is polled again if that
//! bound was reached; there is no room for a response while another is being compressed, so none
//! overtakes it.

use std::task::{Context, Poll, ready};

use activity::StreamMeter;
use bytes::Bytes;
use http2::{Closed, Connection, Stream};
use prost::{Message, Name};
use proto::error::Status;
use service::Share;
use service::dispatch::Encode;
use service::stream::Boxed;
use service::unsent::{SHARED_BYTES_MIN, deduplicate};

use crate::scope::Scope;
use crate::wire::codec::{self, PREFIX_BYTES};
use crate::wire::framing::Framing;
use crate::wire::inbox::Inbox;
use crate::wire::metadata::{Library, Metadata};
use crate::wire::{gzip, spliced};

/// The cost after which a poll handles no further message in the same direction.
const POLL_COST_MAX: usize = 128 << 10;
/// What a message costs in addition to its bytes.
const MESSAGE_COST: usize = 64;
/// Covers the fields before a watch response's events, which differ between watchers.
const WATCH_HEAD_BYTES: usize = 128;

/// The messages of one direction in one poll.
#[derive(Clone, Copy, Default)]
struct Tally {
    messages: usize,
    bytes: usize,
}

impl Tally {
    const fn add(&mut self, bytes: usize) {
        self.messages += 1;
        self.bytes += bytes;
    }

    const fn is_full(self) -> bool {
        self.bytes + MESSAGE_COST * self.messages >= POLL_COST_MAX
    }
}

/// The response message that is being compressed, if any. It outlasts a poll.
pub(crate) type Compression = Option<Boxed<'static, Result<Bytes, Status>>>;

/// Reads the requests of a stream and writes its responses.
pub(crate) struct Channel<'a> {
    connection: &'a mut Connection<Metadata>,
    stream: Stream,
    inbox: &'a mut Inbox,
    framing: &'a mut Framing,
    compression: &'a mut Compression,
    scope: &'a Scope,
    meter: StreamMeter<'a>,
    received: Tally,
    sent: Tally,
}

impl<'a> Channel<'a> {
    pub(crate) fn new(
        connection: &'a mut Connection<Metadata>,
        stream: Stream,
        inbox: &'a mut Inbox,
        framing: &'a mut Framing,
        compression: &'a mut Compression,
        scope: &'a Scope,
    ) -> Self {
        let meter = StreamMeter::new(&scope.source);
        let received = Tally::default();
        let sent = Tally::default();
        Self { connection, stream, inbox, framing, compression, scope, meter, received, sent }
    }

    /// The next request; `None` once the client has half-closed the stream. An error is final, and
    /// is counted with the label `api`.
    pub(super) fn next_request<Q: Message + Name + Default + 'static>(
        &mut self,
        api: &'static str,
    ) -> Poll<Option<Result<Q, Status>>> {
        if self.received.is_full() {
            return Poll::Pending;
        }

        let Some(message) = ready!(self.inbox.next()) else { return Poll::Ready(None) };
        let bytes = message.as_ref().map_or(0, Bytes::len);
        let request = message.and_then(codec::decode::<Q>);

        match &request {
            Ok(request) => {
                self.received.add(bytes);
                self.meter.received(request, bytes);
            }
            Err(_) => self.scope.shared.traffic.receive_failed(api),
        }
        Poll::Ready(Some(request))
    }

    /// Whether to produce another response. If not, the call is polled again when it may.
    pub(super) fn has_room(&self) -> bool {
        !self.is_at_bound() && !self.is_compressing() && self.connection.is_writable(self.stream)
    }

    /// Whether this poll may send no more. A borrowed one may have left a response to the runtime,
    /// which no status may overtake.
    fn is_at_bound(&self) -> bool {
        self.sent.is_full() || lend::has_left()
    }

    /// Encodes a response into the connection's buffer.
    pub(super) fn send(&mut self, response: &impl Encode) -> Result<(), Status> {
        let len = response.size();
        if let Some(share) = self.reserve_compression(len) {
            let mut message = Vec::with_capacity(len);
            response.append_to(&mut message);
            self.compress(message.into(), share);
            self.meter.sent(response.as_any(), len);
            return Ok(());
        }

        let prefix = codec::prefix(len)?;
        let encode = |buffer: &mut Vec<u8>| {
            buffer.extend_from_slice(&prefix);
            response.append_to(buffer);
        };

        self.framing.begin_message(self.connection, self.stream);
        if len >= SHARED_BYTES_MIN
            && let Some(pieces) = spliced::encode(response.as_any())
        {
            self.connection.send_start(self.stream, &prefix);
            for piece in pieces {
                self.connection.send_shared(self.stream, piece);
            }
        } else if len >= SHARED_BYTES_MIN && response.as_any().is::<proto::raw::WatchResponse>() {
            let mut buffer = Vec::with_capacity(PREFIX_BYTES + len);
            encode(&mut buffer);
            // Watchers of one revision get the same events after different heads, and only the
            // events can be shared. The cut is counted from the end, since the heads differ in
            // length.
            let cut = WATCH_HEAD_BYTES + buffer.len() % WATCH_HEAD_BYTES;
            self.connection.send_start(self.stream, &buffer[..cut]);
            self.connection.send_shared(self.stream, deduplicate(Bytes::from(buffer).slice(cut..)));
        } else {
            self.connection.send_with(self.stream, PREFIX_BYTES + len, encode);
        }

        self.sent.add(len);
        self.meter.sent(response.as_any(), len);
        Ok(())
    }

    /// Sends a response that is encoded, with its prefix.
    pub(super) fn send_encoded(&mut self, framed: Bytes) {
        let len = framed.len() - PREFIX_BYTES;
        if let Some(share) = self.reserve_compression(len) {
            return self.compress(framed.slice(PREFIX_BYTES..), share);
        }

        self.framing.begin_message(self.connection, self.stream);
        self.connection.send_shared(self.stream, framed);
        self.sent.add(len);
    }

    /// The memory for [`Self::compress`]; `None` if a response of `len` bytes is not compressed.
    pub(super) fn reserve_compression(&self, len: usize) -> Option<Share> {
        if self.framing.is_gzip { gzip::reserve(self.scope, len) } else { None }
    }

    /// Begins to compress a response, which [`Self::poll_compression`] then sends.
    pub(super) fn compress(&mut self, message: Bytes, share: Share) {
        assert!(!self.is_compressing(), "a large response must wait for room");
        self.sent.add(message.len());
        *self.compression = Some(Box::pin(gzip::compress(message, share)));
    }

    pub(super) fn is_compressing(&self) -> bool {
        self.compression.is_some()
    }

    /// Ready once no response is being compressed.
    pub(super) fn poll_compression(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Result<(), Status>> {
        if let Some(compression) = self.compression.as_mut() {
            let framed = ready!(compression.as_mut().poll(context))?;
            *self.compression = None;
            self.framing.begin_message(self.connection, self.stream);
            self.connection.send_shared(self.stream, framed);
        }
        Poll::Ready(Ok(()))
    }

    /// Keeps `share` until the responses so far have left the stream's queue.
    pub(super) fn keep_until_sent(&mut self, share: &Share) {
        if let Some(compression) = self.compression.take() {
            let share = share.clone();
            *self.compression = Some(Box::pin(async move { Ok(share.attach(compression.await?)) }));
        } else if self.connection.queued(self.stream) > 0 {
            self.connection.send_shared(self.stream, share.attach(Bytes::new()));
        }
    }

    /// Begins a response of `len` bytes, which follow through [`Self::send_piece`].
    pub(super) fn send_prefix(&mut self, len: usize) -> Result<(), Status> {
        let prefix = codec::prefix(len)?;
        self.framing.begin_message(self.connection, self.stream);
        self.connection.send_start(self.stream, &prefix);
        self.sent.add(0);
        Ok(())
    }

    pub(super) fn send_piece(&mut self, piece: Bytes) {
        self.sent.bytes += piece.len();
        self.connection.send_shared(self.stream, piece);
    }

    /// Makes the client see `Unavailable`, although a failed member has sent only part of a
    /// message.
    ///
    /// grpc-go then reports any status as `Internal`, and would not repeat a read at another
    /// member. So its connection is closed. Other libraries report the status, which also passes a
    /// proxy.
    pub(super) fn abandon_message(&mut self) {
        if self.framing.library == Library::GrpcGo {
            self.connection.close(Closed::ServerFailed);
        }
    }

    /// Ends the poll. Returns the numbers of messages received and sent.
    pub(crate) fn finish(self, context: &Context<'_>) -> (u64, u64) {
        // No event follows a poll that stopped at its own bound, so the call must wake itself. A
        // stream that is not writable is woken by the connection.
        if self.received.is_full()
            || (self.is_at_bound() && self.connection.is_writable(self.stream))
        {
            context.waker().wake_by_ref();
        }

        let traffic = &self.scope.shared.traffic;
        traffic.received.add(self.received.bytes as u64);
        traffic.sent.add(self.sent.bytes as u64);
        (self.received.messages as u64, self.sent.messages as u64)
    }
}
