//! States in which every member responds, and which neither `doctor` nor the console may call healthy.

use e2e::clusters::started;
use e2e::http_client::HttpClient;
use e2e::{Member, SmallDisk, runtime};
use harness::Port;
use harness::poll::until;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, AlarmType};
use serde_json::Value;

use super::{
    diagnose, etcdctl, etcdctl_may_time_out, finding, follow, go, json, named, oxetcd, page_with,
    succeed,
};

const FLAGS: [&str; 2] = ["--enable-ui", "--unsafe-no-fsync"];

/// Waits until `doctor` and the console have the finding `name`, and returns `doctor`'s.
#[track_caller]
fn both_find(endpoint: &str, name: &str, severity: &str) -> Value {
    let found = named(&diagnose(endpoint, "", &[name]).1, name).clone();
    assert_eq!(found["severity"], severity, "{found}");
    page_with(endpoint, "/ui/", &[name, &format!("finding {severity}")]);
    found
}

#[test]
fn endpoints_of_separate_clusters_are_critical() {
    let mut members = ["a", "b", "c"].map(|name| Member::started(name, oxetcd(), &FLAGS));
    let endpoints = members.each_ref().map(Member::endpoint);
    let (code, report) = diagnose(&endpoints.join(","), "", &["separate-clusters"]);
    let found = named(&report, "separate-clusters");
    assert_eq!((code, found["evidence"].as_array().unwrap().len()), (11, 3), "{report}");
    follow(found);

    // The usual cause: each server ran alone once, before it was configured.
    let all = members.each_ref().map(|it| format!("{}={}", it.options.name, it.peer_url()));
    members[0].kill();
    members[0].options.arguments.push(format!("--initial-cluster={}", all.join(",")));
    members[0].start();
    both_find(&endpoints[0], "initial-cluster-ignored", "critical");
    wait_for_warning(&members[0], "--initial-cluster");

    members[2].kill();
    diagnose(&endpoints[1..].join(","), "", &["endpoint-unusable"]);
}

