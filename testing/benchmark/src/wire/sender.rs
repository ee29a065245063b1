//! The sending half of a connection: queues requests, and frames them within the server's limits.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use prost::Message;

use super::frame::{self, DEFAULT_WINDOW, PAYLOAD_BYTES_MAX, PREFIX_BYTES};
use super::headers::{Encoder, Method};

/// Identifies a call to the workload that started it.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    /// The HTTP/2 stream ID.
    pub stream: u32,
    pub method: Method,
    /// The workload's number for the client or stream that made the call.
    pub caller: usize,
}

#[derive(Debug)]
struct Stream {
    call: Call,
    has_sent_headers: bool,
    /// The send window, less the initial window size.
    credit: i64,
    /// Length-prefixed messages. As in grpc-go, two never share a frame.
    unsent: VecDeque<Bytes>,
}

/// The state of a stream after its turn to send.
enum AfterTurn {
    Finished,
    HasMore,
    /// A window or the limit on streams is exhausted.
    Blocked,
}

/// Produces the bytes that the client writes to one connection.
pub struct Sender {
    output: Vec<u8>,
    encoder: Encoder,
    streams: BTreeMap<u32, Stream>,
    /// The streams with unsent messages, in the order of their turns.
    queued: VecDeque<u32>,
    /// The streams that this side has reset. Their frames may still arrive.
    canceled: BTreeSet<u32>,
    next_stream: u32,
    /// The streams that count toward the server's limit.
    open_streams: u32,
    open_streams_max: u32,
    window: i64,
    initial_window: i64,
}

/// Omits the encoded requests, which may have a password or a token.
impl std::fmt::Debug for Sender {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Sender").field("queued", &self.queued).finish_non_exhaustive()
    }
}

impl Sender {
    /// A sender whose output starts with the connection preface.
    pub(super) fn new(authority: &str, is_tls: bool) -> Self {
        let mut output = frame::PREFACE.to_vec();
        frame::put(&mut output, frame::SETTINGS, 0, 0, &[]);
        Self {
            output,
            encoder: Encoder::new(authority, is_tls),
            streams: BTreeMap::new(),
            queued: VecDeque::new(),
            canceled: BTreeSet::new(),
            next_stream: 1,
            open_streams: 0,
            open_streams_max: u32::MAX,
            window: DEFAULT_WINDOW.into(),
            initial_window: DEFAULT_WINDOW.into(),
        }
    }

    /// Sends an authentication token with all later calls.
    pub fn set_token(&mut self, token: &str) {
        self.encoder.set_token(token);
    }

    /// Starts a call with its first request, which is the only one unless it is bidirectional.
    pub fn call(&mut self, method: Method, caller: usize, request: &impl Message) -> Call {
        let call = Call { stream: self.next_stream, method, caller };
        self.next_stream += 2;
        let stream = Stream { call, has_sent_headers: false, credit: 0, unsent: VecDeque::new() };
        self.streams.insert(call.stream, stream);
        self.send(call, request);
        call
    }

    /// Queues another request of a bidirectional call.
    pub fn send(&mut self, call: Call, request: &impl Message) {
        let Some(stream) = self.streams.get_mut(&call.stream) else { return };
        let length = request.encoded_len();
        let mut message = Vec::with_capacity(PREFIX_BYTES + length);
        message.push(0);
        message.extend_from_slice(&(length as u32).to_be_bytes());
        request.encode(&mut message).expect("a Vec grows");
        if stream.unsent.is_empty() {
            self.queued.push_back(call.stream);
        }
        stream.unsent.push_back(message.into());
    }

    /// The call on `stream`; `None` if it is closed.
    pub(super) fn find(&self, stream: u32) -> Option<Call> {
        self.streams.get(&stream).map(|stream| stream.call)
    }

    /// Abandons a call. Its handler sees nothing more of it.
    pub fn cancel(&mut self, call: Call) {
        if self.streams.get(&call.stream).is_some_and(|stream| stream.has_sent_headers) {
            let code = frame::CANCEL.to_be_bytes();
            frame::put(&mut self.output, frame::RST_STREAM, 0, call.stream, &code);
            self.canceled.insert(call.stream);
        }
        self.close(call.stream);
    }

