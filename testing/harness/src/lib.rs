//! Runs real server processes for tests: Go etcd (the reference) and oxetcd.
//!
//! [`reference()`] finds or installs Go etcd 3.5.16, and [`oxetcd()`] builds oxetcd's executables.
//! [`GoRelease`] installs other releases of Go etcd, and [`Kubernetes`] builds its API server.
//! [`Server`] runs any of them on reserved loopback ports ([`Port`]) in a temporary [`Folder`].
//! [`Cluster`] runs several, on loopback or in [`Namespaces`] with partitions and delays between
//! them. [`poll`] waits for a condition. [`on_both_servers!`] runs a test on both implementations.
//!
//! [`succeed`], [`finish`] and [`run`] run a command, such as [`etcdctl_at`], to completion.
//! [`Masks`] makes the output of two servers comparable, and [`Sequence`] is a script of `etcdctl`
//! commands to compare them with. [`Pins`] lists the cases in which they differ, with oxetcd's
//! responses. [`golden`] unpacks recorded files, and [`image`] builds and unpacks the container image.
//!
//! For tests only. Without a reference, tests fail rather than skip their checks.
//!
//! Invariants: servers listen only on 127.0.0.1 or in the test's own namespaces; every process is
//! killed when the value that owns it is dropped.

mod both_servers;
mod cluster;
mod erlang;
mod folder;
pub mod golden;
mod history;
mod http;
pub mod image;
mod install;
mod kubernetes;
mod log_line;
mod mask;
mod network;
mod oxetcd;
mod pins;
#[cfg(feature = "pki")]
pub mod pki;
mod platform;
pub mod poll;
mod port;
mod process;
mod protobuf;
mod reference;
mod seeds;
mod sequence;
mod server;
pub mod slow_syncs;
mod this_test;
mod tools;

pub use both_servers::Etcd;
pub use cluster::{Cluster, ClusterOptions, Member, Network};
pub use erlang::Erlang;
pub use folder::{Folder, target_folder, workspace_folder};
pub use history::without_times;
pub use http::{HttpReply, http_get, http_get_at};
pub use install::{GO_WITHOUT_DEBUG_INFO, Wheel, conda_package, conda_program, go_tool, maven};
pub use kubernetes::Kubernetes;
pub use log_line::{LogLine, read_log};
pub use mask::{Mask, Masks};
pub use network::{Cuts, LinkDelay, Namespaces, Proxies, Proxy, Route, Tool};
pub use oxetcd::{oxetcd, oxetcd_on_faulty_disk, oxetcd_with_fail_points};
pub use pins::{Compared, Pins};
pub use platform::{Architecture, Platform};
pub use port::Port;
pub use process::{
    Background, Finished, Run, clear_env, finish, finish_with_input, run, run_within, signal,
    succeed,
};
pub use reference::{GoRelease, Reference, reference};
pub use seeds::seeds;
pub use sequence::{Command, Outcome, Sequence};
pub use server::{Address, Exit, Server, ServerOptions};
pub use this_test::{ran_in_child, this_test, thread_cpu_time};
pub use tools::{
    ETCDCTL_TIMEOUTS, etcdctl, etcdctl_at, etcdutl, go_etcdctl, go_etcdctl_at, go_etcdutl,
};
