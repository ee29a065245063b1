//! Selects the server under test.

use harness::{oxetcd, reference};
use std::path::PathBuf;

/// Whether the tests run against Go etcd (`OXETCD_UNDER_TEST=reference`), which validates the tests
/// themselves.
pub fn reference_is_under_test() -> bool {
    match std::env::var("OXETCD_UNDER_TEST").as_deref() {
        Ok("reference") => true,
        Ok("ours") | Err(_) => false,
        Ok(other) => panic!("OXETCD_UNDER_TEST={other}: it is \"ours\" or \"reference\""),
    }
}

/// The `etcd` executable under test: oxetcd, unless `OXETCD_UNDER_TEST` selects the reference.
pub fn server_under_test() -> PathBuf {
    if reference_is_under_test() {
        reference().unwrap().program("etcd")
    } else {
        oxetcd().unwrap().join("etcd")
    }
}

/// The size of a long test: the value of an environment variable, or the small default for CI.
pub fn count(variable: &str, default: u64) -> u64 {
    match std::env::var(variable) {
        Ok(text) => text.parse().unwrap_or_else(|_| panic!("{variable}={text} is not a number")),
        Err(_) => default,
    }
}
