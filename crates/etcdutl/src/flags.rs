//! The global flags, and the flags that several commands share.

use bytes::Bytes;
use cli::Flag;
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
