//! Dispatches `etcd gateway` and `etcd grpc-proxy`, which have command lines of their own.

use std::ffi::OsString;
use std::process::ExitCode;

use config::Logging;

use crate::{logs, notify};

/// Runs the subcommand that the first argument names; `None` if it names none. `arguments` follow
/// the program's name.
pub fn dispatch(arguments: Vec<OsString>) -> Option<ExitCode> {
    let main = match arguments.first()?.to_str()? {
        "gateway" => gateway,
        "grpc-proxy" => grpc_proxy,
        _ => return None,
    };
    // A stop signal terminates a subcommand at once, also as PID 1: it has no data to save.
    Some(main(arguments))
}

fn gateway(arguments: Vec<OsString>) -> ExitCode {
    // Standard error is always open.
    let _ = logs::install(&Logging::default());
    tcp_proxy::main(arguments, notify::ready)
}

fn grpc_proxy(arguments: Vec<OsString>) -> ExitCode {
    let host = grpc_proxy::Host {
        // Standard error is always open.
        install_logger: |level| drop(logs::install(&Logging { level, ..Logging::default() })),
        register_metrics: server::register_process_metrics,
        on_ready: notify::ready,
        memory_bytes: server::detect_memory(),
        client_threads: server::client_threads,
    };
    crate::allocator::configure(host.memory_bytes);
    grpc_proxy::main(arguments, host)
}
