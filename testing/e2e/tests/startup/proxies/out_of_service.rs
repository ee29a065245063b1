//! A member whose repair takes long: it stays alive, gives its reason, and is avoided.

use e2e::clusters::started;
use e2e::gateway_client::Exchange;
use e2e::{gateway_client, runtime, server_under_test};
use harness::{http_get_at, poll};
use proto::outage::Outage;

use super::Process;

#[test]
fn a_repairing_member_is_alive_and_the_proxies_avoid_it() {
    e2e::require_oxetcd("Go etcd does not repair");
    let mut cluster = started(vec![server_under_test(); 2], &[]);
    let (endpoint, address) = (cluster.member(0).endpoint(), cluster.member(0).address.client);
    gateway_client::put(&endpoint, "k", "v");
    cluster.member(0).terminate().unwrap();
    e2e::out_of_service::corrupt_database(&cluster.member(0).options.data_dir);
    // The repair waits for the only other copy, for a multiple of the election timeout.
    cluster.member(1).pause().unwrap();
    cluster.member(0).options.arguments.push("--election-timeout=50000".to_owned());
    cluster.member(0).spawn().unwrap();

    poll::until("/livez passes", || {
        http_get_at(address, "/livez").is_ok_and(|it| it.status == 200)
    });
    for (path, status) in [("/readyz", 503), ("/health", 503), ("/metrics", 200)] {
        let reply = http_get_at(address, path).unwrap();
        assert!(reply.status == status && reply.body.contains("repairing"), "{path}: {reply:?}");
    }
    // A client that stalls before its first request is reset, and learns no reason.
    let outage = poll::until("the status call gives a reason", || {
        let status = async { e2e::connect(vec![endpoint.clone()]).await.status(&endpoint).await };
        let error = runtime().block_on(status).unwrap_err();
        error.outage().ok_or_else(|| error.to_string())
    });
    assert_eq!(outage, Outage::Repairing);

    // After a reset, the v2 proxy could not send a write to another member.
    for request in ["POST /v3/kv/put", "PUT /v2/keys/k"] {
        let head = Exchange::send(&endpoint, request, &["X-Etcd-Accept-Refusal: true"], b"").head();
        assert_eq!((head.status, head.header("x-etcd-out-of-service")), (503, Some("true")));
    }

    // A proxy does not care which cluster its other endpoint belongs to.
    let other = started(vec![server_under_test()], &[]);
    for kind in ["gateway", "grpc-proxy"] {
        let [port] = super::ports();
        let (listen, other) = (super::address(&port), &other.endpoints()[0]);
        let line = format!("{kind} start --endpoints={endpoint},{other} --listen-addr={listen}");
        let proxy = Process::spawn(&server_under_test(), cluster.folder(), kind, &line);
        poll::until("the proxy listens", || std::net::TcpStream::connect(listen));
        for _ in 0..4 {
            let put = harness::finish(harness::go_etcdctl_at(&port.url()).args(["put", "k", "v"]));
            assert_eq!(put.code, 0, "{kind}: {}", put.err());
        }
        if kind == "gateway" {
            proxy.wait_for_log("avoiding an endpoint that is out of service");
        }
    }

    cluster.member(1).resume().unwrap();
    cluster.member(0).wait_ready().unwrap();
}
