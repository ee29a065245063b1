//! The connection to the collector, with the TLS settings of the `OTEL_EXPORTER_OTLP_*` variables.
//!
//! Invariant: once a variable names a TLS file, nothing is sent without TLS, because the headers may
//! hold the collector's key. An unusable file fails each export, but not the member's start.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use dial::http1::Io;
use env::{RealClock, RealDisk};
use go_format::UrlParts;
use http::Uri;
use http::uri::{Authority, Scheme};
use hyper_util::rt::TokioIo;
use opentelemetry_otlp::OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT;
use tokio::net::UnixStream;
use tonic::transport::{Channel, Endpoint};

/// The prefixes of the variables, in their order of precedence.
const PREFIXES: [&str; 2] = ["OTEL_EXPORTER_OTLP_TRACES_", "OTEL_EXPORTER_OTLP_"];

/// Where the collector listens, and how to secure a connection to it.
#[derive(Clone)]
pub(super) struct Collector {
    target: Target,
    /// `None` for plain text.
    tls: Option<tls::Options>,
}

#[derive(Clone, PartialEq, Debug)]
enum Target {
    Tcp(Authority),
    Unix(PathBuf),
}

impl Collector {
    /// `None` if `address` is not a valid gRPC target.
    pub fn new(address: &str) -> Option<Self> {
        Some(Self { target: Target::parse(address)?, tls: tls_options(path_variable) })
    }

    /// A channel that dials at its first use, and gives each dial and each export `timeout`.
    pub fn into_channel(self, timeout: Duration) -> Channel {
        // Without a span to export, a mistake would otherwise stay unnoticed.
        if let Err(error) = self.tls_connector() {
            tracing::warn!(%error, "no spans can be exported");
        }

        let scheme = if self.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP };
        let origin = Uri::builder().scheme(scheme).authority(self.target.authority());
        let origin = origin.path_and_query("/").build().expect("all parts are valid");
        // The connector ignores this URL. tonic would refuse one with `https`.
        let endpoint = Endpoint::from_static("http://localhost").origin(origin);
        // Responses to exports that have timed out must not add up to a closed connection.
        let endpoint = endpoint.http2_max_local_error_reset_streams(None);
        // The library applies its timeout only to its own channels.
        let endpoint = endpoint.timeout(timeout).connect_timeout(timeout);
        endpoint.connect_with_connector_lazy(tower::service_fn(move |_: Uri| {
            let collector = self.clone();
            async move { collector.connect().await.map(TokioIo::new) }
        }))
    }

    async fn connect(&self) -> io::Result<Box<dyn Io>> {
        let connector = self.tls_connector()?;
        let stream = self.target.connect().await?;
        let Some(connector) = connector else { return Ok(stream) };

        let authority = self.target.authority();
        let host = authority.host().trim_matches(['[', ']']);
        Ok(Box::new(connector.connect(host, stream).await?))
    }

    /// Reads the files anew, so that a connection uses those that were corrected or renewed.
    fn tls_connector(&self) -> io::Result<Option<tls::Connector>> {
        let Some(options) = self.tls.clone() else { return Ok(None) };
        let context = tls::Context::load(options, Arc::new(RealDisk), Arc::new(RealClock::new()));
        let context = context.map_err(|error| {
            io::Error::other(format!("load the TLS files in OTEL_EXPORTER_OTLP_*: {error}"))
        })?;
        Ok(Some(tls::Connector::new(&context, tls::Protocol::Http2)))
    }
}

impl Target {
    fn parse(address: &str) -> Option<Self> {
        let parts = UrlParts::of_endpoint(address);
        let bare = match (parts.scheme, parts.known_scheme()) {
            (_, Some(go_format::Scheme::Unix)) => return Some(Self::Unix(parts.address.into())),
            (None, _) | (_, Some(go_format::Scheme::Http)) => parts.address,
            (Some("dns"), _) => parts.address.strip_prefix('/')?,
            _ => return None,
        };
        let default_host = if bare.starts_with(':') { "localhost" } else { "" };
        let authority: Authority = format!("{default_host}{bare}").parse().ok()?;
        authority.port().is_some().then_some(Self::Tcp(authority))
    }

    /// The name in requests and in the collector's certificate.
    fn authority(&self) -> Authority {
        match self {
            Self::Tcp(authority) => authority.clone(),
            Self::Unix(_) => Authority::from_static("localhost"),
        }
    }

