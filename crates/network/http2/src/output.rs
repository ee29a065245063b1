//! Encodes frames, and holds them until they are written.
//!
//! Frames are appended to one buffer. Large payloads stay outside it, each with the position at
//! which it belongs.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes};

use crate::config::SHARED_BYTES_MIN;
use crate::error::ErrorCode;
use crate::frame::{
    CONTINUATION, DATA, END_HEADERS, END_STREAM, GOAWAY, HEADER_BYTES, HEADERS, PAYLOAD_BYTES_MAX,
    RST_STREAM, WINDOW_UPDATE,
};

/// A larger buffer is freed once it is written, so that idle connections stay small.
const RETAINED_BYTES_MAX: usize = 8 << 10;
/// The written part of the buffer is removed once it is this large, and larger than the rest.
const WRITTEN_BYTES_MAX: usize = 64 << 10;
/// Sets the size of the client's HPACK table to 0.
const EMPTY_TABLE: u8 = 0x20;

#[derive(Default)]
pub(crate) struct Output {
    buffer: Vec<u8>,
    /// The start of the unwritten part of `buffer`.
    written: usize,
    /// Payloads, each with the position in `buffer` before which it is written.
    shared: VecDeque<(usize, Bytes)>,
    shared_length: usize,
    /// The capacity for the next buffer: the length of the one that was freed.
    capacity_hint: usize,
    /// The stream and position of the last frame, if that is a DATA frame that can still grow.
    open_data: Option<(u32, usize)>,
    /// Whether the next header block must confirm that the client has shrunk its HPACK table.
    pub(crate) owes_table_update: bool,
    /// Set by every HEADERS and DATA frame.
    pub(crate) has_responded: bool,
}

impl Output {
    /// The number of unwritten bytes.
    pub(crate) const fn len(&self) -> usize {
        self.buffer.len() - self.written + self.shared_length
    }

    /// Starts a frame. Its `length` bytes of payload must follow.
    #[inline]
    pub(crate) fn frame_header(&mut self, kind: u8, flags: u8, id: u32, length: usize) {
        if self.buffer.capacity() == 0 {
            self.buffer.reserve(self.capacity_hint);
        }
        let [.., high, middle, low] = length.to_be_bytes();
        let [a, b, c, d] = id.to_be_bytes();
        self.buffer.extend_from_slice(&[high, middle, low, kind, flags, a, b, c, d]);
        self.open_data = None;
        self.has_responded |= matches!(kind, DATA | HEADERS);
    }

    #[inline]
    pub(crate) fn frame(&mut self, kind: u8, flags: u8, id: u32, payload: &[u8]) {
        self.frame_header(kind, flags, id, payload.len());
        self.buffer.extend_from_slice(payload);
    }

    pub(crate) fn reset(&mut self, id: u32, code: ErrorCode) {
        self.frame(RST_STREAM, 0, id, &code.0.to_be_bytes());
    }

    pub(crate) fn window_update(&mut self, id: u32, increment: u32) {
        self.frame(WINDOW_UPDATE, 0, id, &increment.to_be_bytes());
    }

    pub(crate) fn goaway(&mut self, last_id: u32, code: ErrorCode, reason: &str) {
        let payload = [&last_id.to_be_bytes(), &code.0.to_be_bytes(), reason.as_bytes()].concat();
        self.frame(GOAWAY, 0, 0, &payload);
    }

    /// Appends a header block, in as many frames as it needs.
    pub(crate) fn headers(&mut self, id: u32, mut block: &[u8], ends_stream: bool) {
        if self.owes_table_update {
            self.owes_table_update = false;
            return self.headers(id, &[&[EMPTY_TABLE], block].concat(), ends_stream);
        }

        let mut kind = HEADERS;
        let mut flags = if ends_stream { END_STREAM } else { 0 };
        while block.len() > PAYLOAD_BYTES_MAX {
            self.frame(kind, flags, id, &block[..PAYLOAD_BYTES_MAX]);
            kind = CONTINUATION;
            flags = 0;
            block = &block[PAYLOAD_BYTES_MAX..];
        }
        self.frame(kind, flags | END_HEADERS, id, block);
    }

