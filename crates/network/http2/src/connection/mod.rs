//! A connection's state and its lifecycle: start, timers, shutdown and errors.
//!
//! `receive` handles requests, `control` the other frames, and `send` the responses.

mod control;
mod receive;
mod send;

use std::collections::VecDeque;
use std::time::Instant;

use self::receive::PartialBlock;
use crate::config::{Config, SHUTDOWN_PING_TIMEOUT};
use crate::error::{Closed, ErrorCode};
use crate::frame::{
    INITIAL_WINDOW_SIZE, MAX_CONCURRENT_STREAMS, MAX_HEADER_LIST_SIZE, PING, Reader, SETTINGS,
    STREAM_ID_MAX,
};
use crate::hpack::{Decoder, Meaning};
use crate::output::Output;
use crate::pings::{HeldAck, KeepaliveTimer, Liveness, Strikes};
use crate::streams::{State, Stream, Streams};
use crate::window::{WINDOW_BYTES_DEFAULT, WINDOW_BYTES_MAX, Window};

const SHUTDOWN_PING: &[u8; 8] = b"shutdown";
const KEEPALIVE_PING: &[u8; 8] = &[0; 8];

/// What the client has done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Event<'a> {
    /// A valid request has started. [`Connection::head`] returns its headers until the next call of
    /// [`Connection::next_event`].
    Request {
        /// The new stream.
        stream: Stream,
        /// Whether the request has no body.
        end: bool,
    },
    /// A piece of a request's body. Trailers are reported as an empty last piece.
    Data {
        /// The stream, whose window the data occupies until [`Connection::release`].
        stream: Stream,
        /// Empty only in the last piece.
        data: &'a [u8],
        /// Whether this is the last piece.
        end: bool,
    },
    /// The client has reset the stream, or has caused a stream error.
    Reset {
        /// The stream, which is closed.
        stream: Stream,
        /// The code of the RST_STREAM frame that was received or sent.
        code: ErrorCode,
    },
    /// A queue that had reached [`Config::send_buffer_bytes`] has drained to half of that.
    Writable {
        /// The stream of the queue.
        stream: Stream,
    },
}

#[derive(Clone, Copy)]
enum Phase {
    Serving,
    /// The first GOAWAY is sent. Requests that were in flight are accepted until this deadline.
    Announced(Instant),
    /// The second GOAWAY is sent, with this last stream ID.
    Draining(u32),
    Closed(Closed),
}

/// What the client's SETTINGS frames have said.
struct ClientSettings {
    have_arrived: bool,
    initial_window: i64,
    /// Whether `initial_window` has grown since the streams were last examined.
    has_window_grown: bool,
    has_table_shrunk: bool,
}

/// The server side of one HTTP/2 connection. `M` is what the caller makes of each header.
pub struct Connection<M> {
    config: Config,
    phase: Phase,
    client: ClientSettings,
    streams: Streams,
    reader: Reader,
    decoder: Decoder<M>,
    partial_block: Option<PartialBlock>,
    /// The stream of the DATA frame that is being read; `None` if the frame is discarded.
    receiving: Option<Stream>,
    window: Window,
    output: Output,
    send_window: i64,
    /// The round robin: streams that have queued data and, when they were added, a send window.
    scheduled: VecDeque<Stream>,
    /// The bytes in the queues of all streams.
    queued: usize,
    /// The streams for which `Event::Writable` is pending.
    writable: VecDeque<Stream>,
    held_ack: Option<HeldAck>,
    /// When the last acknowledgement was held.
    last_held: Option<Instant>,
    strikes: Strikes,
    keepalive: Option<KeepaliveTimer>,
}

impl<M: Meaning> Connection<M> {
    /// A connection that expects the client's preface, and has its own settings in the output.
    #[must_use]
    pub fn new(mut config: Config, now: Instant) -> Self {
        for window in [&mut config.stream_window, &mut config.wide_stream_window] {
            *window = (*window).clamp(1, WINDOW_BYTES_MAX);
        }
        // The connection's window starts at the protocol's default, and can only be enlarged.
        config.connection_window =
            config.connection_window.clamp(WINDOW_BYTES_DEFAULT, WINDOW_BYTES_MAX);

        Self {
            phase: Phase::Serving,
            client: ClientSettings {
                have_arrived: false,
                initial_window: WINDOW_BYTES_DEFAULT.into(),
                has_window_grown: false,
                has_table_shrunk: false,
            },
            streams: Streams::default(),
            reader: Reader::new(),
            decoder: Decoder::default(),
            partial_block: None,
            receiving: None,
            window: Window::new(config.connection_window),
            output: server_preface(&config),
            send_window: WINDOW_BYTES_DEFAULT.into(),
            scheduled: VecDeque::new(),
            queued: 0,
            writable: VecDeque::new(),
            held_ack: None,
            last_held: None,
            strikes: Strikes::default(),
            keepalive: config.keepalive.map(|timing| KeepaliveTimer::new(timing, now)),
            config,
        }
    }

    /// The number of streams whose response is not yet completely in the output.
    #[must_use]
    pub const fn open_streams(&self) -> usize {
        self.streams.len()
    }

