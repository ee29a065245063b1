//! Temporary storage that starts in memory, and moves to a file when it grows.

use cli::failure::{ERROR, Failure};
use std::io::{self, BufWriter, Read, Write as _};
use tempfile::SpooledTempFile;

/// The size at which the contents move to an unnamed file.
const MEMORY_BYTES_MAX: usize = 4 << 20;

pub type Spool = BufWriter<SpooledTempFile>;

/// An empty spool. It stays in memory if no temporary file can be created.
pub fn new() -> Spool {
    let memory_bytes = if tempfile::tempfile().is_ok() { MEMORY_BYTES_MAX } else { usize::MAX };
    BufWriter::new(SpooledTempFile::new(memory_bytes))
}

/// Writes the length, and then the bytes.
pub fn write_bytes(spool: &mut Spool, bytes: &[u8]) -> io::Result<()> {
    spool.write_all(&(bytes.len() as u64).to_le_bytes())?;
    spool.write_all(bytes)
}

pub fn read_number(input: &mut impl Read) -> io::Result<u64> {
    let mut bytes = [0; 8];
    input.read_exact(&mut bytes).map(|()| u64::from_le_bytes(bytes))
}

/// Reads what [`write_bytes`] wrote.
pub fn read_bytes(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; read_number(input)? as usize];
    input.read_exact(&mut bytes).map(|()| bytes)
}

pub fn failure(error: io::Error) -> Failure {
    let directory = std::env::temp_dir();
    let problem = format!("cannot use a temporary file in {}: {error}", directory.display());
    Failure::new(ERROR, format!("{problem}; set TMPDIR to a directory with room for the keys"))
}
