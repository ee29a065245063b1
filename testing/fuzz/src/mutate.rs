//! Generates new inputs by mutating existing ones.
//!
//! The mutator is independent of the target: it gets a corpus and a dictionary. It is deterministic
//! for a given seed.

use env::{Rng, SeededRng};

/// Boundary values of lengths, counts and integer types.
const NUMBERS: [u64; 20] = [
    0,
    1,
    2,
    7,
    8,
    0x7f,
    0x80,
    0xff,
    0x100,
    0x7fff,
    0xffff,
    0x0001_0000,
    0x7fff_ffff,
    0x8000_0000,
    0xffff_ffff,
    1 << 40,
    u64::MAX >> 1,
    1 << 63,
    u64::MAX - 1,
    u64::MAX,
];

/// The maximum number of mutations per input.
const CHANGES_MAX: u64 = 6;
/// The maximum number of bytes that one mutation repeats, removes or generates.
const PIECE_BYTES_MAX: u64 = 40;

/// Generates inputs from a corpus.
pub struct Mutator {
    rng: SeededRng,
    words: &'static [&'static str],
    bytes_max: usize,
}

impl Mutator {
    /// Creates a mutator whose inputs are at most `bytes_max` long and sometimes include `words`.
    #[must_use]
    pub const fn new(seed: u64, words: &'static [&'static str], bytes_max: usize) -> Self {
        Self { rng: SeededRng::new(seed), words, bytes_max }
    }

    /// A random number below `bound`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: usize) -> usize {
        if bound == 0 { 0 } else { self.rng.below(bound as u64) as usize }
    }

    /// A mutation of a corpus entry or, occasionally, a random input.
    pub fn next(&mut self, corpus: &[Vec<u8>]) -> Vec<u8> {
        if corpus.is_empty() || self.below(40) == 0 {
            return self.random_input();
        }
        let number = self.below(corpus.len());
        let mut input = corpus[number].clone();
        let most = 1 + self.rng.below(CHANGES_MAX);
        let changes = 1 + self.rng.below(most);
        for _ in 0..changes {
            let other = self.below(corpus.len());
            self.change(&mut input, &corpus[other]);
        }
        input.truncate(self.bytes_max);
        input
    }

    fn random_input(&mut self) -> Vec<u8> {
        let pieces = 1 + self.rng.below(7);
        let length = self.rng.below(1 + PIECE_BYTES_MAX * pieces) as usize;
        let mut input = vec![0; length.min(self.bytes_max)];
        self.rng.fill(&mut input);
        input
    }

    fn change(&mut self, input: &mut Vec<u8>, other: &[u8]) {
        let at = self.below(input.len());
        match self.below(14) {
            0 | 1 if !input.is_empty() => input[at] ^= 1 << self.below(8),
            2 if !input.is_empty() => input[at] = self.rng.below(256) as u8,
            3 if !input.is_empty() => input[at] = input[at].wrapping_add(1),
            4 => input.truncate(at),
            5 => {
                let end = at + self.below(input.len() - at + 1).min(PIECE_BYTES_MAX as usize);
                input.drain(at..end);
            }
            6 => {
                let end = at + self.below(input.len() - at + 1).min(PIECE_BYTES_MAX as usize);
                let piece = input[at..end].to_vec();
                self.insert(input, at, &piece);
            }
            7 => {
                let piece = self.number();
                self.insert(input, at, &piece);
            }
            8 | 9 => {
                let piece = self.number();
                let end = (at + piece.len()).min(input.len());
                input[at..end].copy_from_slice(&piece[..end - at]);
            }
            10 => {
                let from = self.below(other.len());
                let end = from + self.below(other.len() - from + 1);
                let piece = other[from..end].to_vec();
                self.insert(input, at, &piece);
            }
            11 => {
                let from = self.below(other.len());
                input.truncate(at);
                input.extend_from_slice(&other[from..]);
            }
            12 if !self.words.is_empty() => {
                let word = self.words[self.below(self.words.len())];
                self.insert(input, at, word.as_bytes());
            }
            _ => {
                let piece = self.random_input();
                let piece = &piece[..piece.len().min(PIECE_BYTES_MAX as usize)];
                self.insert(input, at, piece);
            }
        }
    }

    fn insert(&self, input: &mut Vec<u8>, at: usize, piece: &[u8]) {
        if input.len() + piece.len() <= self.bytes_max {
            input.splice(at..at, piece.iter().copied());
        }
    }

    /// A number of random width, encoded as little-endian, big-endian or varint.
    fn number(&mut self) -> Vec<u8> {
        let known = NUMBERS[self.below(NUMBERS.len())];
        let number = match self.below(4) {
            0 => self.rng.below(4096),
            1 => known.wrapping_add(self.rng.below(9)).wrapping_sub(4),
            _ => known,
        };
        let width = 1 << self.below(4);
        match self.below(3) {
            0 => number.to_le_bytes()[..width].to_vec(),
            1 => number.to_be_bytes()[8 - width..].to_vec(),
            _ => varint(number),
        }
    }
}

fn varint(number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    proto::varint::put(&mut bytes, number);
    bytes
}
