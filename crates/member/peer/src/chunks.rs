//! An output buffer for a socket: small writes are coalesced, large ones are passed on without a
//! copy.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};

/// From this size on, copying costs more than an additional chunk in the write.
const SHARED_BYTES_MIN: usize = 16 << 10;

/// A queue of outgoing bytes.
///
/// Invariant: `length` is the total size of `ready` and `coalesced`.
#[derive(Default, Debug)]
pub struct Chunks {
    ready: VecDeque<Bytes>,
    coalesced: BytesMut,
    length: usize,
}

impl Chunks {
    /// The number of queued bytes.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.length
    }

    /// Whether no bytes are queued.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// Removes the next chunk; `None` if the queue is empty.
    pub fn pop(&mut self) -> Option<Bytes> {
        let next = match self.ready.pop_front() {
            Some(chunk) => chunk,
            None if self.coalesced.is_empty() => return None,
            None => self.coalesced.split().freeze(),
        };
        self.length -= next.len();
        Some(next)
    }

    /// Like [`pop`](Self::pop), but leaves what exceeds `bytes_max` in the queue.
    pub(crate) fn pop_at_most(&mut self, bytes_max: usize) -> Option<Bytes> {
        let mut next = self.pop()?;
        if next.len() > bytes_max {
            let rest = next.split_off(bytes_max);
            self.length += rest.len();
            self.ready.push_front(rest);
        }
        Some(next)
    }

    /// Appends the bytes that `write` adds. It must not remove any.
    pub(crate) fn put(&mut self, write: impl FnOnce(&mut BytesMut)) {
        let before = self.coalesced.len();
        write(&mut self.coalesced);
        self.length += self.coalesced.len() - before;
    }

    /// Appends a big-endian number.
    pub(crate) fn put_u64(&mut self, number: u64) {
        self.put(|out| out.put_u64(number));
    }

    /// Appends bytes, sharing them instead of copying if they are large.
    pub(crate) fn put_bytes(&mut self, bytes: &Bytes) {
        if bytes.len() < SHARED_BYTES_MIN {
            return self.put(|out| out.put_slice(bytes));
        }
        if !self.coalesced.is_empty() {
            self.ready.push_back(self.coalesced.split().freeze());
        }
        self.length += bytes.len();
        self.ready.push_back(bytes.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_order_is_kept_and_large_bytes_are_shared() {
        let large = Bytes::from(vec![7; SHARED_BYTES_MIN]);
        let mut chunks = Chunks::default();
        chunks.put_u64(1);
        chunks.put_bytes(&Bytes::from_static(b"ab"));
        chunks.put_bytes(&large);
        chunks.put_bytes(&Bytes::from_static(b"c"));
        assert_eq!(chunks.len(), 8 + 2 + large.len() + 1);
        assert_eq!(chunks.pop().as_deref(), Some(&b"\0\0\0\0\0\0\0\x01ab"[..]));
        assert_eq!(chunks.pop().map(|chunk| chunk.as_ptr()), Some(large.as_ptr()));
        assert_eq!(chunks.pop().as_deref(), Some(&b"c"[..]));
        assert_eq!((chunks.pop(), chunks.is_empty()), (None, true));
    }
}
