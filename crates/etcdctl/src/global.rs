//! The global flags and their environment variables (`--dial-timeout` is `ETCDCTL_DIAL_TIMEOUT`).

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use cli::{Arguments, Flag, Format, Kind, bool_flag, errln, int_flag, text_flag};
use client::TlsOptions;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::time::Duration;

use go_format::quote;

/// The prefix of the environment variables.
const PREFIX: &str = "ETCDCTL_";
/// Printed in place of a secret.
const REDACTED: &str = "[redacted]";

/// Recognized environment variables that have no corresponding flag.
const OTHER_VARIABLES: [&str; 3] = ["ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END", "ETCDCTL_API"];

/// The values of the flags that every command takes.
#[derive(Clone, Debug)]
pub struct Globals {
    /// The member endpoints to connect to.
    pub endpoints: Vec<String>,
    /// The timeout for establishing a connection.
    pub dial_timeout: Duration,
    /// The timeout for a command's requests.
    pub command_timeout: Duration,
    /// `--command-timeout` was given.
    pub command_timeout_given: bool,
    /// Idle time after which a connection is pinged.
    pub keepalive_time: Duration,
    /// How long to wait for the response to a ping.
    pub keepalive_timeout: Duration,
    /// The largest request, in bytes; 0 for 2 MiB.
    pub max_request_bytes: usize,
    /// The largest response, in bytes; 0 for no limit.
    pub max_recv_bytes: usize,
    /// `None` if `--write-out` names an unknown format.
    pub format: Option<Format>,
    /// Bytes are printed in hexadecimal.
    pub hex: bool,
    /// `user` or `user:password`; empty for no authentication.
    pub user: String,
    /// The value of `--password`; empty if not given.
    pub password: String,
    /// The value of `--auth-jwt-token`; empty if not given.
    pub token: String,
    /// Set if a flag enables TLS, which then also applies to endpoints without a scheme.
    pub tls: Option<TlsOptions>,
}

impl Globals {
    /// The declarations of the global flags.
    pub fn flags() -> Vec<Flag> {
        let duration =
            |name, default, help| Flag { kind: Kind::Duration, ..text_flag(name, default, help) };
        let on = |flag: Flag| Flag { default: "true", ..flag };
        let short = |letter, flag: Flag| Flag { short: Some(letter), ..flag };
        let endpoints = text_flag("endpoints", "127.0.0.1:2379", "gRPC endpoints of the members");
        let formats = "output format: fields, json, protobuf, simple or table";
        let write_out = Flag {
            choices: &["fields", "json", "protobuf", "simple", "table"],
            ..text_flag("write-out", "simple", formats)
        };
        vec![
            Flag { kind: Kind::Texts, ..endpoints },
            bool_flag("debug", "print the effective settings to standard error"),
            short('w', write_out),
            bool_flag("hex", "print bytes in hexadecimal"),
            duration("dial-timeout", "2s", "timeout for establishing a connection"),
            duration("command-timeout", "5s", "timeout for a short-running command"),
            duration("keepalive-time", "2s", "idle time before a keepalive ping (at least 10s)"),
            duration("keepalive-timeout", "6s", "timeout for a keepalive ping"),
            int_flag("max-request-bytes", "largest request to send; 0 means 2 MiB"),
            int_flag("max-recv-bytes", "largest response to accept; 0 means no limit"),
            on(bool_flag("insecure-transport", "connect without TLS")),
            on(bool_flag("insecure-discovery", "accept SRV records of endpoints without TLS")),
            bool_flag("insecure-skip-tls-verify", "trust any server certificate (for tests only)"),
            text_flag("cert", "", "TLS client certificate file"),
            text_flag("key", "", "TLS client key file"),
            text_flag("cacert", "", "CA bundle for verifying server certificates"),
            text_flag("auth-jwt-token", "", "token to send instead of user and password"),
            text_flag("user", "", "user[:password]; prompts if the password is omitted"),
            text_flag("password", "", "password of --user"),
            short('d', text_flag("discovery-srv", "", "domain whose SRV records name the members")),
            text_flag("discovery-srv-name", "", "service name for SRV discovery"),
        ]
    }

