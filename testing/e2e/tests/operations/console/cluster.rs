//! One member's console reports on the others, with the visitor's rights.

use e2e::clusters::{started, stopped};
use e2e::http_client::{HttpClient, connector};
use harness::pki::{Ca, Profile};
use harness::{Port, poll};

use super::enable_auth;
use super::requests::Visitor;
use crate::operations::{go, oxetcd};

async fn page_with(visitor: &Visitor, path: &str, expected: &[&str]) -> String {
    let shows = async || {
        let page = visitor.get(path).await.into_body();
        if expected.iter().all(|text| page.contains(text)) { Ok(page) } else { Err(page) }
    };
    poll::until_async(&format!("{path} shows {expected:?}"), shows).await
}

/// A member's row in the overview.
fn row_of<'a>(page: &'a str, name: &str) -> &'a str {
    let rest = page.split(&format!(" class=\"wide\"><b>{name}</b>")).nth(1).unwrap();
    rest.split("</td></tr>").next().unwrap()
}

/// The last cell of a member's row in the overview.
fn writes_of<'a>(page: &'a str, name: &str) -> &'a str {
    row_of(page, name).rsplit(" class=\"number\">").next().unwrap()
}

#[tokio::test]
async fn another_members_writes_are_counted_and_what_go_lacks_is_marked() {
    let mut cluster = stopped(vec![oxetcd(), oxetcd(), go()], &["--unsafe-no-fsync"]);
    cluster.member(0).options.arguments.push("--enable-ui".to_owned());
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    let (visitor, client) =
        (Visitor::at(&endpoints[0]), e2e::connect(vec![endpoints[1].clone()]).await);
    let is_counted = async || {
        client.put("k", "v").await.unwrap();
        let page = visitor.page("/ui/").await;
        let writes = ["m1", "m2", "m3"].map(|name| writes_of(&page, name));
        let has_go = page.contains("of m3: its release does not report this");
        let is_complete = has_go && writes[0] == "0" && writes[2].contains("unknown");
        let is_counted = writes[1].parse().is_ok_and(|rate: f64| rate > 0.0);
        if is_complete && is_counted { Ok(page) } else { Err(page) }
    };
    let page = poll::until_async("the overview has m2's writes", is_counted).await;
    assert!(page.contains("id=\"writes\">≥ ") && !page.contains("is healthy"), "{page}");
    assert!(!row_of(&page, "m3").contains("oxetcd"), "{page}");
    let id = client.status(&endpoints[1]).await.unwrap().header.unwrap().member_id;
    page_with(&visitor, &format!("/ui/activity?member={id:x}"), &[" on m2</h2>"]).await;
}

#[tokio::test]
async fn overview_identifies_members_and_calls_no_dead_one_a_follower() {
    let mut cluster = stopped(vec![oxetcd(); 3], &["--enable-ui", "--unsafe-no-fsync"]);
    let backup = format!("--backup-url=file://{}/backup", cluster.folder().display());
    cluster.member(1).options.arguments.push(backup);
    cluster.start().unwrap();
    let endpoints = cluster.endpoints();
    let visitor = Visitor::at(&endpoints[0]);
    let row_shows = async |texts: &[&str], unknowns: bool| {
        let page = visitor.page("/ui/").await;
        let row = row_of(&page, "m3");
        let has_all = texts.iter().all(|text| row.contains(text));
        if has_all && row.contains("unknown") == unknowns { Ok(()) } else { Err(row.to_owned()) }
    };
    page_with(&visitor, "/ui/", &[">Follower<", ">Uptime<", "id=\"protection\">ok<"]).await;
    let running = [concat!("oxetcd ", env!("CARGO_PKG_VERSION"), "<"), "etcd 3.7", &endpoints[2]];
    poll::until_async("m3 is identified", async || row_shows(&running, false).await).await;
    cluster.member(2).kill().unwrap();
    let dead = [">Down<", "Unreachable", &endpoints[2]];
    poll::until_async("m3 is down", async || row_shows(&dead, true).await).await;

    let page = page_with(&visitor, "/ui/", &["member remove"]).await;
    let (before, _) = page.split_once("member remove").unwrap();
    assert!(before.rfind("<details>") > before.rfind("</details>"), "it is not folded: {page}");
}

