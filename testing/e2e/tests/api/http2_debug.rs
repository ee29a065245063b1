//! With `GODEBUG=http2debug=2`, request headers are logged in Go etcd's format.

use std::path::PathBuf;

use e2e::{Member, server_under_test};
use harness::reference;

const LINE: &str = "http2: decoded hpack field ";
/// Fields that differ from call to call.
const NOT_COMPARED: [&str; 1] = ["\"grpc-timeout\""];

/// The header fields that a server logs for two puts sent to a host name.
fn logged_fields(program: PathBuf) -> Vec<String> {
    let mut member = Member::new("http2-debug", program, &[]);
    member.options.variables.push(("GODEBUG".to_owned(), "http2debug=2".to_owned()));
    member.start();
    let endpoint = format!("http://localhost:{}", member.client_port());
    for value in ["1", "2"] {
        harness::succeed(harness::go_etcdctl_at(&endpoint).args(["put", "key", value]));
    }
    let port = member.client_port().to_string();
    member.terminate();
    let log = std::fs::read_to_string(&member.options.log).unwrap();
    let lines = log.lines().filter_map(|line| line.split_once(LINE));
    // Each line starts with a timestamp.
    let lines = lines.inspect(|(time, _)| assert_eq!(time.len(), 20, "{time:?}"));
    let lines = lines.map(|(_, field)| field.replace(&port, "PORT"));
    lines.filter(|line| !NOT_COMPARED.iter().any(|name| line.contains(name))).collect()
}

#[test]
fn header_fields_are_logged_like_go_etcd() {
    let oxetcd = logged_fields(server_under_test());
    assert!(
        oxetcd.contains(&"header field \":authority\" = \"localhost:PORT\"".to_owned()),
        "{oxetcd:?}"
    );
    let puts = oxetcd.iter().filter(|line| line.contains("/etcdserverpb.KV/Put"));
    assert_eq!(puts.count(), 2);
    assert_eq!(oxetcd, logged_fields(reference().unwrap().program("etcd")));
}