    /// Fills unset flags from environment variables, then reads the values.
    ///
    /// # Errors
    /// If both a flag and its variable are set, or a file name is empty.
    pub fn read(arguments: &mut Arguments, inherited: &[Flag]) -> Result<Self, Failure> {
        apply_variables(arguments, inherited)?;
        if arguments.is_set("debug") {
            show(arguments, inherited);
        }
        let size = |name| usize::try_from(arguments.int(name)).unwrap_or(0);
        let endpoints = arguments.texts("endpoints");
        Ok(Self {
            endpoints: endpoints.iter().map(|endpoint| endpoint.trim().to_owned()).collect(),
            dial_timeout: match arguments.duration("dial-timeout") {
                // As in Go, zero leaves only the command's timeout.
                Duration::ZERO => arguments.duration("command-timeout").max(client::DIAL_TIMEOUT),
                timeout => timeout,
            },
            command_timeout: arguments.duration("command-timeout"),
            command_timeout_given: arguments.changed("command-timeout"),
            keepalive_time: arguments.duration("keepalive-time"),
            keepalive_timeout: arguments.duration("keepalive-timeout"),
            max_request_bytes: size("max-request-bytes"),
            max_recv_bytes: size("max-recv-bytes"),
            format: Format::named(&arguments.text("write-out")),
            hex: arguments.is_set("hex"),
            user: arguments.text("user"),
            password: arguments.text("password"),
            token: arguments.text("auth-jwt-token"),
            tls: tls_options(arguments)?,
        })
    }
}

fn variable_of(flag: &str) -> String {
    format!("{PREFIX}{}", flag.to_uppercase().replace('-', "_"))
}

/// Fills unset flags from environment variables. Invalid values are ignored, as in Go.
fn apply_variables(arguments: &mut Arguments, flags: &[Flag]) -> Result<(), Failure> {
    let mut known: BTreeSet<String> = OTHER_VARIABLES.map(str::to_owned).into();
    for flag in flags {
        let name = variable_of(flag.name);
        let value = std::env::var_os(&name).filter(|value| !value.is_empty());
        if arguments.changed(flag.name) {
            if value.is_some() {
                let message = "conflicting environment variable is shadowed by corresponding \
                               command-line flag (either unset environment variable or disable \
                               flag)";
                log("fatal", message, &name);
                return Err(Failure::silent(ERROR));
            }
        } else if let Some(value) = value {
            arguments.set_if_valid(flag.name, Bytes::from(OsString::into_vec(value)));
        }
        known.insert(name);
    }
    if std::env::var_os("ETCDCTL_API").is_some_and(|version| version == "2") {
        log("warn", "the v2 mode is not supported; using the v3 API", "ETCDCTL_API=2");
    }
    let names = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    let unknown: BTreeSet<String> =
        names.filter(|name| name.starts_with(PREFIX) && !known.contains(name)).collect();
    for name in unknown {
        // The value may be a password under a misspelled name.
        log("warn", "unrecognized environment variable", &format!("{name}={REDACTED}"));
    }
    Ok(())
}

/// Prints a line in the format of Go's logger.
fn log(level: &str, message: &str, variable: &str) {
    let variable = quote(variable.as_bytes());
    errln!("{{\"level\":\"{level}\",\"msg\":\"{message}\",\"environment-variable\":{variable}}}");
}

/// Prints each flag as the environment variable that would set it, for `--debug`.
fn show(arguments: &Arguments, flags: &[Flag]) {
    let mut flags = flags.to_vec();
    flags.sort_by_key(|flag| flag.name);
    for flag in flags {
        let value = match flag.kind {
            Kind::Texts => format!("[{}]", arguments.texts(flag.name).join(",")),
            Kind::Bool => arguments.is_set(flag.name).to_string(),
            Kind::Int => arguments.int(flag.name).to_string(),
            Kind::Uint => arguments.uint(flag.name).to_string(),
            Kind::Text | Kind::Duration => arguments.text(flag.name),
        };
        let value = match (flag.name, value.split_once(':')) {
            ("password" | "auth-jwt-token", _) if !value.is_empty() => REDACTED.to_owned(),
            ("user", Some((name, _))) => format!("{name}:{REDACTED}"),
            _ => value,
        };
        errln!("{}={value}", variable_of(flag.name));
    }
}

/// Any of the TLS flags turns TLS on, as in etcdctl 3.7.
fn tls_options(arguments: &Arguments) -> Result<Option<TlsOptions>, Failure> {
    let file = |name| match arguments.text(name) {
        path if !path.is_empty() => Ok(Some(PathBuf::from(path))),
        _ if !arguments.changed(name) => Ok(None),
        _ => Err(Failure::arguments(format!("empty string is passed to --{name} option"))),
    };
    let options = TlsOptions {
        cert_file: file("cert")?,
        key_file: file("key")?,
        trusted_ca_file: file("cacert")?,
        insecure_skip_verify: arguments.is_set("insecure-skip-tls-verify"),
        ..TlsOptions::default()
    };
    if options.cert_file.is_some() != options.key_file.is_some() {
        return Err(Failure::arguments("--cert and --key must be given together"));
    }
    let is_on = options != TlsOptions::default() || !arguments.is_set("insecure-transport");
    Ok(is_on.then_some(options))
}
