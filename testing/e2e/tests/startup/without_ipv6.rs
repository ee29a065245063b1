//! A member on a host without IPv6, which `without_ipv6.c` imitates.

use e2e::{Member, preload_library, server_under_test};
use harness::{Namespaces, http_get};

#[test]
#[ignore = "needs root and a C compiler"]
fn ipv6_wildcard_listens_on_ipv4() {
    let network = Namespaces::new(0).unwrap();
    network.enter().unwrap();
    let flags = ["--listen-metrics-urls=http://[::]:2381"];
    let mut member = Member::new("without-ipv6", server_under_test(), &flags);
    let library = member.folder().join("without_ipv6.so");
    member.options.variables.push(preload_library(include_str!("without_ipv6.c"), &library));
    member.start();
    assert!(http_get(2381, "/metrics").unwrap().body.contains("etcd_server_has_leader"));
}
