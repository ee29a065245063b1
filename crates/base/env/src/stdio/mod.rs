//! Standard input, output and error that wait until they are ready.
//!
//! A pipe or a terminal is shared with other programs, and Node.js and ssh make it non-blocking.
//! The standard library's streams then fail with `WouldBlock`. Use these instead.
//!
//! Invariants: the mode is never changed, because the other programs rely on it. A write is
//! complete when it returns, and is not interleaved with another thread's.

mod blocking;

use std::fmt::Arguments;
use std::io::{self, BufRead, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use blocking::{Blocking, write_whole};

/// Locks standard input. Unread bytes stay buffered for the next caller.
pub fn stdin() -> impl BufRead {
    Blocking(io::stdin().lock())
}

/// Whether standard input gets bytes, or reaches its end, within `timeout`. The bytes that
/// [`stdin`] has buffered do not count.
///
/// # Errors
/// If it cannot be polled.
pub fn is_stdin_readable(timeout: Duration) -> io::Result<bool> {
    blocking::is_readable(io::stdin().as_fd(), timeout)
}

/// Standard output, without a buffer.
#[derive(Clone, Copy, Debug)]
pub struct Stdout;

/// Standard error, without a buffer.
#[derive(Clone, Copy, Debug)]
pub struct Stderr;

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        write_whole(io::stdout().lock(), bytes)
    }

    fn write_fmt(&mut self, text: Arguments<'_>) -> io::Result<()> {
        self.write_all(text.to_string().as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Write for Stderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        write_whole(io::stderr().lock(), bytes)
    }

    fn write_fmt(&mut self, text: Arguments<'_>) -> io::Result<()> {
        self.write_all(text.to_string().as_bytes())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
