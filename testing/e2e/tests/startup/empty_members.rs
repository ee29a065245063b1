//! A member without data waits for its peers, and serves no empty store in place of its cluster's.

use std::io::Read as _;
use std::net::TcpListener;
use std::os::unix::net::UnixDatagram;
use std::process::Command;

use e2e::server_under_test;
use harness::pki::{Ca, Profile};
use harness::poll::{self, DEADLINE};
use harness::{Cluster, ClusterOptions, LogLine, Member, Network, http_get};

fn three_members() -> Cluster {
    let programs = vec![server_under_test(); 3];
    Cluster::new(&ClusterOptions { programs, arguments: Vec::new(), network: Network::Loopback })
        .unwrap()
}

/// Waits for a log line with this message, whose `field` contains `text`.
fn logged(member: &Member, message: &str, field: &str, text: &str) -> LogLine {
    let has_text = |line: &LogLine| line.fields[field].as_str().is_some_and(|it| it.contains(text));
    let is_wanted = |line: &LogLine| line.message.contains(message) && has_text(line);
    poll::until(text, || member.log().into_iter().find(is_wanted))
}

fn has_wal(member: &Member) -> bool {
    member.options.data_dir.join("member/wal").exists()
}

/// Gives the member a service manager, and returns its socket.
fn manage(member: &mut Member) -> UnixDatagram {
    let path = member.options.data_dir.with_extension("notify");
    let manager = UnixDatagram::bind(&path).unwrap();
    manager.set_nonblocking(true).unwrap();
    member.options.variables.push(("NOTIFY_SOCKET".to_owned(), path.display().to_string()));
    manager
}

fn has_reported_ready(manager: &UnixDatagram) -> bool {
    let mut buffer = [0; 256];
    std::iter::from_fn(|| manager.recv(&mut buffer).ok().map(|size| buffer[..size].to_vec()))
        .any(|message| message == b"READY=1")
}

#[test]
fn first_bootstrap_waits_for_all_three_but_lets_a_script_start_the_third() {
    let mut cluster = three_members();
    let manager = manage(cluster.member(0));
    let urls = Vec::from_iter(cluster.members().iter().map(Member::peer_url));

    cluster.member(0).spawn().unwrap();
    let line = logged(cluster.member(0), "waiting to join", "reason", &urls[1]);
    assert!(line.fields["hint"].as_str().unwrap().contains("--allow-empty-start"));
    assert!(!has_reported_ready(&manager));

    cluster.member(1).spawn().unwrap();
    poll::until("READY=1", || has_reported_ready(&manager));
    let line = logged(cluster.member(1), "waiting to join", "reason", &urls[2]);
    assert!(!line.fields["reason"].as_str().unwrap().contains(&urls[0]), "{line:?}");
    for member in &cluster.members()[..2] {
        let port = member.address.client.port();
        assert_eq!(poll::until("a probe", || http_get(port, "/livez")).status, 200);
        assert!(!has_wal(member));
    }

    cluster.start().unwrap();
}

#[test]
fn waiting_member_stops_on_a_signal() {
    let mut cluster = three_members();
    // A unit from Go etcd may have this flag, which is about membership changes.
    cluster.member(0).options.arguments.push("--strict-reconfig-check=false".to_owned());
    cluster.member(0).spawn().unwrap();
    logged(cluster.member(0), "waiting to join", "reason", "too few peers");
    assert_eq!(cluster.member(0).terminate().unwrap().code, 143);
}

#[test]
fn wiped_member_exits_when_the_one_peer_that_knows_it_returns() {
    for state in ["new", "existing"] {
        let mut cluster = three_members();
        cluster.start().unwrap();
        for number in 0..3 {
            cluster.member(number).terminate().unwrap();
        }

        // The other wiped member responds, but has forgotten this one.
        (0..2).for_each(|number| cluster.member(number).wipe().unwrap());
        cluster.member(1).spawn().unwrap();
        logged(cluster.member(1), "waiting to join", "reason", "too few peers");
        cluster.member(0).options.arguments.push(format!("--initial-cluster-state={state}"));
        cluster.member(0).spawn().unwrap();
        logged(cluster.member(0), "waiting to join", "reason", "too few peers");

        let listed = http_get(cluster.member(0).address.peer.port(), "/members").unwrap();
        assert_eq!(listed.status, if state == "new" { 200 } else { 503 });

        cluster.member(2).spawn().unwrap();
        for number in 0..2 {
            assert_eq!(cluster.member(number).wait_exit(DEADLINE).unwrap().code, 1);
            logged(cluster.member(number), "", "error", "its data is not here");
        }
    }
}

#[test]
fn wiped_member_that_lists_only_itself_is_out_of_service_until_the_operator_consents() {
    let mut cluster = three_members();
    cluster.start().unwrap();
    let peer = cluster.members()[1].peer_url();

    let member = cluster.member(0);
    member.terminate().unwrap();
    member.wipe().unwrap();
    member.address.initial_cluster = format!("{}={}", member.name(), member.peer_url());
    member.spawn().unwrap();
    let line = logged(member, "request raft streams", "addresses", &peer);
    let hint = line.fields["hint"].as_str().unwrap();
    assert!(hint.contains("lost its data") && hint.contains("remove it from the old"), "{hint}");
    let port = member.address.client.port();
    let health = poll::until("a probe", || http_get(port, "/health"));
    assert!(health.status == 503 && health.body.contains("another cluster"), "{}", health.body);

    // The claim needs no further request.
    let marker = member.options.data_dir.join("member/claimed");
    poll::until("the claim is stored", || marker.exists());
    (0..3).for_each(|number| cluster.member(number).kill().unwrap());
    let member = cluster.member(0);
    member.spawn().unwrap();
    logged(member, "has claimed this member", "hint", "--allow-empty-start");
    assert_eq!(poll::until("a probe", || http_get(port, "/health")).status, 503);

    member.kill().unwrap();
    member.options.arguments.push("--allow-empty-start".to_owned());
    member.start().unwrap();
    poll::until("the claim is removed", || !marker.exists());

    let mut check = Command::new(server_under_test());
    check.arg(format!("--data-dir={}", member.options.data_dir.display()));
    let output = check.args(["--check-config", "--allow-empty-start"]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && text.contains("allow-empty-start is set"), "{text}");
}

