//! The inputs of a test run: the server under test, the size of long tests, and test data.

use harness::{Compared, Pins, oxetcd, reference};
use std::path::PathBuf;

/// Whether the tests run against Go etcd (`OXETCD_UNDER_TEST=reference`), which validates the tests
/// themselves.
pub fn reference_is_under_test() -> bool {
    match std::env::var("OXETCD_UNDER_TEST").as_deref() {
        Ok("reference") => true,
        Ok("oxetcd" | "ours") | Err(_) => false,
        Ok(other) => panic!("OXETCD_UNDER_TEST={other}: expected \"oxetcd\" or \"reference\""),
    }
}

/// Fails the calling test if Go etcd is under test, which cannot run it for the given reason.
#[track_caller]
pub fn require_oxetcd(reason: &str) {
    assert!(!reference_is_under_test(), "cannot run with OXETCD_UNDER_TEST=reference: {reason}");
}

/// The `etcd` executable under test: oxetcd, unless `OXETCD_UNDER_TEST` selects the reference.
pub fn server_under_test() -> PathBuf {
    if reference_is_under_test() {
        reference().unwrap().program("etcd")
    } else {
        oxetcd().unwrap().join("etcd")
    }
}

/// The size of a long test: the value of an environment variable, or a small default.
pub fn count(variable: &str, default: u64) -> u64 {
    match std::env::var(variable) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{variable}={text} is not a number")),
        Err(_) => default,
    }
}

/// Waits for `OXETCD_WRITE_PAUSE_MS`. Without it, a background writer takes all the CPU it can get.
pub async fn write_pause() {
    let millis = count("OXETCD_WRITE_PAUSE_MS", 0);
    if millis > 0 {
        tokio::time::sleep(std::time::Duration::from_millis(millis)).await;
    }
}

/// The path of a file in this crate's `testdata`.
pub fn testdata(name: &str) -> PathBuf {
    harness::workspace_folder().join("testing/e2e/testdata").join(name)
}

/// Checks the results of a comparison between Go etcd and the server under test against `pins`.
#[track_caller]
pub fn assert_matches_go(pins: &Pins, label: &str, results: &[Compared]) {
    let check = if reference_is_under_test() { Pins::check_unlisted } else { Pins::check };
    if let Err(error) = check(pins, label, results) {
        panic!("{error:#}");
    }
}
