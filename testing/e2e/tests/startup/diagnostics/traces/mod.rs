//! `--enable-distributed-tracing`, with an OTLP collector in the test's process.

mod secure;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use e2e::{Api, Member, server_under_test};
use harness::Port;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{PutRequest, SnapshotRequest, WatchCreateRequest, WatchRequest};
use tokio::task::block_in_place;
use tonic::transport::server::{Server, TcpIncoming};
use tonic::{Request, Response, Status};

#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<ResourceSpans>>>);

impl Collector {
    /// Serves plain-text gRPC on a loopback port.
    fn start() -> (Self, SocketAddr) {
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = incoming.local_addr().unwrap();
        let collector = Self::default();
        let service = TraceServiceServer::new(collector.clone());
        tokio::spawn(Server::builder().serve_with_incoming(service, incoming));
        (collector, address)
    }
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        // A timeout of zero would otherwise race with the response.
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        self.0.lock().unwrap().extend(request.into_inner().resource_spans);
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

/// Runs `calls` on a server that has the flags, each after `prefix`. Returns the resource's
/// attributes and the spans that the server has exported when it stops.
async fn traced(
    prefix: &str,
    flags: &[&str],
    calls: impl AsyncFnOnce(Api),
) -> (Vec<KeyValue>, Vec<Span>) {
    let (collector, address) = Collector::start();
    let address = format!("distributed-tracing-address={address}");

    let mut member = Member::new("tracing", server_under_test(), &[]);
    let flags = flags.iter().copied().chain(["enable-distributed-tracing", &address]);
    member.options.arguments.extend(flags.map(|flag| format!("{prefix}{flag}")));
    block_in_place(|| member.start());
    calls(member.api().await).await;
    block_in_place(|| member.terminate());

    let batches = collector.0.lock().unwrap().clone();
    let resource = batches.first().and_then(|batch| batch.resource.clone()).unwrap_or_default();
    let scopes = batches.into_iter().flat_map(|batch| batch.scope_spans);
    (resource.attributes, scopes.flat_map(|scope| scope.spans).collect())
}

fn attribute<'a>(attributes: &'a [KeyValue], key: &str) -> Option<&'a str> {
    let found = attributes.iter().find(|attribute| attribute.key == key)?;
    match found.value.as_ref()?.value.as_ref()? {
        Value::StringValue(text) => Some(text),
        _ => None,
    }
}

async fn put_in_trace(api: &Api, traceparent: &str) {
    let mut request = Request::new(PutRequest { key: "k".into(), ..PutRequest::default() });
    request.metadata_mut().insert("traceparent", traceparent.parse().unwrap());
    api.kv.clone().put(request).await.unwrap();
}

