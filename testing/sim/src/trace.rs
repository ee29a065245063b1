//! The trace: a line for each event, and a hash of all of them.
//!
//! Invariant: the hash is the same whether or not lines are kept.

use std::collections::VecDeque;
use std::fmt::Write as _;

use env::Monotonic;

/// What to do with trace lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Lines {
    /// Print each line.
    Printed,
    /// Keep the last n lines.
    Last(usize),
}

/// The running hash and the retained lines.
#[derive(Debug)]
pub struct Trace {
    hash: u64,
    lines: Lines,
    last: VecDeque<String>,
    text: String,
}

impl Trace {
    /// Creates an empty trace.
    #[must_use]
    pub const fn new(lines: Lines) -> Self {
        Self { hash: 0, lines, last: VecDeque::new(), text: String::new() }
    }

    /// Mixes numbers into the hash without adding a line.
    pub const fn hash_numbers(&mut self, numbers: [u64; 3]) {
        let mut at = 0;
        while at < numbers.len() {
            self.hash = mix(self.hash, numbers[at]);
            at += 1;
        }
    }

    /// Adds a line.
    pub fn line(&mut self, at: Monotonic, actor: &str, message: std::fmt::Arguments<'_>) {
        self.text.clear();
        let seconds = at.0 as f64 / 1e9;
        // Writing to a string does not fail.
        let _ = write!(self.text, "{seconds:12.6} {actor:<8} {message}");
        self.hash = mix_bytes(self.hash, self.text.as_bytes());
        match self.lines {
            Lines::Printed => crate::print_line(format_args!("{}", self.text)),
            Lines::Last(0) => {}
            Lines::Last(limit) => {
                let mut line = match self.last.len() < limit {
                    true => String::new(),
                    false => self.last.pop_front().unwrap_or_default(),
                };
                line.clone_from(&self.text);
                self.last.push_back(line);
            }
        }
    }

    /// The hash of everything so far.
    #[must_use]
    pub const fn hash(&self) -> u64 {
        self.hash
    }

    /// What happens to the lines.
    #[must_use]
    pub const fn lines(&self) -> Lines {
        self.lines
    }

    /// The retained lines, oldest first.
    pub fn last(&self) -> impl Iterator<Item = &str> {
        self.last.iter().map(String::as_str)
    }
}

/// Mixes a number into a hash.
#[must_use]
pub const fn mix(hash: u64, number: u64) -> u64 {
    let mixed = (hash.rotate_left(5) ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

/// Mixes bytes into a hash.
#[must_use]
pub fn mix_bytes(hash: u64, bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let hash = words.iter().fold(hash, |hash, word| mix(hash, u64::from_le_bytes(*word)));
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    mix(mix(hash, u64::from_le_bytes(last)), bytes.len() as u64)
}
