//! The feature signature: a hash of what an input made a target do.
//!
//! It substitutes for coverage: inputs with the same signature took the same path, as far as the
//! target reports. Counts are reduced to their magnitude and texts lose their numbers, to keep the
//! number of signatures small.

/// Accumulates a feature signature.
#[derive(Clone, Copy, Debug)]
pub struct Features(u64);

impl Default for Features {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Features {
    /// Records one of a small set of outcomes.
    pub fn note(&mut self, what: u64) {
        self.0 = (self.0 ^ what).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(17);
    }

    /// Records the magnitude of a size or count.
    pub fn size(&mut self, size: usize) {
        self.note(u64::from(usize::BITS - size.leading_zeros()) << 8 | 1);
    }

    /// Records a message. Only its first eight purely alphabetic words count, because the rest
    /// tends to echo the input.
    pub fn text(&mut self, text: &str) {
        let is_plain = |word: &&str| word.bytes().all(|byte| byte.is_ascii_alphabetic());
        for word in text.split([' ', ',', ':']).filter(is_plain).take(8) {
            word.bytes().for_each(|byte| self.note(u64::from(byte)));
        }
    }

    /// Records a result: its size or its error message.
    pub fn outcome<E: std::fmt::Display>(&mut self, outcome: Result<usize, E>) {
        match outcome {
            Ok(size) => self.size(size),
            Err(error) => self.text(&error.to_string()),
        }
    }

    /// The signature of everything recorded.
    #[must_use]
    pub const fn number(self) -> u64 {
        self.0
    }
}
