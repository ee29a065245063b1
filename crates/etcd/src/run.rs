//! Runs a server until a signal or a fatal error, and chooses the exit code.

use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use config::Config;
use server::{Environment, Error, Handle, Server};

use crate::notify;
use crate::signals::{self, Signal, StopSignals};

/// The exit code of a failure after a panic, on which the systemd unit restarts the member. Rust
/// uses the same code for a panic of the main thread.
const PANIC_EXIT_CODE: u8 = 101;

static HAS_PANICKED: AtomicBool = AtomicBool::new(false);

/// Runs the server until it exits.
pub fn run(config: Config, environment: Environment, signals: StopSignals) -> ExitCode {
    if let Err(reason) = server::check_backup_flags(&config) {
        reason.log();
        return ExitCode::FAILURE;
    }
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        HAS_PANICKED.store(true, Ordering::SeqCst);
        print_panic(panic);
    }));
    match serve(config.clone(), environment, signals) {
        Ok(Some(signal)) => signal.exit(),
        // The member was removed from its cluster.
        Ok(None) => ExitCode::SUCCESS,
        Err(error) => {
            let message = match error {
                // Go's text for every failed start, whether or not discovery is involved.
                Error::Start(_) => "discovery failed",
                Error::Discovery(cause) => {
                    discovery::log_failure(&config, &cause);
                    return ExitCode::FAILURE;
                }
                Error::Fatal(_) | Error::Stopped => "the server has to stop",
            };
            let message = own_message(&error.to_string()).unwrap_or(message);
            tracing::error!("zap-level" = "fatal", %error, "{message}");
            match HAS_PANICKED.load(Ordering::SeqCst) {
                true => ExitCode::from(PANIC_EXIT_CODE),
                false => ExitCode::FAILURE,
            }
        }
    }
}

/// The log message of a start-up error that Go lacks. Go's errors keep Go's message, which tools
/// match. [`Error`] is a stable type that holds only a text, so the errors are recognized by that.
fn own_message(reason: &str) -> Option<&'static str> {
    const DATA_DIR: &str = "cannot use the data directory";
    const OWN_ERRORS: &[(&str, &str)] = &[
        ("--quota-file: ", "cannot load the quota file"),
        ("--audit-log: ", "cannot open the audit log"),
        ("--force-new-cluster needs", DATA_DIR),
        ("is a symbolic link to", DATA_DIR),
        ("is an unfinished restore", DATA_DIR),
        ("member/format", DATA_DIR),
        ("another process created a WAL", DATA_DIR),
        ("is empty and belongs to member", DATA_DIR),
        ("was started before", "the member has lost its data"),
        ("upgrade all members to etcd 3.5", "another member's version is too old"),
        ("cannot join the cluster: ", "cannot join the cluster"),
    ];
    OWN_ERRORS.iter().find(|(part, _)| reason.contains(part)).map(|(_, message)| *message)
}

/// Returns the signal that stopped the server, if there was one.
fn serve(
    config: Config,
    environment: Environment,
    signals: StopSignals,
) -> Result<Option<Signal>, Error> {
    if config.memory_mlock {
        crate::mlock::lock_memory();
    }
    let fatal = |action, error| Error::Fatal(format!("{action}: {error}"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
    let runtime = runtime.map_err(|error| fatal("start the runtime", error))?;
    let server = Server::start_in(config, environment)?;
    runtime.block_on(async {
        // `errors` does not wait for a failed disk, which may never respond.
        let signal = tokio::select! {
            biased;
            signal = signals.wait() => signal.map_err(|error| fatal("wait for signals", error))?,
            error = supervise(&server) => return error.map_or(Ok(None), Err),
        };
        tracing::info!(signal = signal.name(), "received signal; shutting down");
        drop(server.stop());
        server.errors().await.map_or(Ok(Some(signal)), Err)
    })
}

/// Gives the process the signal handling and the descriptor limit of a Go program.
/// Prints the cause and returns `None` if the stop signals cannot be caught.
pub fn prepare_process() -> Option<StopSignals> {
    if let Err(error) = signals::ignore_harmless() {
        eprintln!("ignore harmless signals: {error}");
    }
    env::os::raise_descriptor_limit();
    StopSignals::catch().inspect_err(|error| eprintln!("catch signals: {error}")).ok()
}

/// Reports readiness to the service manager, then waits until the server fails or stops.
async fn supervise(server: &Handle) -> Option<Error> {
    if server.ready().await.is_ok() {
        notify::ready();
    }
    server.errors().await
}
