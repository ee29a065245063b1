//! Responses have the [shape](e2e::shapes) that Go etcd gives them, at a member and at a gRPC proxy.
//! `testdata/shape-differences.txt` lists the exceptions.

mod grpc;
mod http1;
mod paused;

use std::path::Path;

use e2e::{Member, Process, assert_matches_go, server_under_test, testdata};
use harness::{Compared, Pins, Port};

/// The name of each case, with the shape of its response.
type Shapes = Vec<(String, String)>;

/// Compares the shapes that `record` gets from the program `go` and from the one under test.
fn compare(label: &str, go: &Path, record: impl Fn(&Path) -> Shapes) {
    let expected = record(go);
    let found = record(&server_under_test());

    let mut results = Vec::new();
    for ((case, expected), (_, found)) in expected.into_iter().zip(found) {
        results.push(Compared { case: format!("{label} {case}"), expected, found });
    }
    assert_matches_go(&Pins::new([testdata("shape-differences.txt")]), "shape", &results);
}

/// A member with a key for each way of sending a response. The list of those from `1` to `2` is sent in
/// pieces.
fn member_with_keys(program: &Path, flags: &[&str]) -> Member {
    let member = Member::started("shapes", program.to_owned(), flags);
    for (key, bytes) in [("small", 1), ("3k", 3000), ("100k", 100_000), ("1m", 1_000_000)] {
        e2e::gateway_client::put(&member, key, &"v".repeat(bytes));
    }
    member
}

/// `etcd grpc-proxy` in front of a member.
struct Proxy {
    _process: Process,
    _port: Port,
    endpoint: String,
}

impl Proxy {
    fn start(program: &Path, member: &Member) -> Self {
        let port = Port::take().unwrap();
        let endpoint = format!("127.0.0.1:{}", port.number());
        let line = format!(
            "grpc-proxy start --endpoints={} --listen-addr={endpoint} --advertise-client-url={endpoint}",
            member.endpoint()
        );
        let process = Process::spawn(program, member.folder(), "proxy", &line);
        process.wait_for_log("started gRPC proxy");
        Self { _process: process, _port: port, endpoint }
    }
}
