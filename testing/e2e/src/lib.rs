//! The library of the end-to-end tests, which run real server processes.
//!
//! The crate root has what most tests need: the [server under test](server_under_test), a
//! [`Member`] that can be stopped and restarted, and gRPC clients ([`Api`]). Each public module
//! serves one subject. Processes, ports and networks come from [`harness`].
//!
//! | module in `tests/` | subject |
//! |---|---|
//! | `api` | gRPC, the gateway and the HTTP endpoints, compared with Go etcd |
//! | `startup` | flags, configuration files, bootstrap, resource limits |
//! | `storage` | data directories, corruption, disk failures, SIGKILL |
//! | `cluster` | several members, also mixed with Go etcd and under network faults |
//! | `security` | TLS, authorization, access to the repair routes |
//! | `operations` | `doctor`, `space`, `history`, `top` and the console |
//! | `third_party` | unmodified programs that use etcd |
//!
//! `cargo xtask test --full` starts one process per second-level module, as in
//! `cargo test -p e2e storage::golden::`. Tests that need root or third-party programs are
//! marked `#[ignore]`; the landing and full tiers run them with `--include-ignored`.
//!
//! Tests must pass on a busy machine. They wait for conditions with [`harness::poll`], run a load
//! until it reaches a count, and raise the timeouts that must not fire ([`STABLE_LEADER`],
//! [`ETCDCTL_TIMEOUTS`]). Bounds on time belong in the simulator or the benchmark.
//!
//! Invariants: every process is killed when the value that owns it is dropped, also on a panic; a
//! test that cannot run fails; tests may share a process, so none changes its environment or
//! working directory, and a network namespace is entered by one thread only.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod api;
pub mod bad_endpoints;
pub mod bad_flags;
pub mod bad_input;
pub mod catchup;
pub mod clusters;
pub mod corruption;
pub mod dns_server;
pub mod errors;
pub mod faults;
pub mod gateway_client;
pub mod golden;
pub mod http_client;
pub mod kill;
pub mod kubeadm;
mod limits;
mod member;
pub mod mixed;
pub mod operator;
pub mod out_of_service;
mod parallel;
pub mod power;
mod process;
mod script;
pub mod sequences;
pub mod shapes;
mod small_disk;
mod socket;
pub mod third_party;
mod timeouts;
mod under_test;

pub use api::{Api, runtime};
pub use limits::raise_descriptor_limit;
pub use member::{Member, Start};
pub use parallel::in_parallel;
pub use process::Process;
pub use script::{preload_library, script, without_capabilities};
pub use small_disk::SmallDisk;
pub use socket::allow_closed;
pub use timeouts::{ETCDCTL_TIMEOUTS, STABLE_LEADER, connect, dial_options};
pub use under_test::{
    assert_matches_go, count, reference_is_under_test, require_oxetcd, server_under_test, testdata,
    write_pause,
};