    pub(super) fn is_canceled(&self, stream: u32) -> bool {
        self.canceled.contains(&stream)
    }

    /// Whether a part of the call's requests has not been framed.
    pub(super) fn is_sending(&self, call: Call) -> bool {
        self.streams.get(&call.stream).is_some_and(|stream| !stream.unsent.is_empty())
    }

    pub(super) fn close(&mut self, stream: u32) {
        if self.streams.remove(&stream).is_some_and(|stream| stream.has_sent_headers) {
            self.open_streams -= 1;
        }
    }

    /// Sends a frame on stream 0.
    pub(super) fn control(&mut self, kind: u8, flags: u8, payload: &[u8]) {
        frame::put(&mut self.output, kind, flags, 0, payload);
    }

    /// Sends a WINDOW_UPDATE, unless `increment` is 0.
    pub(super) fn window_update(&mut self, stream: u32, increment: u32) {
        if increment > 0 {
            frame::put(&mut self.output, frame::WINDOW_UPDATE, 0, stream, &increment.to_be_bytes());
        }
    }

    pub(super) fn on_window_update(&mut self, stream: u32, increment: u32) {
        if stream == 0 {
            self.window += i64::from(increment);
        } else if let Some(stream) = self.streams.get_mut(&stream) {
            stream.credit += i64::from(increment);
        }
    }

    pub(super) fn on_setting(&mut self, setting: u16, value: u32) {
        match setting {
            frame::HEADER_TABLE_SIZE => self.encoder.limit_table(value as usize),
            frame::MAX_CONCURRENT_STREAMS => self.open_streams_max = value,
            frame::INITIAL_WINDOW_SIZE => self.initial_window = value.into(),
            _ => {}
        }
    }

    /// Frames the queued requests, and returns the bytes to write. The caller removes what it wrote.
    ///
    /// As in grpc-go, streams take turns of one frame, so large requests all arrive side by side.
    pub(super) fn output(&mut self) -> &mut Vec<u8> {
        let mut turns = std::mem::take(&mut self.queued);
        let mut block = Vec::new();
        while let Some(id) = turns.pop_front() {
            match self.take_turn(id, &mut block) {
                AfterTurn::Finished => {}
                AfterTurn::HasMore => turns.push_back(id),
                AfterTurn::Blocked => self.queued.push_back(id),
            }
        }
        &mut self.output
    }

    /// Frames the headers of a new stream and one DATA frame, as far as the limits allow.
    fn take_turn(&mut self, id: u32, block: &mut Vec<u8>) -> AfterTurn {
        let Some(stream) = self.streams.get_mut(&id) else { return AfterTurn::Finished };
        if !stream.has_sent_headers {
            if self.open_streams >= self.open_streams_max {
                return AfterTurn::Blocked;
            }
            self.open_streams += 1;
            stream.has_sent_headers = true;
            block.clear();
            self.encoder.encode(stream.call.method, block);
            frame::put(&mut self.output, frame::HEADERS, frame::END_HEADERS, id, block);
        }
        let Some(message) = stream.unsent.front_mut() else { return AfterTurn::Finished };
        let window = self.window.min(self.initial_window + stream.credit);
        if window <= 0 {
            return AfterTurn::Blocked;
        }
        let length = message.len().min(PAYLOAD_BYTES_MAX).min(window as usize);
        let is_last = length == message.len();
        let closes = is_last && !stream.call.method.is_bidirectional();
        let flags = if closes { frame::END_STREAM } else { 0 };
        frame::put(&mut self.output, frame::DATA, flags, id, &message[..length]);
        self.window -= length as i64;
        stream.credit -= length as i64;
        if is_last {
            stream.unsent.pop_front();
        } else {
            bytes::Buf::advance(message, length);
        }
        if stream.unsent.is_empty() { AfterTurn::Finished } else { AfterTurn::HasMore }
    }
}
