//! `etcdctl`: the command-line client.
//!
//! Messages, output formats and exit codes match Go's `etcdctl` 3.7. `command` has one file per
//! command, `print` formats responses, `pages` reads large ranges, `members` finds every member,
//! and `global` reads the global flags.

mod argify;
mod command;
mod context;
mod discovery;
mod global;
mod hints;
mod member_id;
mod members;
mod metrics;
mod print;
mod split;

use cli::failure;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    client::use_proxy_variables();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = match runtime {
        Ok(runtime) => {
            let outcome = runtime.block_on(command::run(std::env::args_os().skip(1).collect()));
            // A thread that is blocked on standard input must not delay the exit.
            runtime.shutdown_background();
            outcome
        }
        Err(error) => Err(failure::Failure::new(failure::ERROR, error)),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}
