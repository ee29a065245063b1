//! Lets tests report what they ran, even when they pass.

use std::io::Write as _;

/// Writes a line to stderr, bypassing the test runner's output capture.
pub fn remark(message: &str) {
    // A failure to print must not fail the test.
    let _ = writeln!(std::io::stderr(), "\nran: {message}");
}
