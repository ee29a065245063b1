//! Runs one test on oxetcd and on Go etcd.

use std::path::{Path, PathBuf};
use std::time::Duration;

/// An async test that takes longer than this is considered hung.
const ASYNC_TIMEOUT: Duration = Duration::from_secs(300);

/// An implementation of etcd.
#[derive(Clone, Copy, Debug)]
pub enum Etcd {
    /// The [`reference()`](crate::reference()).
    Go,
    /// The build under test.
    Oxetcd,
}

impl Etcd {
    /// The path of its `etcd`.
    ///
    /// # Panics
    /// If the program can be neither found nor built.
    #[must_use]
    pub fn program(self) -> PathBuf {
        self.folder().join("etcd")
    }

    pub(crate) fn folder(self) -> PathBuf {
        match self {
            Self::Go => crate::reference().expect("find Go etcd").folder,
            Self::Oxetcd => crate::oxetcd().expect("find oxetcd"),
        }
    }

    /// The servers to which a test moves this server's keys. Only a test of Go may start Go.
    #[must_use]
    pub fn destinations(self) -> &'static [Self] {
        match self {
            Self::Go => &[Self::Oxetcd, Self::Go],
            Self::Oxetcd => &[Self::Oxetcd],
        }
    }

    /// Calls `test` with the path of `etcd`.
    ///
    /// # Panics
    /// If the test hangs.
    pub async fn run_async_test(self, test: impl AsyncFnOnce(&Path)) {
        let program = self.program();
        let test = Box::pin(test(&program));
        tokio::time::timeout(ASYNC_TIMEOUT, test).await.expect("the test hangs");
    }
}

/// Declares two tests that call a function `f`: `f::oxetcd`, and the ignored `f::go`.
///
/// - `on_both_servers!(f)` passes an [`Etcd`], or a type that it converts into.
/// - `on_both_servers!(async f, async g)` passes the path of `etcd` to async functions. Attributes
///   before `async` apply to the test on oxetcd.
#[macro_export]
macro_rules! on_both_servers {
    ($test:ident) => {
        mod $test {
            #[test]
            fn oxetcd() {
                super::$test($crate::Etcd::Oxetcd.into());
            }

            #[test]
            #[ignore = "needs Go etcd"]
            fn go() {
                super::$test($crate::Etcd::Go.into());
            }
        }
    };
    ($($(#[$on_oxetcd:meta])* async $test:ident),+ $(,)?) => {$(
        mod $test {
            #[tokio::test]
            $(#[$on_oxetcd])*
            async fn oxetcd() {
                $crate::Etcd::Oxetcd.run_async_test(super::$test).await;
            }

            #[tokio::test]
            #[ignore = "needs Go etcd"]
            async fn go() {
                $crate::Etcd::Go.run_async_test(super::$test).await;
            }
        }
    )+};
}
