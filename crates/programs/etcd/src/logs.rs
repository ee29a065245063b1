//! Installs the process's logger from the logging flags, and flushes it at the exit.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::panic::PanicHookInfo;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use config::{LogOutput, Logging};
use env::{Clock, RealClock};
use exporters::{JOURNAL_SOCKET, Journal, LogQueue, RotatingFile};
use telemetry::{Logger, LoggerOptions, Sink, Timestamp};

/// Libraries that log a line for every frame or request.
const QUIET: [&str; 7] = ["h2", "hyper", "hyper_util", "tower", "tonic", "object_store", "reqwest"];

/// How long an exit or a panic waits for outputs that have stalled.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The queues of the installed logger.
static QUEUES: OnceLock<Vec<LogQueue>> = OnceLock::new();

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

    let mut queues = Vec::new();
    for output in &logging.outputs {
        match LogQueue::start(sink(output)?) {
            Ok(queue) => {
                queues.push(queue.clone());
                logger.add_sink(Box::new(queue));
            }
            // A process that cannot create threads is about to fail, and must log why.
            Err(_) => logger.add_sink(sink(output)?),
        }
    }
    QUEUES.get_or_init(|| queues);

    let print_directly = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if print_panic(panic).is_err() {
            print_directly(panic);
        }
    }));

    // As in Go, lines for the journal are not sampled. journald has its own rate limit.
    if logging.outputs != [LogOutput::Journal] {
        logger.enable_sampling();
    }
    logger.install();
    Ok(())
}

/// Waits until the queued lines are written, for at most a second.
pub fn flush() {
    let began = Instant::now();
    for queue in QUEUES.get().into_iter().flatten() {
        queue.flush(FLUSH_TIMEOUT.saturating_sub(began.elapsed()));
    }
}

/// Calls [`flush`] when it is dropped, also by a panic.
pub struct FlushOnDrop;

impl Drop for FlushOnDrop {
    fn drop(&mut self) {
        flush();
    }
}

/// Prints from another thread. The default hook would block on a stalled standard error, and the
/// member would neither work nor exit. Fails if the thread cannot be created.
fn print_panic(panic: &PanicHookInfo<'_>) -> io::Result<()> {
    let thread = std::thread::current();
    let backtrace = Backtrace::capture();
    let mut text = format!("\nthread '{}' {panic}\n", thread.name().unwrap_or("<unnamed>"));
    if backtrace.status() == BacktraceStatus::Captured {
        text += &format!("stack backtrace:\n{backtrace}");
    }

    let (done, printed) = sync_channel(1);
    std::thread::Builder::new()
        .spawn(move || done.send(env::stdio::Stderr.write_all(text.as_bytes())))?;
    let _ = printed.recv_timeout(FLUSH_TIMEOUT);
    Ok(())
}

fn sink(output: &LogOutput) -> Result<Box<dyn Sink>, Error> {
    Ok(Box::new(cli::RedactingSink(open(output)?)))
}

fn open(output: &LogOutput) -> Result<Box<dyn Sink>, Error> {
    Ok(match output {
        LogOutput::Stderr => Box::new(env::stdio::Stderr),
        LogOutput::Stdout => Box::new(env::stdio::Stdout),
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
            let journal =
                Journal::connect(Path::new(JOURNAL_SOCKET), name, Box::new(env::stdio::Stderr));
            Box::new(journal.map_err(Error::Journal)?)
        }
    })
}
