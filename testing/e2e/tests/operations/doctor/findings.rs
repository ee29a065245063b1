//! Each finding of `doctor`, provoked on real servers.

use e2e::clusters::{started, stopped, wait_for_leader};
use e2e::{Api, Member, runtime};
use harness::pki::{self, Ca, Profile};
use harness::{Cluster, ClusterOptions, LinkDelay, Namespaces, Network, Port, Proxy, Route, poll};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use super::{
    connect, diagnose, diagnose_texts, etcdctl, etcdctl_may_time_out, finding, go, oxetcd, succeed,
    tool,
};

/// For clusters that must have no finding: `slow-fsync` would report a busy disk for five minutes.
const NO_FSYNC: &str = "--unsafe-no-fsync";

#[test]
fn the_first_report_after_a_healthy_restart_has_no_false_alarm() {
    let mut cluster = started(vec![oxetcd(); 3], &[NO_FSYNC]);
    let endpoints = cluster.endpoints().join(",");
    diagnose(&endpoints, "", &[]);
    let follower = (runtime().block_on(wait_for_leader(&cluster)) + 1) % 3;
    cluster.member(follower).terminate().unwrap();
    cluster.member(follower).start().unwrap();

    let finished = etcdctl(&endpoints, "doctor -w json");
    let report: serde_json::Value = serde_json::from_slice(&finished.stdout).unwrap();
    for finding in report["findings"].as_array().unwrap() {
        // These findings can be true on a busy machine.
        let name = finding["name"].as_str().unwrap();
        assert!(["slow-peer", "frequent-elections"].contains(&name), "{report}");
    }
}

#[test]
fn healthy_cluster_then_elections_and_members_down() {
    let mut cluster = started(vec![oxetcd(); 3], &[NO_FSYNC]);
    let endpoints = cluster.endpoints();
    let (code, report) = poll::until("no check times out", || {
        let (code, report) = diagnose(&endpoints[0], "", &[]);
        if report["unchecked"] == serde_json::json!([]) { Ok((code, report)) } else { Err(report) }
    });
    assert_eq!((code, &report["status"]), (0, &"healthy".into()));

    runtime().block_on(async {
        for _ in 0..4 {
            let leader = wait_for_leader(&cluster).await;
            let client = connect(&endpoints[leader]).await;
            let next = client.status(&endpoints[(leader + 1) % 3]).await.unwrap();
            client.move_leader(client::MemberId(next.header.unwrap().member_id)).await.unwrap();
        }
    });
    assert_eq!(diagnose(&endpoints[0], "", &["frequent-elections"]).0, 10);

    cluster.member(2).kill().unwrap();
    let all = endpoints.join(",");
    diagnose_texts(&all, "", &[("member-down", "m3 (ID "), ("no-failure-tolerated", "")]);
    poll::until("the text names the member", || {
        let text = etcdctl_may_time_out(&all, "doctor").out();
        text.contains("WARNING member-down: A member is down.\n  - m3").then_some(()).ok_or(text)
    });

    cluster.member(1).kill().unwrap();
    assert_eq!(diagnose(&all, "", &["no-leader", "member-down"]).0, 11);
    cluster.member(0).kill().unwrap();
    assert_eq!(etcdctl_may_time_out(&all, "doctor --command-timeout=200ms").code, 2);
}

#[test]
fn hashes_are_compared_after_a_compaction_of_the_newest_revision_and_a_restart() {
    let mut cluster = started(vec![oxetcd(); 3], &[NO_FSYNC]);
    let endpoint = &cluster.endpoints()[0];
    for line in ["put k 1", "put k 2", "compaction --physical 3"] {
        succeed(endpoint, line);
    }
    cluster.member(0).terminate().unwrap();
    cluster.member(0).start().unwrap();
    poll::until("no check is missing", || {
        let (code, report) = diagnose(endpoint, "", &[]);
        (code == 0 && report["unchecked"] == serde_json::json!([])).then_some(()).ok_or(report)
    });
}

#[test]
fn member_reports_the_build_that_its_program_prints() {
    let output = std::process::Command::new(oxetcd()).arg("--version").output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    let build = text.lines().find_map(|line| line.strip_prefix("oxetcd Build: ")).unwrap();
    assert_eq!(build.split_once('+').unwrap().1.len(), 16, "{text}");
    let member = Member::started("build", oxetcd(), &[]);
    let endpoint = member.endpoint();
    let check = runtime().block_on(async { connect(&endpoint).await.self_check(&endpoint).await });
    assert_eq!(check.unwrap().trial.unwrap().build, build);
    assert!(member.server().log().contains(build));
}

