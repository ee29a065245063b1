//! Output to standard error.

use std::fmt::Arguments;
use std::io::{ErrorKind, Write as _};

/// The exit code after a write to a closed pipe: what a shell reports for SIGPIPE.
pub const BROKEN_PIPE: u8 = 141;

/// Writes a line to standard error. Exits the process if the pipe is closed, as SIGPIPE would.
macro_rules! errln {
    ($($words:tt)*) => {
        $crate::stderr::line(format_args!($($words)*))
    };
}
pub(crate) use errln;

/// The implementation of [`errln!`].
pub fn line(words: Arguments<'_>) {
    let written = writeln!(std::io::stderr().lock(), "{words}");
    if written.is_err_and(|error| error.kind() == ErrorKind::BrokenPipe) {
        std::process::exit(BROKEN_PIPE.into());
    }
}
