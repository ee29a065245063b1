//! How `etcdctl` starts `etcdutl`, for the work that needs the storage engine.

use cli::failure::{ERROR, Failure};
use std::ffi::{OsStr, OsString};
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

const ETCDUTL: &str = "etcdutl";

/// The word `--name=value`.
pub fn flag(name: &str, value: &[u8]) -> OsString {
    let mut word = OsString::from(format!("--{name}="));
    word.push(OsStr::from_bytes(value));
    word
}

/// The `etcdutl` in this program's directory, or else the one in `PATH`.
pub fn etcdutl() -> PathBuf {
    let sibling = std::env::current_exe().map(|own| own.with_file_name(ETCDUTL));
    sibling.ok().filter(|sibling| sibling.is_file()).unwrap_or_else(|| ETCDUTL.into())
}

/// Explains why [`etcdutl`] did not start.
pub fn start_failure(error: &std::io::Error) -> Failure {
    let program = etcdutl();
    if program.is_relative() && error.kind() == ErrorKind::NotFound {
        let message = "this command needs etcdutl, which is neither in etcdctl's directory nor in \
                       PATH";
        return Failure::new(ERROR, message);
    }
    Failure::new(ERROR, format_args!("cannot run {}: {error}", program.display()))
}