#[test]
fn go_member_is_version_skew_and_its_gaps_are_listed() {
    let cluster = started(vec![go(), oxetcd(), oxetcd()], &[]);
    succeed(&cluster.endpoints()[0], "put a 1");
    let gaps = [
        "free disk space, flags and unadvertised listeners of m1",
        "next start, shared settings and new connections of m1",
    ];
    let gap = |what| serde_json::json!({ "reason": "Go etcd does not report this", "what": what });
    let gap = serde_json::Value::from_iter(gaps.map(gap));
    let report = poll::until("no other check is missing", || {
        let (_, report) = diagnose(&cluster.endpoints()[0], "", &["version-skew"]);
        if report["unchecked"] == gap { Ok(report) } else { Err(report) }
    });
    let release = concat!("m2: oxetcd ", env!("CARGO_PKG_VERSION"));
    for text in ["m1: Go etcd 3.5.", release, "Finish the migration"] {
        assert!(finding(&report, "version-skew").contains(text), "{report}");
    }

    assert!(!report.to_string().contains("hash-mismatch"), "{report}");
}

#[test]
fn members_restored_from_different_data_and_the_corrupt_alarm() {
    let mut cluster = stopped(vec![oxetcd(); 3], &["--enforce-agreement=false"]);
    let folder = cluster.folder().display().to_string();
    for value in ["a", "b"] {
        let source = Member::started("source", oxetcd(), &[]);
        succeed(&source.endpoint(), &format!("put k {value}"));
        succeed(&source.endpoint(), &format!("snapshot save {folder}/{value}"));
    }
    for (member, value) in cluster.members().iter().zip(["a", "a", "b"]) {
        let (name, data) = (member.name(), member.options.data_dir.display());
        let (initial, url) = (cluster.initial_cluster(), member.peer_url());
        let line = format!(
            "snapshot restore {folder}/{value} --name={name} --data-dir={data} \
             --initial-cluster={initial} --initial-advertise-peer-urls={url} --bump-revision=0"
        );
        assert_eq!(tool("etcdutl", &line).code, 0);
    }
    cluster.start().unwrap();
    let endpoint = &cluster.endpoints()[2];
    runtime().block_on(async {
        let id = connect(endpoint).await.status(endpoint).await.unwrap().header.unwrap().member_id;
        let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::Corrupt.into());
        let mut api = Api::connect(endpoint, None).await;
        api.maintenance.alarm(AlarmRequest { action, member_id: id, alarm }).await.unwrap();
    });
    let resync = "etcdctl member resync m3";
    let expected = [("data-mismatch", resync), ("hash-mismatch", ""), ("alarm-corrupt", "")];
    assert_eq!(diagnose_texts(endpoint, "", &expected).0, 11);
}

/// A learner, because the leader commits without it however slow the link between them is.
#[test]
fn delayed_link_makes_a_slow_peer_and_a_lagging_member() {
    let mut cluster = stopped(vec![oxetcd()], &[]);
    let (port, delay) = (Port::take().unwrap(), Arc::new(LinkDelay::new(1)));
    let address = &mut cluster.member(0).address;
    address.advertised_peer = SocketAddr::from((Ipv4Addr::LOCALHOST, port.number()));
    address.initial_cluster = format!("m1={}", port.url());
    let (forward, back) = (Arc::new(LinkDelay::new(1)), Arc::clone(&delay));
    let route = Route { target: address.peer, source: Ipv4Addr::LOCALHOST.into(), forward, back };
    let _proxy = Proxy::start(address.advertised_peer, move |_| Some(route.clone())).unwrap();
    cluster.start().unwrap();
    let endpoint = cluster.endpoints().remove(0);
    let learner = cluster.add(oxetcd()).unwrap();
    let url = cluster.member(learner).peer_url();
    succeed(&endpoint, &format!("member add m2 --learner --peer-urls={url}"));
    delay.set(Duration::from_millis(200), Duration::ZERO);
    cluster.member(learner).spawn().unwrap();
    poll::until("m2 has measured the delay", || {
        let text = finding(&diagnose(&endpoint, "", &["slow-peer"]).1, "slow-peer");
        text.contains("m2: a round trip to m1").then_some(()).ok_or(text)
    });

    delay.set(Duration::from_secs(600), Duration::ZERO);
    runtime().block_on(async {
        let client = connect(&endpoint).await;
        let puts = (0..1200).map(|_| client.put("k", "v").into_future());
        let puts: tokio::task::JoinSet<_> = puts.collect();
        assert!(puts.join_all().await.iter().all(Result::is_ok));
    });
    let (_, report) = diagnose(&endpoint, "", &["member-lagging"]);
    assert!(finding(&report, "member-lagging").contains("m2: 1,2"), "{report}");
}

