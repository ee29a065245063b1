//! `--enable-pprof`.

use std::io::{Read, Write};

use e2e::http_client::HttpClient;
use e2e::{Member, server_under_test};
use harness::{Port, http_get, poll};
use http::Method;

fn client(member: &Member) -> HttpClient {
    HttpClient::new(member.endpoint().parse().unwrap(), None)
}

#[tokio::test]
async fn pages_are_served_only_to_allowed_hosts_on_client_listeners() {
    let metrics = Port::take().unwrap();
    let metrics_flag = format!("--listen-metrics-urls={}", metrics.url());
    let flags = ["--enable-pprof", "--host-whitelist=127.0.0.1", &metrics_flag];
    let member = Member::started("pprof-pages", server_under_test(), &flags);
    for (page, status, text) in [
        ("", 307, ""),
        ("/", 200, "href=\"profile\""),
        ("/cmdline", 200, "\0--enable-pprof\0"),
        ("/heap", 501, "The heap profile comes from Go's runtime"),
        ("/goroutine?debug=2", 501, "The goroutine profile"),
        ("/junk", 404, "Unknown profile"),
    ] {
        let path = format!("/debug/pprof{page}");
        let reply = client(&member).send(Method::GET, &path, "").await.unwrap();
        let body = String::from_utf8_lossy(reply.body());
        assert!(reply.status() == status && body.contains(text), "{path}: {reply:?}");
    }
    for port in [member.peer_port(), metrics.number()] {
        assert_eq!(http_get(port, "/debug/pprof/").unwrap().status, 404);
    }
    let mut stream = std::net::TcpStream::connect(member.endpoint()).unwrap();
    let request = b"GET /debug/pprof/ HTTP/1.1\r\nHost: other\r\nConnection: close\r\n\r\n";
    stream.write_all(request).unwrap();
    let refusal = std::io::read_to_string(stream).unwrap();
    assert!(refusal.starts_with("HTTP/1.1 421"), "{refusal}");
}

#[tokio::test]
async fn one_profile_runs_at_a_time_and_names_the_busy_functions() {
    let member = Member::started("pprof-cpu", server_under_test(), &["--enable-pprof"]);
    let (api, client) = (member.api().await, client(&member));
    let profile = async |seconds: u32| {
        let path = format!("/debug/pprof/profile?seconds={seconds}");
        client.send(Method::GET, &path, "").await.unwrap()
    };
    // One request is refused. The other is then dropped, which must stop its profile.
    let refused =
        tokio::select! { first = profile(3600) => first, second = profile(3600) => second };
    assert_eq!(refused.status(), 500);
    assert_eq!(refused.body(), "Could not enable CPU profiling: cpu profiling already in use\n");

    // On a busy machine, a second may pass without a sample.
    let next_profile = poll::until_async("a profile has samples", async || {
        let reply = Some(profile(1).await).filter(|reply| reply.status() == 200)?;
        let mut decoded = Vec::new();
        flate2::read::GzDecoder::new(&**reply.body()).read_to_end(&mut decoded).unwrap();
        let strings = String::from_utf8_lossy(&decoded).into_owned();
        strings.contains("tokio::runtime::").then_some(strings)
    });
    let load = async {
        loop {
            api.revision().await;
        }
    };
    let strings = tokio::select! { strings = next_profile => strings, never = load => never };
    assert!(strings.contains("nanoseconds"), "{strings}");
    assert!(!strings.contains("perf_signal_handler"), "{strings}");
    api.put(b"still", b"serving").await.unwrap();
}
