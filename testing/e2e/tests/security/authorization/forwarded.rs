//! Requests that reach a member through a proxy whose certificate names `root`.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use harness::pki::{Ca, Profile};
use harness::{Folder, Port, poll};
use http::Request;

use super::http1::{self, Response, Until};
use super::running::{self, Running, https, port};

const DOWNLOAD: &str = "/ui/download?key=app/key";
const V2_USERS: &str = "/v2/auth/users";

/// A member with v2 and v3 auth, which advertises only its TLS listener.
struct Secured {
    member: Running,
    _secure: Port,
    files: Folder,
}

impl Secured {
    async fn start() -> Self {
        let files = Folder::new("forwarded").unwrap();
        let ca = Ca::new(files.path(), "ca").unwrap();
        ca.issue("root", &Profile::loopback("root")).unwrap();
        let (plain, secure) = (port(), port());
        let mut flags = running::client_tls_flags(&ca);
        flags.push(format!("--listen-client-urls={},{}", plain.url(), https(&secure)));
        flags.push(format!("--advertise-client-urls={}", https(&secure)));
        flags.extend(["--enable-ui", "--enable-v2"].map(str::to_owned));
        let member = Running::spawn(running::oxetcd(), &flags, plain, port()).ready();
        e2e::clusters::wait_for_any_version(member.client.number());
        running::enable_auth(&member.channel().await).await;
        for (path, body) in
            [("/v2/auth/users/root", r#"{"user":"root","password":"pw"}"#), ("/v2/auth/enable", "")]
        {
            let response = send(&member.client, Request::put(path), body).await;
            assert!(response.0 < 300, "{response:?}");
        }
        Self { member, _secure: secure, files }
    }

    /// Starts a v2 proxy that presents root's certificate, and waits until it forwards.
    fn proxy(&self, program: PathBuf, more_urls: &str) -> Running {
        let (files, listen) = (self.files.path().display(), port());
        let flags = [
            "--proxy=on".to_owned(),
            format!("--initial-cluster=other={}", self.member.peer.url()),
            format!("--listen-client-urls={}{more_urls}", listen.url()),
            format!("--peer-cert-file={files}/root.crt"),
            format!("--peer-key-file={files}/root.key"),
            format!("--peer-trusted-ca-file={files}/ca.crt"),
        ];
        Running::spawn(program, &flags, listen, port()).ready()
    }
}

async fn send(port: &Port, request: http::request::Builder, body: &str) -> Response {
    http1::send((port.number(), None), request, body, Until::End).await
}

#[tokio::test]
async fn visitor_of_a_v2_proxy_needs_credentials_on_every_route() {
    let secured = Secured::start().await;
    let token = running::login(&secured.member.channel().await, "root").await.unwrap();
    for program in [running::oxetcd(), running::go_etcd()] {
        let proxy = secured.proxy(program, "");
        let status = async |request, body| send(&proxy.client, request, body).await.0;
        let (range, key) = (|| Request::post("/v3/kv/range"), r#"{"key":"YQ=="}"#);
        let statuses = [
            status(Request::get(DOWNLOAD), "").await,
            status(Request::get(DOWNLOAD).header("connection", "x-forwarded-for"), "").await,
            status(Request::get(V2_USERS), "").await,
            status(range(), key).await,
            status(Request::get(V2_USERS).header("authorization", "Basic cm9vdDpwdw=="), "").await,
            status(range().header("authorization", &token), key).await,
        ];
        assert_eq!(statuses, [303, 303, 401, 400, 200, 200]);
    }
}

#[tokio::test]
async fn visitor_on_the_unix_socket_of_a_v2_proxy_must_log_in() {
    let secured = Secured::start().await;
    let socket = secured.files.path().join("s");
    let _proxy = secured.proxy(running::oxetcd(), &format!(",unix://{}", socket.display()));
    let mut stream = poll::until("the socket accepts", || UnixStream::connect(&socket).ok());
    write!(stream, "GET {DOWNLOAD} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")
        .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.contains("/ui/login") && !response.contains("stored-value"), "{response}");
}
