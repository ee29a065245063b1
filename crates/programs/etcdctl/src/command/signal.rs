//! Waits for the user to interrupt a command.

use cli::failure::Failure;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The handlers of SIGINT and SIGTERM. Once installed, they stay for the life of the process.
#[derive(Debug)]
pub struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    /// Starts catching the signals.
    ///
    /// # Errors
    /// If the handlers cannot be installed.
    pub fn catch() -> Result<Self, Failure> {
        let interrupt = signal(SignalKind::interrupt())?;
        let terminate = signal(SignalKind::terminate())?;
        cli::signals::leave_to_command();
        Ok(Self { interrupt, terminate })
    }

    /// Waits for a signal and returns the exit code that a shell reports for it.
    pub async fn next(&mut self) -> u8 {
        tokio::select! {
            _ = self.interrupt.recv() => 130,
            _ = self.terminate.recv() => 143,
        }
    }
}

/// Waits for SIGINT or SIGTERM and returns the exit code that a shell reports for that signal.
///
/// # Errors
/// If the signal handlers cannot be installed.
pub async fn interrupted() -> Result<u8, Failure> {
    Ok(Signals::catch()?.next().await)
}
