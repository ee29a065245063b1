//! The console on a screen of 390 pixels.

use harness::poll;

use super::super::webdriver::{Browser, Screen};
use super::super::{PASSWORD, connect, enable_auth, member};
use super::{go_to, log_in};

/// An expression that is true if the selector's first element is within the screen's width.
fn fits(selector: &str) -> String {
    format!("document.querySelector('{selector}')?.getBoundingClientRect().right <= 390")
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn last_column_of_each_table_is_on_the_screen() {
    let browser = Browser::start().await;
    let mut member = member("ui-phone", &["--warning-unary-request-duration=1us"]);
    member.start();
    enable_auth(&connect(&member).await, "alice").await;
    browser.open(&format!("http://{}/ui/", member.endpoint())).await;
    log_in(&browser, "root", PASSWORD).await;
    browser.resize(Screen::Phone).await;

    let mut hidden = Vec::new();
    for (tab, table) in [("users", "#roles"), ("activity", "#slow"), ("", "#members")] {
        go_to(&browser, tab).await;
        if browser.evaluate(&fits(&format!("{table} tbody td:last-child"))).await != true {
            hidden.push(table);
        }
    }

    assert!(hidden.is_empty(), "{hidden:?}");
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn refresh_can_be_paused_from_any_part_of_a_page() {
    let browser = Browser::start().await;
    let mut member = member("ui-refresh", &[]);
    member.start();
    browser.open(&format!("http://{}/ui/", member.endpoint())).await;
    browser.resize(Screen::Phone).await;

    // One expression, so that no refresh comes between its steps.
    let is_reachable = "[0, 1e6].every(top => { \
        scrollTo(0, top); \
        const link = document.querySelector('a[href]'); \
        const box = link?.getBoundingClientRect(); \
        return link?.innerText == 'Pause auto-refresh' \
            && document.elementFromPoint(box.x + 9, box.y + 9).matches('#pause, .strips a') \
    })";
    let refreshes = "document.querySelector('meta[http-equiv=refresh]') != null";
    for tab in ["", "activity", "events"] {
        go_to(&browser, tab).await;
        browser.follow("a[href$='refresh=on']").await;
        assert_eq!(browser.evaluate(refreshes).await, true, "{tab}");
        browser.wait_for(is_reachable).await;

        let pauses = format!("(document.querySelector('#pause')?.click(), !({refreshes}))");
        browser.wait_for(&pauses).await;
        browser.wait_for("document.readyState == 'complete'").await;
        assert_eq!(browser.evaluate("location.pathname").await, format!("/ui/{tab}"));
    }
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn pause_keeps_the_scroll_position() {
    let browser = Browser::start().await;
    let mut member = member("ui-scroll", &[]);
    member.start();
    browser.open(&format!("http://{}/ui/", member.endpoint())).await;
    browser.resize(Screen::Phone).await;

    for top in [0, 400, 900] {
        browser.open(&format!("http://{}/ui/?refresh=on", member.endpoint())).await;
        // A refresh may come between the two steps.
        let is_paused = async || {
            if browser.evaluate("location.search").await == "?refresh=on" {
                browser.wait_for(&format!("(scrollTo(0, {top}), scrollY == {top})")).await;
                browser.click_at(300, 812).await;
            }
            let is_loaded = "location.search == '?paused=on' && document.readyState == 'complete'";
            browser.evaluate(is_loaded).await == true
        };
        poll::until_async("the page is paused", is_paused).await;

        browser.wait_for(&format!("Math.abs(scrollY - {top}) < 40")).await;
        assert_eq!(browser.texts("meta[http-equiv=refresh], #pause").await, [""; 0]);
    }
}

#[tokio::test]
#[ignore = "needs root and Chromium"]
async fn chart_labels_keep_their_size() {
    let browser = Browser::start().await;
    let mut member = member("ui-labels", &[]);
    member.start();
    browser.open(&format!("http://{}/ui/?refresh=on", member.endpoint())).await;
    browser.resize(Screen::Phone).await;

    let labels = "[...document.querySelectorAll('.chart text')].filter(e => e.textContent)";
    browser.wait_for(&format!("{labels}.some(e => e.textContent.endsWith('B'))")).await;
    let is_readable = "box.height >= 12 && box.left >= 12 && box.right <= 378";
    let boxes = format!("{labels}.map(e => e.getBoundingClientRect())");
    browser.wait_for(&format!("{boxes}.length > 0 && {boxes}.every(box => {is_readable})")).await;

    browser.evaluate("scrollTo(0, 1e6)").await;
    browser.save_screenshot("charts-phone").await;
}
