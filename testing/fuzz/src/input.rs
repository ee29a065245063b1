//! Interprets an input as a sequence of choices that drive a stateful target.
//!
//! Invariant: any bytes are valid choices. Once they are exhausted, every choice is the first
//! option.

use bytes::Bytes;

/// The unread part of an input.
#[derive(Clone, Debug)]
pub struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    /// Starts reading at the first byte.
    #[must_use]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Whether the input is exhausted.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The next byte, or 0 if the input is exhausted.
    pub fn byte(&mut self) -> u8 {
        let Some((first, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        *first
    }

    /// A number below `bound`, which is at most 256.
    pub fn below(&mut self, bound: usize) -> usize {
        usize::from(self.byte()) % bound.max(1)
    }

    /// True for about one in `count` byte values.
    pub fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 1 % count
    }

    /// Any number, biased toward small values and the limits of integer types.
    pub fn number(&mut self) -> u64 {
        let byte = self.byte();
        match byte {
            0..200 => u64::from(byte % 50),
            200..220 => (1 << (byte % 64)) - 1,
            220..240 => u64::MAX - u64::from(byte - 220),
            _ => {
                let (mut bytes, taken) = ([0; 8], self.take(8));
                bytes[..taken.len()].copy_from_slice(taken);
                u64::from_le_bytes(bytes)
            }
        }
    }

    /// As [`number`](Self::number), but signed.
    pub fn signed(&mut self) -> i64 {
        self.number() as i64
    }

    /// Up to `max` raw bytes.
    pub fn take(&mut self, max: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(max.min(self.0.len()));
        self.0 = rest;
        taken
    }

    /// Length-prefixed bytes, at most 255.
    pub fn bytes(&mut self) -> &'a [u8] {
        let length = usize::from(self.byte());
        self.take(length)
    }

    /// As [`bytes`](Self::bytes), copied into a `Bytes`.
    pub fn shared(&mut self) -> Bytes {
        Bytes::copy_from_slice(self.bytes())
    }

    /// As [`bytes`](Self::bytes), lossily decoded as UTF-8.
    pub fn text(&mut self) -> String {
        String::from_utf8_lossy(self.bytes()).into_owned()
    }

    /// A key, usually from a small set so that requests overlap.
    pub fn key(&mut self) -> Bytes {
        const KEYS: [&str; 12] =
            ["a", "aa", "ab", "b", "b/1", "b/2", "c", "\0", "a\0", "z", "zz", "k"];
        match self.below(16) {
            12 => Bytes::new(),
            13 => Bytes::from_static(b"\xff\xff"),
            14 => self.shared(),
            15 => Bytes::from(vec![b'k'; 40]),
            known => Bytes::from_static(KEYS[known].as_bytes()),
        }
    }

    /// A range end: often empty (a single key) or `\0` (no upper bound).
    pub fn range_end(&mut self) -> Bytes {
        match self.below(4) {
            0 | 1 => Bytes::new(),
            2 => Bytes::from_static(b"\0"),
            _ => self.key(),
        }
    }

    /// The unread bytes.
    #[must_use]
    pub const fn rest(self) -> &'a [u8] {
        self.0
    }
}
