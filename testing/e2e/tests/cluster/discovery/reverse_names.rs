//! A peer's address with several reverse names, as a pod has one for each of its services.

use std::net::Ipv4Addr;

use e2e::dns_server::{DnsServer, Foreign};
use e2e::http_client::{HttpClient, connector};
use e2e::{runtime, server_under_test};
use harness::Tool;
use harness::pki::{Ca, Profile};

use super::service;

const POD: Ipv4Addr = Ipv4Addr::new(10, 244, 0, 7);

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn peer_certificate_may_match_any_reverse_name() {
    let dns = DnsServer::start();
    dns.start_foreign("127.0.0.2", Foreign::Refuses);
    dns.start_foreign("127.0.0.3", Foreign::Refuses);
    dns.configure("nameserver 127.0.0.2\nnameserver 127.0.0.3\nnameserver 127.0.0.1\n");
    let mut ip = Tool::ip().unwrap().command(None);
    assert!(ip.args(["address", "add", &POD.to_string(), "dev", "lo"]).status().unwrap().success());
    let mut cluster = service(dns.wrap(&server_under_test()), &[]);
    let ca = Ca::new(cluster.folder(), "ca").unwrap();
    let own = ca.issue("own", &Profile::loopback("own")).unwrap();
    let pod = ca.issue("pod", &Profile::new("pod").hosts(&["*.headless.cluster.test"])).unwrap();
    let member = cluster.member(0);
    member.options.arguments.extend([
        format!("--listen-peer-urls=https://{}", member.address.peer),
        format!("--peer-cert-file={}", own.cert_file.display()),
        format!("--peer-key-file={}", own.key_file.display()),
        format!("--peer-trusted-ca-file={}", ca.cert_file.display()),
    ]);
    member.start().unwrap();
    let tls = connector(&ca.cert_file, Some(&pod));
    let client = HttpClient { source: POD, ..HttpClient::new(member.address.peer, Some(tls)) };
    let call = || runtime().block_on(client.send(http::Method::GET, "/version", ""));

    dns.publish_reverse(POD, "10-244-0-7.clients.cluster.test");
    assert!(call().is_err());
    dns.publish_reverse(POD, "etcd-1.headless.cluster.test");
    dns.publish_reverse(POD, "10-244-0-7.metrics.cluster.test");
    assert_eq!(call().unwrap().status(), 200);

    // The handshake has time to wait for a silent server once, but not twice.
    dns.start_foreign("127.0.0.4", Foreign::Silent);
    dns.configure("nameserver 127.0.0.4\nnameserver 127.0.0.1\n");
    harness::poll::until("the peer is accepted", || call().is_ok());
}
