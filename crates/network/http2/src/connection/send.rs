//! Responses: the direct path into the output, the streams' queues, and the round robin.
//!
//! Data takes the direct path only while no stream waits for its turn, so it overtakes nothing.

use std::io::IoSlice;

use bytes::Bytes;

use super::Connection;
use crate::backlog::Backlog;
use crate::config::{OUTPUT_DATA_BYTES_MAX, SHARED_BYTES_MIN};
use crate::error::ErrorCode;
use crate::frame::{DATA, END_STREAM, PAYLOAD_BYTES_MAX};
use crate::hpack::Meaning;
use crate::streams::{State, Stream};

/// The capacity that an empty round robin keeps.
const RETAINED_TURNS_MAX: usize = 128;

impl<M: Meaning> Connection<M> {
    /// Sends the head of a response, which [`block`](crate::block) has encoded. `end` means that
    /// the response has no body.
    pub fn send_headers(&mut self, stream: Stream, block: &[u8], end: bool) {
        if end {
            self.end(stream, Some(block));
        } else if self.is_open(stream) {
            self.output.headers(stream.id(), block, end);
        }
    }

    /// Sends a copy of `data`. What the windows do not allow yet is queued, without a limit; see
    /// [`is_writable`](Self::is_writable).
    pub fn send_data(&mut self, stream: Stream, data: &[u8]) {
        self.send_with(stream, data.len(), |buffer| buffer.extend_from_slice(data));
    }

    /// As [`send_data`](Self::send_data), for the bytes that `write` appends: about `size_hint`.
    /// The buffer is usually the output itself, so `write` must leave its contents alone.
    pub fn send_with(
        &mut self,
        stream: Stream,
        size_hint: usize,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let Some(state) = self.streams.get_mut(stream).filter(|it| !it.has_response_ended) else {
            return;
        };

        let window = frame_window(self.send_window, self.client.initial_window, state);
        let is_direct = size_hint <= window
            && state.backlog.is_none()
            && self.scheduled.is_empty()
            && self.output.len() < OUTPUT_DATA_BYTES_MAX;
        if !is_direct {
            self.enqueue(stream, |backlog| backlog.push_with(size_hint, write));
            return;
        }

        match self.output.data_with(stream.id(), size_hint, window, write) {
            Ok(length) => {
                state.send_credit -= length as i64;
                self.send_window -= length as i64;
            }
            // The data is empty, or larger than the hint promised and does not fit.
            Err(data) => self.enqueue(stream, |backlog| backlog.push_shared(data.into())),
        }
    }

    /// As [`send_data`](Self::send_data), but `data` is dropped only when it has been written, or its
    /// stream is reset. Small data is copied once it is first in the stream's queue.
    pub fn send_shared(&mut self, stream: Stream, data: Bytes) {
        if data.len() < SHARED_BYTES_MIN && self.queued(stream) == 0 {
            self.send_data(stream, &data);
        } else if self.is_open(stream) {
            self.enqueue(stream, |backlog| backlog.push_shared(data));
        }
    }

    /// As [`send_data`](Self::send_data), for the start of something longer. It waits in the
    /// stream's queue, so that it shares a frame with the shared data that follows it.
    pub fn send_start(&mut self, stream: Stream, data: &[u8]) {
        if self.is_open(stream) {
            let write = |buffer: &mut Vec<u8>| buffer.extend_from_slice(data);
            self.enqueue(stream, |backlog| backlog.push_with(data.len(), write));
        }
    }

    /// Ends a DATA frame after the data so far, even if that is still queued. Without this, a frame
    /// takes as much data as it can.
    pub fn end_frame(&mut self, stream: Stream) {
        match self.streams.get_mut(stream).and_then(|state| state.backlog.as_mut()) {
            Some(backlog) => backlog.end_frame(),
            None => self.output.close_data(stream.id()),
        }
    }

    /// Ends the response with trailers, after its queued data.
    pub fn send_trailers(&mut self, stream: Stream, block: &[u8]) {
        self.end(stream, Some(block));
    }

    /// Ends the response without trailers, after its queued data.
    pub fn send_end(&mut self, stream: Stream) {
        self.end(stream, None);
    }

    /// Resets the stream and drops its queued data, even if the response has been ended.
    pub fn reset(&mut self, stream: Stream, code: ErrorCode) {
        if self.remove(stream).is_some() {
            self.send_reset(stream.id(), code);
        }
    }

    /// Whether the response can be continued.
    #[must_use]
    pub fn is_open(&self, stream: Stream) -> bool {
        self.streams.get(stream).is_some_and(|state| !state.has_response_ended)
    }

    /// Whether the stream is open and its queue has room. An open stream that is not writable
    /// yields [`Event::Writable`](crate::Event::Writable) when the client has caught up.
    #[must_use]
    pub fn is_writable(&self, stream: Stream) -> bool {
        self.is_open(stream) && self.queued(stream) < self.config.send_buffer_bytes.max(1)
    }

    /// The bytes in the stream's queue.
    #[must_use]
    pub fn queued(&self, stream: Stream) -> usize {
        self.streams.get(stream).map_or(0, State::queued)
    }

    /// The bytes in all queues and in the output.
    #[must_use]
    pub const fn buffered(&self) -> usize {
        self.queued + self.output.len()
    }

