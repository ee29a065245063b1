//! Waits for the user to interrupt a command.

use cli::failure::{ERROR, Failure};
use tokio::signal::unix::{SignalKind, signal};

/// Waits for SIGINT or SIGTERM and returns the exit code that a shell reports for that signal.
///
/// # Errors
/// If the signal handlers cannot be installed.
pub async fn interrupted() -> Result<u8, Failure> {
    let caught = |kind| signal(kind).map_err(|error| Failure::new(ERROR, error));
    let mut interrupt = caught(SignalKind::interrupt())?;
    let mut terminate = caught(SignalKind::terminate())?;
    Ok(tokio::select! {
        _ = interrupt.recv() => 130,
        _ = terminate.recv() => 143,
    })
}