    /// Why the connection has closed, if it has. The driver then writes the remaining output and
    /// closes the socket. Streams end without an event, and further input is discarded.
    #[must_use]
    pub const fn closed(&self) -> Option<Closed> {
        match self.phase {
            Phase::Closed(reason) => Some(reason),
            Phase::Draining(_) if self.streams.len() == 0 => Some(Closed::Drained),
            _ => None,
        }
    }

    /// When to call [`on_timer`](Self::on_timer). That method, [`shut_down`](Self::shut_down) and
    /// input can make it earlier.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        if self.closed().is_some() {
            return None;
        }

        let keepalive = self.keepalive.as_ref().and_then(|timer| timer.deadline);
        let shutdown = if let Phase::Announced(end) = self.phase { Some(end) } else { None };
        let ack = self.held_ack.as_ref().map(|ack| ack.deadline);
        [keepalive, shutdown, ack].into_iter().flatten().min()
    }

    /// Does what is due at `now`. An early call is harmless.
    pub fn on_timer(&mut self, now: Instant) {
        if self.held_ack.as_ref().is_some_and(|ack| ack.deadline <= now) {
            self.release_ack();
        }
        if matches!(self.phase, Phase::Announced(deadline) if deadline <= now) {
            self.stop_accepting();
        }

        if self.closed().is_some() {
            return;
        }
        match self.keepalive.as_mut().map(|timer| timer.check(now)) {
            Some(Liveness::Ping) => self.output.frame(PING, 0, 0, KEEPALIVE_PING),
            Some(Liveness::TimedOut) => self.close(Closed::KeepaliveTimeout),
            Some(Liveness::Wait) | None => {}
        }
    }

    /// Starts a graceful shutdown (RFC 9113, section 6.8). A first GOAWAY forbids new requests. One
    /// round trip later a second names the last accepted stream, and the connection closes when its
    /// streams have.
    pub fn shut_down(&mut self, now: Instant) {
        if matches!(self.phase, Phase::Serving) {
            self.output.goaway(STREAM_ID_MAX, ErrorCode::NO_ERROR, "");
            self.output.frame(PING, 0, 0, SHUTDOWN_PING);
            self.phase = Phase::Announced(now + SHUTDOWN_PING_TIMEOUT);
        }
    }

    /// Closes the connection at once with a GOAWAY frame, and drops all streams and their queues.
    pub fn close(&mut self, reason: Closed) {
        if self.closed().is_some() {
            return;
        }

        let last_id = match self.phase {
            Phase::Draining(last_id) => last_id,
            _ => self.streams.highest_id(),
        };
        let (code, text) = reason.goaway();
        self.release_ack();
        self.output.goaway(last_id, code, text);
        self.phase = Phase::Closed(reason);

        self.streams.remove_all();
        self.scheduled.clear();
        self.writable.clear();
        self.queued = 0;
        self.partial_block = None;
    }

    /// The second step of a graceful shutdown.
    fn stop_accepting(&mut self) {
        if matches!(self.phase, Phase::Announced(_)) {
            self.output.goaway(self.streams.highest_id(), ErrorCode::NO_ERROR, "");
            self.phase = Phase::Draining(self.streams.highest_id());
        }
    }

    /// Closes a stream, and releases the connection window that its unreleased data occupied.
    fn remove(&mut self, stream: Stream) -> Option<State> {
        let state = self.streams.remove(stream)?;
        self.queued -= state.queued();
        self.release_connection(state.window.held() - state.set_aside);
        Some(state)
    }

    fn release_connection(&mut self, bytes: usize) {
        self.window.release(bytes);
        if let Some(increment) = self.window.take_update() {
            self.output.window_update(0, increment);
        }
    }

    fn send_reset(&mut self, id: u32, code: ErrorCode) {
        self.output.reset(id, code);
        self.streams.record_reset(id);
    }

    /// Resets a stream that is not idle, because of the client's frame.
    fn stream_error(&mut self, id: u32, code: ErrorCode) -> Option<Event<'static>> {
        self.send_reset(id, code);
        self.abort(id, code)
    }

    /// Closes a stream if it is open, and returns the event if the caller still uses the stream.
    fn abort(&mut self, id: u32, code: ErrorCode) -> Option<Event<'static>> {
        let (stream, _) = self.streams.find(id)?;
        let state = self.remove(stream)?;
        (!state.has_response_ended).then_some(Event::Reset { stream, code })
    }
}

/// The server's first frames: its SETTINGS, and the update that enlarges the connection's window.
fn server_preface(config: &Config) -> Output {
    let streams = Some(config.max_concurrent_streams).filter(|count| *count != u32::MAX);
    let mut payload = Vec::new();
    for (setting, value) in [
        (MAX_CONCURRENT_STREAMS, streams),
        (INITIAL_WINDOW_SIZE, Some(config.stream_window)),
        (MAX_HEADER_LIST_SIZE, Some(config.header_bytes_max)),
    ] {
        if let Some(value) = value {
            payload.extend(setting.to_be_bytes());
            payload.extend(value.to_be_bytes());
        }
    }

    let mut output = Output::default();
    output.frame(SETTINGS, 0, 0, &payload);
    if config.connection_window > WINDOW_BYTES_DEFAULT {
        output.window_update(0, config.connection_window - WINDOW_BYTES_DEFAULT);
    }
    output
}
