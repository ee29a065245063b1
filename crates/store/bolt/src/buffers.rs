//! Reuses the buffers in which one response is read.
//!
//! A new buffer must be zeroed, and the OS may have to supply its pages. That can cost as much as
//! the read that fills it.
//!
//! Invariant: each response has its own [`Buffers`], so no buffer ever holds another client's data.

use bytes::{Bytes, BytesMut};

/// Allocating a shorter buffer costs little.
const REUSED_BYTES_MIN: usize = 64 << 10;
/// The size of a reused buffer is a multiple of this, so that it fits the next, slightly longer
/// read too.
const STEP_BYTES: usize = 16 << 10;
/// A response has about this many buffers on their way to its socket.
const BUFFERS_MAX: usize = 4;

/// The buffers that a response has used last. Each is free again once its slices are dropped.
#[derive(Default)]
pub struct Buffers {
    recent: Vec<Bytes>,
}

impl Buffers {
    /// Returns the `len` bytes that `fill` writes. It must overwrite all of them.
    ///
    /// # Errors
    /// That of `fill`.
    pub fn fill<E>(
        &mut self,
        len: usize,
        fill: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<Bytes, E> {
        if len < REUSED_BYTES_MIN {
            let mut buffer = vec![0; len];
            fill(&mut buffer)?;
            return Ok(buffer.into());
        }

        let mut buffer = self.take(len);
        fill(&mut buffer[..len])?;

        let buffer = buffer.freeze();
        self.recent.push(buffer.clone());
        Ok(buffer.slice(..len))
    }

    /// A free buffer, or else a new one. Budgets count the length of a slice, so a short one must
    /// not keep a long buffer in memory.
    fn take(&mut self, len: usize) -> BytesMut {
        let sizes = len..=len + len / 4;
        let fits = |buffer: &Bytes| buffer.is_unique() && sizes.contains(&buffer.len());
        // The newest is the likeliest to be in the processor's cache.
        if let Some(position) = self.recent.iter().rposition(fits) {
            return self.recent.remove(position).into();
        }

        if self.recent.len() == BUFFERS_MAX {
            self.recent.remove(0);
        }
        BytesMut::zeroed(len.next_multiple_of(STEP_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a filled buffer, and the first byte that it had before.
    fn filled(buffers: &mut Buffers, len: usize, byte: u8) -> (Bytes, u8) {
        let mut before = 0;
        let bytes = buffers.fill(len, |buffer| {
            before = buffer[0];
            buffer.fill(byte);
            Ok::<_, ()>(())
        });
        (bytes.unwrap(), before)
    }

    #[test]
    fn buffer_is_reused_only_when_it_is_free_and_of_a_similar_size() {
        let buffers = &mut Buffers::default();
        let (first, _) = filled(buffers, 200_000, 1);
        let (second, before) = filled(buffers, 200_000, 2);
        assert_eq!((before, first[0]), (0, 1));

        drop(first);
        assert_eq!(filled(buffers, 100_000, 3).1, 0);
        let (third, before) = filled(buffers, 201_000, 4);
        assert_eq!((before, third.len(), second[0]), (1, 201_000, 2));
    }

    #[test]
    fn unsent_buffers_are_not_all_remembered() {
        let buffers = &mut Buffers::default();
        let unsent: Vec<_> = (0..10).map(|byte| filled(buffers, 100_000, byte)).collect();
        assert_eq!((unsent.len(), buffers.recent.len()), (10, BUFFERS_MAX));
    }
}
