//! DNS SRV discovery for members, `etcdctl` and the gRPC proxy.

use std::path::Path;
use std::process::Command;

use e2e::dns_server::{DOMAIN, DnsServer, Foreign};
use e2e::server_under_test;
use harness::pki::{Ca, Issued, Profile};
use harness::{Cluster, Finished, Folder, Port, reference};

use super::{assert_refused, form_three, listen_with_tls, members, service, wait_for_log};

fn etcdctl(dns: &DnsServer, program: &Path, arguments: &str) -> Finished {
    let mut command = Command::new(dns.wrap(program));
    command.arg(format!("--discovery-srv={DOMAIN}")).args(arguments.split(' '));
    harness::finish(command)
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn three_members_form_a_cluster_with_go_and_etcdctl_finds_it() {
    let dns = DnsServer::start();
    let mut programs = vec![dns.wrap(&server_under_test()); 4];
    programs[1] = dns.wrap(&reference().unwrap().program("etcd"));
    let flags = [format!("--discovery-srv={DOMAIN}"), "--discovery-srv-name=blue".to_owned()];
    let mut cluster = members(programs, &flags);
    for member in &cluster.members()[..3] {
        dns.publish("etcd-server-blue", member.name(), member.address.peer.port());
        dns.publish("etcd-client-blue", member.name(), member.address.client.port());
    }
    form_three(&mut cluster);

    assert_refused(cluster.member(3), &[], "cannot find local etcd member \"m4\" in SRV records");
    let missing =
        "error setting up initial cluster: error querying DNS SRV records for _etcd-server";
    assert_refused(cluster.member(3), &["--discovery-srv-name=red"], missing);

    // A member with a WAL needs no records.
    cluster.member(0).kill().unwrap();
    cluster.member(0).options.arguments.push("--discovery-srv-name=red".to_owned());
    cluster.member(0).start().unwrap();

    for folder in [harness::oxetcd().unwrap(), reference().unwrap().folder] {
        let program = folder.join("etcdctl");
        let found = etcdctl(&dns, &program, "--discovery-srv-name=blue get formed");
        assert_eq!(found.out(), "formed\nyes\n", "{}", found.err());
        let missing = etcdctl(&dns, &program, "get formed");
        let expected = "Error: dns lookup errors: lookup _etcd-client-ssl._tcp.cluster.test";
        assert!(missing.code == 1 && missing.err().starts_with(expected), "{}", missing.err());
    }
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn name_servers_are_queried_in_order_and_with_edns() {
    use Foreign::{Denies, Fails, Refers, Refuses, Silent, Stopped};
    let dns = DnsServer::start();
    let mut server = service(server_under_test(), &[]);
    server.start().unwrap();
    let port = server.member(0).address.client.port();
    dns.publish("etcd-client", "m1", port);
    // More than 512 bytes.
    for number in 0..10 {
        dns.publish("etcd-client-many", &format!("{}{number}", "m".repeat(50)), port);
    }

    let program = harness::oxetcd().unwrap().join("etcdctl");
    let timeouts = "--dial-timeout=20s --command-timeout=20s";
    let mut wrong = Vec::new();
    let mut check = |case: String, config: &str, flags: &str, is_expected: bool| {
        dns.configure(config);
        let run = etcdctl(&dns, &program, &format!("{flags}{timeouts} get key"));
        if (run.code == 0) != is_expected {
            wrong.push(format!("{case}: {}", run.err()));
        }
    };

    for (number, kind) in [Denies, Refuses, Fails, Refers, Silent, Stopped].into_iter().enumerate()
    {
        let address = format!("127.0.1.{}", number + 1);
        dns.start_foreign(&address, kind);
        let (own, foreign) = ("nameserver 127.0.0.1\n", format!("nameserver {address}\n"));
        // Waiting for a stopped server would outlast the command's deadline.
        let timeout = if matches!(kind, Silent) { 1 } else { 300 };
        let options = format!("options timeout:{timeout}\n");

        check(format!("second {kind:?}"), &format!("{own}{foreign}{options}"), "", true);
        let is_found = !matches!(kind, Denies);
        check(format!("first {kind:?}"), &format!("{foreign}{own}{options}"), "", is_found);
    }
    let own = "nameserver 127.0.0.1\n";
    check("ten records".to_owned(), own, "--discovery-srv-name=many ", true);
    check("no server is listed".to_owned(), "", "", true);
    let search = format!("{own}search other test\noptions ndots:5\n");
    check("search domain".to_owned(), &search, "--discovery-srv=cluster ", true);
    check("ndots".to_owned(), &search, "", true);

    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn grpc_proxy_finds_its_members() {
    let dns = DnsServer::start();
    let program = dns.wrap(&server_under_test());
    let mut server = service(server_under_test(), &[]);
    server.start().unwrap();
    dns.publish("etcd-client-blue", "m1", server.member(0).address.client.port());

    let mut proxy = service(program.clone(), &[]);
    let (address, etcd) = (proxy.member(0).endpoint(), program.display());
    let flags = format!(
        "grpc-proxy start --listen-addr={address} --advertise-client-url={address} --endpoints= \
         --discovery-srv={DOMAIN} --insecure-discovery"
    );
    let mut command = Command::new(&program);
    command.args(flags.split(' '));
    let missing = harness::finish(command);
    assert!(missing.code == 1 && missing.err().contains("dns lookup errors"), "{}", missing.err());

    // The harness takes the proxy for a member. It is ready once `/health` has read from a member.
    let script = format!("#!/bin/sh\nexec '{etcd}' {flags} --discovery-srv-name=blue\n");
    proxy.member(0).options.program = e2e::script(&proxy.folder().join("proxy"), &script);
    proxy.start().unwrap();
}

/// Three members with `-ssl` records and the certificate `issued`. `ca` is a system root to them.
fn tls_members(dns: &DnsServer, name: &str, ca: &Ca, issued: &Issued) -> Cluster {
    let flags = [
        format!("--discovery-srv={DOMAIN}"),
        format!("--discovery-srv-name={name}"),
        format!("--peer-cert-file={}", issued.cert_file.display()),
        format!("--peer-key-file={}", issued.key_file.display()),
    ];
    let mut cluster = members(vec![dns.wrap(&server_under_test()); 3], &flags);
    for position in 0..3 {
        let member = cluster.member(position);
        let peer = member.address.peer;
        dns.publish(&format!("etcd-server-ssl-{name}"), member.name(), peer.port());
        for flag in ["listen-peer-urls", "initial-advertise-peer-urls"] {
            member.options.arguments.push(format!("--{flag}=https://{peer}"));
        }
        let roots = ("SSL_CERT_FILE".to_owned(), ca.cert_file.display().to_string());
        member.options.variables.push(roots);
    }
    cluster
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn peers_of_ssl_records_need_the_domain_in_their_certificates_or_a_ca() {
    let (dns, folder) = (DnsServer::start(), Folder::new("srv").unwrap());
    let ca = Ca::new(folder.path(), "ca").unwrap();
    let for_domain = ca.issue("domain", &Profile::new("peer").hosts(&[DOMAIN])).unwrap();
    form_three(&mut tls_members(&dns, "domain", &ca, &for_domain));

    let for_hosts = Profile::new("peer").hosts(&["*.cluster.test", "127.0.0.1"]);
    let for_hosts = ca.issue("hosts", &for_hosts).unwrap();
    let mut cluster = tls_members(&dns, "hosts", &ca, &for_hosts);
    (0..3).for_each(|position| cluster.member(position).spawn().unwrap());
    wait_for_log(cluster.member(0), "certificate is valid for *.cluster.test, not cluster.test");

    let mut cluster = tls_members(&dns, "ca", &ca, &for_hosts);
    for position in 0..3 {
        let flag = format!("--peer-trusted-ca-file={}", ca.cert_file.display());
        cluster.member(position).options.arguments.push(flag);
    }
    form_three(&mut cluster);
}

#[test]
#[ignore = "needs root, for network and mount namespaces"]
fn secure_discovery_makes_etcdctl_skip_plain_records_and_check_the_domain() {
    let (dns, program) = (DnsServer::start(), harness::oxetcd().unwrap().join("etcdctl"));
    for (name, host) in [("domain", DOMAIN), ("host", "m1.cluster.test")] {
        let (mut server, port) = (service(server_under_test(), &[]), Port::take().unwrap());
        let ca = Ca::new(server.folder(), "ca").unwrap();
        let issued = ca.issue(name, &Profile::new(name).hosts(&[host])).unwrap();
        listen_with_tls(server.member(0), &port.url().replace("http", "https"), &issued);
        server.start().unwrap();
        dns.publish(&format!("etcd-client-ssl-{name}"), "m1", port.number());
        let put = |flags: &str| {
            let ca = ca.cert_file.display();
            etcdctl(
                &dns,
                &program,
                &format!("--discovery-srv-name={name} --cacert={ca} {flags} put a b"),
            )
        };
        if host != DOMAIN {
            // A dial timeout of zero is disabled, so it leaves time for the lookup and handshake.
            assert_eq!(put("--insecure-discovery --dial-timeout=0s").out(), "OK\n");
        }
        dns.publish(&format!("etcd-client-{name}"), "m1", server.member(0).address.client.port());
        let secure = put("--insecure-discovery=false");
        let stderr = secure.err();
        assert!(
            stderr.starts_with("ignoring discovered insecure endpoint \"http://m1."),
            "{stderr}"
        );
        assert_eq!(secure.out() == "OK\n", host == DOMAIN, "{stderr}");
        assert_eq!(stderr.contains("not cluster.test"), host != DOMAIN, "{stderr}");
    }
}
