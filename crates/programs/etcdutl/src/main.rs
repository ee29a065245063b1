//! `etcdutl`: sets up clusters, and works on backups and on the data directories of stopped members.
//!
//! Messages, output formats and exit codes match Go's `etcdutl` 3.7, and 3.5 for the commands in
//! `v2`. `command` declares the command line, and each command has a module of its own. The crate
//! `offline` opens, verifies and restores the files.
//!
//! Invariants: a file that fails verification is not modified; a command that fails leaves nothing
//! partial, and removes only what it created.
//!
//! # Minor differences from Go etcd
//!
//! | case | Go | oxetcd |
//! |---|---|---|
//! | a database in use | `snapshot status` waits forever; `snapshot restore` copies it | the first waits for `--timeout`; the second repeats its copy until no commit falls into it |
//! | a restore that keeps the member IDs | says nothing | warns |
//! | `snapshot status` after a bump | counts its marker as a key | does not |
//! | a failed restore | leaves a partial directory | leaves nothing |
//! | `--bump-revision` | adds to the last record's revision; may overflow | adds to the compact revision if that is higher; refuses a result above 2⁶² |
//! | `backup`, `check v2store` | only in 3.5 | also for later data |
//! | `backup` | drops entries after the commit index; shifts v2 indexes | keeps both |
//! | `check v2store` | passes without a WAL | fails, since a wrong path would hide v2 data |

mod changes;
mod command;
mod continuous;
mod create;
mod defrag;
mod export;
mod flags;
mod get;
mod hashkv;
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
    logger.add_sink(Box::new(cli::RedactingSink(Box::new(env::stdio::Stderr))));
    logger.install();

    match command::run(std::env::args_os().skip(1).collect()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}
