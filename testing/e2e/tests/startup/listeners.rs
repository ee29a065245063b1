//! Connections that are half-closed, or that reach the wrong listener.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use e2e::{Member, server_under_test};
use harness::poll::{self, DEADLINE};

/// Sends `requests`, half-closes, and reads until the server closes the connection.
fn half_close_after(port: u16, requests: &str) -> String {
    let (mut stream, mut responses) =
        (TcpStream::connect(("127.0.0.1", port)).unwrap(), Vec::new());
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream.write_all(requests.as_bytes()).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    stream.read_to_end(&mut responses).unwrap();
    String::from_utf8_lossy(&responses).into_owned()
}

#[test]
fn half_close_gets_the_response_to_a_check_and_cancels_a_watch() {
    let member = Member::started("half-close", server_under_test(), &[]);
    let get = |path| format!("GET {path} HTTP/1.1\r\nHost: a\r\n\r\n");
    let send = |requests: String| half_close_after(member.client_port(), &requests);
    for path in ["/metrics", "/version"].repeat(5) {
        let response = send(get(path));
        let (head, body) = response.split_once("\r\n\r\n").expect(path);
        assert!(head.to_lowercase().contains(&format!("content-length: {}", body.len())), "{head}");
    }
    poll::until("a prompt health check", || send(get("/health")).starts_with("HTTP/1.1 200"));

    let body = r#"{"create_request":{"key":"aw=="}}"#;
    let head = format!("POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: {}", body.len());
    assert!(send(format!("{}{head}\r\n\r\n{body}", get("/version"))).contains("etcdserver"));
}

#[test]
fn peer_request_without_its_body_is_closed() {
    let member = Member::started("no-body", server_under_test(), &[]);
    let mut stream = TcpStream::connect(("127.0.0.1", member.peer_port())).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    stream.write_all(b"POST /leases HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n").unwrap();
    assert!(std::io::read_to_string(stream).unwrap().starts_with("HTTP/1.1 408"));
}

#[test]
fn peer_url_among_the_endpoints_gets_no_request() {
    let member = Member::started("peer-url", server_under_test(), &[]);
    e2e::runtime().block_on(async {
        let client = e2e::connect(vec![member.peer_url(), member.endpoint()]).await;
        client.put("k", "v").await.unwrap();
    });
    // Go's client uses a connection once it has the server's settings.
    assert_eq!(half_close_after(member.peer_port(), "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), "");
}
