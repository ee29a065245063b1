//! Temporary storage that starts in memory, so that small inputs need no writable directory.

use cli::failure::{ERROR, Failure};
use std::io::{self, BufWriter};
use tempfile::SpooledTempFile;

/// The size at which the contents move to an unnamed file.
const MEMORY_BYTES_MAX: usize = 4 << 20;

pub type Spool = BufWriter<SpooledTempFile>;

pub fn new() -> Spool {
    BufWriter::new(SpooledTempFile::new(MEMORY_BYTES_MAX))
}

pub fn failure(error: io::Error) -> Failure {
    let directory = std::env::temp_dir();
    let problem = format!("cannot use a temporary file in {}: {error}", directory.display());
    Failure::new(ERROR, format!("{problem}; set TMPDIR to a directory with room for the keys"))
}
