//! The JSON gateway of a real server: compared with Go etcd, over HTTP and WebSocket, behind the
//! access controller, and under third-party clients.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod access;
mod client;
mod differential;
mod etcd3gw;
mod limits;
mod patroni;
mod streams;
#[path = "../support/mod.rs"]
mod support;
#[allow(dead_code, reason = "this program uses a part of the module")]
#[path = "../support/third_party/mod.rs"]
mod third_party;
mod websocket;

use std::time::{Duration, Instant};

use support::Member;

/// The longest that a test waits for a response or a condition.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Starts a single oxetcd member.
fn start(name: &str, flags: &[&str]) -> Member {
    Member::started(name, harness::oxetcd().unwrap().join("etcd"), flags)
}

/// Polls until `condition` holds.
fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(200));
    }
}
