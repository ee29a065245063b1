//! Reads and checks the flags. Errors have Go's texts.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use cli::{Arguments, Flag};
use client::RelayConfig;
use go_format::quote;
use httpd::{Limits, PingPolicy};
use tls::Version;

use super::flags;
use crate::cluster::Resolver;
use crate::proxy::Settings;

/// How long a dial may take, and how long a request waits while no member is connected. It is below
/// etcdctl's timeout, so that users see the cause.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// The keepalive time that stands for "never".
const NEVER: Duration = Duration::from_hours(10 * 365 * 24);
/// clientv3's limits, which apply if a flag is not positive.
const SEND_BYTES_DEFAULT: usize = 2 << 20;
const RECEIVE_BYTES_DEFAULT: usize = i32::MAX as usize;

#[derive(Debug)]
pub struct Options {
    pub listen_address: String,
    /// A URL; empty for none.
    pub metrics_url: String,
    pub limits: Limits,
    pub listener_tls: tls::Options,
    /// With `--auto-tls`, the certificate's directory and its validity in years.
    pub auto_tls: Option<(PathBuf, u64)>,
    pub endpoints: Vec<String>,
    pub srv: Option<Srv>,
    /// Without TLS, whose files `upstream_tls` names.
    pub relay: RelayConfig,
    pub upstream_tls: tls::Options,
    pub proxy: Settings,
    pub enable_pprof: bool,
    pub debug: bool,
}

/// The flags of DNS discovery.
#[derive(Debug)]
pub struct Srv {
    pub domain: String,
    pub service_name: String,
    pub is_insecure: bool,
}

impl Options {
    pub fn read(arguments: &Arguments) -> Result<Self, String> {
        let proxy = Settings {
            namespace: arguments.get(flags::NAMESPACE),
            leasing_prefix: arguments.get(flags::EXPERIMENTAL_LEASING_PREFIX),
            is_ordered: arguments.get(flags::EXPERIMENTAL_SERIALIZABLE_ORDERING),
            logs_calls: arguments.get(flags::EXPERIMENTAL_ENABLE_GRPC_LOGGING),
            advertised_address: arguments.get(flags::ADVERTISE_CLIENT_URL),
            resolver: resolver(arguments)?,
            auto_sync_interval: arguments.get(flags::ENDPOINTS_AUTO_SYNC_INTERVAL),
        };
        let srv = Srv {
            domain: arguments.get(flags::DISCOVERY_SRV),
            service_name: arguments.get(flags::DISCOVERY_SRV_NAME),
            is_insecure: arguments.get(flags::INSECURE_DISCOVERY),
        };
        Ok(Self {
            listen_address: arguments.get(flags::LISTEN_ADDR),
            metrics_url: arguments.get(flags::METRICS_ADDR),
            limits: limits(arguments)?,
            auto_tls: auto_tls(arguments)?,
            listener_tls: listener_tls(arguments)?,
            endpoints: arguments.get(flags::ENDPOINTS),
            srv: Some(srv).filter(|srv| !srv.domain.is_empty()),
            relay: relay(arguments),
            upstream_tls: tls::Options {
                cert_file: path(arguments, flags::CERT),
                key_file: path(arguments, flags::KEY),
                trusted_ca_file: path(arguments, flags::CACERT),
                insecure_skip_verify: arguments.get(flags::INSECURE_SKIP_TLS_VERIFY),
                ..tls::Options::default()
            },
            proxy,
            enable_pprof: arguments.get(flags::ENABLE_PPROF),
            debug: arguments.get(flags::DEBUG),
        })
    }
}

fn path(arguments: &Arguments, flag: Flag<Bytes>) -> Option<PathBuf> {
    let path = arguments.get(flag);
    (!path.is_empty()).then(|| OsStr::from_bytes(&path).into())
}

/// `None` for a duration of zero.
fn duration(arguments: &Arguments, flag: Flag<Duration>) -> Option<Duration> {
    Some(arguments.get(flag)).filter(|duration| !duration.is_zero())
}

fn resolver(arguments: &Arguments) -> Result<Option<Resolver>, String> {
    let prefix = arguments.get(flags::RESOLVER_PREFIX);
    let ttl_seconds = arguments.get(flags::RESOLVER_TTL);
    match (prefix.is_empty(), ttl_seconds > 0) {
        (true, false) => Ok(None),
        (true, true) => Err("invalid resolver-prefix \"\"".to_owned()),
        (false, false) => Err(format!("invalid resolver-ttl {ttl_seconds}")),
        (false, true) if arguments.get(flags::ADVERTISE_CLIENT_URL).is_empty() => {
            Err("invalid advertise-client-url \"\"".to_owned())
        }
        (false, true) => Ok(Some(Resolver { prefix, ttl_seconds })),
    }
}

fn limits(arguments: &Arguments) -> Result<Limits, String> {
    let streams = u32::try_from(arguments.get(flags::MAX_CONCURRENT_STREAMS)).map_err(|_| {
        let value = quote(arguments.raw(flags::MAX_CONCURRENT_STREAMS));
        format!(
            "invalid argument {value} for \"--max-concurrent-streams\" flag: value out of range"
        )
    })?;
    let default = Limits::default();
    let min_time = duration(arguments, flags::GRPC_KEEPALIVE_MIN_TIME);
    Ok(Limits {
        // As in Go, zero selects the default.
        concurrent_streams_max: if streams == 0 { default.concurrent_streams_max } else { streams },
        ping_interval: duration(arguments, flags::GRPC_KEEPALIVE_INTERVAL)
            .unwrap_or(default.ping_interval),
        ping_timeout: duration(arguments, flags::GRPC_KEEPALIVE_TIMEOUT)
            .unwrap_or(default.ping_timeout),
        ping_policy: min_time.map(|min_time| PingPolicy { min_time, includes_tls: true }),
        ..default
    })
}

