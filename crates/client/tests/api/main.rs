//! The typed API against real servers. Each scenario runs on oxetcd and on Go etcd.

#![allow(clippy::unwrap_used)]

/// Declares two tests for each `async fn(program: &Path)`, one per server. Attributes apply to the
/// test on oxetcd.
macro_rules! on_both_servers {
    ($($(#[$on_oxetcd:meta])* $scenario:ident),+ $(,)?) => {$(
        mod $scenario {
            #[tokio::test]
            $(#[$on_oxetcd])*
            async fn oxetcd() {
                let program = harness::oxetcd().unwrap().join("etcd");
                crate::support::bounded(Box::pin(super::$scenario(&program))).await;
            }

            #[tokio::test]
            #[ignore = "needs Go etcd"]
            async fn go() {
                let program = harness::reference().unwrap().program("etcd");
                crate::support::bounded(Box::pin(super::$scenario(&program))).await;
            }
        }
    )+};
}

mod admin;
mod auth;
mod balancing;
mod contention;
mod endpoints;
mod http_proxy;
mod keys;
mod locks;
mod namespaces;
mod recipes;
mod released_locks;
mod renewals;
mod resume;
mod retries;
mod stream_ids;
mod streams;
mod support;
mod waits;
