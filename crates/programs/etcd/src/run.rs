//! Runs a server until a signal or a fatal error, and chooses the exit code.

use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use config::Config;
use server::{Environment, Error, Handle, Server, StartCause};

use crate::signals::{self, Signal, StopSignals};
use crate::start_progress::StartProgress;
use crate::{notify, terminal};

/// The exit code of a failure after a panic, on which the systemd unit restarts the member. Rust
/// uses the same code for a panic of the main thread.
const PANIC_EXIT_CODE: u8 = 101;

static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

/// Starts the server, and runs it until a signal, a fatal error or its removal.
///
/// This is the process's half of Go's `startEtcdOrProxyV2`. The other half, which chooses between
/// member and proxy, is `Supervisor::serve` on the server's thread.
pub fn run(config: Config, environment: Environment, signals: StopSignals) -> ExitCode {
    if let Err(reason) = server::check_backup_flags(&config) {
        return crate::refuse(&[], &reason);
    }

    record_panics();
    crate::allocator::configure(server::planned_bytes(config.max_memory_bytes));
    if config.memory_mlock {
        crate::mlock::lock_memory();
    }
    // The server has its own runtimes. This one only waits for the signals and for the server.
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_io().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            let error = Error::Fatal(format!("start the runtime: {error}"));
            return report_failure(&config, error);
        }
    };

    let progress = StartProgress::report(&config);
    let server = match Server::start_in(config.clone(), environment) {
        Ok(server) => server,
        Err(error) => {
            // The start is over, so its status reports must stop.
            drop(progress);
            return report_failure(&config, error);
        }
    };

    let exit = runtime.block_on(wait_for_exit(&server, &config, progress, signals));
    // Stops a server that is still running, as after a failure to wait for signals.
    drop(server);
    match exit {
        Ok(Some(signal)) => signal.exit(),
        // The member was removed from its cluster.
        Ok(None) => ExitCode::SUCCESS,
        Err(error) => report_failure(&config, error),
    }
}

/// Makes a panic on any thread set [`HAS_PANICKED`].
fn record_panics() {
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        HAS_PANICKED.store(true, Ordering::SeqCst);
        print_panic(panic);
    }));
}

/// Waits until the server has stopped or failed. Returns the signal that stopped it, if any.
async fn wait_for_exit(
    server: &Handle,
    config: &Config,
    progress: Option<StartProgress>,
    signals: StopSignals,
) -> Result<Option<Signal>, Error> {
    let signal = tokio::select! {
        biased;
        signal = signals.wait() => signal,
        failure = supervise(server, config, progress) => {
            return match failure {
                Some(error) => Err(error),
                None => Ok(None),
            };
        }
    };
    let signal = signal.map_err(|error| Error::Fatal(format!("wait for signals: {error}")))?;

    tracing::info!(signal = signal.name(), "received signal; shutting down");
    // The call begins the shutdown, so its future is not needed. Unlike that future, `errors` does
    // not wait for a failed disk, which may never respond.
    drop(server.stop());
    match server.errors().await {
        Some(error) => Err(error),
        None => Ok(Some(signal)),
    }
}

/// Logs a fatal error, and returns the exit code.
fn report_failure(config: &Config, error: Error) -> ExitCode {
    let cause = match error {
        Error::Refused { cause, .. } => Some(cause),
        _ => None,
    };
    let message = match error {
        // Go's text for every failed start, whether or not discovery is involved.
        Error::Start(_) | Error::Refused { .. } => "discovery failed",
        Error::Discovery(cause) => {
            discovery::log_failure(config, &cause);
            return ExitCode::FAILURE;
        }
        Error::Fatal(_) | Error::Stopped => "the server has to stop",
    };
    let message = cause.and_then(own_message).unwrap_or(message);
    let hint = cause.and_then(hint);
    tracing::error!("zap-level" = "fatal", %error, hint, "{message}");
    terminal::print_failure(&error, hint);

    match HAS_PANICKED.load(Ordering::SeqCst) {
        true => ExitCode::from(PANIC_EXIT_CODE),
        false => ExitCode::FAILURE,
    }
}

/// The log message of a start-up error that Go lacks. Go's errors keep Go's message, which tools
/// match.
const fn own_message(cause: StartCause) -> Option<&'static str> {
    Some(match cause {
        StartCause::QuotaFile => "cannot load the quota file",
        StartCause::AuditLog => "cannot open the audit log",
        StartCause::DataDir => "cannot use the data directory",
        StartCause::LostData => "the member has lost its data",
        StartCause::OldMember => "another member's version is too old",
        StartCause::Join => "cannot join the cluster",
        StartCause::Unenforced => "a TLS listener would admit callers that its settings exclude",
        StartCause::QuorumIsRunning => "cannot take over from a running quorum",
        _ => return None,
    })
}

/// What to do about an error that has Go's text. oxetcd's own errors include their remedy.
const fn hint(cause: StartCause) -> Option<&'static str> {
    Some(match cause {
        StartCause::AddressInUse => {
            "Stop the program that uses this port, which may be another etcd, or choose a free port \
             in listen-client-urls, listen-peer-urls or listen-metrics-urls."
        }
        StartCause::Bind => {
            "Listen on an address of this machine or on 0.0.0.0, at a port or path that this user may use."
        }
        StartCause::Tls => {
            "Correct that TLS setting or file. `etcdutl init` writes a complete set for a new cluster."
        }
        _ => return None,
    })
}

/// Gives the process the signal handling and the descriptor limit of a Go program.
/// Prints the cause and returns `None` if the stop signals cannot be caught.
pub fn prepare_process() -> Option<StopSignals> {
    if let Err(error) = signals::ignore_harmless() {
        cli::errln!("ignore harmless signals: {error}");
    }
    env::os::raise_descriptor_limit();
    StopSignals::catch().inspect_err(|error| cli::errln!("catch signals: {error}")).ok()
}

/// Reports readiness to the service manager, then waits until the server fails or stops.
async fn supervise(
    server: &Handle,
    config: &Config,
    progress: Option<StartProgress>,
) -> Option<Error> {
    if server.ready_for_next_member().await.is_ok() {
        notify::ready();
    }
    if server.ready().await.is_ok() {
        // Stops extending the start timeout, and clears the status line.
        drop(progress);
        terminal::print_summary(config);
    }
    server.errors().await
}
