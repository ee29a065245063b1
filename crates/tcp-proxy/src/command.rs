//! The command line of `etcd gateway`.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use cli::failure::{ERROR, Failure};
use cli::{Arguments, Flag, Kind, Spec, bool_flag, text_flag};

use crate::forward;
use crate::startup::{self, Options};

/// Replaces a `--retry-delay` of zero, as in Go.
const ZERO_RETRY_DELAY: Duration = Duration::from_mins(5);

/// Runs `etcd gateway`. `arguments` follow the program's name. Calls `on_ready` once the listener
/// is bound, and after that never returns.
pub fn main(arguments: Vec<OsString>, on_ready: impl FnOnce()) -> ExitCode {
    match run(arguments, on_ready) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

fn run(words: Vec<OsString>, on_ready: impl FnOnce()) -> Result<(), Failure> {
    let root = root();
    let logged = words.iter().map(|word| word.to_string_lossy().into_owned());
    let logged = telemetry::json_strings(std::iter::once(root.name.to_owned()).chain(logged));
    let parsed = cli::parse(&root, words)?;
    if let Some(outcome) = cli::handle_help(&root, &parsed) {
        return outcome;
    }
    tracing::info!("args[]" = logged, "Running: ");
    let options = options(&parsed.arguments);
    tokio::runtime::Runtime::new()?.block_on(async {
        let (listener, endpoints) =
            startup::start(&dns_srv::SystemDns, &options).await.map_err(report)?;
        on_ready();
        match forward::serve(listener, endpoints, options.retry_delay).await {}
    })
}

/// Prints a startup error to the stream that Go uses for it.
fn report(error: startup::Error) -> Failure {
    match error {
        // A closed output does not change the exit code.
        startup::Error::Address(text) => drop(cli::write_out(format!("{text}\n").as_bytes())),
        startup::Error::Network(text) => cli::errln!("{text}"),
    }
    Failure::silent(ERROR)
}

fn options(arguments: &Arguments) -> Options {
    let retry_delay = arguments.duration("retry-delay");
    Options {
        listen_address: arguments.text("listen-addr"),
        endpoints: arguments.texts("endpoints"),
        srv_domain: arguments.text("discovery-srv"),
        srv_name: arguments.text("discovery-srv-name"),
        insecure_discovery: arguments.is_set("insecure-discovery"),
        retry_delay: if retry_delay.is_zero() { ZERO_RETRY_DELAY } else { retry_delay },
    }
}

fn root() -> Spec {
    let endpoints = text_flag("endpoints", "127.0.0.1:2379", "client addresses of the members");
    let retry_delay = text_flag("retry-delay", "1m0s", "interval between probes of dead endpoints");
    let flags = vec![
        text_flag("discovery-srv", "", "DNS domain whose SRV records list the endpoints"),
        text_flag("discovery-srv-name", "", "suffix of the SRV service name"),
        Flag { kind: Kind::Texts, ..endpoints },
        bool_flag("insecure-discovery", "also use the SRV records of endpoints without TLS"),
        text_flag("listen-addr", "127.0.0.1:23790", "host:port to listen on"),
        Flag { kind: Kind::Duration, ..retry_delay },
        text_flag("trusted-ca-file", "", "accepted for compatibility; clients verify the members"),
    ];
    let start = Spec { name: "start", summary: "start the gateway", flags, ..Spec::default() };
    let gateway = Spec {
        name: "gateway",
        summary: "gateway related command",
        commands: vec![start],
        ..Spec::default()
    };
    Spec { name: "etcd", summary: "etcd server", commands: vec![gateway], ..Spec::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_etcd_flag_has_its_type_and_default() {
        let root = root();
        let flags = &root.commands[0].commands[0].flags;
        let rows: Vec<&str> = include_str!("../testdata/flags.tsv").lines().skip(1).collect();
        let row = |flag: &Flag| {
            let (kind, default) = match flag.kind {
                Kind::Bool => ("bool", (flag.default == "true").to_string()),
                Kind::Duration => ("duration", flag.default.to_owned()),
                Kind::Texts => ("stringslice", format!("[{}]", flag.default)),
                _ => ("string", flag.default.to_owned()),
            };
            format!("--{}\t{kind}\t{default}", flag.name)
        };
        assert_eq!(flags.iter().map(row).collect::<Vec<_>>(), rows);
    }

    #[test]
    fn flags_reach_the_options_from_either_side_of_the_command() {
        let root = root();
        let line = "gateway --endpoints=a:1,b:2 --listen-addr c:3 start --discovery-srv=d \
                    --discovery-srv-name=e --insecure-discovery --retry-delay=0s";
        let parsed = cli::parse(&root, line.split(' ').map(OsString::from).collect()).unwrap();
        let expected = Options {
            listen_address: "c:3".to_owned(),
            endpoints: vec!["a:1".to_owned(), "b:2".to_owned()],
            srv_domain: "d".to_owned(),
            srv_name: "e".to_owned(),
            insecure_discovery: true,
            retry_delay: ZERO_RETRY_DELAY,
        };
        assert_eq!(options(&parsed.arguments), expected);
    }
}
