//! Lets SIGINT and SIGTERM stop a command that runs as PID 1 of a container. The kernel discards
//! the signals for which that process has no handler.

use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

/// True until the command handles the signals itself.
static IS_FATAL: LazyLock<Arc<AtomicBool>> = LazyLock::new(|| Arc::new(AtomicBool::new(true)));

/// Whether this is the first process of its PID namespace.
pub fn is_pid_1() -> bool {
    std::process::id() == 1
}

/// Makes the signals terminate PID 1 like any other process, even while it is blocked.
///
/// # Errors
/// If a handler cannot be installed.
pub fn exit_as_pid_1() -> io::Result<()> {
    if is_pid_1() { terminate_if(&IS_FATAL) } else { Ok(()) }
}

/// Reverts [`exit_as_pid_1`], once the command has installed handlers of its own.
pub fn leave_to_command() {
    IS_FATAL.store(false, Ordering::SeqCst);
}

/// Makes the first signal set `is_interrupted`, and the second terminate the process.
///
/// # Errors
/// If a handler cannot be installed.
pub fn catch_first(is_interrupted: &Arc<AtomicBool>) -> io::Result<()> {
    terminate_if(is_interrupted)?;
    for signal in [SIGINT, SIGTERM] {
        flag::register(signal, Arc::clone(is_interrupted))?;
    }
    leave_to_command();
    Ok(())
}

/// PID 1 cannot die by its own signal, so it exits with the code that a shell would report.
fn terminate_if(condition: &Arc<AtomicBool>) -> io::Result<()> {
    for signal in [SIGINT, SIGTERM] {
        if is_pid_1() {
            flag::register_conditional_shutdown(signal, 128 + signal, Arc::clone(condition))?;
        } else {
            flag::register_conditional_default(signal, Arc::clone(condition))?;
        }
    }
    Ok(())
}
