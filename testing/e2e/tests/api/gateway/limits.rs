//! Oversized, deeply nested and truncated requests: each gets a 4xx status and changes nothing.

use serde_json::{Value, json};

use e2e::Member;
use e2e::gateway_client::{Exchange, base64, call, enable_auth, post, put, root_token, start};

fn revision(member: &Member) -> Value {
    call(member, "/v3/kv/range", &json!({ "key": base64("a") }))["header"]["revision"].clone()
}

fn put_of(value_bytes: usize) -> String {
    format!(r#"{{"key":"YQ==","value":"{}"}}"#, base64(vec![b'x'; value_bytes]))
}

#[test]
fn size_limits_are_those_of_go_etcd() {
    let flags = ["--max-request-bytes=10000"];
    let go = Member::started("gateway-size", harness::reference().unwrap().program("etcd"), &flags);
    let member = start("gateway-size", &flags);
    // The key and the value's tag and length take 7 bytes.
    let largest_value = 10_000 + (512 << 10) - 7;
    for (size, status) in
        [(9_000, 200), (10_001, 400), (largest_value, 400), (largest_value + 1, 429)]
    {
        let found = post(&member, "/v3/kv/put", &[], &put_of(size));
        let expected = post(&go, "/v3/kv/put", &[], &put_of(size));
        assert_eq!((found.0, expected.0), (status, status), "{size} bytes");
        assert_eq!(found.1["message"], expected.1["message"], "{size} bytes");
    }
    assert_eq!(revision(&member), "2");
}

#[test]
fn oversized_json_is_rejected() {
    let member = start("gateway-oversized", &["--max-request-bytes=10000"]);
    let padded = format!(r#"{{"key":"YQ=="{}}}"#, " ".repeat(2 << 20));
    for body in [put_of(8 << 20), padded] {
        for path in ["/v3/kv/put", "/v3/watch", "/v3/lease/keepalive"] {
            assert_eq!(post(&member, path, &[], &body).0, 429, "{path}");
        }
    }
    assert_eq!(revision(&member), "1");
}

#[test]
fn nesting_is_bounded() {
    let member = start("gateway-nesting", &["--max-txn-ops=100000"]);
    let nested = |count: usize| {
        let put = r#"{"success":[{"request_put":{"key":"YQ=="}}]}"#;
        let open = r#"{"success":[{"request_txn":"#.repeat(count);
        let body = format!("{open}{put}{}", "}]}".repeat(count));
        let mut exchange = Exchange::send(&member, "POST /v3/kv/txn", &[], body.as_bytes());
        (exchange.head().status, exchange.line().unwrap())
    };
    for count in [299, 300, 50_000] {
        let (status, body) = nested(count);
        assert_eq!(status, 400, "{count}");
        assert!(body.contains("etcdserver: too many operations in txn request"), "{body}");
    }
    let unknown_field = format!(r#"{{"key":"YQ==","x":{}"#, "[".repeat(1 << 20));
    assert_eq!(post(&member, "/v3/kv/put", &[], &unknown_field).0, 400);
    assert_eq!(revision(&member), "1");

    let (status, body) = nested(298);
    assert_eq!((status, body.matches("response_txn").count()), (200, 298));
}

#[test]
fn a_broken_body_changes_nothing() {
    let member = start("gateway-broken", &[]);
    let mut invalid_utf8 =
        Exchange::send(&member, "POST /v3/auth/role/add", &[], b"{\"name\":\"\xff\"}");
    assert_eq!(invalid_utf8.head().status, 400);

    for path in ["/v3/watch", "/v3/lease/keepalive", "/v3/election/observe"] {
        let (status, response) = post(&member, path, &[], r#"{"create_request":"#);
        assert_eq!((status, &response["error"]["message"]), (400, &json!("unexpected EOF")));
    }

    let mut truncated = Exchange::open(&member, "POST /v3/kv/put", &["Content-Length: 100"]);
    truncated.write(br#"{"key":"YQ=="}"#);
    truncated.close_write();
    assert_eq!(truncated.head().status, 400);

    let mut bad_chunk = Exchange::duplex(&member, "/v3/kv/put");
    bad_chunk.write_chunk(r#"{"key":"YQ=="}"#);
    bad_chunk.write(b"not a chunk\r\n");
    assert_eq!(bad_chunk.head().status, 400);
    assert_eq!(revision(&member), "1");
}

#[test]
fn passwords_and_tokens_stay_out_of_errors_and_logs() {
    const PASSWORD: &str = "4711081542";
    let member = start("gateway-secrets", &["--log-level=debug", "--bcrypt-cost=4"]);
    enable_auth(&member, PASSWORD);
    let token = root_token(&member, PASSWORD);
    let authorization = format!("Authorization: {token}");
    assert_eq!(post(&member, "/v3/kv/put", &[&authorization], &put_of(1)).0, 200);
    let mut output = String::new();
    let stale = format!("Authorization: x{token}");
    output += &post(&member, "/v3/kv/put", &[&stale], &put_of(1)).1.to_string();
    for body in [
        format!(r#"{{"name":"root","password":{PASSWORD}}}"#),
        format!(r#"{{"name":"root","password":"{PASSWORD}0"}}"#),
        format!(r#"{{"name":"root","password":"{PASSWORD}"#),
    ] {
        let (status, response) = post(&member, "/v3/auth/authenticate", &[], &body);
        assert_eq!(status, 400);
        output += &response.to_string();
    }
    output += &member.server().log();
    assert!(!output.contains(PASSWORD) && !output.contains(&token), "{output}");
}

#[test]
fn large_unary_response_has_a_length_and_keeps_its_connection() {
    let member = start("gateway-length", &[]);
    let values = [200_000, 200_001, 200_002, 70, 0].map(|bytes| "v".repeat(bytes));
    for (number, value) in values.iter().enumerate() {
        put(&member, &format!("k{number}"), value);
    }

    let keys = json!({ "key": base64("k"), "range_end": base64("l"), "prev_kv": true });
    let txn = json!({ "success": [{ "request_range": keys }, { "request_range": keys }] });
    let mut exchange = Exchange::send(&member, "GET /version", &[], b"");
    exchange.head();
    for (path, request, list) in [
        ("range", &keys, "/kvs"),
        ("txn", &txn, "/responses/1/response_range/kvs"),
        ("deleterange", &keys, "/prev_kvs"),
    ] {
        let body = request.to_string();
        let head = format!("POST /v3/kv/{path} HTTP/1.1\r\nHost: localhost\r\n");
        exchange.write(format!("{head}Content-Length: {}\r\n\r\n{body}", body.len()).as_bytes());
        let head = exchange.head();
        assert!(head.header("content-length").is_some(), "{path}: {head:?}");

        let response = exchange.json();
        let kvs = response.pointer(list).unwrap().as_array().unwrap();
        let received = kvs.iter().map(|kv| kv["value"].as_str().unwrap_or_default().to_owned());
        assert!(received.eq(values.iter().map(base64)), "{path}");
    }
}
