//! The `etcd` program: flags, logger, signals and exit code around the `server` library.
//!
//! [`main`] takes the disk as an argument, so that tests can run the same program on one that
//! fails.
//!
//! # Minor differences from Go etcd
//!
//! - A start-up error that Go lacks has its own log message, such as `cannot load the quota file`.
//!   Go's errors keep Go's message, which is `discovery failed` whatever the cause. For a listener
//!   or a TLS file, the field `hint` says what to do.
//! - On a terminal that has a width, plain lines follow the log once the member is ready or has
//!   failed.
//! - `--memory-mlock` locks the whole process, and only warns if it may not. Go locks the database,
//!   or exits.
//! - With log rotation, a file that cannot be opened stops the start. A line is kept even if it is
//!   too large or the rotation fails.
//! - Traces have no child spans, and none for the JSON gateway. With an unusable TLS file nothing
//!   is exported, where Go falls back to plain text.
//! - The metrics that the alerts and the dashboard read exist at 0 from the start, so `rate()` sees
//!   their first event.
//! - `etcd_server_read_indexes_failed_total` counts reads, not rounds. Metrics without an
//!   equivalent are 0.
//! - `--bootstrap-defrag-threshold-megabytes` defragments before the member serves clients, and
//!   warns on a failure. Go defragments before it joins its peers, and exits on a failure.

mod allocator;
mod check_config;
#[cfg(feature = "failpoints")]
mod failpoints;
mod go_variables;
mod logs;
mod mlock;
mod notify;
mod run;
mod signals;
mod start_progress;
mod subcommand;
mod terminal;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;

use config::{Build, Logging, Notice, Outcome, ParseContext, check_encoding};
use env::Disk;
use server::{DryDisk, Environment, read_config_file};

/// Reads the process's arguments and environment, and runs a subcommand, or the server on `disk`,
/// until it exits.
///
/// This is Go's `etcdmain.Main`. The start continues in `run::run`.
#[must_use]
pub fn main(disk: Arc<dyn Disk>) -> ExitCode {
    #[cfg(feature = "failpoints")]
    if let Err(reason) = failpoints::start() {
        println!("{reason}");
        return ExitCode::FAILURE;
    }

    Build { commit: option_env!("OXETCD_GIT_SHA"), source: Some(env!("OXETCD_SOURCE")) }.install();
    let _flush = logs::FlushOnDrop;
    // The signals come first, because reading the configuration or opening a log can block.
    let Some(signals) = run::prepare_process() else { return ExitCode::FAILURE };

    if let Some(code) = subcommand::dispatch(std::env::args_os().skip(1).collect()) {
        return code;
    }

    // The parser takes text. `check_encoding` later refuses a setting that this conversion has
    // changed or dropped.
    let raw_arguments: Vec<OsString> = std::env::args_os().collect();
    let raw_variables: Vec<(OsString, OsString)> = std::env::vars_os().collect();
    let arguments: Vec<String> =
        raw_arguments.iter().map(|argument| argument.to_string_lossy().into_owned()).collect();
    let variables = raw_variables
        .iter()
        .filter_map(|(name, value)| Some((name.to_str()?.to_owned(), value.to_str()?.to_owned())))
        .collect();

    let is_check = config::is_check(&arguments);
    // A check must not read a pipe, whose content is meant for the start.
    let read_file = &|path: &str| match is_check {
        true => read_config_file(&DryDisk::new(Arc::clone(&disk)), path),
        false => read_config_file(&*disk, path),
    };
    let context = ParseContext { variables, default_host: env::os::default_host(), read_file };
    let outcome = config::parse(&arguments, &context);

    if !matches!(outcome, Outcome::Exit { .. })
        && let Err(reason) = check_encoding(&raw_arguments, &raw_variables)
    {
        if is_check {
            return check_config::run(Err(reason), &[], &disk);
        }
        // The name of a configured log file may be among the misread values.
        let _ = logs::install(&Logging::default());
        return refuse(&[], &reason);
    }

    match outcome {
        Outcome::Exit { code, stdout, stderr } => {
            // There is nowhere to report a closed output.
            let _ = env::stdio::Stdout.write_all(stdout.as_bytes());
            let _ = env::stdio::Stderr.write_all(stderr.as_bytes());
            ExitCode::from(code)
        }
        Outcome::Refused { notices, reason, .. } if is_check => {
            check_config::run(Err(reason), &notices, &disk)
        }
        Outcome::Start { mut config, notices } if is_check => match config.enter_work_dir() {
            Ok(()) => check_config::run(Ok(&config), &notices, &disk),
            Err(reason) => check_config::run(Err(reason), &notices, &disk),
        },
        Outcome::Refused { logging, notices, reason } => match logs::install(&logging) {
            Ok(()) => refuse(&notices, &reason),
            Err(error) => refuse_log(&notices, &error),
        },
        Outcome::Start { mut config, notices } => {
            if let Err(reason) = config.enter_work_dir() {
                // The configured log files may be relative to that directory.
                let _ = logs::install(&Logging::default());
                return refuse(&notices, &reason);
            }
            if let Err(error) = logs::install(&config.logging) {
                return refuse_log(&notices, &error);
            }

            notices.iter().for_each(Notice::log);
            go_variables::log_ignored();
            if config.listen_client_http_urls.is_empty() {
                log_single_port();
            }

            let command_line = config::redact_arguments(&arguments);
            // Go looks for the setting anywhere in the variable.
            let http2_debug =
                std::env::var("GODEBUG").is_ok_and(|all| all.contains("http2debug=2"));
            run::run(*config, Environment { disk, command_line, http2_debug }, signals)
        }
    }
}

/// Logs the first sentence of Go's warning, since tools may search for it. Go's advice against a
/// shared port does not apply: oxetcd serves gRPC in the same way on every port.
fn log_single_port() {
    tracing::info!("Running http and grpc server on single port.");
}

/// Logs invalid flags and returns the exit code.
fn refuse(notices: &[Notice], reason: &config::Error) -> ExitCode {
    notices.iter().for_each(Notice::log);
    reason.log();
    terminal::print_failure(reason, Some("Correct that setting. `etcd --help` lists all flags."));
    ExitCode::FAILURE
}

/// Reports a log output that cannot be opened to the default output, and returns the exit code.
fn refuse_log(notices: &[Notice], error: &logs::Error) -> ExitCode {
    // Standard error is always open.
    let _ = logs::install(&Logging::default());
    refuse(notices, &config::Error::Invalid(error.to_string()))
}
