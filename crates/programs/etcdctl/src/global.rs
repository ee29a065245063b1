//! The global flags and their environment variables (`--dial-timeout` is `ETCDCTL_DIAL_TIMEOUT`).

use bytes::Bytes;
use cli::failure::{ERROR, Failure};
use cli::{Arguments, Flag, FlagSpec, Format, errln, flags};
use client::TlsOptions;
use kv_cli::HEX;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::time::Duration;

use display::{REDACTED, redact_setting};

const ENDPOINTS: Flag<Vec<String>> =
    Flag::new("endpoints", "gRPC endpoints of the members").default("127.0.0.1:2379");
pub const WRITE_OUT: Flag<String> =
    Flag::new("write-out", "output format: fields, json, protobuf, simple or table")
        .short('w')
        .default("simple")
        .choices(&["fields", "json", "protobuf", "simple", "table"]);
const DEBUG: Flag<bool> = Flag::new("debug", "print the effective settings to standard error");
const DIAL_TIMEOUT: Flag<Duration> =
    Flag::new("dial-timeout", "timeout for establishing a connection").default("2s");
const COMMAND_TIMEOUT: Flag<Duration> =
    Flag::new("command-timeout", "timeout for a short-running command").default("5s");
const KEEPALIVE_TIME: Flag<Duration> =
    Flag::new("keepalive-time", "idle time before a keepalive ping; less than 10s counts as 10s")
        .default("2s");
const KEEPALIVE_TIMEOUT: Flag<Duration> = Flag::new(
    "keepalive-timeout",
    "timeout for a keepalive ping; 90s by default for batched writes",
)
.default("6s");
const MAX_REQUEST_BYTES: Flag<i64> =
    Flag::new("max-request-bytes", "largest request to send; 0 means 2 MiB");
const MAX_RECV_BYTES: Flag<i64> =
    Flag::new("max-recv-bytes", "largest response to accept; 0 means no limit");
const INSECURE_TRANSPORT: Flag<bool> =
    Flag::new("insecure-transport", "connect without TLS").default("true");
pub const INSECURE_DISCOVERY: Flag<bool> =
    Flag::new("insecure-discovery", "accept SRV records of endpoints without TLS").default("true");
const INSECURE_SKIP_TLS_VERIFY: Flag<bool> =
    Flag::new("insecure-skip-tls-verify", "trust any server certificate (for tests only)");
const CERT: Flag<String> = Flag::new("cert", "TLS client certificate file");
const KEY: Flag<String> = Flag::new("key", "TLS client key file");
const CACERT: Flag<String> = Flag::new("cacert", "CA bundle for verifying server certificates");
const AUTH_JWT_TOKEN: Flag<String> =
    Flag::new("auth-jwt-token", "token to send instead of user and password");
const USER: Flag<String> = Flag::new("user", "user[:password]; prompts if the password is omitted");
const PASSWORD: Flag<String> = Flag::new("password", "password of --user");
pub const DISCOVERY_SRV: Flag<String> =
    Flag::new("discovery-srv", "domain whose SRV records name the members").short('d');
pub const DISCOVERY_SRV_NAME: Flag<String> =
    Flag::new("discovery-srv-name", "service name for SRV discovery");

/// The prefix of the environment variables.
const PREFIX: &str = "ETCDCTL_";

/// Recognized environment variables that have no corresponding flag.
const OTHER_VARIABLES: [&str; 3] = ["ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END", "ETCDCTL_API"];

/// The values of the flags that every command takes.
#[derive(Clone)]
pub struct Globals {
    /// The member endpoints to connect to.
    pub endpoints: Vec<String>,
    /// The timeout for establishing a connection.
    pub dial_timeout: Duration,
    /// The timeout for a command's requests.
    pub command_timeout: Duration,
    /// Whether `--command-timeout` was given.
    pub command_timeout_given: bool,
    /// Idle time after which a connection is pinged.
    pub keepalive_time: Duration,
    /// How long to wait for the response to a ping.
    pub keepalive_timeout: Duration,
    /// Whether that timeout is not just the default.
    pub keepalive_timeout_given: bool,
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
    pub fn flags() -> Vec<FlagSpec> {
        flags![
            ENDPOINTS,
            DEBUG,
            WRITE_OUT,
            HEX,
            DIAL_TIMEOUT,
            COMMAND_TIMEOUT,
            KEEPALIVE_TIME,
            KEEPALIVE_TIMEOUT,
            MAX_REQUEST_BYTES,
            MAX_RECV_BYTES,
            INSECURE_TRANSPORT,
            INSECURE_DISCOVERY,
            INSECURE_SKIP_TLS_VERIFY,
            CERT,
            KEY,
            CACERT,
            AUTH_JWT_TOKEN,
            USER,
            PASSWORD,
            DISCOVERY_SRV,
            DISCOVERY_SRV_NAME,
        ]
    }