#[tokio::test]
async fn backup_is_failing_if_another_members_uploads_fail() {
    let flags = ["--enable-ui", "--unsafe-no-fsync", "--restore-from-backup=never"];
    let mut cluster = stopped(vec![oxetcd(); 2], &flags);
    // A file where the second member needs a directory.
    std::fs::write(cluster.folder().join("blocked"), "").unwrap();
    for (position, folder) in ["store", "blocked"].into_iter().enumerate() {
        let url = format!("--backup-url=file://{}/{folder}/etcd", cluster.folder().display());
        cluster.member(position).options.arguments.push(url);
    }
    cluster.start().unwrap();
    let visitor = Visitor::at(&cluster.endpoints()[0]);
    page_with(&visitor, "/metrics", &["oxetcd_backup_failing 0"]).await;

    let page = page_with(&visitor, "/ui/", &["id=\"protection\">failing<"]).await;
    let (_, card) = page.split_once("id=\"backup\"").unwrap();
    for text in [">failing<", "reported by m2", "Not a directory"] {
        assert!(card.contains(text), "{text}: {card}");
    }
}

#[tokio::test]
async fn failures_tolerated_and_hashes_cover_the_cluster() {
    let mut cluster = started(vec![oxetcd(); 3], &["--enable-ui", "--unsafe-no-fsync"]);
    let visitor = Visitor::at(&cluster.endpoints()[0]);
    let complete = [
        "full reports of 3 of 3",
        "id=\"tolerated\">1<",
        "Not checked: hashes",
        "id=\"protection\">none<",
    ];
    page_with(&visitor, "/ui/", &complete).await;
    let are_compared = async || {
        let page = visitor.page("/ui/?hashes=on").await;
        let result = "3 of 3 members have the same hash at revision 1.";
        page.contains(result) && !page.contains("Not checked")
    };
    poll::until_async("the hashes are compared", are_compared).await;
    cluster.member(2).kill().unwrap();
    page_with(&visitor, "/ui/", &["id=\"tolerated\">0<", "Could not query m3"]).await;
    cluster.member(1).kill().unwrap();
    page_with(&visitor, "/ui/", &["id=\"tolerated\">no quorum<"]).await;
}

#[tokio::test]
async fn other_members_are_queried_over_tls_with_the_visitors_login() {
    let flags = ["--enable-ui", "--unsafe-no-fsync", "--bcrypt-cost=4", "--client-cert-auth"];
    let mut cluster = stopped(vec![oxetcd(); 3], &flags);
    let (ca, endpoints) = (Ca::new(cluster.folder(), "ca").unwrap(), cluster.endpoints());
    let ports = [(); 3].map(|()| Port::take().unwrap());
    let secure = ports.each_ref().map(|port| format!("127.0.0.1:{}", port.number()));
    for (position, days) in [90, 90, 3].into_iter().enumerate() {
        let profile = Profile::loopback("member").valid_days(-300, days);
        let issued = ca.issue(&format!("server-{position}"), &profile).unwrap();
        let (plain, secure) = (&endpoints[position], &secure[position]);
        cluster.member(position).options.arguments.extend([
            format!("--listen-client-urls=http://{plain},https://{secure}"),
            format!("--advertise-client-urls=https://{secure}"),
            format!("--cert-file={}", issued.cert_file.display()),
            format!("--key-file={}", issued.key_file.display()),
            format!("--trusted-ca-file={}", ca.cert_file.display()),
        ]);
    }
    cluster.start().unwrap();
    let guest = Visitor::at(&endpoints[0]);
    let complete = ["critical problem", "m3: CN=member in ", "full reports of 3 of 3"];
    page_with(&guest, "/ui/", &complete).await;

    enable_auth(&e2e::connect(vec![endpoints[0].clone()]).await, "alice").await;
    page_with(&guest.logged_in("root").await, "/ui/", &complete).await;
    let alice = guest.logged_in("alice").await;
    assert_eq!(alice.get("/ui/?hashes=on").await.status(), 303);
    assert_eq!(alice.get("/ui/activity?member=1").await.status(), 403);

    // The member's own certificate names no user, so only the handshake shows the expiry.
    let root = ca.issue("root", &Profile::client("root")).unwrap();
    let tls = connector(&ca.cert_file, Some(&root));
    let root = Visitor(HttpClient::new(secure[0].parse().unwrap(), Some(tls)));
    let partial = ["m3: CN=member at https://", "full reports of 1 of 3", "log in with root"];
    let page = page_with(&root, "/ui/", &partial).await;
    assert!(page.contains("href=\"/ui/login?next=/ui/\""), "{page}");
}
