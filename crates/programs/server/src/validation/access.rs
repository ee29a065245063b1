//! Predicts whether a start could create or write its files, without doing so.

use std::io::{self, ErrorKind};
use std::path::Path;

use config::{Config, LogOutput};
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::io::Errno;

use crate::go_error_text;

/// Why a start would fail to open its logs and its audit log.
pub fn log_errors(config: &Config) -> Vec<String> {
    let mut errors = Vec::new();
    for output in &config.logging.outputs {
        let result = match output {
            LogOutput::File(file) => check_file(file.as_ref(), check_existing),
            LogOutput::RotatedFile(file, _) => check_file(file.as_ref(), check_directory),
            LogOutput::Journal => check_existing(exporters::JOURNAL_SOCKET.as_ref()),
            LogOutput::Stderr | LogOutput::Stdout | LogOutput::Nowhere => Ok(()),
        };
        if let Err(error) = result {
            errors.push(format!("--log-outputs: {error}"));
        }
    }

    if let Some(audit) = &config.audit
        && let Some(file) = &audit.file
        && let Err(error) = check_file(file, check_directory)
    {
        errors.push(format!("--audit-log: {error}"));
    }
    errors
}

/// Checks that a file is writable. If it is missing, `check_parent` decides.
pub fn check_file(
    file: &Path,
    check_parent: fn(&Path) -> Result<(), String>,
) -> Result<(), String> {
    let file = std::path::absolute(file).map_err(|error| describe(file, &error))?;
    match (file.metadata(), file.parent()) {
        (Ok(found), _) if found.is_dir() => Err(describe(&file, &Errno::ISDIR.into())),
        (Err(error), Some(parent)) if error.kind() == ErrorKind::NotFound => check_parent(parent),
        _ => check_existing(&file),
    }
}

/// Checks that a directory is writable, or can be created with its parents.
pub fn check_directory(dir: &Path) -> Result<(), String> {
    let dir = std::path::absolute(dir).map_err(|error| describe(dir, &error))?;
    match (dir.symlink_metadata(), dir.parent()) {
        (Ok(_), _) if dir.is_file() => Err(describe(&dir, &Errno::NOTDIR.into())),
        (Err(error), Some(parent)) if error.kind() == ErrorKind::NotFound => {
            check_directory(parent)
        }
        _ => check_existing(&dir),
    }
}

fn check_existing(path: &Path) -> Result<(), String> {
    check_writable(path).map_err(|error| describe(path, &error))
}

pub fn check_writable(path: &Path) -> io::Result<()> {
    match accessat(CWD, path, Access::WRITE_OK, AtFlags::EACCESS) {
        // Old kernels and container runtimes refuse the system call that takes the flag.
        Err(_) => Ok(rustix::fs::access(path, Access::WRITE_OK)?),
        Ok(()) => Ok(()),
    }
}

pub fn describe(path: &Path, error: &io::Error) -> String {
    format!("{}: {}", path.display(), go_error_text(error))
}
