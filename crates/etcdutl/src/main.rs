//! `etcdutl`: works on backups, and on the data directories of stopped members.
//!
//! Messages, output formats and exit codes match Go's `etcdutl` 3.7, and 3.5 for the commands in
//! `v2`. `command` declares the command line, `database` opens and verifies a file, and each command
//! has a module of its own.
//!
//! Invariants: a file that fails verification is not modified; a command that fails leaves nothing
//! partial, and removes only what it created.

mod command;
mod continuous;
mod data_dir;
mod database;
mod defrag;
mod digest;
mod error;
mod flags;
mod hashkv;
mod live_keys;
mod lock;
mod migrate;
mod progress;
mod recover;
mod report;
mod restore;
mod status;
mod v2;

use env::{Clock as _, RealClock};
use std::process::ExitCode;
use telemetry::{Format, Level, Logger, LoggerOptions, Timestamp};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let clock = RealClock::new();
    Logger::new(LoggerOptions {
        format: Format::Console,
        level: Level::Info,
        time: Box::new(move || Timestamp { unix_nanos: clock.wall().0, offset_seconds: 0 }),
        sinks: vec![Box::new(std::io::stderr())],
        quiet: Vec::new(),
    })
    .install();
    match command::run(std::env::args_os().skip(1).collect()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}
