//! A member whose clients have used up its file descriptors.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;

use e2e::Member;
use harness::poll;

use super::{diagnose, etcdctl_may_time_out, oxetcd};

/// Leaves 50 descriptors to clients. They are used up long before 80% of all are.
const OPEN_FILES_MAX: usize = 200;

#[test]
fn commands_that_time_out_at_the_connection_limit_name_it() {
    let mut member = Member::new("connection-limit", oxetcd(), &["--unsafe-no-fsync"]);
    let wrapper = member.folder().join("limited");
    let program = oxetcd().display().to_string();
    let script = format!("#!/bin/sh\nulimit -n {OPEN_FILES_MAX} && exec '{program}' \"$@\"\n");
    let source = wrapper.with_extension("sh");
    std::fs::write(&source, script).unwrap();

    // A file that this process has written may still be open in a child of another test.
    assert!(Command::new("install").arg(source).arg(&wrapper).status().unwrap().success());
    member.options.program = wrapper;
    member.start();
    let endpoint = &member.endpoint();

    let mut leaked = Vec::from_iter((0..40).map(|_| leak(&member)));
    diagnose(endpoint, "", &["open-files-nearly-used"]);

    leaked.extend((0..12).map(|_| leak(&member)));
    for command in ["status", "doctor", "put key value"] {
        poll::until(&format!("{command} names the limit"), || {
            leaked.push(leak(&member));
            let line = format!("{command} --command-timeout=1s");
            let error = etcdctl_may_time_out(endpoint, &line).err();
            error.contains("open-file limit of 200").then_some(()).ok_or(error)
        });
    }
}

/// A connection without a request would be closed.
fn leak(member: &Member) -> TcpStream {
    let mut stream = e2e::gateway_client::connect(member);
    stream.write_all(b"GET /version HTTP/1.1\r\nHost: member\r\n\r\n").unwrap();
    stream.read_exact(&mut [0]).unwrap();
    stream
}
