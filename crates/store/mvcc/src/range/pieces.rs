//! A chunk of a large response as a list of buffers, so that large values need no copy.

use bytes::Bytes;

/// The pieces of a chunk, in order.
pub(super) struct Pieces {
    finished: Vec<Bytes>,
    /// The bytes that the chunk may have after the finished pieces.
    bytes_left: usize,
    /// Copied bytes, which follow the finished pieces.
    tail: Vec<u8>,
}

impl Pieces {
    pub(super) const fn new(bytes_max: usize) -> Self {
        Self { finished: Vec::new(), bytes_left: bytes_max, tail: Vec::new() }
    }

    /// The bytes that may still be added.
    pub(super) const fn room(&self) -> usize {
        self.bytes_left - self.tail.len()
    }

    /// The buffer to append copies to.
    pub(super) const fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.tail
    }

    /// Appends a piece without a copy.
    pub(super) fn push(&mut self, piece: Bytes) {
        self.finish_tail();
        if !piece.is_empty() {
            self.bytes_left -= piece.len();
            self.finished.push(piece);
        }
    }

    pub(super) fn finish(mut self) -> Vec<Bytes> {
        self.finish_tail();
        self.finished
    }

    fn finish_tail(&mut self) {
        if !self.tail.is_empty() {
            self.bytes_left -= self.tail.len();
            self.finished.push(std::mem::take(&mut self.tail).into_boxed_slice().into());
        }
    }
}
