//! The figures, pages and searches of one member.

use client::Keys;
use e2e::Member;
use futures_util::future::join_all;
use harness::poll;

use super::super::webdriver::Browser;
use super::super::{PASSWORD, connect, enable_auth, member};
use super::{find, go_to, log_in};

/// A sole member, and a browser that shows its keys.
struct Site {
    browser: Browser,
    client: client::Client,
    member: Member,
}

impl Site {
    async fn start(name: &str) -> Self {
        let browser = Browser::start().await;
        let mut member = member(name, &["--unsafe-no-fsync"]);
        member.start();

        let site = Self { browser, client: connect(&member).await, member };
        site.open("keys").await;
        site
    }

    async fn open(&self, page: &str) {
        self.browser.open(&format!("http://{}/ui/{page}", self.member.endpoint())).await;
    }
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn remaining_time_of_a_lease_has_hours_and_minutes() {
    let Site { browser, client, .. } = &Site::start("ui-ttl").await;
    client.lease_grant(10_799).await.unwrap();

    go_to(browser, "leases").await;
    browser.follow("#leases a").await;

    let remaining = browser.text("#remaining").await;
    assert!(remaining.starts_with("2 h 5") && remaining.ends_with(" min"), "{remaining}");
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn size_of_a_prefix_is_exact_beside_many_small_ones() {
    let site = Site::start("ui-sizes").await;
    for (prefix, keys, bytes) in [("/reg/a/", 300, 1), ("/reg/z/", 20, 100_000)] {
        for number in 0..keys {
            site.client.put(format!("{prefix}{number}"), vec![b'v'; bytes]).await.unwrap();
        }
    }
    for number in 0..99 {
        site.client.put(format!("/svc{number}/x"), "v").await.unwrap();
    }

    site.open("keys?prefix=/").await;

    let cells = site.browser.texts("#keys tbody tr:first-child td").await;
    assert_eq!(cells[..3], ["reg/", "320", "2.0 MB"]);
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn next_page_skips_no_lease_and_no_key_after_a_removal() {
    let site = Site::start("ui-pages").await;
    let Site { browser, client, .. } = &site;
    let mut ids = Vec::new();
    for _ in 0..52 {
        ids.push(client.lease_grant(3600).await.unwrap().id);
    }
    ids.sort_unstable();
    for number in 0..102 {
        client.put(format!("k{number:03}"), "").lease(ids[51]).await.unwrap();
    }

    go_to(browser, "leases").await;
    assert_eq!(browser.texts("#leases tbody tr").await.len(), 50);
    client.lease_revoke(ids[0]).await.unwrap();
    browser.follow("[rel=next]").await;
    let expected = [ids[50], ids[51]].map(|id| format!("{id:016x}"));
    assert_eq!(browser.texts("#leases td:first-child a").await, expected);

    browser.follow("#leases tr:last-child a").await;
    client.delete("k000").await.unwrap();
    browser.follow("[rel=next]").await;
    assert_eq!(browser.texts("#keys a").await, ["k100", "k101"]);
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn compactions_share_a_row_and_do_not_displace_an_election() {
    let Site { browser, client, .. } = &Site::start("ui-events").await;
    for _ in 0..520 {
        let revision = client.put("k", "v").await.unwrap().header.unwrap().revision;
        client.compact(revision).await.unwrap();
    }

    go_to(browser, "events").await;

    let kinds = browser.texts("#events .badge").await;
    assert!(kinds.iter().any(|kind| kind == "Election"));
    assert_eq!(kinds.iter().filter(|kind| *kind == "Compaction").count(), 1, "{kinds:?}");
    // The member keeps 512 events.
    let folded = format!("compacted to revision 521, after {} more since 2", 512 - kinds.len());
    let newest = browser.text("#events tbody tr:first-child").await;
    assert!(newest.contains(&folded), "{newest}");
    browser.check_page("events-folded").await;
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn change_of_formatting_is_shown() {
    let site = Site::start("ui-formatting").await;
    for value in [r#"{"a": 1}"#, r#"{"a":1}"#] {
        site.client.put("k", value).await.unwrap();
    }

    site.open("key?key=k").await;

    assert!(site.browser.text("main").await.contains("Only the formatting of the JSON changed."));
    assert_eq!(site.browser.texts("#diff > *").await, [r#"- {"a": 1}"#, r#"+ {"a":1}"#]);
    site.browser.check_page("key-formatting").await;
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn find_keeps_its_text_on_every_page() {
    let Site { browser, client, .. } = &Site::start("ui-find").await;
    for number in 0..101 {
        client.put(format!("a\0{number:03}"), "").await.unwrap();
    }
    let typed = r#""a\x00""#;
    let text = "document.querySelector('#find').value";

    find(browser, typed).await;
    assert_eq!(browser.evaluate(text).await, typed);

    browser.follow("[rel=next]").await;
    assert_eq!(browser.evaluate(text).await, typed);
    assert_eq!(browser.texts("#keys a").await, [r"a\x00100"]);
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn find_leads_to_the_history_of_a_deleted_key() {
    let Site { browser, client, .. } = &Site::start("ui-deleted").await;
    for key in ["/app/a", "/app/ab"] {
        client.put(key, "last value").await.unwrap();
    }
    client.delete("/app/a").await.unwrap();

    find(browser, "/app/ab").await;
    assert_eq!(browser.text("#deleted").await, "");
    find(browser, "/app/a").await;
    assert!(browser.text("#deleted").await.contains("was deleted at revision 4"));
    assert_eq!(browser.texts("#keys a").await, ["ab"]);
    browser.check_page("keys-deleted").await;

    browser.follow("#deleted a").await;
    browser.follow("#history tr:last-child a").await;
    assert_eq!(browser.text("#value").await, "last value");
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn refused_lease_has_a_reason() {
    let site = Site::start("ui-shared-lease").await;
    let Site { browser, client, .. } = &site;
    let lease = client.lease_grant(3600).await.unwrap().id;
    for key in ["/app/mine/x", "/vault/z"] {
        client.put(key, "").lease(lease).await.unwrap();
    }
    enable_auth(client, "alice").await;
    site.open("key?key=/app/mine/x").await;
    log_in(browser, "alice", PASSWORD).await;

    browser.follow("#lease").await;

    let page = browser.text("main").await;
    assert!(page.contains("has a key that none of your roles may read"), "{page}");
    assert!(!page.contains("vault"), "{page}");
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn writer_stands_before_its_watchers() {
    let site = Site::start("ui-writer").await;
    let Site { browser, client, member } = &site;
    let mut watchers = Vec::new();
    for _ in 0..16 {
        let watcher = connect(member).await;
        watchers.push(watcher.watch(Keys::prefix("/jobs/")).await.unwrap());
    }

    // The page shows only the last ten seconds, which a busy machine may miss.
    let first_rows = async || {
        for _ in 0..20 {
            client.put("/jobs/a", "v").await.unwrap();
        }
        site.open("activity").await;
        let mut rows = Vec::new();
        for table in ["#clients", "#prefixes", "#hosts"] {
            rows.push(browser.texts(&format!("{table} tbody tr:first-child td")).await);
        }
        (rows[1].get(5).is_some_and(|events| events != "0")).then_some(rows)
    };
    let rows = poll::until_async("the page has the events", first_rows).await;

    let headings = browser.texts("#prefixes thead > tr > *").await;
    assert_eq!(headings[..6], ["Prefix", "Main client", "Requests/s", "", "Writes/s", "Events/s"]);
    let [writer, prefix, host] = &rows[..] else { unreachable!() };
    assert!(writer[4] != "0" && writer[5] == "0", "{writer:?}");
    assert_eq!(prefix[..2], ["/jobs/", &writer[0]]);
    assert_eq!(host[..2], ["127.0.0.1", "/jobs/"]);
    browser.check_page("activity-watchers").await;
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn each_edit_of_a_long_line_is_shown() {
    let site = Site::start("ui-edits").await;
    let middle = "x".repeat(271);
    for value in ["old@old", "new@new", "above\nnew@end"] {
        site.client.put("k", value.replace('@', &middle)).await.unwrap();
    }

    site.open("key?key=k&revision=3").await;
    let expected = [format!("- old{middle}old"), format!("+ new{middle}new")];
    assert_eq!(site.browser.texts("#diff > *").await, expected);

    site.open("key?key=k").await;
    let context = &middle[..40];
    let expected = [format!("- …{context}new"), "+ above".to_owned(), format!("+ …{context}end")];
    assert_eq!(site.browser.texts("#diff > *").await, expected);
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn size_from_a_sample_is_a_lower_bound() {
    let site = Site::start("ui-sample").await;
    for batch in 0..250 {
        let put =
            async |number| site.client.put(format!("/f/{batch}-{number}"), "v").await.unwrap();
        join_all((0..100).map(put)).await;
    }
    for key in ["/f/large-1", "/f/large-2"] {
        site.client.put(key, vec![b'v'; 1_000_000]).await.unwrap();
    }

    site.open("keys?prefix=/").await;

    let cells = site.browser.texts("#keys tbody td").await;
    assert_eq!(cells[..2], ["f/", "25,002"]);
    // The sample has none, one or both of the large values.
    let bounds = ["at least 20 kB", "at least 1.0 MB", "at least 2.0 MB"];
    assert!(bounds.contains(&cells[2].as_str()), "{cells:?}");
    assert!(site.browser.text("#sampled").await.contains("etcdctl space"));
    site.browser.check_page("keys-sample").await;
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn old_revision_names_what_became_of_the_key() {
    let site = Site::start("ui-old").await;
    let Site { browser, client, .. } = &site;
    for value in ["first", "second"] {
        client.put("k", value).await.unwrap();
    }

    site.open("key?key=k&revision=2").await;
    let notice = "This is an old revision. The current value is at revision 3.";
    assert_eq!(browser.text("#old").await, notice);
    browser.follow("#old a").await;
    assert_eq!(browser.text("#value").await, "second");
    assert_eq!(browser.text("#old").await, "");

    client.delete("k").await.unwrap();
    site.open("key?key=k&revision=3").await;
    let notice = "This is an old revision. The key was deleted at revision 4.";
    assert_eq!(browser.text("#old").await, notice);
    browser.check_page("key-old").await;
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn find_leads_to_the_history_of_a_deleted_folder() {
    let Site { browser, client, .. } = &Site::start("ui-deleted-folder").await;
    for key in ["/app/a", "/app/jobs/b", "/other"] {
        client.put(key, "last value").await.unwrap();
    }
    client.delete(Keys::prefix("/app/")).await.unwrap();

    find(browser, "/app/").await;
    assert_eq!(browser.texts("#deleted-keys td").await, ["a", "5", "jobs/b", "5"]);
    browser.check_page("keys-deleted-folder").await;

    browser.follow("#deleted-keys a").await;
    browser.follow("#history tr:last-child a").await;
    assert_eq!(browser.text("#value").await, "last value");
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn key_has_one_size_and_shows_its_trailing_spaces() {
    let Site { browser, client, .. } = &Site::start("ui-spaces").await;
    for key in ["name", "name "] {
        client.put(key, "value").await.unwrap();
    }

    browser.reload().await;
    assert_eq!(browser.texts("#keys a").await, ["name", r"name\x20"]);
    assert_eq!(browser.texts("#keys td:nth-child(3)").await, ["5 B", "5 B"]);

    browser.follow("#keys tr:last-child a").await;
    assert_eq!(browser.text("h1").await, r"name\x20");
    assert_eq!(browser.text(".facts div:first-child dd").await, "5 B");
}
