//! Sends spans to the collector over OTLP and plain-text gRPC, and logs failures.

use std::time::Duration;

use http::Uri;
use http::uri::Authority;
use hyper_util::rt::TokioIo;
use opentelemetry_otlp::{
    OTEL_EXPORTER_OTLP_TIMEOUT, OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT,
    OTEL_EXPORTER_OTLP_TRACES_TIMEOUT, WithExportConfig, WithTonicConfig,
};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use tonic::transport::{Channel, Endpoint};

#[derive(Debug)]
pub(super) struct Exporter {
    otlp: opentelemetry_otlp::SpanExporter,
    address: String,
}

impl Exporter {
    pub fn new(address: &str) -> Result<Self, String> {
        let url = url(address).ok_or_else(|| {
            format!("invalid --distributed-tracing-address; got {address:?}, expected host:port")
        })?;
        let otlp = opentelemetry_otlp::SpanExporter::builder().with_tonic();
        let otlp = match url.parse::<Uri>() {
            Ok(uri) if uri.scheme_str() == Some("http") => otlp.with_channel(channel(uri)),
            _ => otlp.with_endpoint(url),
        };
        let otlp = otlp.build().map_err(|error| format!("set up distributed tracing: {error}"))?;
        Ok(Self { otlp, address: address.to_owned() })
    }
}

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        self.otlp.export(batch).await.inspect_err(|error| {
            tracing::warn!(address = self.address, spans, %error, "failed to export spans");
        })
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.otlp.set_resource(resource);
    }
}

/// A channel that dials at its first use. The library applies its timeout only to its own channels.
fn channel(uri: Uri) -> Channel {
    let names = [OTEL_EXPORTER_OTLP_TRACES_TIMEOUT, OTEL_EXPORTER_OTLP_TIMEOUT];
    let millis = names.iter().find_map(|name| std::env::var(name).ok()?.parse().ok());
    let timeout = millis.map_or(OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT, Duration::from_millis);
    let connector = tower::service_fn(|uri: Uri| async move {
        let (host, port) = (uri.host().unwrap_or_default(), uri.port_u16().unwrap_or_default());
        dial::connect(host, port).await.map(TokioIo::new)
    });
    let endpoint = Endpoint::from(uri).timeout(timeout).connect_timeout(timeout);
    endpoint.connect_with_connector_lazy(connector)
}

/// The URL for a gRPC target; `None` if the target is invalid.
fn url(address: &str) -> Option<String> {
    if address.starts_with("unix://") {
        return Some(address.to_owned());
    }
    let bare = ["http://", "dns:///"].iter().find_map(|scheme| address.strip_prefix(scheme));
    let bare = bare.unwrap_or(address);
    let default_host = if bare.starts_with(':') { "localhost" } else { "" };
    let authority: Authority = format!("{default_host}{bare}").parse().ok()?;
    authority.port().map(|_| format!("http://{authority}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grpc_targets_become_urls() {
        for address in ["localhost:1", ":1", "http://localhost:1", "dns:///localhost:1"] {
            assert_eq!(url(address).unwrap(), "http://localhost:1");
        }
        assert_eq!(url("[::1]:1").unwrap(), "http://[::1]:1");
        assert_eq!(url("unix:///a/b").unwrap(), "unix:///a/b");
        for address in ["", "host", "host:x", "host:65536", "a b:1", "https://a:1", "a:1/path"] {
            assert_eq!(url(address), None, "{address}");
        }
    }
}
