//! What a member that refuses requests sends on the wire, with and without TLS.

use std::io::{ErrorKind, Read, Write};
use std::sync::Arc;

use e2e::out_of_service::{MARKER, alter_data, corrupt_database};
use e2e::{clusters, gateway_client, server_under_test};
use harness::pki::{Ca, Profile};
use harness::{Cluster, http_get_at, poll};
use proto::outage::Outage;
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// The preface and an empty SETTINGS frame.
const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const PUT: &str = "/etcdserverpb.KV/Put";
const TONIC: (&str, &str) = ("user-agent", "tonic/0.14.2");
const API_VERSION: (&str, &str) = ("client-api-version", "3.7");

#[test]
fn a_diverged_member_looks_dead_except_to_operators() {
    let mut cluster = with_stopped_member(3);
    alter_data(&cluster.member(0).options.data_dir);
    assert_looks_dead(&mut cluster, Outage::Diverged);
}

#[test]
fn a_repairing_member_looks_dead_except_to_operators() {
    let mut cluster = with_stopped_member(2);
    corrupt_database(&cluster.member(0).options.data_dir);
    // The repair waits for the only other copy, for a multiple of the election timeout.
    cluster.member(1).pause().unwrap();
    cluster.member(0).options.arguments.push("--election-timeout=50000".to_owned());
    assert_looks_dead(&mut cluster, Outage::Repairing);
}

fn with_stopped_member(size: usize) -> Cluster {
    e2e::require_oxetcd("a Go member is never out of service");
    let mut cluster = clusters::started(vec![server_under_test(); size], &["--enable-v2"]);
    gateway_client::put(&cluster.member(0).endpoint(), MARKER, "");
    cluster.member(0).terminate().unwrap();
    cluster
}

fn assert_looks_dead(cluster: &mut Cluster, outage: Outage) {
    let ca = Ca::new(cluster.folder(), "ca").unwrap();
    let issued = ca.issue("server", &Profile::loopback("server")).unwrap();
    let (endpoint, address) = (cluster.member(0).endpoint(), cluster.member(0).address.client);
    cluster.member(0).options.arguments.extend([
        format!("--listen-client-urls=http://{endpoint},https://{endpoint}"),
        format!("--cert-file={}", issued.cert_file.display()),
        format!("--key-file={}", issued.key_file.display()),
    ]);
    cluster.member(0).spawn().unwrap();
    poll::until("/readyz gives the reason", || {
        http_get_at(address, "/readyz").is_ok_and(|it| it.body.contains(outage.text()))
    });

    for (scheme, tls) in [("http", None), ("https", Some(&ca))] {
        let assert_outcome = |request: &[u8], expected| {
            let shown = request.escape_ascii();
            assert_eq!(read_first_byte(&endpoint, tls, request), expected, "{scheme}: {shown}");
        };
        for request in [
            http1("POST /v3/kv/put"),
            http1("POST /v3beta/lease/keepalive?query"),
            http1("POST /v3/auth/authenticate"),
            http1("GET /v3/watch"),
            http1("GET /v2/keys/"),
            HTTP2.to_vec(),
            grpc(PUT, &[TONIC]),
            grpc(PUT, &[("user-agent", "grpc-go/1.70.0"), API_VERSION]),
            grpc("/etcdserverpb.Auth/Authenticate", &[]),
            http2("/v3/kv/range?query", &[]),
        ] {
            assert_outcome(&request, Err(ErrorKind::ConnectionReset));
        }
        for request in [
            http1("GET /livez"),
            http1("GET /readyz"),
            http1("GET /metrics"),
            http1("POST /v3/maintenance/status"),
            http2("/metrics", &[]),
            grpc("/etcdserverpb.Cluster/MemberList", &[]),
            grpc(PUT, &[TONIC, API_VERSION]),
        ] {
            assert_outcome(&request, Ok(()));
        }

        // A client that stalls before its first request is reset, and learns no reason.
        poll::until(&format!("etcdctl gives the reason over {scheme}"), || {
            let mut command = harness::etcdctl_at(&format!("{scheme}://{endpoint}"));
            command.args(["put", "k", "v", "--cacert"]).arg(&ca.cert_file);
            let put = harness::finish(command);
            assert_ne!(put.code, 0, "{scheme}");
            if put.err().contains(outage.text()) { Ok(()) } else { Err(put.err()) }
        });
    }
}

fn http1(line: &str) -> Vec<u8> {
    format!("{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{{}}").into()
}

fn grpc(path: &str, headers: &[(&str, &str)]) -> Vec<u8> {
    http2(path, &[&[("content-type", "application/grpc")], headers].concat())
}

/// The start of a connection, and a HEADERS frame with literal fields for a request without a body.
fn http2(path: &str, headers: &[(&str, &str)]) -> Vec<u8> {
    let mut block = Vec::new();
    let pseudo = [(":method", "POST"), (":scheme", "http"), (":path", path)];
    for (name, value) in pseudo.iter().chain(headers) {
        block.push(0);
        for text in [name, value] {
            block.push(u8::try_from(text.len()).unwrap());
            block.extend(text.bytes());
        }
    }
    [HTTP2, &[0, 0, u8::try_from(block.len()).unwrap(), 1, 5, 0, 0, 0, 1], &block].concat()
}

/// Sends `request` on a new connection.
fn read_first_byte(endpoint: &String, tls: Option<&Ca>, request: &[u8]) -> Result<(), ErrorKind> {
    fn exchange(mut stream: impl Read + Write, request: &[u8]) -> Result<(), ErrorKind> {
        stream.write_all(request).unwrap();
        stream.read_exact(&mut [0]).map_err(|error| error.kind())
    }
    let socket = gateway_client::connect(endpoint);
    let Some(ca) = tls else { return exchange(socket, request) };
    let mut roots = RootCertStore::empty();
    let root = pem::parse(std::fs::read(&ca.cert_file).unwrap()).unwrap();
    roots.add(root.into_contents().into()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = Arc::new(config.unwrap().with_root_certificates(roots).with_no_client_auth());
    let connection = ClientConnection::new(config, "localhost".try_into().unwrap()).unwrap();
    exchange(StreamOwned::new(connection, socket), request)
}
