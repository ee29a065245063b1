//! The logging interface of the raft core.
//!
//! The texts match etcd-raft's, because operators and tests rely on them. A line is formatted only
//! if its level is enabled. Timestamps and output are left to the [`Logger`].

use std::fmt;
use std::sync::Arc;

/// The severity of a log line, in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub enum Level {
    /// Details for tracing the algorithm.
    Debug,
    /// Changes of role, term and configuration.
    Info,
    /// An operation was rejected or abandoned.
    Warn,
    /// A message or state that should never occur.
    Error,
}

/// A sink for log lines.
pub trait Logger: Send + Sync {
    /// Whether lines of this level should be formatted and logged.
    fn enabled(&self, level: Level) -> bool;

    /// Logs one line, which has no trailing newline.
    fn log(&self, level: Level, line: fmt::Arguments<'_>);
}

/// A logger that discards every line.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoLogger;

impl Logger for NoLogger {
    fn enabled(&self, _: Level) -> bool {
        false
    }

    fn log(&self, _: Level, _: fmt::Arguments<'_>) {}
}

/// The logger handle that the components of one member share.
#[derive(Clone)]
pub(crate) struct SharedLogger(pub(crate) Arc<dyn Logger>);

impl SharedLogger {
    pub(crate) fn line(&self, level: Level, line: fmt::Arguments<'_>) {
        if self.0.enabled(level) {
            self.0.log(level, line);
        }
    }
}

macro_rules! debug {
    ($log:expr, $($arg:tt)+) => { $log.line($crate::Level::Debug, format_args!($($arg)+)) };
}
macro_rules! info {
    ($log:expr, $($arg:tt)+) => { $log.line($crate::Level::Info, format_args!($($arg)+)) };
}
macro_rules! warning {
    ($log:expr, $($arg:tt)+) => { $log.line($crate::Level::Warn, format_args!($($arg)+)) };
}
macro_rules! error {
    ($log:expr, $($arg:tt)+) => { $log.line($crate::Level::Error, format_args!($($arg)+)) };
}
pub(crate) use {debug, error, info, warning};
