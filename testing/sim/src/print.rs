//! Writes to standard output.

use std::fmt::Arguments;
use std::io::Write as _;

/// The exit code that a shell reports for SIGPIPE.
const BROKEN_PIPE: i32 = 141;

/// Writes a line to standard output. Exits the process if the write fails, as on a closed pipe.
pub fn print_line(words: Arguments<'_>) {
    if writeln!(std::io::stdout().lock(), "{words}").is_err() {
        std::process::exit(BROKEN_PIPE);
    }
}
