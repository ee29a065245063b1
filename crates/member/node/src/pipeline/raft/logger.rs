//! Routes raft's log output to `tracing`.

use std::fmt::Arguments;

use raft::{Level, Logger};

/// A raft logger that emits `tracing` events.
pub(crate) struct RaftLogger;

impl Logger for RaftLogger {
    fn enabled(&self, level: Level) -> bool {
        match level {
            Level::Debug => tracing::enabled!(tracing::Level::DEBUG),
            Level::Info => tracing::enabled!(tracing::Level::INFO),
            Level::Warn | Level::Error => true,
        }
    }

    fn log(&self, level: Level, line: Arguments<'_>) {
        match level {
            Level::Debug => tracing::debug!("{line}"),
            Level::Info => tracing::info!("{line}"),
            Level::Warn => tracing::warn!("{line}"),
            Level::Error => tracing::error!("{line}"),
        }
    }
}
