//! `etcdctl` and both proxies reach a member whose name is slow to resolve, or has a dead address.

use super::{Firewall, Site};

fn assert_all_reach_the_member(site: &Site) {
    let [secure, plain] = site.urls();
    let _proxies = [
        site.proxy("grpc-proxy", 3001, &format!("--endpoints={secure} --cacert=ca.crt")),
        site.proxy("gateway", 3002, &format!("--endpoints={secure}")),
    ];
    // The gateway resolves the name for each connection, while its client waits for the handshake.
    let through_gateway = "https://127.0.0.1:3002 --dial-timeout=20s";
    let failures: Vec<_> = std::thread::scope(|scope| {
        let reads = [&secure, &plain, "http://127.0.0.1:3001", through_gateway]
            .map(|target| scope.spawn(move || site.read(target, "")));
        reads.into_iter().filter_map(|read| read.join().unwrap().err()).collect()
    });
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn first_name_server_is_down() {
    let site = Site::start();
    let _silent = site.dns.add_silent_primary();
    assert_all_reach_the_member(&site);
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn ipv6_address_drops_packets() {
    let site = Site::start();
    let _firewall = Firewall::dropping(&site.dns, "meta nfproto ipv6");
    assert_all_reach_the_member(&site);
}