    /// Whether [`output`](Self::output) should be called. If that returns 0, this becomes false.
    #[must_use]
    pub fn has_output(&self) -> bool {
        // Queued data may wait for a wider window, which the acknowledgement can cause.
        let is_ack_due = self.held_ack.as_ref().is_some_and(|ack| {
            let may_wait = self.streams.is_response_due() || (ack.is_frequent && self.queued == 0);
            !may_wait
        });
        is_ack_due || self.output.len() > 0 || (self.send_window > 0 && !self.scheduled.is_empty())
    }

    /// Moves queued data to the output, fills `slices` with what is to be written next, and returns
    /// the number of slices used.
    pub fn output<'a>(&'a mut self, slices: &mut [IoSlice<'a>]) -> usize {
        // Before the queued data, which would enlarge the client's estimate and so its window.
        self.release_ack();
        while self.send_window > 0 && self.output.len() < OUTPUT_DATA_BYTES_MAX {
            let Some(stream) = self.scheduled.pop_front() else { break };
            self.take_turn(stream);
        }
        if self.scheduled.is_empty() {
            self.scheduled.shrink_to(RETAINED_TURNS_MAX);
        }
        self.output.slices(slices)
    }

    /// Records that the first `written` bytes of [`output`](Self::output) have been written.
    ///
    /// # Panics
    /// If the output is shorter.
    pub fn advance(&mut self, written: usize) {
        self.output.advance(written);
    }

    /// Adds to the queue of an open stream.
    fn enqueue(&mut self, stream: Stream, push: impl FnOnce(&mut Backlog)) {
        let Some(state) = self.streams.get_mut(stream) else {
            return;
        };
        let backlog = state.backlog.get_or_insert_default();
        let before = backlog.len();
        push(backlog);
        self.queued += backlog.len() - before;
        backlog.was_full |= backlog.len() >= self.config.send_buffer_bytes;
        if backlog.len() == 0 {
            state.backlog = None;
        }
        self.schedule(stream);
    }

    /// Adds a stream to the round robin, if it has queued data and a window.
    pub(super) fn schedule(&mut self, stream: Stream) {
        let Some(state) = self.streams.get_mut(stream) else {
            return;
        };
        let has_window = self.client.initial_window + state.send_credit > 0;
        let Some(backlog) = &mut state.backlog else {
            return;
        };
        if !has_window || backlog.is_scheduled {
            return;
        }

        backlog.is_scheduled = true;
        // Reset streams would accumulate while the connection's window is closed.
        if self.scheduled.len() > 2 * self.streams.len() + 16 {
            self.scheduled.retain(|stream| self.streams.get(*stream).is_some());
        }
        self.scheduled.push_back(stream);
    }

    /// Moves a full frame of a stream's queue to the output, or as many bytes in short frames.
    /// Otherwise a stream of small messages would get almost nothing beside a large response.
    fn take_turn(&mut self, stream: Stream) {
        let mut moved = 0;
        while moved < PAYLOAD_BYTES_MAX {
            match self.send_queued_frame(stream) {
                0 => break,
                length => moved += length,
            }
        }
        self.schedule(stream);
    }

    /// Moves one frame of a stream's queue to the output, and returns its length. That is 0 without
    /// data or a window.
    fn send_queued_frame(&mut self, stream: Stream) -> usize {
        let Some(state) = self.streams.get_mut(stream) else {
            return 0;
        };
        let window = frame_window(self.send_window, self.client.initial_window, state);
        let Some(backlog) = &mut state.backlog else {
            return 0;
        };
        backlog.is_scheduled = false;
        let length = window.min(backlog.frame_len());
        if length == 0 {
            return 0;
        }

        let rest = backlog.len() - length;
        let is_last = rest == 0 && state.has_response_ended;
        let flags = if is_last && backlog.trailers.is_none() { END_STREAM } else { 0 };
        self.output.frame_header(DATA, flags, stream.id(), length);
        while backlog.len() > rest {
            self.output.payload(backlog.pop(backlog.len() - rest));
        }

        state.send_credit -= length as i64;
        self.send_window -= length as i64;
        self.queued -= length;
        if rest <= self.config.send_buffer_bytes / 2 && backlog.was_full {
            backlog.was_full = false;
            self.writable.push_back(stream);
        }
        if rest > 0 {
            return length;
        }

        if let Some(block) = state.backlog.take().and_then(|backlog| backlog.trailers) {
            self.output.last_headers(stream.id(), &block);
        }
        if is_last {
            self.finish(stream);
        }
        length
    }

    /// Ends a response: at once, or after its queued data.
    fn end(&mut self, stream: Stream, trailers: Option<&[u8]>) {
        let Some(state) = self.streams.get_mut(stream).filter(|it| !it.has_response_ended) else {
            return;
        };

        if let Some(backlog) = &mut state.backlog {
            backlog.trailers = trailers.map(<[u8]>::to_vec);
            state.has_response_ended = true;
            // A client may send its whole request before it reads.
            self.release(stream, usize::MAX);
            return;
        }

        match trailers {
            Some(block) => self.output.last_headers(stream.id(), block),
            None => self.output.end_data(stream.id()),
        }
        self.finish(stream);
    }

    /// Closes a stream whose whole response is in the output.
    fn finish(&mut self, stream: Stream) {
        if self.remove(stream).is_some_and(|state| !state.has_request_ended) {
            self.send_reset(stream.id(), ErrorCode::NO_ERROR);
        }
    }
}

/// The size of the largest DATA frame that the stream may send now.
fn frame_window(connection_window: i64, initial_window: i64, state: &State) -> usize {
    let window = connection_window.min(initial_window + state.send_credit);
    window.clamp(0, PAYLOAD_BYTES_MAX as i64) as usize
}
