//! Incremental readers for the parts of a stream: numbers, and byte strings of known length.
//!
//! Invariant: memory is allocated for the bytes received, at most twice their size, and never for a
//! length that was only declared.

use bytes::{Buf, Bytes};
use proto::DecodeError;

/// A decoding error. The rest of the stream is unreadable.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    /// A message exceeds the size limit.
    #[error("rafthttp: error limit exceeded")]
    TooLarge,
    /// The frame type is unknown.
    #[error("failed to parse type {0} in msgappv2 stream")]
    UnknownKind(u8),
    /// An entry does not continue the stream's position.
    #[error("got entry {index} of term {term}, expected {expected_index} of term {expected_term}")]
    Gap {
        /// The entry's index.
        index: u64,
        /// The entry's term.
        term: u64,
        /// The index that should have come next.
        expected_index: u64,
        /// The stream's current term.
        expected_term: u64,
    },
    /// A message or entry does not decode.
    #[error("failed to unmarshal a message: {0}")]
    Malformed(#[from] DecodeError),
}

/// A big-endian u64 that is being received.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct PartialU64 {
    value: u64,
    taken: u8,
}

impl PartialU64 {
    /// Consumes available input. Returns the number once it is complete, and resets for the next
    /// one.
    pub(crate) fn take(&mut self, input: &mut Bytes) -> Option<u64> {
        while self.taken < 8 {
            if input.is_empty() {
                return None;
            }
            self.value = self.value << 8 | u64::from(input.get_u8());
            self.taken += 1;
        }
        Some(std::mem::take(self).value)
    }
}

/// A byte string that is being received.
#[derive(Debug)]
pub(crate) struct PartialBytes {
    length: usize,
    taken: Vec<u8>,
}

impl PartialBytes {
    /// Expects `length` bytes. The caller must have checked the length against a limit.
    pub(crate) const fn new(length: usize) -> Self {
        Self { length, taken: Vec::new() }
    }

    /// Consumes available input. Returns the string, in an exactly sized allocation, once it is
    /// complete; the reader must not be used afterwards.
    pub(crate) fn take(&mut self, input: &mut Bytes) -> Option<Bytes> {
        let missing = self.length - self.taken.len();
        let chunk = input.split_to(missing.min(input.len()));
        if chunk.len() == self.length {
            return Some(Bytes::copy_from_slice(&chunk));
        }

        // The buffer doubles as bytes arrive, but never exceeds the declared length.
        let needed = self.taken.len() + chunk.len();
        if needed > self.taken.capacity() {
            let capacity = needed.max(2 * self.taken.capacity()).min(self.length);
            self.taken.reserve_exact(capacity - self.taken.len());
        }
        self.taken.extend_from_slice(&chunk);

        if self.taken.len() != self.length {
            return None;
        }
        Some(Bytes::from(std::mem::take(&mut self.taken)))
    }

    /// The bytes allocated so far.
    #[cfg(test)]
    pub(crate) fn capacity(&self) -> usize {
        self.taken.capacity()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_strings_are_read_from_chunks_of_any_size() {
        let whole: Vec<u8> = (0..=255).collect();
        for size in 1..=whole.len() {
            let mut partial = PartialBytes::new(whole.len());
            let mut result = None;
            for chunk in whole.chunks(size) {
                assert_eq!(result, None);
                result = partial.take(&mut Bytes::copy_from_slice(chunk));
            }
            assert_eq!(result.as_deref(), Some(&whole[..]));
        }
        assert_eq!(PartialBytes::new(0).take(&mut Bytes::new()), Some(Bytes::new()));
    }

    #[test]
    fn memory_is_allocated_only_for_received_bytes() {
        let mut partial = PartialBytes::new(512 << 20);
        for _ in 0..100 {
            assert_eq!(partial.take(&mut Bytes::from_static(&[0; 1000])), None);
        }
        assert!(partial.capacity() <= 200_000, "{}", partial.capacity());
    }

    #[test]
    fn numbers_are_read_from_chunks_of_any_size() {
        let mut number = PartialU64::default();
        let mut rest = Bytes::from_static(&[0, 0, 0, 0, 0, 0, 1, 2, 9]);
        let mut first = rest.split_to(3);
        assert_eq!(number.take(&mut first), None);
        assert_eq!(number.take(&mut rest), Some(258));
        assert_eq!(number.take(&mut rest), None);
    }
}
