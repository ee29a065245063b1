//! The TLS settings in the `OTEL_EXPORTER_OTLP_*` variables.

use std::path::Path;
use std::sync::Arc;

use e2e::{Member, server_under_test};
use env::{RealClock, RealDisk};
use harness::Folder;
use harness::pki::{Ca, Profile};
use harness::poll::{self, DEADLINE};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::{Collector, put_in_trace, traceparent};

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;

/// Starts a member that exports each sampled span at once. `files` has the variables without their
/// common prefix.
fn start_member(address: &str, files: &[(&str, &Path)]) -> Member {
    let address = format!("--distributed-tracing-address={address}");
    let flags = ["--enable-distributed-tracing", &address];
    let mut member = Member::new("tracing-tls", server_under_test(), &flags);
    let variables = &mut member.options.variables;
    variables.push(("OTEL_BSP_SCHEDULE_DELAY".to_owned(), "10".to_owned()));
    for (name, path) in files {
        variables.push((format!("OTEL_EXPORTER_OTLP_{name}"), path.display().to_string()));
    }
    block_in_place(|| member.start());
    member
}

async fn create_span(member: &Member) {
    put_in_trace(&member.api().await, &traceparent("11", "01")).await;
}

/// Accepts only clients with a certificate of `ca`.
fn acceptor(ca: &Ca) -> tls::Acceptor {
    let identity = ca.issue("collector", &Profile::loopback("collector")).unwrap();
    let options = tls::Options {
        cert_file: Some(identity.cert_file),
        key_file: Some(identity.key_file),
        trusted_ca_file: Some(ca.cert_file.clone()),
        ..tls::Options::default()
    };
    let context = tls::Context::load(options, Arc::new(RealDisk), Arc::new(RealClock::new()));
    tls::Acceptor::new(&context.unwrap(), tls::ListenerKind::Client).unwrap()
}

/// Passes a connection to a collector, and waits until that has a span.
async fn assert_carries_spans(mut connection: impl peer::Io) {
    let (collector, address) = Collector::start();
    let mut upstream = TcpStream::connect(address).await.unwrap();
    let has_spans = async || !collector.0.lock().unwrap().is_empty();
    tokio::select! {
        () = poll::until_async("a span", has_spans) => {}
        copied = tokio::io::copy_bidirectional(&mut connection, &mut upstream) => {
            panic!("the connection has closed: {copied:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn spans_are_exported_with_a_client_certificate() {
    let folder = Folder::new("collector").unwrap();
    let ca = Ca::new(folder.path(), "ca").unwrap();
    let identity = ca.issue("member", &Profile::client("member")).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let files = [
        ("CERTIFICATE", &*ca.cert_file),
        ("TRACES_CERTIFICATE", Path::new("")),
        ("TRACES_CLIENT_CERTIFICATE", &identity.cert_file),
        ("TRACES_CLIENT_KEY", &identity.key_file),
    ];
    let member = start_member(&listener.local_addr().unwrap().to_string(), &files);

    create_span(&member).await;
    let (stream, _) = timeout(DEADLINE, listener.accept()).await.unwrap().unwrap();
    let (stream, certificate) = acceptor(&ca).accept(stream, None).await.expect("a handshake");
    assert_eq!(certificate.unwrap().common_name(), "member");
    assert_carries_spans(stream).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn missing_file_is_logged_and_never_leads_to_plain_text() {
    let folder = Folder::new("collector").unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let member = start_member(&address, &[("CERTIFICATE", &folder.path().join("ca.crt"))]);
    let is_logged = |message: &str, cause: &str| {
        let log = std::fs::read_to_string(&member.options.log).unwrap();
        log.lines().any(|line| line.contains(message) && line.contains(cause))
    };

    create_span(&member).await;
    poll::until_async("the file is named", async || is_logged("failed to export", "ca.crt")).await;
    assert!(is_logged("no spans can be exported", "ca.crt"));

    // The file appears, but the collector's certificate is from another CA.
    Ca::new(folder.path(), "ca").unwrap();
    create_span(&member).await;
    let (stream, _) = timeout(DEADLINE, listener.accept()).await.unwrap().unwrap();
    let mut first = [0];
    stream.peek(&mut first).await.unwrap();
    assert_eq!(first, [TLS_HANDSHAKE]);

    let other = acceptor(&Ca::new(folder.path(), "other").unwrap());
    assert!(other.accept(stream, None).await.is_none());
    // An export is logged only once its retries have failed too.
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            other.accept(stream, None).await;
        }
    });
    let is_refused = async || is_logged("failed to export", "unknown authority");
    poll::until_async("the certificate is refused", is_refused).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn empty_variables_leave_a_unix_socket_in_plain_text() {
    let folder = Folder::new("collector").unwrap();
    let socket = folder.path().join("s");
    let listener = UnixListener::bind(&socket).unwrap();
    let files = ["CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"].map(|it| (it, Path::new("")));
    let member = start_member(&format!("unix://{}", socket.display()), &files);

    create_span(&member).await;
    let (stream, _) = timeout(DEADLINE, listener.accept()).await.unwrap().unwrap();
    assert_carries_spans(stream).await;
}