    /// Appends a header block that ends its stream.
    pub(crate) fn last_headers(&mut self, id: u32, block: &[u8]) {
        let ends_stream = true;
        self.headers(id, block, ends_stream);
    }

    /// Appends what `write` produces as DATA, to the last frame if possible. Returns how much that
    /// was; or the data itself, unsent, if it exceeds `window` or the frame.
    #[inline]
    pub(crate) fn data_with(
        &mut self,
        id: u32,
        size_hint: usize,
        window: usize,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<usize, Vec<u8>> {
        let end = self.buffer.len();
        let frame = match self.open_data {
            Some((open, at))
                if open == id && end - at - HEADER_BYTES + size_hint <= PAYLOAD_BYTES_MAX =>
            {
                at
            }
            _ => {
                self.frame_header(DATA, 0, id, 0);
                end
            }
        };

        let start = self.buffer.len();
        self.buffer.reserve(size_hint);
        write(&mut self.buffer);
        let added = self.buffer.len() - start;
        let length = self.buffer.len() - frame - HEADER_BYTES;

        if added == 0 || added > window || length > PAYLOAD_BYTES_MAX {
            // Take the data back, together with the frame header if this call has added one.
            let data = self.buffer.split_off(start);
            self.buffer.truncate(end);
            return Err(data);
        }

        // The length field has three bytes, and its first is 0 in any frame of this size.
        self.buffer[frame + 1..frame + 3].copy_from_slice(&(length as u16).to_be_bytes());
        self.open_data = Some((id, frame));
        Ok(added)
    }

    /// Keeps the stream's last DATA frame from growing.
    pub(crate) fn close_data(&mut self, id: u32) {
        self.open_data.take_if(|(open, _)| *open == id);
    }

    /// Ends a stream without trailers.
    pub(crate) fn end_data(&mut self, id: u32) {
        match self.open_data.take() {
            Some((open, at)) if open == id => self.buffer[at + 4] |= END_STREAM,
            _ => self.frame_header(DATA, END_STREAM, id, 0),
        }
    }

    /// Appends a part of the current frame's payload.
    pub(crate) fn payload(&mut self, data: Bytes) {
        if data.len() < SHARED_BYTES_MIN {
            self.buffer.extend_from_slice(&data);
        } else {
            self.shared_length += data.len();
            self.shared.push_back((self.buffer.len(), data));
        }
    }

    /// Fills `slices` with the first unwritten bytes, and returns how many slices that took.
    pub(crate) fn slices<'a>(&'a mut self, slices: &mut [IoSlice<'a>]) -> usize {
        self.open_data = None;
        let buffer = &self.buffer;
        let mut start = self.written;
        let shared = self.shared.iter().map(|(at, data)| (*at, &data[..]));
        let parts = shared.chain([(buffer.len(), &[][..])]).flat_map(|(at, data)| {
            let before = &buffer[start..at];
            start = at;
            [before, data]
        });

        let mut count = 0;
        for (slice, part) in slices.iter_mut().zip(parts.filter(|part| !part.is_empty())) {
            *slice = IoSlice::new(part);
            count += 1;
        }
        count
    }

    /// Removes the first `count` unwritten bytes.
    pub(crate) fn advance(&mut self, mut count: usize) {
        assert!(count <= self.len(), "more was written than the output holds");
        self.open_data = None;

        // Consume the buffer up to each shared payload, and then that payload.
        while let Some((at, data)) = self.shared.front_mut()
            && count > *at - self.written
        {
            count -= *at - self.written;
            self.written = *at;
            let taken = count.min(data.len());
            data.advance(taken);
            count -= taken;
            self.shared_length -= taken;
            if data.is_empty() {
                self.shared.pop_front();
            }
        }
        self.written += count;

        if self.len() == 0 {
            self.capacity_hint = std::mem::take(&mut self.written);
            self.buffer.clear();
            if self.buffer.capacity() > RETAINED_BYTES_MAX {
                // `clear` keeps the capacity, which an idle connection must not hold.
                self.buffer = Vec::new();
            }
        } else if self.written > WRITTEN_BYTES_MAX.max(self.buffer.len() / 2) {
            let written = std::mem::take(&mut self.written);
            self.buffer.drain(..written);
            for (at, _) in &mut self.shared {
                *at -= written;
            }
        }
    }
}