fn traceparent(trace: &str, flags: &str) -> String {
    format!("00-{}-{}-{flags}", trace.repeat(16), "22".repeat(8))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn each_call_has_one_span_with_its_status() {
    let flags = [
        "distributed-tracing-sampling-rate=1000000",
        "distributed-tracing-service-name=store",
        "distributed-tracing-instance-id=m1",
    ];
    let mut open_until_the_stop = None;
    let (resource, spans) = traced("--", &flags, async |mut api| {
        let create = WatchCreateRequest { key: "w".into(), ..WatchCreateRequest::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        drop(api.watch.watch(tokio_stream::once(create.clone())).await.unwrap());
        open_until_the_stop = Some(api.watch.watch(tokio_stream::once(create)).await.unwrap());
        put_in_trace(&api, "junk").await;
        put_in_trace(&api, &traceparent("33", "00")).await;
        api.all_at(99).await.unwrap_err();
        let mut chunks = api.maintenance.snapshot(SnapshotRequest {}).await.unwrap().into_inner();
        while chunks.message().await.unwrap().is_some() {}
    })
    .await;
    assert_eq!(attribute(&resource, "service.name"), Some("store"));
    assert_eq!(attribute(&resource, "service.instance.id"), Some("m1"));
    let mut calls = Vec::new();
    for span in &spans {
        assert!(span.kind() == SpanKind::Server && span.parent_span_id.is_empty(), "{span:?}");
        assert_eq!(attribute(&span.attributes, "rpc.method"), Some(&*span.name));
        calls.push((&*span.name, attribute(&span.attributes, "rpc.response.status_code").unwrap()));
    }
    calls.sort_unstable();
    let expected = [
        ("etcdserverpb.KV/Put", "OK"),
        ("etcdserverpb.KV/Range", "OUT_OF_RANGE"),
        ("etcdserverpb.Maintenance/Snapshot", "OK"),
        ("etcdserverpb.Watch/Watch", "CANCELLED"),
        ("etcdserverpb.Watch/Watch", "UNAVAILABLE"),
    ];
    assert_eq!(calls, expected);
    // Only the stop is the server's fault.
    let statuses = spans.iter().filter_map(|span| span.status.as_ref());
    assert_eq!(statuses.filter(|status| status.code() == StatusCode::Error).count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn by_default_only_the_clients_sampled_traces_are_continued() {
    let (resource, spans) = traced("--experimental-", &[], async |api| {
        api.put(b"k", b"v").await.unwrap();
        put_in_trace(&api, &traceparent("11", "01")).await;
    })
    .await;
    assert_eq!(attribute(&resource, "service.name"), Some("etcd"));
    assert_eq!(attribute(&resource, "service.instance.id"), None);
    let ids: Vec<_> = spans.into_iter().map(|span| (span.trace_id, span.parent_span_id)).collect();
    assert_eq!(ids, [(vec![0x11; 16], vec![0x22; 8])]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_rate_is_per_million_calls() {
    let (_, spans) = traced("--", &["distributed-tracing-sampling-rate=250000"], async |api| {
        for _ in 0..300 {
            api.revision().await;
        }
    })
    .await;
    // Six standard deviations around 75.
    assert!((30..=120).contains(&spans.len()), "{}", spans.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_timeout_of_zero_is_no_limit_and_attributes_are_percent_decoded() {
    let (collector, address) = Collector::start();
    let address = format!("--distributed-tracing-address={address}");
    let flags = ["--enable-distributed-tracing", &address];
    let mut member = Member::new("tracing-variables", server_under_test(), &flags);
    let variables = [
        ("OTEL_BSP_SCHEDULE_DELAY", "10"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "0"),
        ("OTEL_RESOURCE_ATTRIBUTES", "team=a%2Cb%20%C3%A9,a%3Db=c,load=50%,raw=%ff"),
    ];
    member.options.variables.extend(variables.map(|(name, value)| (name.into(), value.into())));
    block_in_place(|| member.start());

    put_in_trace(&member.api().await, &traceparent("11", "01")).await;
    let first_batch = || collector.0.lock().unwrap().first().cloned();
    let batch = block_in_place(|| harness::poll::until("a span", first_batch));

    let attributes = batch.resource.unwrap().attributes;
    let values = ["team", "a=b", "load", "raw"].map(|key| attribute(&attributes, key));
    assert_eq!(values, ["a,b é", "c", "50%", "%ff"].map(Some));
}

#[tokio::test]
async fn a_missing_collector_is_logged_and_fails_no_call() {
    let closed = Port::take().unwrap();
    let address = format!("--distributed-tracing-address=127.0.0.1:{}", closed.number());
    let flags = ["--enable-distributed-tracing", &address];
    let mut member = Member::started("tracing-down", server_under_test(), &flags);
    put_in_trace(&member.api().await, &traceparent("11", "01")).await;
    // Off this thread, which has to close the client's connection.
    let log = member.options.log.clone();
    let _member = tokio::task::spawn_blocking(move || (member.terminate(), member)).await.unwrap();
    let log = std::fs::read_to_string(log).unwrap();
    assert!(log.contains("failed to export"), "{log}");
}
