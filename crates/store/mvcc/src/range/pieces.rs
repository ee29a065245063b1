//! A chunk of a large response as a list of buffers, so that large values need no copy.

use bytes::Bytes;

/// Copying a shorter piece costs less than another buffer to write.
const SHARED_BYTES_MIN: usize = 4 << 10;

/// The pieces of a chunk, in order.
pub(super) struct Pieces {
    finished: Vec<Bytes>,
    /// The bytes that may still be added.
    room: usize,
    /// The copies of short pieces, which follow the finished ones.
    tail: Vec<u8>,
}

impl Pieces {
    pub(super) const fn new(bytes_max: usize) -> Self {
        Self { finished: Vec::new(), room: bytes_max, tail: Vec::new() }
    }

    /// The bytes that may still be added.
    pub(super) const fn room(&self) -> usize {
        self.room
    }

    /// Appends a piece that fits the room.
    pub(super) fn push(&mut self, piece: Bytes) {
        self.room -= piece.len();
        if piece.len() < SHARED_BYTES_MIN {
            self.tail.extend_from_slice(&piece);
        } else {
            self.finish_tail();
            self.finished.push(piece);
        }
    }

    pub(super) fn finish(mut self) -> Vec<Bytes> {
        self.finish_tail();
        self.finished
    }

    fn finish_tail(&mut self) {
        if !self.tail.is_empty() {
            self.finished.push(std::mem::take(&mut self.tail).into_boxed_slice().into());
        }
    }
}