    async fn connect(&self) -> io::Result<Box<dyn Io>> {
        Ok(match self {
            Self::Tcp(authority) => {
                let port = authority.port_u16().unwrap_or_default();
                Box::new(dial::connect(authority.host(), port).await?)
            }
            Self::Unix(path) => Box::new(UnixStream::connect(path).await?),
        })
    }
}

/// The time for an export. By OpenTelemetry's specification, zero means no limit, and an invalid
/// value is ignored with a warning.
pub(super) fn timeout() -> Duration {
    let read = |prefix| {
        let variable = format!("{prefix}TIMEOUT");
        let text = std::env::var(&variable).ok().filter(|text| !text.trim().is_empty())?;
        let millis = text.trim().parse().ok();
        if millis.is_none() {
            tracing::warn!(variable, "ignored a timeout that is not a number of milliseconds");
        }
        millis
    };

    match PREFIXES.into_iter().find_map(read) {
        None => OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT,
        Some(0) => Duration::MAX,
        Some(millis) => Duration::from_millis(millis),
    }
}

/// As in Go, surrounding spaces are ignored, and an empty variable counts as unset.
fn path_variable(name: &str) -> Option<PathBuf> {
    let value = std::env::var_os(name)?;
    let path = value.to_str().map_or_else(|| PathBuf::from(&value), |text| text.trim().into());
    (!path.as_os_str().is_empty()).then_some(path)
}

/// `None` unless a variable names a file. Go etcd ignores the variables `INSECURE` and `ENDPOINT`.
fn tls_options(variable: impl Fn(&str) -> Option<PathBuf>) -> Option<tls::Options> {
    let mut options = None::<tls::Options>;
    for prefix in PREFIXES {
        let roots = variable(&format!("{prefix}CERTIFICATE"));
        let certificate = variable(&format!("{prefix}CLIENT_CERTIFICATE"));
        let key = variable(&format!("{prefix}CLIENT_KEY"));
        if roots.is_none() && certificate.is_none() && key.is_none() {
            continue;
        }

        let options = options.get_or_insert_default();
        if options.trusted_ca_file.is_none() {
            options.trusted_ca_file = roots;
        }
        if certificate.is_some() != key.is_some() {
            tracing::warn!(prefix, "ignored CLIENT_CERTIFICATE or CLIENT_KEY; both must be set");
        } else if options.cert_file.is_none() {
            options.cert_file = certificate;
            options.key_file = key;
        }
    }
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_targets_are_parsed() {
        let tcp = |text| Some(Target::Tcp(Authority::from_static(text)));
        for address in ["localhost:1", ":1", "http://localhost:1", "dns:///localhost:1"] {
            assert_eq!(Target::parse(address), tcp("localhost:1"));
        }
        assert_eq!(Target::parse("[::1]:1"), tcp("[::1]:1"));
        assert_eq!(Target::parse("unix:///a/b"), Some(Target::Unix("/a/b".into())));
        for address in ["", "host", "host:x", "host:65536", "a b:1", "https://a:1", "a:1/path"] {
            assert_eq!(Target::parse(address), None, "{address}");
        }
    }

    /// The files for the roots, the certificate and the key, if each of the variables in `names`
    /// holds its own name.
    fn files(names: &str) -> Option<[String; 3]> {
        let options = tls_options(|name| {
            let name = name.strip_prefix("OTEL_EXPORTER_OTLP_")?;
            names.split(' ').find(|set| *set == name).map(PathBuf::from)
        })?;
        let paths = [options.trusted_ca_file, options.cert_file, options.key_file];
        Some(paths.map(|path| path.unwrap_or_default().display().to_string()))
    }

    #[test]
    fn variables_for_traces_take_precedence_and_a_certificate_needs_its_own_key() {
        let general = "CERTIFICATE CLIENT_CERTIFICATE CLIENT_KEY";
        assert_eq!(files("INSECURE"), None);
        assert_eq!(files("CLIENT_KEY").unwrap(), ["", "", ""]);
        assert_eq!(
            files(&format!("{general} TRACES_CERTIFICATE TRACES_CLIENT_KEY")).unwrap(),
            ["TRACES_CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"]
        );
        assert_eq!(
            files(&format!("{general} TRACES_CLIENT_CERTIFICATE TRACES_CLIENT_KEY")).unwrap(),
            ["CERTIFICATE", "TRACES_CLIENT_CERTIFICATE", "TRACES_CLIENT_KEY"]
        );
    }
}
