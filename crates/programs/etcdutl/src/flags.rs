//! The global flags, and the flags that several commands share.

use bytes::Bytes;
use cli::{Arguments, Flag};
use data_dir::MemberDir;
use offline::error::Result;
use offline::member_dir::OfflineMember as _;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::time::Duration;

pub const TIMEOUT: Flag<Duration> =
    Flag::new("timeout", "how long to wait for a database that is in use; 0 waits forever")
        .default("10s");
pub const WRITE_OUT: Flag<String> =
    Flag::new("write-out", "output format: fields, json, simple or table")
        .short('w')
        .default("simple")
        .choices(&["fields", "json", "simple", "table"]);
pub const DATA_DIR: Flag<Bytes> = Flag::new("data-dir", "the member's data directory (required)");
pub const WAL_DIR: Flag<Bytes> =
    Flag::new("wal-dir", "the member's separate WAL directory, if it has one");

/// Converts a word of the command line, which need not be UTF-8.
pub fn path_of(word: &[u8]) -> PathBuf {
    OsStr::from_bytes(word).into()
}

/// The path in a flag, unless it is empty.
pub fn path_flag(arguments: &Arguments, flag: Flag<Bytes>) -> Option<PathBuf> {
    Some(arguments.get(flag)).filter(|word| !word.is_empty()).map(|word| path_of(&word))
}

/// The `member` directory in `--data-dir`, unless its format is too new.
pub fn member_dir(arguments: &Arguments) -> Result<MemberDir> {
    MemberDir::inside(&path_of(&arguments.get(DATA_DIR))).checked()
}
