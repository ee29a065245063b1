//! `etcdutl`: sets up clusters, and works on backups and on the data directories of stopped members.
//!
//! Messages, output formats and exit codes match Go's `etcdutl` 3.7, and 3.5 for the commands in
//! `v2`. `command` declares the command line, and each command has a module of its own. The crate
//! `offline` opens, verifies and restores the files.
//!
//! Invariants: a file that fails verification is not modified; a command that fails leaves nothing
//! partial, and removes only what it created.

mod command;
mod continuous;
mod create;
mod defrag;
mod export;
mod flags;
mod get;
mod hashkv;
mod live_keys;
mod migrate;
mod recover;
mod report;
mod restore;
mod setup;
mod status;
mod v2;

use env::{Clock as _, RealClock};
use std::process::ExitCode;
use telemetry::{Format, Level, Logger, LoggerOptions, Timestamp};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let clock = RealClock::new();
    let mut logger = Logger::new(LoggerOptions {
        format: Format::Console,
        level: Level::Info,
        time: Box::new(move || Timestamp { unix_nanos: clock.wall().0, offset_seconds: 0 }),
        sinks: Vec::new(),
        quiet: Vec::new(),
    });
    logger.add_sink(Box::new(cli::RedactingSink(Box::new(stdio::Stderr))));
    logger.install();

    match command::run(std::env::args_os().skip(1).collect()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}
