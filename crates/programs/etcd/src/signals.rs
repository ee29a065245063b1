//! Signal handling: which signals stop the server, and how the process then exits.

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use signal_hook::SigId;
use tokio::signal::unix::{SignalKind, signal};

/// The exit code of a Go program that receives a fatal signal whose default action has no effect.
const SIGNALED_EXIT_CODE: i32 = 2;

/// A signal that stops the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Signal {
    /// `SIGINT`, as from Ctrl-C.
    Interrupt,
    /// `SIGTERM`.
    Terminate,
}

impl Signal {
    const fn number(self) -> i32 {
        match self {
            Self::Interrupt => signal_hook::consts::SIGINT,
            Self::Terminate => signal_hook::consts::SIGTERM,
        }
    }

    /// The signal's name in Go's log line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Interrupt => "interrupt",
            Self::Terminate => "terminated",
        }
    }

    /// Exits as Go etcd does: by re-raising the signal, so that the parent process sees it. As PID
    /// 1 of a container, where the default action has no effect, the exit code is 0.
    pub fn exit(self) -> ExitCode {
        if std::process::id() != 1 {
            crate::logs::flush();
            // Returns only if the signal could not be raised.
            let _ = signal_hook::low_level::emulate_default_handler(self.number());
        }
        ExitCode::SUCCESS
    }
}

/// Ignores the signals that Go programs ignore but that terminate a process by default, since tools
/// send them to servers without meaning to stop them. That includes `SIGXFSZ` for a file that
/// exceeds its size limit (`ulimit -f`, `LimitFSIZE`); the write then fails with an ordinary error.
///
/// # Errors
/// If a signal handler cannot be installed.
pub fn ignore_harmless() -> std::io::Result<()> {
    use rustix::process::Signal;
    let named = [
        Signal::USR1,
        Signal::USR2,
        Signal::ALARM,
        Signal::VTALARM,
        Signal::PROF,
        Signal::IO,
        Signal::XCPU,
        Signal::XFSZ,
    ];
    let seen = Arc::default();
    for number in named.into_iter().map(Signal::as_raw).chain(env::os::harmless_signals()) {
        // The flag is never read.
        signal_hook::flag::register(number, Arc::clone(&seen))?;
    }
    Ok(())
}

/// The signals that stop the server.
pub struct StopSignals {
    /// The handlers that make PID 1 exit until [`wait`](Self::wait) is called.
    early: Vec<SigId>,
}

impl StopSignals {
    /// Makes a stop signal terminate the process immediately until [`wait`](Self::wait) is called.
    /// That is the default for every process except PID 1 of a container, which would ignore the
    /// signal. `SIGQUIT` terminates it at any time.
    ///
    /// # Errors
    /// If a signal handler cannot be installed.
    pub fn catch() -> std::io::Result<Self> {
        let mut early = Vec::new();
        if std::process::id() == 1 {
            let exit_on = |number| {
                let always = Arc::new(AtomicBool::new(true));
                signal_hook::flag::register_conditional_shutdown(number, SIGNALED_EXIT_CODE, always)
            };
            early =
                vec![exit_on(Signal::Interrupt.number())?, exit_on(Signal::Terminate.number())?];
            exit_on(signal_hook::consts::SIGQUIT)?;
        }
        Ok(Self { early })
    }

    /// Waits for a stop signal.
    ///
    /// # Errors
    /// If a signal handler cannot be installed.
    pub async fn wait(self) -> std::io::Result<Signal> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        for early in self.early {
            signal_hook::low_level::unregister(early);
        }
        Ok(tokio::select! {
            _ = interrupt.recv() => Signal::Interrupt,
            _ = terminate.recv() => Signal::Terminate,
        })
    }
}
