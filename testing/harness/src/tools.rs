//! Commands that run `etcdctl` and `etcdutl`. Each function panics if its program can be neither
//! found nor built.

use crate::Etcd;
use std::process::Command;

/// Flags for an `etcdctl` command that must not time out.
pub const ETCDCTL_TIMEOUTS: [&str; 2] = ["--dial-timeout=30s", "--command-timeout=30s"];

/// oxetcd's `etcdctl`, without arguments.
#[must_use]
pub fn etcdctl() -> Command {
    Command::new(Etcd::Oxetcd.folder().join("etcdctl"))
}

/// oxetcd's `etcdctl`, with `--endpoints` and [`ETCDCTL_TIMEOUTS`].
#[must_use]
pub fn etcdctl_at(endpoints: &str) -> Command {
    with_endpoints(etcdctl(), endpoints)
}

/// oxetcd's `etcdutl`, without arguments.
#[must_use]
pub fn etcdutl() -> Command {
    Command::new(Etcd::Oxetcd.folder().join("etcdutl"))
}

/// Go's `etcdctl`, without arguments.
#[must_use]
pub fn go_etcdctl() -> Command {
    Command::new(Etcd::Go.folder().join("etcdctl"))
}

/// Go's `etcdctl`, with `--endpoints` and [`ETCDCTL_TIMEOUTS`].
#[must_use]
pub fn go_etcdctl_at(endpoints: &str) -> Command {
    with_endpoints(go_etcdctl(), endpoints)
}

/// Go's `etcdutl`, without arguments.
#[must_use]
pub fn go_etcdutl() -> Command {
    Command::new(Etcd::Go.folder().join("etcdutl"))
}

fn with_endpoints(mut etcdctl: Command, endpoints: &str) -> Command {
    etcdctl.arg(format!("--endpoints={endpoints}")).args(ETCDCTL_TIMEOUTS);
    etcdctl
}
