//! Logins with JWTs and with a client certificate.

use client::Client;
use harness::pki::{Ca, Profile};
use harness::{Cluster, ClusterOptions, Folder, Network, poll};

use super::super::webdriver::Browser;
use super::super::{PASSWORD, connect, enable_auth, member};
use super::{go_to, log_in, reload_until};
use crate::operations::oxetcd;

const TLS_PORT: u16 = 2381;

/// The flag that selects JWTs, with a new key in `folder`.
fn jwt_flag(folder: &Folder) -> String {
    let key = folder.path().join("jwt.key");
    std::fs::write(&key, "0123456789abcdef0123456789abcdef").unwrap();
    format!("--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key={}", key.display())
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn login_form_says_why_a_session_ended_and_returns_to_the_page() {
    let browser = Browser::start().await;
    let folder = Folder::new("ui-jwt-key").unwrap();
    let mut member = member("ui-jwt", &[&jwt_flag(&folder)]);
    member.start();
    enable_auth(&connect(&member).await, "alice").await;
    let url = format!("http://{}/ui/key?key=/app/mine/a&revision=2", member.endpoint());
    browser.open(&url).await;
    assert_eq!(browser.text("#lapse").await, "");
    log_in(&browser, "alice", PASSWORD).await;

    let log_in_root = async || Client::connect([member.endpoint()]).user("root", PASSWORD).await;
    poll::until_async("root logs in", log_in_root).await.role_add("other").await.unwrap();
    browser.reload().await;

    assert!(browser.text("#lapse").await.starts_with("A user or a role was changed"));
    browser.check_page("login-lapse").await;
    log_in(&browser, "alice", PASSWORD).await;
    assert_eq!(browser.evaluate("location.href").await, url);
    assert_eq!(browser.text("#value").await, "value of /app/mine/a");

    member.kill();
    member.start();
    browser.reload().await;
    assert!(browser.text("#lapse").await.contains("the member has restarted"));
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn certificate_logs_in_over_tls_on_both_sides_of_a_partition() {
    let folder = Folder::new("ui-pki").unwrap();
    let ca = Ca::new(folder.path(), "ca").unwrap();
    let root = ca.issue("root", &Profile::client("root")).unwrap();
    let browser = Browser::with_certificate(3, &ca, &root).await;

    let flags = [e2e::STABLE_LEADER, "--enable-ui", "--bcrypt-cost=4", "--client-cert-auth"];
    let arguments = flags.map(str::to_owned).into_iter().chain([jwt_flag(&folder)]).collect();
    let network = Network::Namespaces(browser.network.clone());
    let options = ClusterOptions { programs: vec![oxetcd(); 3], arguments, network };
    let mut cluster = Cluster::new(&options).unwrap();
    let urls = [0, 1, 2].map(|position| {
        let member = cluster.member(position);
        let host = member.address.client.ip().to_string();
        let issued = ca.issue(member.name(), &Profile::new("member").hosts(&[&host])).unwrap();
        let url = format!("https://{host}:{TLS_PORT}");
        member.options.arguments.extend([
            format!("--listen-client-urls=http://{},{url}", member.address.client),
            format!("--advertise-client-urls={url}"),
            format!("--cert-file={}", issued.cert_file.display()),
            format!("--key-file={}", issued.key_file.display()),
            format!("--trusted-ca-file={}", ca.cert_file.display()),
        ]);
        url
    });
    cluster.start().unwrap();
    let leader = e2e::clusters::wait_for_leader(&cluster).await;
    let [cut, other] = [1, 2].map(|offset| (leader + offset) % 3);
    enable_auth(&e2e::connect(vec![cluster.endpoints().remove(cut)]).await, "alice").await;

    browser.open(&format!("{}/ui/", urls[leader])).await;
    reload_until(&browser, "#checks", "full reports of 3 of 3").await;
    assert_eq!(browser.text("#user").await, "root");
    assert_eq!(browser.text(".bar .badge").await, "client certificate");
    assert_eq!(browser.text("#tolerated").await, "1");

    browser.network.cuts().separate(&[cut], &[leader, other]).unwrap();
    reload_until(&browser, "#checks", &format!("Could not query m{}", cut + 1)).await;
    reload_until(&browser, "#tolerated", "0").await;
    assert_ne!(browser.text("h1").await, "The cluster is healthy");
    browser.check_page("overview-partition").await;

    // A password could not be checked here, but a certificate needs no leader.
    browser.open(&format!("{}/ui/key?key=/shared", urls[cut])).await;
    reload_until(&browser, "#outage", "This member has no leader.").await;
    assert_eq!(browser.text("#user").await, "root");
    assert_eq!(browser.text("#value").await, "value of /shared");
    browser.check_page("key-partition").await;

    browser.network.cuts().clear().unwrap();
    go_to(&browser, "").await;
    reload_until(&browser, "#checks", "full reports of 3 of 3").await;
    reload_until(&browser, "#tolerated", "1").await;
}
