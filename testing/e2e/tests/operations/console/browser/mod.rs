//! Drives the console in headless Chromium.

mod access;
mod data;
mod members;
mod phone;

use super::webdriver::{Browser, ENTER, TAB};
use super::{PASSWORD, connect, enable_auth, member, pod, secret};
use harness::poll;

/// Text that would run a script or add an element wherever it was not escaped. It has no `/`, so
/// that it is one level of a key.
const MARKUP: &str = r#""'><img src=x onerror=alert(1)><script>alert(2)"#;

async fn go_to(browser: &Browser, tab: &str) {
    browser.follow(&format!("nav a[href='/ui/{tab}']")).await;
}

async fn find(browser: &Browser, typed: &str) {
    go_to(browser, "keys").await;
    browser.evaluate("document.querySelector('#find').focus()").await;
    browser.submit(typed).await;
}

async fn log_in(browser: &Browser, name: &str, password: &str) {
    browser.wait_for("document.activeElement.id == 'name'").await;
    browser.submit(&format!("{name}{TAB}{password}")).await;
}

/// Loads the page again until the selected elements contain a text.
async fn reload_until(browser: &Browser, selector: &str, expected: &str) {
    let contains = async || {
        let text = browser.text(selector).await;
        if text.contains(expected) {
            return Ok(());
        }
        browser.reload().await;
        Err(text)
    };
    poll::until_async(&format!("{selector} has {expected:?}"), contains).await;
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn every_page_shows_a_cluster_of_three_members() {
    let browser = Browser::start().await;
    let programs = vec![harness::oxetcd().unwrap().join("etcd"); 3];
    let flags = ["--enable-ui", "--warning-unary-request-duration=1us"];
    let mut cluster = e2e::clusters::started(programs, &flags);
    let endpoint = cluster.endpoints().remove(0);
    let client = e2e::connect(vec![endpoint.clone()]).await;
    for image in ["nginx:1.27", "nginx:1.28"] {
        client.put("/registry/pods/default/web", pod(image)).await.unwrap();
    }
    for replicas in [1, 2] {
        let json = format!(r#"{{"apiVersion":"a.io/v2","kind":"Widget","replicas":{replicas}}}"#);
        client.put("/registry/widgets/one", json).await.unwrap();
    }
    client.compact(2).await.unwrap();

    browser.open(&format!("http://{endpoint}/ui/activity")).await;
    assert!(browser.text("#prefixes").await.contains("/registry/"));
    assert!(browser.text("#slow").await.contains("/registry/pods/default/web"));
    browser.check_page("activity").await;
    go_to(&browser, "events").await;
    let kinds = browser.texts("#events .badge").await;
    assert!(
        ["Election", "Compaction"].iter().all(|it| kinds.contains(&(*it).to_owned())),
        "{kinds:?}"
    );
    browser.check_page("events").await;

    go_to(&browser, "keys").await;
    browser.follow("#keys a").await;
    browser.follow("#keys a").await;
    assert_eq!(browser.texts("#keys a").await, ["pods/", "widgets/"]);
    browser.check_page("keys").await;
    for _ in 0..3 {
        browser.follow("#keys a").await;
    }
    assert_eq!(browser.texts("main .badge").await, ["Pod", "v1", "Kubernetes protobuf"]);
    assert!(browser.text("#value").await.contains("\n  namespace: \"default\"\n"));
    assert_eq!(browser.texts("#diff ins").await, ["+     2: \"nginx:1.28\""]);
    browser.check_page("key-protobuf").await;
    find(&browser, "/registry/widgets/o").await;
    browser.follow("#keys a").await;
    assert_eq!(browser.texts("main .badge").await, ["Widget", "a.io/v2", "Kubernetes JSON"]);
    assert_eq!(browser.texts("#diff ins").await, ["+   \"replicas\": 2"]);
    browser.check_page("key-json").await;
    browser.follow("#history tr:last-child a").await;
    assert!(browser.text("#value").await.contains("\"replicas\": 1"));

    let lease = client.lease_grant(3600).await.unwrap().id;
    client.lease_grant(600).await.unwrap();
    for password in ["old-password", "new-password"] {
        client.put("/registry/secrets/default/web", secret(password)).lease(lease).await.unwrap();
    }
    go_to(&browser, "leases").await;
    assert_eq!(browser.text("#count").await, "2 leases");
    browser.check_page("leases").await;
    browser.follow("#leases a").await;
    assert_eq!(browser.text("h1").await, format!("Lease {lease:016x}"));
    browser.check_page("lease").await;
    browser.follow("#keys a").await;
    assert_eq!(browser.texts("#diff ins").await, ["+   password: (hidden, 12 B, changed)"]);
    let has_data = "document.documentElement.outerHTML.includes('-password')";
    assert_eq!(browser.evaluate(has_data).await, false);
    browser.check_page("key-secret").await;
    browser.follow("#secret").await;
    assert_eq!(browser.texts("#diff ins").await, ["+   password: \"new-password\""]);

    go_to(&browser, "").await;
    assert_eq!(browser.texts("#members b").await, ["m1", "m2", "m3"]);
    assert_eq!(browser.texts("#members .accent").await, ["Leader"]);
    browser.follow("a[href$='refresh=on']").await;
    let paths = "[...document.querySelectorAll('.chart path')].map(e => e.getAttribute('d'))";
    browser.wait_for(&format!("{paths}.filter(Boolean).length == 8")).await;
    browser.wait_for("!document.querySelector('#members .unknown')").await;
    browser.check_page("overview").await;
    cluster.member(2).kill().unwrap();
    let is_reported = async || browser.text(".finding code").await.contains("member-down");
    poll::until_async("the page refreshes and reports the member", is_reported).await;
    browser.wait_for("document.querySelector('#checks')?.innerText.includes('query m3')").await;
    assert_ne!(browser.text("h1").await, "The cluster is healthy");
    let background = "getComputedStyle(document.body).backgroundColor";
    let light = browser.evaluate(background).await;
    browser.prefer_dark().await;
    assert_ne!(browser.evaluate(background).await, light);
    browser.check_page("overview-dark").await;
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn a_limited_user_logs_in_by_keyboard_and_markup_stays_text() {
    let browser = Browser::start().await;
    let mut member = member("ui-browser", &["--warning-unary-request-duration=1us"]);
    member.start();
    let client = connect(&member).await;
    client.role_add("root").await.unwrap();
    let value = format!("\n</pre></main>{MARKUP}</script>");
    let lease = client.lease_grant(3600).await.unwrap().id;
    for _ in 0..2 {
        client.put(format!("/app/mine/{MARKUP}/{MARKUP}"), &value).lease(lease).await.unwrap();
    }
    client.put(b"/app/mine/\0\xff\x1b[2J", "binary key").await.unwrap();
    enable_auth(&client, MARKUP).await;

    browser.open(&format!("http://{}/ui/keys?prefix=/app/", member.endpoint())).await;
    log_in(&browser, MARKUP, "wrong").await;
    assert_eq!(browser.text(".error").await, "The user name or the password is wrong.");
    assert_eq!(browser.evaluate("document.querySelector('#name').value").await, MARKUP);
    browser.check_page("login").await;
    browser.wait_for("document.activeElement.id == 'password'").await;
    browser.submit(PASSWORD).await;
    assert_eq!(browser.text("#user").await, MARKUP);
    assert_eq!(browser.evaluate("document.cookie").await, "");
    assert_eq!(browser.texts(".bar nav a").await, ["Keys", "Leases", "Users"]);
    assert_eq!(browser.texts("#keys a").await, ["mine/"]);

    // The skip link leads to the search form. Its button, three breadcrumbs and the row follow.
    browser.press(&format!("{TAB}{ENTER}{}", TAB.repeat(6))).await;
    let outline = browser.evaluate("getComputedStyle(document.activeElement).outlineStyle").await;
    assert_eq!((browser.text(":focus").await.as_str(), outline.as_str()), ("mine/", Some("solid")));
    browser.submit("").await;
    assert_eq!(browser.texts("#keys a").await, [r"\x00\xff\x1b[2J", &format!("{MARKUP}/"), "a"]);
    browser.check_page("keys-markup").await;
    browser.follow("#keys .prefix").await;
    browser.follow("#keys a").await;
    assert_eq!(browser.text("h1").await, format!("/app/mine/{MARKUP}/{MARKUP}"));
    assert_eq!(browser.text("#value").await, value);
    browser.check_page("key-markup").await;
    browser.follow("#lease").await;
    assert_eq!(browser.text("#keys a").await, format!("/app/mine/{MARKUP}/{MARKUP}"));
    browser.check_page("lease-markup").await;
    go_to(&browser, "users").await;
    assert_eq!(browser.texts("#users b").await, [MARKUP]);
    find(&browser, r#""/app/mine/\x00\xff""#).await;
    browser.follow("#keys a").await;
    assert_eq!(browser.text("#value").await, "binary key");
    browser.open(&format!("http://{}/ui/key?key=/vault/c", member.endpoint())).await;
    assert_eq!(browser.text(".error").await, "None of your roles may read this key.");
    browser.check_page("forbidden").await;

    browser.follow("#logout").await;
    log_in(&browser, "root", PASSWORD).await;
    go_to(&browser, "activity").await;
    assert!(browser.text("#slow").await.contains(MARKUP));
    browser.check_page("activity-markup").await;
    go_to(&browser, "users").await;
    assert_eq!(browser.texts("#users b").await, [MARKUP, "root"]);
    let ranges =
        ["the prefix /app/mine/", "the prefix /app/theirs/", "the key /shared", "all keys"];
    let permissions = browser.texts(".permission").await;
    let is_shown = |range| permissions.iter().any(|line| line.ends_with(range));
    assert!(ranges.into_iter().all(is_shown), "{permissions:?}");
    browser.check_page("users").await;
}
