//! The SHA-256 digest that ends a backup (`docs/dev/formats/snapshot.md`).

use sha2::{Digest as _, Sha256};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use crate::error::{IoContext as _, Result, failure};
use crate::progress::check_interrupt;

const DIGEST_BYTES: u64 = 32;
/// Every page size is a multiple of this, so the remainder of a file's size shows what follows the
/// database.
const SECTOR_BYTES: u64 = 512;
const BUFFER_BYTES: u64 = 256 << 10;

/// Whether `len` is the size of a database with a digest after it.
pub const fn is_present(len: u64) -> bool {
    len % SECTOR_BYTES == DIGEST_BYTES
}

/// Checks the digest of a file of `len` bytes. A database without a digest passes.
pub fn verify(file: &File, path: &Path, len: u64) -> Result<()> {
    if len.is_multiple_of(SECTOR_BYTES) {
        return Ok(());
    }
    if !is_present(len) {
        return Err(failure(format!(
            "{} is truncated or has extra bytes: {len} bytes are neither whole pages, nor whole \
             pages and a digest",
            path.display()
        )));
    }

    let end = len - DIGEST_BYTES;
    let mut expected = [0; DIGEST_BYTES as usize];
    file.read_exact_at(&mut expected, end).context("read", path)?;

    let mut hasher = Sha256::new();
    let mut buffer = vec![0; BUFFER_BYTES as usize];
    for offset in (0..end).step_by(buffer.len()) {
        check_interrupt()?;
        let chunk = &mut buffer[..BUFFER_BYTES.min(end - offset) as usize];
        file.read_exact_at(chunk, offset).context("read", path)?;
        hasher.update(chunk);
    }

    let found: [u8; DIGEST_BYTES as usize] = hasher.finalize().into();
    if found == expected {
        return Ok(());
    }

    // Go prints bytes as a list of decimal numbers.
    let [expected, found] = [expected, found].map(|sum| format!("{sum:?}").replace(',', ""));
    Err(failure(format!("expected sha256 {expected}, got {found}: {} is corrupt", path.display())))
}