fn wait_for_warning(member: &Member, flag: &str) {
    until(flag, || member.server().log().contains(&format!(r#""flag":"{flag}""#)));
}

#[test]
fn join_flag_on_a_cluster_of_one_is_critical_unless_it_was_restored() {
    let other = Port::take().unwrap();
    let mut member = Member::started("alone", oxetcd(), &FLAGS);
    member.terminate();
    member.options.arguments.push(format!("--join={}", other.url()));
    member.options.arguments.push("--initial-cluster-state=existing".to_owned());
    member.start();
    both_find(&member.endpoint(), "join-ignored", "critical");
    wait_for_warning(&member, "--join");
    assert!(member.server().log().contains("are to join this one, start them instead"));
    member.terminate();

    let database = member.options.data_dir.join("member/snap/db");
    member.options.data_dir = member.folder().join("restored");
    let mut restore = std::process::Command::new(oxetcd().with_file_name("etcdutl"));
    restore.args(["snapshot", "restore", "--skip-hash-check"]).arg(database);
    restore.arg("--data-dir").arg(&member.options.data_dir);
    harness::succeed(restore);
    for start in ["first", "second"] {
        member.start();
        let text = etcdctl(&member.endpoint(), "doctor").out();
        assert!(text.contains("indings") && !text.contains("join-ignored"), "{start}: {text}");
        member.terminate();
    }
}

#[test]
fn clusters_with_equal_ids_are_separate_but_two_urls_of_a_member_are_not() {
    let peer = Port::take().unwrap();
    let advertised = format!("--initial-advertise-peer-urls={}", peer.url());
    let flags = [&*advertised, &format!("--initial-cluster=twin={}", peer.url())];
    let twins = [oxetcd(), go()].map(|program| Member::started("twin", program, &flags));
    let [first, second] = twins.each_ref().map(Member::endpoint);
    let (_, report) = diagnose(&format!("{first},{second}"), "", &["separate-clusters"]);
    assert!(report.to_string().contains("are all member twin"), "{report}");
    let text = etcdctl(&format!("{first},http://{first}"), "doctor").out();
    assert!(text.contains("indings") && !text.contains("separate-clusters"), "{text}");
}

#[test]
fn force_new_cluster_that_is_still_set_is_reported() {
    let mut cluster = started(vec![oxetcd(); 3], &FLAGS);
    cluster.member(0).terminate().unwrap();
    cluster.member(0).options.arguments.push("--force-new-cluster".to_owned());
    cluster.member(0).start().unwrap();
    let endpoints = cluster.endpoints();
    let found = both_find(&endpoints[0], "force-new-cluster-set", "warning");
    let data = cluster.member(0).options.data_dir.display();
    assert_eq!(found["command"], format!("etcd --name=m1 --data-dir={data} ..."));
    assert!(!etcdctl(&endpoints[0], "doctor").out().contains("initial-cluster-ignored"));
}

#[test]
fn space_and_the_console_show_the_free_disk_space() {
    let member = Member::started("free", oxetcd(), &FLAGS);
    let space = json(&member.endpoint(), "space");
    assert!(space["members"][0]["disk_free"].as_u64() > Some(0), "{space}");
    assert!(succeed(&member.endpoint(), "space").contains("USED  DISK FREE\n"));
    page_with(&member.endpoint(), "/ui/", &["Free disk space"]);
}

#[test]
#[ignore = "needs root"]
fn nearly_full_disk_is_critical() {
    let mut member = Member::new("full", oxetcd(), &FLAGS);
    let disk = SmallDisk::mount(&member.options.data_dir, 2);
    member.options.program = disk.program(&oxetcd(), &member.folder().join("etcd"));
    member.options.arguments.push(format!("--wal-dir={}/wal", member.folder().display()));
    member.start();
    let found = both_find(&member.endpoint(), "disk-nearly-full", "critical");
    assert!(found.to_string().contains("/data/member/snap"), "{found}");
    let space = json(&member.endpoint(), "space");
    assert!(space["members"][0]["disk_free"].as_u64().unwrap() < 2 << 20, "{space}");
    disk.resize(1000);
    diagnose(&member.endpoint(), "", &[]);
}

#[test]
#[ignore = "needs a build with fail points"]
fn sync_that_never_returns_is_critical() {
    let (program, control) = (harness::oxetcd_with_fail_points().unwrap(), Port::take().unwrap());
    let mut member = Member::new("stuck", program, &["--enable-ui"]);
    let address = format!("127.0.0.1:{}", control.number());
    member.options.variables.push(("GOFAIL_HTTP".to_owned(), address.clone()));
    member.start();
    let control = HttpClient::new(address.parse().unwrap(), None);
    let set = control.send(http::Method::PUT, "/walBeforeSync", "sleep(600000)");
    assert!(runtime().block_on(set).unwrap().status().is_success());
    etcdctl_may_time_out(&member.endpoint(), "put k v");
    both_find(&member.endpoint(), "disk-failing", "critical");
    let status = |path| harness::http_get(member.client_port(), path).unwrap().status;
    harness::poll::until("readiness fails", || ["/health", "/readyz"].map(status) == [503; 2]);
    assert_eq!(["/livez", "/health?serializable=true"].map(status), [200; 2]);
}

#[test]
fn stale_nospace_alarm_is_disarmed_and_the_history_stays() {
    let member = Member::started("stale", oxetcd(), &FLAGS);
    let endpoint = &member.endpoint();
    succeed(endpoint, "put k old");
    succeed(endpoint, "put k new");
    runtime().block_on(async {
        let (action, alarm) = (AlarmAction::Activate.into(), AlarmType::Nospace.into());
        let request = AlarmRequest { action, member_id: 1, alarm };
        member.api().await.maintenance.alarm(request).await.unwrap();
    });
    let (_, report) = diagnose(endpoint, "", &["alarm-nospace"]);
    let disarm = format!("etcdctl alarm disarm --endpoints=http://{endpoint}");
    assert!(finding(&report, "alarm-nospace").contains(&disarm), "{report}");
    let in_console = format!("ETCDCTL_ENDPOINTS=http://{endpoint} etcdctl alarm disarm");
    page_with(endpoint, "/ui/", &[&in_console]);
    assert!(succeed(endpoint, "space").ends_with("run: etcdctl alarm disarm\n"));
    follow(named(&report, "alarm-nospace"));
    succeed(endpoint, "put k newer");
    assert_eq!(succeed(endpoint, "get k --rev=2"), "k\nold\n");
}
