//! Installs the process's logger from the logging flags.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use config::{LogOutput, Logging};
use diagnostics::{JOURNAL_SOCKET, Journal, RotatingFile};
use env::{Clock, RealClock};
use telemetry::{Logger, LoggerOptions, Sink, Timestamp};

/// Libraries that log a line for every frame or request.
const QUIET: [&str; 7] = ["h2", "hyper", "hyper_util", "tower", "tonic", "object_store", "reqwest"];

/// A log output that cannot be opened, with Go's text.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("open sink {path:?}: open {path}: {}", server::go_error_text(source))]
    File { path: String, source: io::Error },
    #[error(
        "can't find journal (dial unixgram {JOURNAL_SOCKET}: connect: {})",
        server::go_error_text(.0)
    )]
    Journal(io::Error),
}

/// Installs the global logger.
///
/// # Errors
/// If a log file cannot be opened, or the journal is not running.
pub fn install(logging: &Logging) -> Result<(), Error> {
    let clock = RealClock::new();
    let mut logger = Logger::new(LoggerOptions {
        format: logging.format,
        level: logging.level,
        time: Box::new(move || Timestamp { unix_nanos: clock.wall().0, offset_seconds: 0 }),
        sinks: Vec::new(),
        quiet: QUIET.to_vec(),
    });
    for output in &logging.outputs {
        logger.add_sink(sink(output)?);
    }
    // As in Go. journald has its own rate limit.
    if logging.outputs != [LogOutput::Journal] {
        logger.enable_sampling();
    }
    logger.install();
    Ok(())
}

fn sink(output: &LogOutput) -> Result<Box<dyn Sink>, Error> {
    Ok(match output {
        LogOutput::Stderr => Box::new(io::stderr()),
        LogOutput::Stdout => Box::new(io::stdout()),
        LogOutput::Nowhere => Box::new(io::sink()),
        LogOutput::File(path) => {
            let file = OpenOptions::new().append(true).create(true).mode(0o644).open(path);
            Box::new(file.map_err(|source| Error::File { path: path.clone(), source })?)
        }
        LogOutput::RotatedFile(path, rotation) => {
            let file = RotatingFile::open(Path::new(path), *rotation);
            Box::new(file.map_err(|source| Error::File { path: path.clone(), source })?)
        }
        LogOutput::Journal => {
            let program = PathBuf::from(std::env::args_os().next().unwrap_or_default());
            let name = program.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let journal = Journal::connect(Path::new(JOURNAL_SOCKET), name, Box::new(io::stderr()));
            Box::new(journal.map_err(Error::Journal)?)
        }
    })
}