fn relay(arguments: &Arguments) -> RelayConfig {
    let size = |flag: Flag<i64>| usize::try_from(arguments.get(flag)).ok().filter(|size| *size > 0);
    let keepalive_timeout = duration(arguments, flags::DIAL_KEEPALIVE_TIMEOUT);
    RelayConfig {
        options: client::Options {
            dial_timeout: DIAL_TIMEOUT,
            token: None,
            keepalive_time: duration(arguments, flags::DIAL_KEEPALIVE_TIME).unwrap_or(NEVER),
            keepalive_timeout: keepalive_timeout.unwrap_or(Limits::default().ping_timeout),
        },
        tls: None,
        pings_while_idle: arguments.get(flags::PERMIT_WITHOUT_STREAM),
        send_bytes_max: size(flags::MAX_SEND_BYTES).unwrap_or(SEND_BYTES_DEFAULT),
        receive_bytes_max: size(flags::MAX_RECV_BYTES).unwrap_or(RECEIVE_BYTES_DEFAULT),
    }
}

fn auto_tls(arguments: &Arguments) -> Result<Option<(PathBuf, u64)>, String> {
    let directory =
        data_dir::auto_tls_dir(&path(arguments, flags::DATA_DIR).unwrap_or_default(), "proxy");
    match (arguments.get(flags::AUTO_TLS), arguments.get(flags::SELF_SIGNED_CERT_VALIDITY)) {
        (false, _) => Ok(None),
        (true, 0) => {
            Err("selfSignedCertValidity is invalid,it should be greater than 0".to_owned())
        }
        (true, years) => Ok(Some((directory, years))),
    }
}

fn listener_tls(arguments: &Arguments) -> Result<tls::Options, String> {
    let version = |flag: Flag<String>| match arguments.get(flag).as_str() {
        "" => Ok(None),
        "TLS1.2" => Ok(Some(Version::Tls12)),
        "TLS1.3" => Ok(Some(Version::Tls13)),
        other => Err(format!(
            "{} is invalid: unexpected TLS version {} (must be one of: TLS1.2, TLS1.3)",
            flag.name(),
            quote(other)
        )),
    };
    let min_version = version(flags::TLS_MIN_VERSION)?;
    let max_version = version(flags::TLS_MAX_VERSION)?;
    if max_version.is_some() && min_version > max_version {
        return Err("min version (TLS1.3) is greater than max version (TLS1.2)".to_owned());
    }

    let cipher_suites = arguments.get(flags::LISTEN_CIPHER_SUITES);
    if min_version == Some(Version::Tls13) && !cipher_suites.is_empty() {
        return Err("cipher suites cannot be configured when only TLS1.3 is enabled".to_owned());
    }
    if let Some(name) = cipher_suites.iter().find(|name| !tls::is_cipher_suite(name)) {
        return Err(format!("unexpected TLS cipher suite {}", quote(name)));
    }

    Ok(tls::Options {
        cert_file: path(arguments, flags::CERT_FILE),
        key_file: path(arguments, flags::KEY_FILE),
        trusted_ca_file: path(arguments, flags::TRUSTED_CA_FILE),
        crl_file: path(arguments, flags::CLIENT_CRL_FILE),
        cipher_suites,
        min_version,
        max_version,
        ..tls::Options::default()
    })
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use cli::Kind;

    use super::*;
    use crate::program::flags::root;

    fn read(flags: &str) -> Result<Options, String> {
        let line = format!("grpc-proxy start {flags}");
        let words = line.split_whitespace().map(OsString::from).collect();
        Options::read(&cli::parse(&root(), words).unwrap().arguments)
    }

    #[test]
    fn every_flag_changes_the_options() {
        let base = "--auto-tls --discovery-srv=d --resolver-prefix=p --resolver-ttl=1";
        let before = format!("{:?}", read(base).unwrap());
        for flag in &root().commands[0].commands[0].flags {
            let value = match (flag.name, flag.kind) {
                ("auto-tls", _) => "false",
                ("tls-min-version" | "tls-max-version", _) => "TLS1.3",
                ("listen-cipher-suites", _) => "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                (_, Kind::Bool) => "true",
                (_, Kind::Duration) => "77s",
                _ => "77",
            };
            let after = read(&format!("{base} --{}={value}", flag.name)).unwrap();
            assert_ne!(format!("{after:?}"), before, "--{}", flag.name);
        }
    }

    #[test]
    fn inconsistent_flags_have_go_messages() {
        for (flags, expected) in [
            ("--resolver-prefix=p", "invalid resolver-ttl 0"),
            ("--resolver-ttl=5", "invalid resolver-prefix \"\""),
            (
                "--resolver-prefix=p --resolver-ttl=5 --advertise-client-url=",
                "invalid advertise-client-url \"\"",
            ),
            ("--auto-tls --self-signed-cert-validity=0", "selfSignedCertValidity is invalid"),
            ("--tls-min-version=SSL", "tls-min-version is invalid: unexpected TLS version \"SSL\""),
            (
                "--tls-min-version=TLS1.3 --tls-max-version=TLS1.2",
                "min version (TLS1.3) is greater",
            ),
            ("--tls-min-version=TLS1.3 --listen-cipher-suites=x", "cipher suites cannot be"),
            ("--listen-cipher-suites=x", "unexpected TLS cipher suite \"x\""),
            ("--max-concurrent-streams=4294967296", "invalid argument \"4294967296\""),
        ] {
            let error = read(flags).unwrap_err();
            assert!(error.starts_with(expected), "{flags}: {error}");
        }
    }
}
