//! Bounds what `put`, `txn` and `watch -i` read from standard input, which may be endless.

use cli::failure::{Failure, INVALID_INPUT};
use std::io::{self, BufRead};

use crate::context::Context;

/// Far above a usual request, because a script's escapes take up to four bytes for one.
const INPUT_BYTES_MAX: usize = 64 << 20;

/// A longer line is probably endless.
const LONG_LINE_BYTES: usize = 1 << 20;

/// Appends the next part of a line, and returns its length, which is 0 at the end of the input.
///
/// # Errors
/// If the read fails.
pub fn read_part(input: impl BufRead, line: &mut Vec<u8>) -> io::Result<usize> {
    if line.len() >= LONG_LINE_BYTES {
        // Repeated doubling would take three times the memory.
        line.reserve((INPUT_BYTES_MAX + LONG_LINE_BYTES).saturating_sub(line.len()));
    }
    input.take(LONG_LINE_BYTES as u64).read_until(b'\n', line)
}

/// The most bytes of a value, a script or a line.
#[derive(Clone, Copy)]
pub struct InputLimit(usize);

impl InputLimit {
    pub fn of(context: &Context) -> Self {
        Self(INPUT_BYTES_MAX.max(context.globals.max_request_bytes))
    }

    /// Checks the number of bytes that were read. `what` names them in the error.
    ///
    /// # Errors
    /// If they exceed the limit.
    pub fn check(self, what: &str, bytes: usize) -> Result<(), Failure> {
        if bytes <= self.0 {
            return Ok(());
        }
        let message = format!("{what} is longer than {} MiB", self.0 >> 20);
        let hint = "Check standard input. A larger --max-request-bytes raises this limit.";
        Err(Failure::new(INVALID_INPUT, message).with_hint(Some(hint)))
    }
}
