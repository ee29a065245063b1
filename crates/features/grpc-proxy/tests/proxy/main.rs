//! `etcd grpc-proxy start` as a process in front of real members.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

/// Declares a test with a time limit for each `async fn(program: &Path)`, which gets oxetcd.
macro_rules! scenarios {
    ($($(#[$attribute:meta])* $scenario:ident),+ $(,)?) => {
        mod oxetcd {$(
            #[tokio::test]
            $(#[$attribute])*
            async fn $scenario() {
                harness::Etcd::Oxetcd.run_async_test(super::$scenario).await;
            }
        )+}
    };
}

/// As [`scenarios`], with Go etcd as the members.
macro_rules! go_scenarios {
    ($($scenario:ident),+ $(,)?) => {
        mod go {$(
            #[tokio::test]
            #[ignore = "repeats a scenario with Go members"]
            async fn $scenario() {
                harness::Etcd::Go.run_async_test(super::$scenario).await;
            }
        )+}
    };
}

mod caching;
mod forwarding;
mod identities;
mod operation;
mod process;
mod renewals;
#[path = "../../../../protocol/client/tests/api/support.rs"]
mod support;
mod watches;