#[test]
fn neither_a_closed_connection_nor_a_refused_certificate_is_a_response() {
    let mut cluster = three_members();
    let authorities = ["ca", "other"].map(|name| Ca::new(cluster.folder(), name).unwrap());
    let initial_cluster = cluster.initial_cluster().replace("http:", "https:");
    for (number, authority) in [0, 0, 1].into_iter().enumerate() {
        let member = cluster.member(number);
        let authority = &authorities[authority];
        let issued = authority.issue(member.name(), &Profile::loopback("peer")).unwrap();
        let url = member.peer_url().replace("http:", "https:");
        member.address.initial_cluster.clone_from(&initial_cluster);
        member.options.arguments = vec![
            format!("--listen-peer-urls={url}"),
            format!("--initial-advertise-peer-urls={url}"),
            format!("--peer-cert-file={}", issued.cert_file.display()),
            format!("--peer-key-file={}", issued.key_file.display()),
            format!("--peer-trusted-ca-file={}", authority.cert_file.display()),
        ];
    }

    // Like a proxy that has no server behind it.
    let proxy = TcpListener::bind(cluster.members()[2].address.peer).unwrap();
    proxy.set_nonblocking(true).unwrap();
    (0..2).for_each(|number| cluster.member(number).spawn().unwrap());
    poll::until("both wait after a closed connection", || {
        while let Ok((mut stream, _)) = proxy.accept() {
            // Unread data would turn the close into a reset.
            let _ = stream.read(&mut [0; 4096]);
        }
        let waits = |member: &Member| {
            let reason = |line: &LogLine| line.fields["reason"].to_string();
            member.log().iter().any(|line| reason(line).contains("EOF"))
        };
        cluster.members()[..2].iter().all(waits)
    });
    drop(proxy);

    cluster.member(2).spawn().unwrap();
    for member in cluster.members() {
        logged(member, "waiting to join", "reason", "certificate");
        assert!(!has_wal(member));
    }

    for number in 0..2 {
        cluster.member(number).kill().unwrap();
        cluster.member(number).options.arguments.push("--allow-empty-start".to_owned());
        cluster.member(number).spawn().unwrap();
    }
    (0..2).for_each(|number| cluster.member(number).wait_ready().unwrap());
}

#[test]
fn initial_members_wait_until_the_later_members_in_join_respond() {
    let programs = vec![server_under_test(); 5];
    let options = ClusterOptions { programs, arguments: Vec::new(), network: Network::Loopback };
    let mut cluster = Cluster::new(&options).unwrap();
    let pair = |member: &Member| format!("{}={}", member.name(), member.peer_url());
    let initial = Vec::from_iter(cluster.members()[..3].iter().map(pair)).join(",");
    let urls =
        Vec::from_iter(cluster.members().iter().map(|it| format!("http://{}", it.endpoint())));
    for number in 0..5 {
        let member = cluster.member(number);
        member.address.initial_cluster.clone_from(&initial);
        member.options.arguments.push(format!("--join={}", urls.join(",")));
    }

    (0..3).for_each(|number| cluster.member(number).spawn().unwrap());
    for member in &cluster.members()[..3] {
        let line = logged(member, "waiting to join", "reason", "--allow-empty-start");
        let reason = line.fields["reason"].as_str().unwrap();
        assert!(urls[3..].iter().all(|url| reason.contains(url)), "{reason}");
        assert!(!reason.contains(&urls[0]) && !has_wal(member), "{reason}");
    }

    // It is empty too, which leaves one silent URL.
    cluster.member(3).spawn().unwrap();
    (0..3).for_each(|number| cluster.member(number).wait_ready().unwrap());
}

#[test]
fn restored_sole_member_serves_although_its_former_peers_dial_it() {
    let mut cluster = three_members();
    cluster.start().unwrap();
    let snapshot = cluster.folder().join("snapshot.db");
    let member = cluster.member(0);
    let mut save = harness::go_etcdctl_at(&member.endpoint());
    harness::succeed(save.args(["snapshot", "save"]).arg(&snapshot));

    // Without a bump the store is at revision 1, like that of a wiped member.
    member.terminate().unwrap();
    member.wipe().unwrap();
    let mut restore = Command::new(harness::oxetcd().unwrap().join("etcdutl"));
    restore.args(["snapshot", "restore", "--bump-revision=0"]).arg(&snapshot);
    restore.arg(format!("--name={}", member.name()));
    restore.arg(format!("--data-dir={}", member.options.data_dir.display()));
    restore.arg(format!("--initial-cluster={}={}", member.name(), member.peer_url()));
    harness::succeed(restore.arg(format!("--initial-advertise-peer-urls={}", member.peer_url())));

    for _ in 0..2 {
        let mismatches = |member: &Member| {
            member.log().iter().filter(|line| line.message.contains("cluster ID mismatch")).count()
        };
        let before = mismatches(member);
        member.spawn().unwrap();
        poll::until("a former peer dials", || mismatches(member) > before);
        member.wait_ready().unwrap();
        member.terminate().unwrap();
    }
}
