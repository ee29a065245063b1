//! The gateway over WebSocket.

use std::io::Write;
use std::net::TcpStream;

use http::{HeaderName, HeaderValue};
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::{self, Message, WebSocket};

use super::streams::create_watch;
use e2e::gateway_client::{
    Exchange, base64, call, connect, enable_auth, put, root_token, start, wait_for_metric,
};
use e2e::{Member, allow_closed};

struct Socket(WebSocket<TcpStream>);

impl Socket {
    fn open(member: &Member, path: &str, headers: &[(&'static str, &str)]) -> Self {
        let url = format!("ws://{}{path}", member.endpoint());
        let mut request = url.into_client_request().unwrap();
        for (name, value) in headers {
            let value = HeaderValue::from_str(value).unwrap();
            request.headers_mut().insert(HeaderName::from_static(name), value);
        }
        Self(tungstenite::client(request, connect(member)).unwrap().0)
    }

    fn send(&mut self, text: &str) {
        self.0.send(Message::text(text)).unwrap();
    }

    fn receive(&mut self) -> Value {
        let Message::Text(text) = self.0.read().unwrap() else { panic!("expected a text message") };
        assert!(!text.ends_with('\n'));
        serde_json::from_str(&text).unwrap()
    }

    fn close_code(&mut self) -> CloseCode {
        let Message::Close(Some(frame)) = self.0.read().unwrap() else {
            panic!("expected a close")
        };
        frame.code
    }
}

#[test]
fn streams_match_go_etcd() {
    let go = Member::started("gateway-ws", harness::reference().unwrap().program("etcd"), &[]);
    let transcript = |member: &Member| {
        let mut received = Vec::new();
        let mut watch = Socket::open(member, "/v3/watch", &[]);
        watch.send(&create_watch("a"));
        received.push(watch.receive());
        put(member, "a", &"x".repeat(100_000));
        received.push(watch.receive());
        // A request may span messages, and a message may be binary or hold several requests.
        watch.send(r#"{"create_request":"#);
        watch.0.send(Message::binary(&br#"{"key":"Yg=="}}{"cancel_request":{}}"#[..])).unwrap();
        received.extend([watch.receive(), watch.receive()]);
        watch.0.send(Message::Ping("ping".into())).unwrap();
        assert_eq!(watch.0.read().unwrap(), Message::Pong("ping".into()));

        call(member, "/v3/lease/grant", &json!({ "ID": 7, "TTL": 600 }));
        let mut keep_alive = Socket::open(member, "/v3beta/lease/keepalive?method=POST", &[]);
        for id in [7, 8, 7] {
            keep_alive.send(&json!({ "ID": id }).to_string());
            received.push(keep_alive.receive());
        }
        for message in &mut received {
            message["result"]["header"] = message["result"]["header"]["revision"].take();
        }
        received
    };
    assert_eq!(transcript(&start("gateway-ws", &[])), transcript(&go));
}

#[test]
fn a_unary_call_gets_one_message_and_a_normal_close() {
    let member = start("gateway-ws-unary", &[]);
    for (request, pointer, expected) in [
        (r#"{"key":"YQ=="}"#, "/header/revision", json!("2")),
        ("{}", "/message", json!("etcdserver: key is not provided")),
        ("nonsense", "/code", json!(3)),
    ] {
        let mut socket = Socket::open(&member, "/v3/kv/put", &[]);
        socket.send(request);
        assert_eq!(socket.receive().pointer(pointer), Some(&expected));
        assert_eq!(socket.close_code(), CloseCode::Normal);
    }
}

#[test]
fn a_token_is_taken_from_the_subprotocol_the_cookie_or_the_header() {
    let member = start("gateway-ws-auth", &["--bcrypt-cost=4"]);
    enable_auth(&member, "secret");
    let token = root_token(&member, "secret");
    let is_allowed = |headers: &[(&'static str, &str)]| {
        let mut watch = Socket::open(&member, "/v3/watch", headers);
        watch.send(&create_watch("a"));
        let response = watch.receive();
        response["result"]["created"] == true && response["result"]["canceled"].is_null()
    };
    assert!(!is_allowed(&[]));
    for (token, expected) in [(token.as_str(), true), ("invalid.1", false)] {
        assert_eq!(
            is_allowed(&[("sec-websocket-protocol", &format!("Bearer, {token}"))]),
            expected
        );
        assert_eq!(is_allowed(&[("cookie", &format!("theme=dark; token={token}"))]), expected);
        assert_eq!(is_allowed(&[("authorization", token)]), expected);
    }
}

#[test]
fn closing_the_socket_cancels_the_watch() {
    let member = start("gateway-ws-close", &[]);
    for is_orderly in [true, false] {
        let mut watch = Socket::open(&member, "/v3/watch", &[]);
        watch.send(&create_watch("a"));
        assert_eq!(watch.receive()["result"]["created"], true);
        if is_orderly {
            watch.0.close(None).unwrap();
            assert!(watch.0.read().unwrap().is_close());
        }
        drop(watch);
        wait_for_metric(&member, "etcd_debugging_mvcc_watcher_total ", 0.0);
    }
}

#[test]
fn an_oversized_message_closes_the_socket() {
    let member = start("gateway-ws-size", &["--max-request-bytes=10000"]);
    let mut socket = Socket::open(&member, "/v3/kv/put", &[]);
    let put = json!({ "key": base64("a"), "value": base64(vec![0; 1 << 20]) }).to_string();
    // The header of a text frame with a 64-bit length and a mask of zeros. The server rejects the
    // length and closes, so a payload that is sent at once would race with a reset.
    let header = [&[0x81, 0xff][..], &(put.len() as u64).to_be_bytes(), &[0; 4]].concat();
    socket.0.get_mut().write_all(&header).unwrap();
    assert_eq!(socket.close_code(), CloseCode::Size);
    allow_closed(socket.0.get_mut().write_all(put.as_bytes()));
    assert_eq!(call(&member, "/v3/kv/range", &json!({ "key": base64("a") }))["count"], Value::Null);
}

#[test]
fn an_invalid_handshake_is_rejected() {
    let member = start("gateway-ws-handshake", &[]);
    let key = "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==";
    for (request, headers, status) in [
        ("GET /v3/watch", [key, "Sec-WebSocket-Version: 13"], 101),
        ("POST /v3/watch", [key, "Sec-WebSocket-Version: 13"], 400),
        ("GET /v3/watch", [key, "Sec-WebSocket-Version: 8"], 400),
        ("GET /v3/watch", ["Accept: */*", "Sec-WebSocket-Version: 13"], 400),
        ("GET /v3/none", [key, "Sec-WebSocket-Version: 13"], 404),
    ] {
        let headers = [&headers[..], &["Connection: keep-alive, Upgrade", "Upgrade: WebSocket"]];
        let head = Exchange::open(&member, request, &headers.concat()).head();
        assert_eq!(head.status, status, "{request} {headers:?}");
    }
}

#[test]
fn open_sockets_do_not_prevent_shutdown() {
    let mut member = start("gateway-ws-stop", &[]);
    let _idle = Socket::open(&member, "/v3/kv/range", &[]);
    let mut watch = Socket::open(&member, "/v3/watch", &[]);
    watch.send(&create_watch("a"));
    assert_eq!(watch.receive()["result"]["created"], true);
    member.terminate();
    while let Ok(message) = watch.0.read() {
        assert!(message.is_close() || message.to_text().unwrap().contains("server stopped"));
    }
}

#[test]
fn large_response_is_one_value_over_http_and_websocket() {
    let member = start("gateway-ws-large", &[]);
    let values = ["1", "2", "3"].map(|digit| digit.repeat(200_001));
    values.iter().for_each(|value| put(&member, &format!("k{}", &value[..1]), value));
    let request = json!({"key": base64("k"), "range_end": base64("l")});
    let response = call(&member, "/v3/kv/range", &request);
    let received = response["kvs"].as_array().unwrap().iter().map(|kv| kv["value"].clone());
    assert!(received.eq(values.iter().map(base64)) && response["count"] == "3");
    let mut socket = Socket::open(&member, "/v3/kv/range", &[]);
    socket.send(&request.to_string());
    assert!(socket.receive() == response);
    assert_eq!(socket.close_code(), CloseCode::Normal);
}