#[test]
fn slow_disk() {
    let mut member = Member::new("slow", harness::oxetcd_on_faulty_disk().unwrap(), &[]);
    let control = member.folder().join("fault");
    member.options.variables.push(("OXETCD_FAULT".to_owned(), control.display().to_string()));
    member.start();
    pki::replace(&control, "wal sync SLOW 1").unwrap();
    runtime().block_on(async {
        let client = connect(&member.endpoint()).await;
        for _ in 0..15 {
            client.put("k", "v").await.unwrap();
        }
    });
    diagnose(&member.endpoint(), "", &["slow-fsync"]);
}

#[test]
fn expiring_certificate_is_found_through_tls_and_auth() {
    let (mut member, metrics) = (Member::new("tls", oxetcd(), &[]), Port::take().unwrap());
    let ca = Ca::new(member.folder(), "ca").unwrap();
    let issued = ca.issue("server", &Profile::loopback("server").valid_days(-300, 20)).unwrap();
    let url = format!("https://{}", member.endpoint());
    member.options.arguments = vec![
        format!("--listen-client-urls={url}"),
        format!("--advertise-client-urls={url}"),
        format!("--listen-metrics-urls={}", metrics.url()),
        format!("--cert-file={}", issued.cert_file.display()),
        format!("--key-file={}", issued.key_file.display()),
        "--bcrypt-cost=4".to_owned(),
        NO_FSYNC.to_owned(),
    ];
    member.start();
    let tls = format!("--cacert={}", ca.cert_file.display());
    for line in ["user add root:r", "user grant-role root root", "user add u:u", "auth enable"] {
        succeed(&url, &format!("{tls} {line}"));
    }
    let (code, report) = diagnose(&url, &format!("{tls} --user=root:r"), &["certificate-expiring"]);
    assert!(code == 10 && report.to_string().contains("server.crt expires in "), "{report}");
    let (code, report) = diagnose(&url, &format!("{tls} --user=u:u"), &[]);
    assert_eq!((code, report["status"].as_str()), (12, Some("incomplete")));
    assert_eq!(report["unchecked"][0]["reason"], "this needs the root role");
    assert_eq!(etcdctl(&url, &format!("{tls} --user=root:wrong doctor")).code, 2);
    succeed(&url, &format!("{tls} --user=root:r put k v"));
    for line in ["space", "history k", "space reclaim"] {
        succeed(&url, &format!("{tls} --user=root:r {line}"));
    }
    let denied = etcdctl(&url, &format!("{tls} --user=u:u history k"));
    assert!(denied.code == 1 && denied.err().contains("permission denied"), "{denied:?}");

    // A second voter that never starts takes the quorum, and with it the means to log in.
    let (root, absent) = (format!("{tls} --user=root:r"), Port::take().unwrap());
    // A busy machine can exceed the default dial timeout, and the request would never be sent.
    let add = format!("member add absent --dial-timeout=30s --peer-urls={}", absent.url());
    etcdctl_may_time_out(&url, &format!("{root} {add}"));
    assert_eq!(diagnose(&url, &root, &["no-leader"]).0, 11);
}

#[test]
fn wrong_client_url_is_unreachable_and_not_down() {
    let (mut cluster, unused) = (stopped(vec![oxetcd(); 3], &[NO_FSYNC]), Port::take().unwrap());
    cluster.member(2).options.arguments.push(format!("--advertise-client-urls={}", unused.url()));
    cluster.start().unwrap();
    let (_, report) = diagnose(&cluster.endpoints()[0], "", &["member-unreachable"]);
    assert!(!report.to_string().contains("member-down"), "{report}");
    diagnose(&cluster.endpoints().join(","), "", &[]);
}

#[test]
#[ignore = "needs root"]
fn open_listeners_beyond_loopback() {
    let network = Arc::new(Namespaces::new(2).unwrap());
    network.enter().unwrap();
    let (programs, network) = (vec![oxetcd(), go()], Network::Namespaces(Arc::clone(&network)));
    let cluster = Cluster::started(&ClusterOptions { programs, arguments: vec![], network });
    let cluster = cluster.unwrap();
    let (_, report) = diagnose(&cluster.endpoints()[0], "", &["auth-off", "tls-off"]);
    for name in ["auth-off", "tls-off"] {
        let text = finding(&report, name);
        assert!(text.contains("m1: http://") && text.contains("m2: http://"), "{text}");
    }
}
