//! Turns input into events: the dispatch of frames, header blocks and request bodies.

use std::time::Instant;

use super::{Connection, Event, Phase};
use crate::block;
use crate::config::{OUTPUT_BYTES_MAX, STREAMS_MAX};
use crate::error::{Closed, ErrorCode};
use crate::frame::{
    ACK, BAD_LENGTH, BAD_PADDING, CONTINUATION, END_HEADERS, END_STREAM, HAS_PRIORITY,
    HEADER_BYTES, HEADERS, Header, Item, PADDED, SETTINGS, u31,
};
use crate::head::Head;
use crate::hpack::{self, Meaning};
use crate::streams::Stream;
use crate::window::Window;

/// A block's fields may have this size, plus [`EXPANSION_MAX`] for each of its bytes. Only a block
/// that refers to the same large table entry many times exceeds that.
const EXPANSION_FREE_BYTES: usize = 32 << 10;
const EXPANSION_MAX: usize = 64;

const HEADERS_TOO_LARGE: Closed =
    ErrorCode::ENHANCE_YOUR_CALM.because("the request headers are too large");

/// The result of handling a frame: perhaps an event, or a connection error.
pub(super) type Handled<'a> = Result<Option<Event<'a>>, Closed>;

/// What a HEADERS frame says besides its fields.
#[derive(Clone, Copy)]
struct BlockStart {
    id: u32,
    ends_stream: bool,
    depends_on_itself: bool,
}

/// A header block that waits for CONTINUATION frames.
pub(super) struct PartialBlock {
    start: BlockStart,
    bytes: Vec<u8>,
    /// The size of its frames. It includes their headers, so that empty frames count too.
    wire_bytes: usize,
}

