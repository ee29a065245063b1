//! Every listener that serves metrics compresses them on request.

use std::io::Read;

use e2e::http_client::HttpClient;
use e2e::{Member, runtime, server_under_test};
use flate2::read::GzDecoder;
use harness::poll;
use http::Method;

use super::{Process, address, ports};

#[test]
fn members_and_proxies_gzip_their_metrics() {
    e2e::require_oxetcd("Go's gRPC proxy does not compress a member's metrics");
    let (program, [metrics, v2, grpc, grpc_metrics]) = (server_under_test(), ports());
    let flag = format!("--listen-metrics-urls={}", metrics.url());
    let member = Member::started("gzip", program.clone(), &[&flag]);
    let (listen, peer) = (v2.url(), member.peer_url());
    let line = format!("--proxy=on --listen-client-urls={listen} --initial-cluster=gzip={peer}");
    let _v2 = Process::spawn(&program, member.folder(), "v2", &line);
    let line = format!(
        "grpc-proxy start --endpoints={} --listen-addr={} --metrics-addr={}",
        member.endpoint(),
        address(&grpc),
        grpc_metrics.url()
    );
    let _grpc = Process::spawn(&program, member.folder(), "grpc", &line);

    let mut pages = vec![(member.endpoint().parse().unwrap(), "/metrics")];
    pages.extend([&metrics, &v2, &grpc, &grpc_metrics].map(|port| (address(port), "/metrics")));
    pages.extend([&grpc, &grpc_metrics].map(|port| (address(port), "/proxy/metrics")));
    let runtime = runtime();
    for (server, path) in pages {
        let fetch = |accepted: &str| {
            let headers = vec![("accept-encoding", accepted.to_owned())];
            let client = HttpClient { headers, ..HttpClient::new(server, None) };
            poll::until("the page is served", || {
                let response = runtime.block_on(client.send(Method::GET, path, ""));
                response.ok().filter(|response| response.status() == 200)
            })
        };
        assert!(fetch("identity").body().starts_with(b"# "), "{server}{path}");
        let (response, mut text) = (fetch("zstd, gzip"), String::new());
        let encoding = response.headers().get("content-encoding");
        assert!(encoding.is_some_and(|it| it == "gzip"), "{server}{path} is not compressed");
        GzDecoder::new(&response.body()[..]).read_to_string(&mut text).unwrap();
        assert!(text.contains("\nprocess_open_fds "), "{server}{path}: {text}");
    }
}
