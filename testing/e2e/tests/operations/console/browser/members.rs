//! The pages of a cluster whose members hang, restart, or run Go etcd.

use e2e::clusters::{started, stopped, wait_for_leader};
use harness::{Folder, http_get_at, poll};

use super::super::webdriver::Browser;
use super::super::{PASSWORD, enable_auth};
use super::{go_to, log_in, reload_until};
use crate::operations::backup::mock::MockS3;
use crate::operations::{go, oxetcd};

const FLAGS: [&str; 3] = ["--enable-ui", "--unsafe-no-fsync", "--bcrypt-cost=4"];

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn overview_has_a_go_member_a_backup_on_s3_and_the_result_of_the_hashes() {
    // Go etcd may have to be downloaded, which the browser's network prevents.
    let programs = vec![oxetcd(), oxetcd(), go()];
    let browser = Browser::start().await;
    let store = MockS3::start();
    let mut cluster = stopped(programs, &[]);
    for position in 0..2 {
        store.access.configure(&mut cluster.member(position).options, &["--enable-ui"]);
    }
    cluster.start().unwrap();
    let endpoint = &cluster.endpoints()[0];
    e2e::connect(vec![endpoint.clone()]).await.put("k", "v").await.unwrap();

    browser.open(&format!("http://{endpoint}/ui/")).await;
    reload_until(&browser, "#protection", "ok").await;
    reload_until(&browser, "#backup", "s3://bucket/etcd").await;
    reload_until(&browser, "#members tr:nth-child(3)", "etcd 3.").await;
    assert!(!browser.text("#members tr:nth-child(3)").await.contains("oxetcd"));

    browser.follow("#checks a").await;
    let top = "document.querySelector('#hashes')?.getBoundingClientRect().top < innerHeight";
    assert_eq!(browser.evaluate(top).await, true, "the result is not on the screen");
    reload_until(&browser, "#hashes", "3 of 3 members have the same hash at revision 2.").await;
    browser.check_page("overview-mixed").await;

    go_to(&browser, "activity").await;
    reload_until(&browser, "#members tr:nth-child(3)", "its release does not report this").await;
    assert_eq!(browser.text("#login-again").await, "");
    browser.check_page("activity-mixed").await;
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn link_leads_to_the_login_after_another_member_has_lost_the_token() {
    let browser = Browser::start().await;
    let mut cluster = started(vec![oxetcd(); 3], &FLAGS);
    let endpoint = &cluster.endpoints()[0];
    enable_auth(&e2e::connect(vec![endpoint.clone()]).await, "alice").await;
    browser.open(&format!("http://{endpoint}/ui/")).await;
    log_in(&browser, "root", PASSWORD).await;
    reload_until(&browser, "#checks", "full reports of 3 of 3").await;

    cluster.member(1).terminate().unwrap();
    cluster.member(1).start().unwrap();
    for tab in ["activity", ""] {
        go_to(&browser, tab).await;
        reload_until(&browser, "main > :first-child", "Log in again").await;
    }
    browser.check_page("overview-login-again").await;

    // A login needs a leader, and with auth a status call needs a user.
    let is_healthy = || http_get_at(endpoint.parse().unwrap(), "/health").unwrap().status == 200;
    poll::until("the member has a leader", is_healthy);
    browser.follow("#login-again a").await;
    log_in(&browser, "root", PASSWORD).await;
    reload_until(&browser, "#checks", "full reports of 3 of 3").await;
    assert_eq!(browser.text("#login-again").await, "");
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn leader_that_hangs_is_not_reported_as_lagging() {
    let browser = Browser::start().await;
    let mut cluster = started(vec![oxetcd(); 3], &FLAGS);
    let endpoints = cluster.endpoints();
    let client = e2e::connect(endpoints.clone()).await;
    // More entries than a member may lag by.
    for _ in 0..1100 {
        poll::until_async("a put succeeds", async || client.put("k", "v").await).await;
    }
    for endpoint in &endpoints {
        let has_all = async || client.status(endpoint).await.unwrap().raft_applied_index > 1100;
        poll::until_async("the member has applied the puts", has_all).await;
    }

    let leader = wait_for_leader(&cluster).await;
    cluster.member(leader).pause().unwrap();
    browser.open(&format!("http://{}/ui/", endpoints[(leader + 1) % 3])).await;

    let page = browser.text("main").await;
    assert!(page.contains("Could not query") && !page.contains("member-lagging"), "{page}");
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn member_that_restarts_without_a_quorum_hides_its_keys_and_names_the_others() {
    let browser = Browser::start().await;
    let mut cluster = started(vec![oxetcd(); 3], &FLAGS);
    let endpoint = &cluster.endpoints()[0];
    let client = e2e::connect(vec![endpoint.clone()]).await;
    client.put("k", "kept").await.unwrap();

    cluster.member(0).terminate().unwrap();
    for position in [1, 2] {
        cluster.member(position).kill().unwrap();
    }
    cluster.member(0).spawn().unwrap();
    let address = cluster.member(0).address.client;
    poll::until("it serves", || http_get_at(address, "/ui/").is_ok_and(|it| it.status == 200));

    browser.open(&format!("http://{endpoint}/ui/keys")).await;
    let banner = browser.text("#outage").await;
    let parts = ["may be out of date", " m2 (", " m3 ("];
    assert!(parts.iter().all(|part| banner.contains(part)), "{banner}");
    assert!(browser.text("#main").await.contains("shows no keys"));
    assert!(browser.texts("#keys a").await.is_empty());
    browser.check_page("keys-no-quorum").await;
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn checks_that_wait_for_a_frozen_member_are_no_slow_requests() {
    let browser = Browser::start().await;
    let mut cluster = started(vec![oxetcd(); 3], &FLAGS);
    let endpoints = cluster.endpoints();
    let leader = wait_for_leader(&cluster).await;
    let [frozen, visited] = [1, 2].map(|offset| (leader + offset) % 3);

    cluster.member(frozen).pause().unwrap();
    browser.open(&format!("http://{}/ui/", endpoints[visited])).await;
    reload_until(&browser, "#checks", "full reports of 2 of 3").await;

    browser.open(&format!("http://{}/ui/activity", endpoints[leader])).await;
    let slow = browser.text("#slow").await;
    assert!(slow.starts_with("Slow requests"), "{slow}");
    let log = std::fs::read_to_string(&cluster.member(leader).options.log).unwrap();
    for method in ["SelfCheck", "Report"] {
        assert!(!slow.contains(method), "{slow}");
        assert!(!log.contains(&format!("Inspect/{method}")), "{log}");
    }
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn quota_shows_the_rate_of_the_busiest_member_and_an_excess() {
    let browser = Browser::start().await;
    let folder = Folder::new("ui-quotas").unwrap();
    let file = folder.path().join("quotas.yaml");
    std::fs::write(&file, "- {prefix: /a/, writes-per-second: 200}").unwrap();
    let flag = format!("--quota-file={}", file.display());
    let cluster = started(vec![oxetcd(); 2], &[&FLAGS[..], &[&flag]].concat());
    let endpoints = cluster.endpoints();
    let rate = "#quotas td[data-heading='Writes/s']";

    browser.open(&format!("http://{}/ui/", endpoints[0])).await;
    assert_eq!(browser.text(rate).await, "0 of 200");

    let client = e2e::connect(vec![endpoints[1].clone()]).await;
    let is_counted = async || {
        for number in 0..37 {
            client.put(format!("/a/{number}"), "v").await.unwrap();
        }
        browser.reload().await;
        let text = browser.text(rate).await;
        text.ends_with(" of 200") && text != "0 of 200"
    };
    poll::until_async("the other member's rate is shown", is_counted).await;

    std::fs::write(&file, "- {prefix: /a/, keys: 25, writes-per-second: 200}").unwrap();
    reload_until(&browser, "#quotas", "148%").await;
    assert!(browser.text(".finding h2").await.contains("A prefix exceeds its quota"));
    browser.check_page("overview-quota").await;
}
