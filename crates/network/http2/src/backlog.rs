//! The queue of a stream: response data that waits for window or for its turn.

use std::collections::VecDeque;

use bytes::Bytes;

/// Further copied data starts a new chunk, so that a long queue is not moved when it grows.
const TAIL_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(crate) struct Backlog {
    chunks: VecDeque<Bytes>,
    /// Copied data, which follows the chunks.
    tail: Vec<u8>,
    length: usize,
    /// The bytes that have left the queue.
    popped: u64,
    /// The values of `popped` at which a frame must end, in ascending order.
    frame_ends: VecDeque<u64>,
    /// The header block that follows the data.
    pub(crate) trailers: Option<Vec<u8>>,
    /// Whether the stream is in the connection's round robin.
    pub(crate) is_scheduled: bool,
    /// Whether the caller waits for `Event::Writable`.
    pub(crate) was_full: bool,
}

impl Backlog {
    pub(crate) const fn len(&self) -> usize {
        self.length
    }

    /// The bytes that the next frame may take.
    pub(crate) fn frame_len(&self) -> usize {
        self.frame_ends.front().map_or(self.length, |end| (end - self.popped) as usize)
    }

    /// Makes a frame end with the data so far. The queue must not be empty.
    pub(crate) fn end_frame(&mut self) {
        let end = self.popped + self.length as u64;
        if self.frame_ends.back() != Some(&end) {
            self.frame_ends.push_back(end);
        }
    }

    pub(crate) fn push_with(&mut self, size_hint: usize, write: impl FnOnce(&mut Vec<u8>)) {
        if self.tail.len().saturating_add(size_hint) > TAIL_BYTES_MAX {
            self.seal_tail();
        }
        let before = self.tail.len();
        self.tail.reserve(size_hint);
        write(&mut self.tail);
        self.length += self.tail.len() - before;
    }

    pub(crate) fn push_shared(&mut self, data: Bytes) {
        self.seal_tail();
        self.length += data.len();
        self.chunks.push_back(data);
    }

    /// Removes at most `count` bytes, which must not exceed [`frame_len`](Self::frame_len). The
    /// queue must not be empty.
    pub(crate) fn pop(&mut self, count: usize) -> Bytes {
        if self.chunks.is_empty() {
            self.seal_tail();
        }
        let piece = match self.chunks.front_mut() {
            Some(chunk) if chunk.len() > count => chunk.split_to(count),
            _ => self.chunks.pop_front().expect("the queue is not empty"),
        };

        self.length -= piece.len();
        self.popped += piece.len() as u64;
        self.frame_ends.pop_front_if(|end| *end == self.popped);
        piece
    }

    fn seal_tail(&mut self) {
        if !self.tail.is_empty() {
            self.chunks.push_back(std::mem::take(&mut self.tail).into());
        }
    }
}
