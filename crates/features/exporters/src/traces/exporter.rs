//! Sends spans to the collector over OTLP and gRPC, and logs failures.

use opentelemetry_otlp::{WithExportConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SpanData, SpanExporter};

use super::collector::{Collector, timeout};

#[derive(Debug)]
pub(super) struct Exporter {
    otlp: opentelemetry_otlp::SpanExporter,
    address: String,
}

pub(super) fn collector(address: &str) -> Result<Collector, String> {
    Collector::new(address).ok_or_else(|| {
        format!("invalid --distributed-tracing-address; got {address:?}, expected host:port")
    })
}

impl Exporter {
    pub fn new(address: &str) -> Result<Self, String> {
        let collector = collector(address)?;
        let timeout = timeout();
        let otlp = opentelemetry_otlp::SpanExporter::builder().with_tonic();
        let otlp = otlp.with_channel(collector.into_channel(timeout)).with_timeout(timeout);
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
