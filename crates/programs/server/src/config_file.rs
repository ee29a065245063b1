//! Reads `--config-file`, at a start and in a trial of the next one.

use env::{Disk, OpenMode};

use crate::go_error_text;

/// The size limit of a configuration or quota file.
const CONFIG_FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads a configuration file.
///
/// # Errors
/// If it cannot be read, with Go's text, or if it is larger than 1 MiB.
pub fn read_config_file(disk: &dyn Disk, path: &str) -> Result<Vec<u8>, String> {
    let describe =
        |what: &str, error: &std::io::Error| format!("{what} {path}: {}", go_error_text(error));
    let piped = disk.read_pipe(path.as_ref(), CONFIG_FILE_BYTES_MAX);
    if let Some(content) = piped.map_err(|error| describe("read", &error))? {
        return Ok(content);
    }

    let file =
        disk.open(path.as_ref(), OpenMode::Read).map_err(|error| describe("open", &error))?;
    let length = file.len().map_err(|error| describe("stat", &error))?;
    if length > CONFIG_FILE_BYTES_MAX {
        return Err(format!("{path}: it must not exceed {CONFIG_FILE_BYTES_MAX} bytes"));
    }

    let mut content = vec![0; length as usize];
    let read = file.read_at(&mut content, 0).map_err(|error| describe("read", &error))?;
    content.truncate(read);
    Ok(content)
}
