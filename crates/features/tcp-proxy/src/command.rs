//! The command line of `etcd gateway`.

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use cli::failure::{ERROR, Failure};
use cli::{Arguments, Flag, Spec, flags};

use crate::forward;
use crate::startup::{self, Options};

const ENDPOINTS: Flag<Vec<String>> =
    Flag::new("endpoints", "client addresses of the members").default("127.0.0.1:2379");
const RETRY_DELAY: Flag<Duration> =
    Flag::new("retry-delay", "interval between probes of dead endpoints").default("1m0s");
const DISCOVERY_SRV: Flag<String> =
    Flag::new("discovery-srv", "DNS domain whose SRV records list the endpoints");
const DISCOVERY_SRV_NAME: Flag<String> =
    Flag::new("discovery-srv-name", "suffix of the SRV service name");
const INSECURE_DISCOVERY: Flag<bool> =
    Flag::new("insecure-discovery", "also use the SRV records of endpoints without TLS");
const LISTEN_ADDR: Flag<String> =
    Flag::new("listen-addr", "host:port to listen on").default("127.0.0.1:23790");
const TRUSTED_CA_FILE: Flag<String> =
    Flag::new("trusted-ca-file", "accepted for compatibility; clients verify the members");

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
    let logged: Vec<String> = std::iter::once(root.name.to_owned()).chain(logged).collect();
    let logged = telemetry::json_strings(cli::redact_arguments(&logged));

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
    let retry_delay = arguments.get(RETRY_DELAY);
    Options {
        listen_address: arguments.get(LISTEN_ADDR),
        endpoints: arguments.get(ENDPOINTS),
        srv_domain: arguments.get(DISCOVERY_SRV),
        srv_name: arguments.get(DISCOVERY_SRV_NAME),
        insecure_discovery: arguments.get(INSECURE_DISCOVERY),
        retry_delay: if retry_delay.is_zero() { ZERO_RETRY_DELAY } else { retry_delay },
    }
}

fn root() -> Spec {
    let flags = flags![
        DISCOVERY_SRV,
        DISCOVERY_SRV_NAME,
        ENDPOINTS,
        INSECURE_DISCOVERY,
        LISTEN_ADDR,
        RETRY_DELAY,
        TRUSTED_CA_FILE,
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
    use cli::{FlagSpec, Kind};

    use super::*;

    #[test]
    fn every_etcd_flag_has_its_type_and_default() {
        let root = root();
        let flags = &root.commands[0].commands[0].flags;
        let rows: Vec<&str> = include_str!("../testdata/flags.tsv").lines().skip(1).collect();
        let row = |flag: &FlagSpec| {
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
