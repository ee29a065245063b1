//! Tests of forwarding, against members that echo the request or never respond.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;
use crate::proxy::Timeouts;

/// Ends the body of every request.
const END: &str = "value=end";

fn proxy(members: &[&TcpListener], read: Duration, failure_wait: Duration) -> Proxy {
    let timeouts = Timeouts { read, write: Duration::ZERO };
    let dialer = Dialer { connector: Arc::new(peer::Plain), timeouts };
    let proxy = Proxy::new(dialer, failure_wait, &Registry::new());
    let url = |member: &&TcpListener| format!("http://{}", member.local_addr().unwrap());
    proxy.director.replace(members.iter().map(|member| url(member).parse().unwrap()).collect());
    proxy
}

async fn listen() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").await.unwrap()
}

/// Serves one connection, and responds to each request with the request's bytes.
async fn echo(member: TcpListener) -> std::io::Result<()> {
    let (mut stream, _) = member.accept().await?;
    loop {
        let mut seen = String::new();
        while !seen.ends_with(END) {
            seen.push(stream.read_u8().await?.into());
        }
        let head =
            format!("HTTP/1.1 201 Created\r\nKeep-Alive: 1\r\nContent-Length: {}", seen.len());
        stream.write_all(format!("{head}\r\n\r\n{seen}").as_bytes()).await?;
    }
}

async fn put(proxy: &Proxy, body: impl Into<Bytes>) -> Response<String> {
    send(proxy, "PUT /v2/keys/a%2Fb?ttl=1", body).await
}

async fn send(proxy: &Proxy, line: &str, body: impl Into<Bytes>) -> Response<String> {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(HOST, "front:1")
        .header("proxy-authorization", "secret")
        .header("authorization", "Basic x")
        .header(FORWARDED_FOR, "10.0.0.1");
    let (head, body) = request.body(Full::new(body.into())).unwrap().into_parts();
    let (head, body) = proxy.call(head, body, Some([10, 0, 0, 2].into())).await.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    Response::from_parts(head, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test]
async fn end_to_end_headers_are_forwarded_and_hop_by_hop_headers_are_not() {
    let member = listen().await;
    let proxy = proxy(&[&member], Duration::ZERO, Duration::ZERO);
    tokio::spawn(echo(member));
    let response = put(&proxy, END).await;
    assert_eq!(response.status(), 201);
    assert!(!response.headers().contains_key("keep-alive"));
    let mut lines: Vec<&str> = response.body().lines().filter(|line| !line.is_empty()).collect();
    lines.sort_unstable();
    let expected = [
        "PUT /v2/keys/a%2Fb?ttl=1 HTTP/1.1",
        "authorization: Basic x",
        "content-length: 9",
        "host: front:1",
        END,
        "x-etcd-accept-refusal: true",
        "x-forwarded-for: 10.0.0.1, 10.0.0.2",
    ];
    assert_eq!(lines, expected);
}

#[tokio::test]
async fn the_body_is_sent_to_the_next_endpoint_after_a_failure() {
    let members = [listen().await, listen().await];
    let proxy = proxy(&members.each_ref(), Duration::ZERO, Duration::MAX);
    let last = proxy.director.available()[1].url.to_string();
    let is_last = |member: &TcpListener| last.ends_with(&member.local_addr().unwrap().to_string());
    // The other listener is closed.
    tokio::spawn(echo(members.into_iter().find(is_last).unwrap()));
    assert!(put(&proxy, END).await.body().ends_with(END));
    let available = proxy.director.available();
    assert_eq!(available.iter().map(|it| it.url.to_string()).collect::<Vec<_>>(), [last]);
}

#[tokio::test]
async fn only_a_read_goes_on_after_a_member_has_received_it() {
    for (line, status) in [
        ("POST /v2/keys/queue", 502),
        ("PUT /v2/keys/a", 502),
        ("DELETE /v2/keys/a", 502),
        ("POST /v3/kv/txn", 502),
        ("GET /v2/keys/a", 201),
        ("POST /v3/kv/range", 201),
        ("POST /v3beta/lease/keepalive", 201),
    ] {
        let mut members = [listen().await, listen().await];
        let proxy = proxy(&members.each_ref(), Duration::ZERO, Duration::MAX);
        if proxy.director.available()[0].url.host_header()
            != members[0].local_addr().unwrap().to_string()
        {
            members.reverse();
        }
        let [dying, next] = members;
        tokio::spawn(async move { dying.accept().await.unwrap().0.read_u8().await });
        tokio::spawn(echo(next));

        assert_eq!(send(&proxy, line, END).await.status(), status, "{line}");
        assert_eq!(send(&proxy, line, END).await.status(), 201, "{line}");
    }
}

#[tokio::test]
async fn a_silent_endpoint_times_out_and_is_skipped_for_the_failure_wait() {
    let member = listen().await;
    let bad_gateway = r#"{"message":"httpproxy: unable to get response from 1 endpoint(s)"}"#;
    for (failure_wait, second_status) in [(Duration::MAX, 503), (Duration::ZERO, 502)] {
        let proxy = proxy(&[&member], Duration::from_millis(20), failure_wait);
        let first = send(&proxy, "GET /v2/keys/a", END).await;
        assert_eq!((first.status().as_u16(), first.body().as_str()), (502, bad_gateway));
        assert_eq!(put(&proxy, END).await.status(), second_status);
    }
}

#[tokio::test]
async fn an_oversized_body_is_refused() {
    let proxy = proxy(&[], Duration::ZERO, Duration::ZERO);
    assert_eq!(put(&proxy, vec![0; BODY_BYTES_MAX + 1]).await.status(), 413);
}
