//! v2 discovery, with the reference's v2 API as the service.

use std::io::{BufRead, BufReader, Write};
use std::net::{Shutdown, TcpListener, TcpStream};

use e2e::server_under_test;
use harness::pki::{Ca, Profile};
use harness::{Cluster, Member, Port, reference};

use super::{assert_refused, form_three, listen_with_tls, members, service, wait_for_log};

fn v2_service() -> Cluster {
    service(reference().unwrap().program("etcd"), &["--enable-v2"])
}

fn set(service: &Cluster, key: &str, value: &str) {
    let mut command = harness::go_etcdctl();
    command.env("ETCDCTL_API", "2").arg(format!("--endpoints=http://{}", service.endpoints()[0]));
    command.args(["--timeout=30s", "--total-timeout=30s", "set", key, value]);
    harness::succeed(command);
}

fn flag(service: &Cluster, token: &str) -> String {
    format!("--discovery=http://{}/v2/keys/{token}", service.endpoints()[0])
}

#[test]
fn three_members_form_a_cluster_with_go_and_a_fourth_finds_it_full() {
    let mut service = v2_service();
    service.start().unwrap();
    set(&service, "t/_config/size", "3");
    let mut programs = vec![server_under_test(); 4];
    programs[1] = reference().unwrap().program("etcd");
    let mut cluster = members(programs, &[flag(&service, "t")]);
    cluster.member(0).spawn().unwrap();
    wait_for_log(cluster.member(0), "from discovery server");
    form_three(&mut cluster);

    let full = "failed to join discovery cluster (discovery: cluster is full)";
    assert_refused(cluster.member(3), &["--discovery-fallback=exit"], full);

    // A member that has lost its data cannot use the token again.
    cluster.member(2).kill().unwrap();
    cluster.member(2).wipe().unwrap();
    assert_refused(cluster.member(2), &[], "member has been registered with discovery service");

    // A member with a WAL needs no service.
    drop(service);
    cluster.member(0).kill().unwrap();
    cluster.member(0).start().unwrap();
}

#[test]
fn bad_tokens_and_services_are_refused_in_the_words_of_go() {
    let mut service = v2_service();
    service.start().unwrap();
    set(&service, "junk/_config/size", "three");
    let other = Port::take().unwrap();
    let wrong = format!("--discovery=http://{}/nothing", service.endpoints()[0]);
    let programs = vec![server_under_test(), reference().unwrap().program("etcd")];
    let mut cluster = members(programs, &["--name=m".to_owned()]);
    for position in 0..2 {
        let (twice, invalid) = (format!("twice{position}"), format!("invalid{position}"));
        for (token, entry) in [(&twice, format!("m={}", other.url())), (&invalid, "x=y".to_owned())]
        {
            set(&service, &format!("{token}/_config/size"), "2");
            set(&service, &format!("{token}/1"), &entry);
        }
        let cases = [
            (flag(&service, "missing"), "failed to join discovery cluster (100: Key not found"),
            (flag(&service, "junk"), "discovery: size key is bad"),
            (flag(&service, &twice), "member with duplicated name has already been registered"),
            (flag(&service, &invalid), "discovery: invalid URL"),
            (wrong.clone(), "discovery: bad discovery endpoint"),
        ];
        let member = cluster.member(position);
        for (flag, text) in cases {
            assert_refused(member, &[&flag], text);
        }
    }
}

#[test]
fn an_unreachable_service_is_retried_until_a_signal() {
    let closed = Port::take().unwrap();
    let mut cluster =
        members(vec![server_under_test()], &[format!("--discovery={}/t", closed.url())]);
    let member = cluster.member(0);
    member.spawn().unwrap();
    wait_for_log(member, "retry connecting to discovery service");
    assert_eq!(member.terminate().unwrap().code, 128 + 15);
}

/// Leaves what a crash right after the creation of the WAL leaves: its three header records.
fn keep_only_wal_header(member: &Member) {
    let dir = member.options.data_dir.join("member");
    let segment = dir.join("wal/0000000000000000-0000000000000000.wal");
    let bytes = std::fs::read(&segment).unwrap();
    let mut end = 0;
    for _ in 0..3 {
        let length = u32::from_le_bytes(bytes[end..end + 4].try_into().unwrap()) as usize;
        end += 8 + length.next_multiple_of(8);
    }
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::create_dir_all(dir.join("wal")).unwrap();
    std::fs::write(segment, &bytes[..end]).unwrap();
}

#[test]
fn an_interrupted_first_start_reads_the_token_again() {
    let mut service = v2_service();
    service.start().unwrap();
    let absent = Port::take().unwrap();
    set(&service, "t/_config/size", "2");
    set(&service, "t/1", &format!("absent={}", absent.url()));
    let mut cluster = members(vec![server_under_test()], &[flag(&service, "t")]);
    cluster.skip_wait_for_peers();
    let member = cluster.member(0);
    member.spawn().unwrap();
    wait_for_log(member, "is starting a new election");
    member.kill().unwrap();
    keep_only_wal_header(member);
    member.spawn().unwrap();
    wait_for_log(member, "the WAL is empty; repeating the first start");
}

/// Serves one CONNECT request, which must be for `port`.
fn tunnel(mut client: TcpStream, port: u16) {
    let lines = BufReader::new(&client).lines().map(Result::unwrap);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    assert_eq!(head[0], format!("CONNECT 127.0.0.1:{port} HTTP/1.1"));
    let mut server = TcpStream::connect(("127.0.0.1", port)).unwrap();
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").unwrap();
    let (mut from, mut to) = (server.try_clone().unwrap(), client.try_clone().unwrap());
    std::thread::spawn(move || std::io::copy(&mut from, &mut to));
    let _ = std::io::copy(&mut client, &mut server);
    let _ = server.shutdown(Shutdown::Both);
}

#[test]
fn an_https_service_is_reached_through_the_discovery_proxy() {
    let (mut service, port) = (v2_service(), Port::take().unwrap());
    let ca = Ca::new(service.folder(), "ca").unwrap();
    let issued = ca.issue("service", &Profile::loopback("service")).unwrap();
    listen_with_tls(service.member(0), &port.url().replace("http", "https"), &issued);
    service.start().unwrap();
    set(&service, "t/_config/size", "1");

    let (proxy, number) = (TcpListener::bind("127.0.0.1:0").unwrap(), port.number());
    let flags = [
        format!("--discovery=https://127.0.0.1:{number}/v2/keys/t"),
        format!("--discovery-proxy={}", proxy.local_addr().unwrap()),
    ];
    let (sender, tunnels) = std::sync::mpsc::sync_channel(100);
    std::thread::spawn(move || {
        for client in proxy.incoming() {
            sender.send(()).unwrap();
            std::thread::spawn(move || tunnel(client.unwrap(), number));
        }
    });
    let mut cluster = members(vec![server_under_test()], &flags);
    let roots = ("SSL_CERT_FILE".to_owned(), ca.cert_file.display().to_string());
    // On a busy machine, parsing the system's roots can take the 5 s after which discovery fails.
    let no_others = ("SSL_CERT_DIR".to_owned(), "/dev/null".to_owned());
    cluster.member(0).options.variables.extend([roots, no_others]);
    cluster.start().unwrap();
    assert!(tunnels.try_recv().is_ok());
}