    /// Fills unset flags from environment variables, then reads the values.
    ///
    /// # Errors
    /// If both a flag and its variable are set, a variable is not UTF-8, or a file name is empty.
    pub fn read(arguments: &mut Arguments, inherited: &[FlagSpec]) -> Result<Self, Failure> {
        apply_variables(arguments, inherited)?;
        if arguments.get(DEBUG) {
            show(arguments, inherited);
        }

        let size = |flag: Flag<i64>| usize::try_from(arguments.get(flag)).unwrap_or(0);
        let endpoints = arguments.get(ENDPOINTS);
        Ok(Self {
            endpoints: endpoints.iter().map(|endpoint| endpoint.trim().to_owned()).collect(),
            dial_timeout: match arguments.get(DIAL_TIMEOUT) {
                // As in Go, zero leaves only the command's timeout.
                Duration::ZERO => arguments.get(COMMAND_TIMEOUT).max(client::DIAL_TIMEOUT),
                timeout => timeout,
            },
            command_timeout: arguments.get(COMMAND_TIMEOUT),
            command_timeout_given: arguments.changed(COMMAND_TIMEOUT),
            keepalive_time: arguments.get(KEEPALIVE_TIME),
            keepalive_timeout: arguments.get(KEEPALIVE_TIMEOUT),
            keepalive_timeout_given: arguments.changed(KEEPALIVE_TIMEOUT),
            max_request_bytes: size(MAX_REQUEST_BYTES),
            max_recv_bytes: size(MAX_RECV_BYTES),
            format: Format::named(&arguments.get(WRITE_OUT)),
            hex: arguments.get(HEX),
            user: arguments.get(USER),
            password: arguments.get(PASSWORD),
            token: arguments.get(AUTH_JWT_TOKEN),
            tls: tls_options(arguments)?,
        })
    }
}

/// Whether `--endpoints` picks some of the variable's endpoints, as `snapshot save` needs. Both
/// then name the same cluster, so they do not conflict.
fn narrows(chosen: &[String], variable: &OsString) -> bool {
    let all = go_format::split_list(variable.to_str().unwrap_or_default());
    let is_listed = |endpoint: &String| all.iter().any(|it| is_same_endpoint(it, endpoint));
    (1..all.len()).contains(&chosen.len()) && chosen.iter().all(is_listed)
}

/// Either endpoint may omit its scheme. Two schemes must be equal.
pub fn is_same_endpoint(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(go_format::UrlParts::of_endpoint);
    let may_omit = !one.is_unix() && !other.is_unix() && one.scheme.and(other.scheme).is_none();
    one.target() == other.target() && (may_omit || one.known_scheme() == other.known_scheme())
}

fn variable_of(flag: &str) -> String {
    format!("{PREFIX}{}", flag.to_uppercase().replace('-', "_"))
}

/// Fills unset flags from environment variables. Invalid values are ignored, as in Go, but logged.
fn apply_variables(arguments: &mut Arguments, flags: &[FlagSpec]) -> Result<(), Failure> {
    let mut known: BTreeSet<String> = OTHER_VARIABLES.map(str::to_owned).into();
    for flag in flags {
        let name = variable_of(flag.name);
        let value = std::env::var_os(&name).filter(|value| !value.is_empty());
        if arguments.changed(*flag) {
            let is_choice =
                |all| flag.name == "endpoints" && narrows(&arguments.get(ENDPOINTS), all);
            if value.as_ref().is_some_and(|value| !is_choice(value)) {
                let message = "conflicting environment variable is shadowed by corresponding \
                               command-line flag (either unset environment variable or disable \
                               flag)";
                log("fatal", message, &name);
                return Err(Failure::silent(ERROR));
            }
        } else if let Some(value) = value {
            let value = Bytes::from(value.into_vec());
            // If it were ignored, the command could go to another cluster.
            if flag.needs_utf8 {
                cli::utf8(&value, &format!("the value of {name}"))?;
            }
            if !arguments.set_if_valid(*flag, value) {
                log("warn", "ignored an environment variable with an invalid value", &name);
            }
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
    let variable = display::log_string(variable);
    errln!("{{\"level\":\"{level}\",\"msg\":\"{message}\",\"environment-variable\":{variable}}}");
}

/// Prints each flag as the environment variable that would set it, for `--debug`.
fn show(arguments: &Arguments, flags: &[FlagSpec]) {
    let mut flags = flags.to_vec();
    flags.sort_by_key(|flag| flag.name);
    for flag in flags {
        let value = redact_setting(flag.name, &arguments.display(flag));
        errln!("{}={value}", variable_of(flag.name));
    }
}

/// Any of the TLS flags turns TLS on, as in etcdctl 3.7.
fn tls_options(arguments: &Arguments) -> Result<Option<TlsOptions>, Failure> {
    let file = |flag: Flag<String>| match arguments.get(flag) {
        path if !path.is_empty() => Ok(Some(PathBuf::from(path))),
        _ if !arguments.changed(flag) => Ok(None),
        _ => Err(Failure::arguments(format!("empty string is passed to --{} option", flag.name()))),
    };
    let options = TlsOptions {
        cert_file: file(CERT)?,
        key_file: file(KEY)?,
        trusted_ca_file: file(CACERT)?,
        insecure_skip_verify: arguments.get(INSECURE_SKIP_TLS_VERIFY),
        ..TlsOptions::default()
    };
    if options.cert_file.is_some() != options.key_file.is_some() {
        return Err(Failure::arguments("--cert and --key must be given together"));
    }
    let is_on = options != TlsOptions::default() || !arguments.get(INSECURE_TRANSPORT);
    Ok(is_on.then_some(options))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_of_the_variables_endpoints_is_chosen_with_or_without_its_scheme() {
        let variable = OsString::from("a:1, \"https://b:1\"");
        for listed in ["a:1", "http://a:1", "https://a:1", "b:1", "https://b:1", "HTTPS://b:1/"] {
            assert!(narrows(&[listed.to_owned()], &variable), "{listed}");
        }
        for other in ["a:2", "c:1", "http://b:1", "unix://a:1"] {
            assert!(!narrows(&[other.to_owned()], &variable), "{other}");
        }
    }
}