impl<M: Meaning> Connection<M> {
    /// Consumes `input` up to the next event. `None` means that all input is consumed and no event
    /// is pending; an incomplete frame is continued by the next input.
    pub fn next_event<'a>(&mut self, input: &mut &'a [u8], now: Instant) -> Option<Event<'a>> {
        while let Some(stream) = self.writable.pop_front() {
            if self.is_open(stream) {
                return Some(Event::Writable { stream });
            }
        }

        if let Some(timer) = &mut self.keepalive
            && !input.is_empty()
        {
            timer.record_input(now);
        }

        match self.read_frames(input, now) {
            Ok(Some(event)) => return Some(event),
            Ok(None) => {}
            Err(reason) => self.close(reason),
        }

        *input = &[];
        self.decoder.clear();
        None
    }

    /// Whether [`next_event`](Self::next_event) may return an event without input. That can become
    /// true in [`output`](Self::output).
    #[must_use]
    pub fn has_events(&self) -> bool {
        !self.writable.is_empty()
    }

    /// The headers of the [`Event::Request`] that was just returned.
    #[must_use]
    pub const fn head(&self) -> Head<'_, M> {
        Head(&self.decoder)
    }

    /// Whether the driver should read. False while the client leaves too much output unread,
    /// because input causes more output.
    #[must_use]
    pub const fn wants_input(&self) -> bool {
        self.output.len() <= OUTPUT_BYTES_MAX && self.closed().is_none()
    }

    /// Lets the client send `bytes` more, in place of received data. What is unreleased when the
    /// stream closes is released then.
    pub fn release(&mut self, stream: Stream, bytes: usize) {
        let Some(state) = self.streams.get_mut(stream) else {
            return;
        };
        let bytes = state.window.release(bytes);
        let set_aside = bytes.min(state.set_aside);
        state.set_aside -= set_aside;

        if !state.has_request_ended
            && let Some(increment) = state.window.take_update()
        {
            self.output.window_update(stream.id(), increment);
        }
        self.release_connection(bytes - set_aside);
    }

    /// Releases a stream's data in the connection's window only, so that a stream that waits blocks
    /// no other. The caller must bound such data itself.
    pub fn set_aside(&mut self, stream: Stream) {
        if let Some(state) = self.streams.get_mut(stream) {
            let held = state.window.held();
            let bytes = held - state.set_aside;
            state.set_aside = held;
            self.release_connection(bytes);
        }
    }

    /// Enlarges a stream's window to [`Config::wide_stream_window`](crate::Config).
    pub fn widen(&mut self, stream: Stream) {
        if let Some(state) = self.streams.get_mut(stream) {
            state.window.grow_to(self.config.wide_stream_window);
            // Nothing is released, but this sends the update that announces the new size, if due.
            self.release(stream, 0);
        }
    }

    fn read_frames<'a>(&mut self, input: &mut &'a [u8], now: Instant) -> Handled<'a> {
        while self.closed().is_none() {
            let event = match self.reader.next(input)? {
                None => return self.apply_window_growth().map(|()| None),
                Some(Item::Piece { data, ends_stream }) => self.on_piece(data, ends_stream),
                Some(Item::Data(header, length)) => {
                    self.check_order(header)?;
                    self.on_data(header, length)?
                }
                Some(Item::Frame(header, payload)) => {
                    self.check_order(header)?;
                    match header.kind {
                        HEADERS => self.on_headers(header, &payload)?,
                        CONTINUATION => self.on_continuation(header, &payload)?,
                        _ => self.on_control(header, &payload, now)?,
                    }
                }
            };
            if event.is_some() {
                return Ok(event);
            }
        }
        Ok(None)
    }

    fn check_order(&self, header: Header) -> Result<(), Closed> {
        if !self.client.have_arrived && (header.kind != SETTINGS || header.has(ACK)) {
            return Err(ErrorCode::PROTOCOL_ERROR.because("the first frame is not SETTINGS"));
        }
        match &self.partial_block {
            Some(block) if (header.kind, header.id) != (CONTINUATION, block.start.id) => {
                Err(ErrorCode::PROTOCOL_ERROR.because("a frame interrupts a header block"))
            }
            _ => Ok(()),
        }
    }

    /// Accounts for a whole DATA frame, which has `length` bytes without its padding.
    fn on_data(&mut self, header: Header, length: usize) -> Handled<'static> {
        self.receiving = None;
        if self.streams.is_idle(header.id) {
            return Err(ErrorCode::PROTOCOL_ERROR.because("DATA on an idle stream"));
        }
        if !self.window.consume(header.length) {
            return Err(ErrorCode::FLOW_CONTROL_ERROR.because("DATA exceeds the connection window"));
        }

        // Discarded data still counts against the connection's window (RFC 9113, section 6.9), so
        // it must be released.
        let Some((stream, state)) = self.streams.find(header.id) else {
            self.release_connection(header.length);
            // The client may have sent this frame before it saw the stream's reset.
            if !self.streams.may_be_reset(header.id) {
                self.send_reset(header.id, ErrorCode::STREAM_CLOSED);
            }
            return Ok(None);
        };

        let code = if state.has_request_ended {
            ErrorCode::STREAM_CLOSED
        } else if !state.accept_content(length, header.has(END_STREAM)) {
            ErrorCode::PROTOCOL_ERROR
        } else if !state.window.consume(header.length) {
            ErrorCode::FLOW_CONTROL_ERROR
        } else {
            self.receiving = Some(stream);
            // Also without padding: the smaller windows may have made an update due.
            self.release(stream, header.length - length);
            return Ok(None);
        };

        self.release_connection(header.length);
        Ok(self.stream_error(header.id, code))
    }

    fn on_piece<'a>(&mut self, data: &'a [u8], end: bool) -> Option<Event<'a>> {
        let stream = self.receiving?;
        let state = self.streams.get_mut(stream)?;
        state.has_request_ended = end;
        if state.has_response_ended {
            self.release(stream, data.len());
            return None;
        }
        (end || !data.is_empty()).then_some(Event::Data { stream, data, end })
    }

    fn on_headers(&mut self, header: Header, mut payload: &[u8]) -> Handled<'static> {
        if header.id.is_multiple_of(2) {
            return Err(ErrorCode::PROTOCOL_ERROR.because("HEADERS with an even stream ID"));
        }

        let mut padding = 0;
        let mut depends_on_itself = false;
        if header.has(PADDED) {
            padding = usize::from(*payload.split_off_first().ok_or(BAD_LENGTH)?);
        }
        if header.has(HAS_PRIORITY) {
            depends_on_itself = u31(payload.split_off(..5).ok_or(BAD_LENGTH)?) == header.id;
        }
        let fragment = &payload[..payload.len().checked_sub(padding).ok_or(BAD_PADDING)?];

        let ends_stream = header.has(END_STREAM);
        let start = BlockStart { id: header.id, ends_stream, depends_on_itself };
        if header.has(END_HEADERS) {
            return self.on_block(start, fragment);
        }
        let wire_bytes = HEADER_BYTES + header.length;
        self.partial_block = Some(PartialBlock { start, bytes: fragment.to_vec(), wire_bytes });
        Ok(None)
    }

    fn on_continuation(&mut self, header: Header, payload: &[u8]) -> Handled<'static> {
        let Some(mut block) = self.partial_block.take() else {
            return Err(ErrorCode::PROTOCOL_ERROR.because("CONTINUATION without a header block"));
        };

        block.wire_bytes += HEADER_BYTES + header.length;
        if block.wire_bytes / 2 > self.config.header_bytes_max as usize {
            return Err(HEADERS_TOO_LARGE);
        }
        block.bytes.extend_from_slice(payload);

        if header.has(END_HEADERS) {
            return self.on_block(block.start, &block.bytes);
        }
        self.partial_block = Some(block);
        Ok(None)
    }

    /// Handles a complete header block. Even one that is refused must update the HPACK table.
    fn on_block(&mut self, start: BlockStart, block: &[u8]) -> Handled<'static> {
        let size_max = (self.config.header_bytes_max as usize)
            .min(EXPANSION_FREE_BYTES + EXPANSION_MAX * block.len());
        let size = self.decoder.decode(block, 2 * size_max).map_err(|error| match error {
            hpack::Error::Invalid(reason) => ErrorCode::COMPRESSION_ERROR.because(reason),
            hpack::Error::TooLarge => HEADERS_TOO_LARGE,
        })?;
        if self.streams.is_idle(start.id) {
            Ok(self.on_request(start, size > size_max))
        } else {
            self.on_trailers(start)
        }
    }

    fn on_request(&mut self, start: BlockStart, is_too_large: bool) -> Option<Event<'static>> {
        let BlockStart { id, ends_stream: end, depends_on_itself } = start;
        self.streams.take_id(id);
        let streams_max = self.config.max_concurrent_streams.min(STREAMS_MAX) as usize;
        if self.streams.len() >= streams_max || matches!(self.phase, Phase::Draining(_)) {
            return self.stream_error(id, ErrorCode::REFUSED_STREAM);
        }

        let Ok(content_length) = self.head().check_request() else {
            return self.stream_error(id, ErrorCode::PROTOCOL_ERROR);
        };
        let lacks_body = end && content_length.is_some_and(|length| length > 0);
        if depends_on_itself || lacks_body {
            return self.stream_error(id, ErrorCode::PROTOCOL_ERROR);
        }

        let (stream, state) = self.streams.open(Window::new(self.config.stream_window));
        state.content_remaining = content_length;
        state.has_request_ended = end;
        if is_too_large {
            let mut response = Vec::new();
            block::status(&mut response, 431);
            let ends_stream = true;
            self.send_headers(stream, &response, ends_stream);
            return None;
        }
        Some(Event::Request { stream, end })
    }

    fn on_trailers(&mut self, start: BlockStart) -> Handled<'static> {
        let BlockStart { id, ends_stream, depends_on_itself } = start;
        let are_valid = ends_stream && !depends_on_itself && self.head().are_valid_trailers();
        let Some((stream, state)) = self.streams.find(id) else {
            return if self.streams.may_be_reset(id) {
                Ok(None)
            } else if self.streams.was_skipped(id) {
                Err(ErrorCode::PROTOCOL_ERROR.because("a new stream has a lower ID than the last"))
            } else {
                Err(ErrorCode::STREAM_CLOSED.because("HEADERS on a closed stream"))
            };
        };

        if state.has_request_ended {
            return Ok(self.stream_error(id, ErrorCode::STREAM_CLOSED));
        }
        if !are_valid || !state.accept_content(0, ends_stream) {
            return Ok(self.stream_error(id, ErrorCode::PROTOCOL_ERROR));
        }
        state.has_request_ended = true;
        Ok((!state.has_response_ended).then_some(Event::Data { stream, data: &[], end: true }))
    }
}
