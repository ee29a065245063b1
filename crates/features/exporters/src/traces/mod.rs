//! `--enable-distributed-tracing`: an OpenTelemetry server span for each sampled gRPC call.
//!
//! Spans wait in a bounded queue, and a thread exports them in batches. If the collector is slow or
//! down, spans are dropped and calls are not delayed.

mod collector;
mod exporter;
mod span;

use std::time::Duration;

use opentelemetry::propagation::{Extractor, TextMapPropagator};
use opentelemetry::trace::{Span as _, SpanBuilder, SpanKind, TracerProvider as _};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::resource::{
    EnvResourceDetector, ResourceDetector, TelemetryResourceDetector,
};
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider};
use percent_encoding::percent_decode_str;
use telemetry::Tracing;

use exporter::Exporter;
pub use span::CallSpan;

/// How long a stop waits for the collector.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
/// Longer span names are truncated, because the client chooses the path.
const NAME_BYTES_MAX: usize = 256;

/// Starts and exports spans. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Tracer {
    provider: SdkTracerProvider,
    tracer: SdkTracer,
}

impl Tracer {
    /// Checks the settings without starting an exporter.
    ///
    /// # Errors
    /// If the collector's address is invalid.
    pub fn check(settings: &Tracing) -> Result<(), String> {
        exporter::collector(&settings.address).map(drop)
    }

    /// Starts the exporter, which connects in the current tokio runtime once it has a span.
    ///
    /// # Errors
    /// If the collector's address or an `OTEL_EXPORTER_OTLP_*` variable is invalid.
    pub fn start(settings: &Tracing) -> Result<Self, String> {
        let mut resource = Resource::builder_empty()
            .with_detector(Box::new(TelemetryResourceDetector))
            .with_attributes(attributes_from_env())
            .with_service_name(settings.service_name.clone());
        if !settings.instance_id.is_empty() {
            let id = KeyValue::new("service.instance.id", settings.instance_id.clone());
            resource = resource.with_attribute(id);
        }

        let ratio = Sampler::TraceIdRatioBased(f64::from(settings.samples_per_million) / 1e6);
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(Exporter::new(&settings.address)?)
            .with_resource(resource.build())
            .with_sampler(Sampler::ParentBased(Box::new(ratio)))
            .build();

        tracing::info!(
            address = settings.address,
            "service-name" = settings.service_name,
            "service-instance-id" = settings.instance_id,
            "sampling-rate" = settings.samples_per_million,
            "distributed tracing setup enabled"
        );
        Ok(Self { tracer: provider.tracer("oxetcd"), provider })
    }

    /// Starts the span of a gRPC request, as a child of its W3C trace context if it has a valid
    /// one. `None` if the call is not sampled.
    #[must_use]
    pub fn span<'a>(
        &self,
        path: &[u8],
        headers: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    ) -> Option<CallSpan> {
        let headers = Headers(headers.filter(|(name, _)| name.starts_with(b"trace")).collect());
        let parent = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);

        let path = String::from_utf8_lossy(path);
        let name = path.split('?').next().unwrap_or_default().trim_start_matches('/');
        let name = &name[..name.floor_char_boundary(NAME_BYTES_MAX)];

        let span = SpanBuilder::from_name(name.to_owned()).with_kind(SpanKind::Server);
        let span = span.start_with_context(&self.tracer, &parent);
        span.is_recording().then(|| CallSpan::new(span, name))
    }

    /// Exports the remaining spans. Blocks, and needs the runtime to keep running meanwhile.
    pub fn shut_down(&self) {
        if let Err(error) = self.provider.shutdown_with_timeout(SHUTDOWN_TIMEOUT) {
            tracing::warn!(%error, "failed to export the last spans");
        }
    }
}

/// `OTEL_RESOURCE_ATTRIBUTES`, which the library splits but does not percent-decode. As in Go, text
/// that cannot be decoded stays as it is.
fn attributes_from_env() -> Vec<KeyValue> {
    let decode = |text: &str| match percent_decode_str(text).decode_utf8() {
        Ok(decoded) => decoded.into_owned(),
        Err(_) => text.to_owned(),
    };

    let encoded = EnvResourceDetector::new().detect();
    let pairs = encoded.iter();
    pairs.map(|(key, value)| KeyValue::new(decode(key.as_str()), decode(&value.as_str()))).collect()
}

/// The names and values of the headers that may hold a trace context.
struct Headers<'a>(Vec<(&'a [u8], &'a [u8])>);

impl Extractor for Headers<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        let (_, value) = self.0.iter().find(|(name, _)| *name == key.as_bytes())?;
        str::from_utf8(value).ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.iter().filter_map(|(name, _)| str::from_utf8(name).ok()).collect()
    }
}
