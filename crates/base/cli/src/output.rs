//! Writes to standard output and standard error.

use std::fmt::Arguments;
use std::io::{ErrorKind, Write};

use crate::failure::{ERROR, Failure};

/// The exit code after a write to a closed pipe: what a shell reports for SIGPIPE.
pub const BROKEN_PIPE: u8 = 141;

/// Writes a line to standard error, without control characters and the secrets that their shape
/// reveals. Exits the process if the pipe is closed, as SIGPIPE would.
#[macro_export]
macro_rules! errln {
    ($($words:tt)*) => {
        $crate::output::line(format_args!($($words)*))
    };
}

/// The implementation of [`errln!`].
pub fn line(words: Arguments<'_>) {
    let words = words.to_string();
    let words = display::redact_text(&words);
    let words = go_format::escape_controls(words.as_bytes());
    let written = writeln!(env::stdio::Stderr, "{words}");
    if written.is_err_and(|error| error.kind() == ErrorKind::BrokenPipe) {
        std::process::exit(BROKEN_PIPE.into());
    }
}

/// Whether a person reads standard error. A pseudo-terminal that a program opens to capture the
/// output, as etcd's own tests do, has no width.
pub fn is_interactive() -> bool {
    rustix::termios::tcgetwinsize(std::io::stderr()).is_ok_and(|size| size.ws_col > 0)
}

/// Writes to standard output and flushes it.
///
/// # Errors
/// If the write fails, for example because the pipe is closed.
pub fn write_out(bytes: &[u8]) -> Result<(), Failure> {
    write_to(&mut env::stdio::Stdout, bytes)
}

/// As [`write_out`], for any writer.
///
/// # Errors
/// As [`write_out`].
pub fn write_to(out: &mut impl Write, bytes: &[u8]) -> Result<(), Failure> {
    let written = out.write_all(bytes).and_then(|()| out.flush());
    written.map_err(|error| match error.kind() {
        ErrorKind::BrokenPipe => Failure::silent(BROKEN_PIPE),
        _ => Failure::new(ERROR, error),
    })
}
