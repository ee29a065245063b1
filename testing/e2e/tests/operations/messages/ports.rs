//! Requests at the wrong port, and URLs that no listener serves.

use e2e::operator::Shell;
use harness::{Background, LogLine, Port};

use super::{assert_has, log, start};

/// Starts a member without TLS that listens for clients at `client`.
fn start_plain(shell: &Shell, client: &Port, peer: &Port, flags: &str) -> Background {
    let urls = format!("--listen-client-urls={} --listen-peer-urls={}", client.url(), peer.url());
    start(shell, &format!("etcd --data-dir=data {urls} {flags}"))
}

/// Waits for the warning that has `message`, and returns its fields.
fn warning(shell: &Shell, message: &str) -> String {
    shell.wait_for("cat background.log", |log| log.contains(message));
    let line = LogLine::parse(log(shell).lines().find(|line| line.contains(message)).unwrap());
    assert_eq!(line.level, "warn");
    line.fields.to_string()
}

#[test]
fn request_at_the_port_of_the_other_protocol_names_the_setting() {
    let shell = Shell::default();
    let [grpc, http, peer] = [(); 3].map(|()| Port::take().unwrap());
    let flags =
        format!("--advertise-client-urls={} --listen-client-http-urls={}", grpc.url(), http.url());
    let _member = start_plain(&shell, &grpc, &peer, &flags);

    let curl = format!("curl -si --noproxy '*' {}/v3/kv/range -d '{{}}'", grpc.url());
    assert_has(&shell.run(&curl).out(), &["HTTP/1.1 415", "--listen-client-http-urls"]);
    assert_has(&warning(&shell, "serves only gRPC"), &["127.0.0.1:", "--listen-client-http-urls"]);

    assert_ne!(shell.run(&format!("etcdctl --endpoints={} put k v", http.url())).code, 0);
    assert_has(&warning(&shell, "serves only HTTP"), &["127.0.0.1:", "--listen-client-urls"]);
}

#[test]
fn url_for_other_hosts_needs_a_listener_unless_it_responds() {
    let shell = Shell::default();
    let [client, peer, closed] = [(); 3].map(|()| Port::take().unwrap());
    let doctor = format!("etcdctl --endpoints={} doctor", client.url());
    // This address is not a loopback address, but leads to this host.
    let advertise =
        |port: &Port| format!("--advertise-client-urls=http://0.0.0.0:{}", port.number());

    let member = start_plain(&shell, &client, &peer, &advertise(&closed));
    let report = shell.run(&doctor).out();
    assert_has(&report, &["WARNING client-url-wrong", "has only local addresses"]);
    assert_has(&warning(&shell, "listens only on this host"), &["--listen-client-urls"]);
    drop(member);

    let flag = format!("--advertise-client-urls={}", closed.url());
    let member = start_plain(&shell, &client, &peer, &flag);
    assert_has(&shell.run(&doctor).out(), &["does not respond here at"]);
    drop(member);

    let _member = start_plain(&shell, &client, &peer, &advertise(&client));
    shell.wait_for_green(&doctor);
}
