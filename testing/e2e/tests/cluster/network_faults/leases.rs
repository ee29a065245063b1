//! A follower that cannot dial its leader forwards renewals on the connections that it has.

use e2e::clusters::{stopped, wait_for_leader};
use e2e::dns_server::DnsServer;
use e2e::{Api, server_under_test};
use harness::poll::until_async;
use proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};

use super::Firewall;

const LEASES: i64 = 20;
const TTL: i64 = 600;

/// Renews the first `count` leases at once, on one stream.
async fn renew(api: &mut Api, count: i64) -> Result<(), tonic::Status> {
    let requests = Vec::from_iter((1..=count).map(|id| LeaseKeepAliveRequest { id }));
    let mut responses =
        api.lease.lease_keep_alive(tokio_stream::iter(requests)).await?.into_inner();
    for _ in 0..count {
        assert_eq!(responses.message().await?.unwrap().ttl, TTL);
    }
    Ok(())
}

/// The peer URLs have a name. The fault lasts as long as its result, or until the name is published.
fn assert_renewed_during<T>(fault: impl Fn(&DnsServer) -> T) {
    let dns = DnsServer::start();
    let host = dns.publish_host("peer");
    let mut cluster = stopped(vec![dns.wrap(&server_under_test()); 2], &["--unsafe-no-fsync"]);
    for position in 0..2 {
        let member = cluster.member(position);
        let flag = format!("--initial-advertise-peer-urls={}", member.peer_url());
        member.options.arguments.push(flag.replace("127.0.0.1", &host));
        member.address.initial_cluster = member.address.initial_cluster.replace("127.0.0.1", &host);
    }
    cluster.start().unwrap();
    e2e::runtime().block_on(async {
        let follower = 1 - wait_for_leader(&cluster).await;
        let mut api = Api::connect(&cluster.endpoints()[follower], None).await;
        for id in 1..=LEASES {
            api.lease.lease_grant(LeaseGrantRequest { id, ttl: TTL }).await.unwrap();
        }
        // On a busy machine, another request's timeout can close the only connection.
        until_async("all leases are renewed", async || {
            dns.publish_host("peer");
            renew(&mut api, 1).await?;
            let _fault = fault(&dns);
            renew(&mut api, LEASES).await
        })
        .await;
    });
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn name_server_is_silent() {
    assert_renewed_during(|dns| Firewall::dropping(dns, "udp dport 53"));
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn name_does_not_exist() {
    assert_renewed_during(DnsServer::clear);
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn new_connections_are_blocked() {
    assert_renewed_during(|dns| Firewall::dropping(dns, "tcp flags == syn"));
}
