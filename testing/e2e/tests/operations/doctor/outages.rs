//! Members that hang or are lost, and the remedies for them, followed as they are printed.

use e2e::clusters::{started, wait_for_leader};
use e2e::gateway_client::call;
use e2e::http_client::HttpClient;
use e2e::runtime;
use harness::{Cluster, poll};

use super::{diagnose, diagnose_texts, finding, follow, json, named, oxetcd, page_with, succeed};

const FLAGS: [&str; 3] = ["--enable-ui", "--unsafe-no-fsync", "--bcrypt-cost=4"];

/// Stops all members, and starts only m1 again.
fn restart_without_quorum(cluster: &mut Cluster) {
    cluster.member(0).terminate().unwrap();
    (1..3).for_each(|position| cluster.member(position).kill().unwrap());
    cluster.member(0).spawn().unwrap();
}

#[test]
#[ignore = "waits for several timeouts"]
fn frozen_member_is_said_to_hang_and_can_be_replaced() {
    let mut cluster = started(vec![oxetcd(); 3], &FLAGS);
    let leader = runtime().block_on(wait_for_leader(&cluster));
    let (endpoint, frozen) = (&cluster.endpoints()[leader], cluster.member((leader + 1) % 3));
    frozen.pause().unwrap();
    let report = poll::until("doctor says that the member hangs", || {
        let (_, report) = diagnose(endpoint, "--command-timeout=3s", &["member-down"]);
        let hangs = named(&report, "member-down")["summary"] == "A member hangs.";
        if hangs { Ok(report) } else { Err(report) }
    });
    let page = page_with(endpoint, "/ui/", &["A member hangs.", "Not responding"]);
    assert!(!(page + &report.to_string()).contains("Start the member"), "{report}");

    frozen.kill().unwrap();
    page_with(endpoint, "/ui/", &["Start the member", &format!("--name={}", frozen.name())]);
    follow(&named(&report, "member-down")["last_resort"]);
    frozen.wipe().unwrap();
    frozen.options.arguments.push("--initial-cluster-state=existing".to_owned());
    frozen.start().unwrap();
    diagnose(endpoint, "", &[]);
}

#[test]
#[ignore = "waits for the leader to step down"]
fn without_quorum_the_dead_are_named_and_the_remedy_works() {
    let mut cluster = started(vec![oxetcd(); 3], &FLAGS);
    let endpoint = &cluster.endpoints()[0];
    succeed(endpoint, "put k kept");
    // m1 may respond before its own WAL has the entry. A hash commits the database, which waits for that.
    call(endpoint, "/v3/maintenance/hash", &serde_json::json!({}));
    (1..3).for_each(|position| cluster.member(position).kill().unwrap());
    let (down, data_dir) =
        ("voters down: m2, m3", cluster.member(0).options.data_dir.display().to_string());
    let expected =
        [("no-leader", down), ("no-leader", &*data_dir), ("member-down", "2 members are down")];
    let (_, report) = diagnose_texts(endpoint, "", &expected);
    let start = format!("--name=m2 --initial-advertise-peer-urls={}", cluster.member(1).peer_url());
    for text in [report.to_string(), page_with(endpoint, "/ui/", &["no-leader", down, &start])] {
        assert!(!text.contains("member remove"), "{text}");
        assert!(text.contains(down) && text.contains(&start), "{text}");
    }
    let command = named(&report, "no-leader")["last_resort"]["command"].as_str().unwrap();
    let words = command.strip_prefix("etcdutl ").unwrap().strip_suffix("  # on m1").unwrap();
    cluster.member(0).kill().unwrap();
    let plan = super::tool("etcdutl", words);
    assert!(plan.out().contains("The best survivor is \"m1\""), "{plan:?}");
    // The advice's other choice. The tests of `recover plan` follow the plan itself.
    cluster.member(0).options.arguments.push("--force-new-cluster".to_owned());
    cluster.member(0).start().unwrap();
    assert_eq!(succeed(endpoint, "get k"), "k\nkept\n");
}

#[test]
fn survivor_that_restarts_without_quorum_is_examined() {
    let mut cluster = started(vec![oxetcd(); 3], &FLAGS);
    let endpoint = &cluster.endpoints()[0];
    succeed(endpoint, "put k kept");
    restart_without_quorum(&mut cluster);
    let (code, report) = diagnose(&cluster.endpoints().join(","), "", &["no-leader"]);
    assert!(code == 11 && finding(&report, "no-leader").contains("down: m2, m3"), "{report}");
    page_with(endpoint, "/ui/", &["critical problem", "voters down: m2, m3"]);
    let refusal = harness::http_get_at(endpoint.parse().unwrap(), "/ui/key?key=k").unwrap();
    assert!(refusal.status == 503 && !refusal.body.contains("kept"), "{refusal:?}");
    for (path, text) in [("activity", "<title>Activity"), ("events", "<title>Events")] {
        page_with(endpoint, &format!("/ui/{path}"), &["This member has no leader", text]);
    }
    assert_eq!(json(endpoint, "space")["contents"]["keys"], 1);
    poll::until("top lists the members", || {
        let line = "top --cluster --command-timeout=1s";
        let text = super::etcdctl_may_time_out(endpoint, line).out();
        text.contains("watchers: 0").then_some(()).ok_or(text)
    });
}

#[test]
fn survivor_without_quorum_explains_why_a_login_fails() {
    let mut cluster = started(vec![oxetcd(); 3], &FLAGS);
    let endpoints = cluster.endpoints();
    let status = json(&endpoints[1], "endpoint status");
    let dead = format!("{:x}", status[0]["Status"]["header"]["member_id"].as_u64().unwrap());
    for line in ["user add root:secret", "user grant-role root root", "auth enable"] {
        succeed(&endpoints[0], line);
    }
    restart_without_quorum(&mut cluster);
    let (code, report) = diagnose(&endpoints.join(","), "--user=root:secret", &["no-leader"]);
    let text = finding(&report, "no-leader");
    for part in [&*dead, "1 of 3", "--force-new-cluster", &format!("{} does not", endpoints[2])] {
        assert!(code == 11 && text.contains(part) && !text.contains("secret"), "{report}");
    }
    assert_eq!(diagnose(&endpoints[0], "", &["no-leader"]).0, 11);

    page_with(&endpoints[0], "/ui/login", &["This member has no leader", &dead]);
    let browser = HttpClient::new(endpoints[0].parse().unwrap(), None);
    let send = |method, path, body| runtime().block_on(browser.send(method, path, body)).unwrap();
    assert!(send(http::Method::GET, "/ui/keys", "").status().is_redirection());
    let refusal = send(http::Method::POST, "/ui/login", "name=root&password=secret");
    let page = String::from_utf8_lossy(refusal.body());
    assert!(refusal.status() == 503 && page.contains("has no leader"), "{page}");
}
