//! The command `etcd grpc-proxy start`: flags, certificates, listeners and HTTP routes.

mod flags;
mod options;
mod routes;
mod security;
mod start;

use std::ffi::OsString;
use std::process::ExitCode;

use cli::failure::{ERROR, Failure};
use telemetry::Level;

use options::Options;
pub use routes::ROUTES;
pub use start::Host;

/// Runs `etcd grpc-proxy`. `arguments` follow the program's name. Returns only if the proxy does
/// not start.
#[must_use]
pub fn main(arguments: Vec<OsString>, host: Host) -> ExitCode {
    match run(arguments, host) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

fn run(words: Vec<OsString>, host: Host) -> Result<(), Failure> {
    let root = flags::root();
    let command_line = words.iter().map(|word| word.to_string_lossy().into_owned());
    let command_line: Vec<_> = std::iter::once(root.name.to_owned()).chain(command_line).collect();
    let command_line = cli::redact_arguments(&command_line);

    let parsed = cli::parse(&root, words)?;
    if let Some(outcome) = cli::handle_help(&root, &parsed) {
        return outcome;
    }

    // Go prints these errors without a prefix.
    let report = |error: String| {
        cli::errln!("{error}");
        Failure::silent(ERROR)
    };
    let options = Options::read(&parsed.arguments).map_err(report)?;
    (host.install_logger)(if options.debug { Level::Debug } else { Level::Info });

    let threads = (host.client_threads)(host.memory_bytes)?;
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build()?;
    runtime.block_on(start::serve(options, &command_line, host)).map_err(report)
}
