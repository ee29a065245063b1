//! Input that Go's `etcdctl` drops is refused before any write.

use std::io::{Write as _, pipe};
use std::process::Stdio;

use crate::fixture::{Background, Member, run};
use crate::running::{Running, program};

#[test]
fn script_with_input_that_would_be_dropped_writes_nothing() {
    let member = Member::oxetcd();
    let far = format!("\nput k a\n\n{}get k\n", "\n".repeat(50_000));
    let mut accepted = Vec::new();
    for (script, error) in [
        ("version(\"k\") = \"9\"\n\n\nput k a\n\nget k\n\n", "after the failure requests: get k"),
        ("\nput k a\n\n\nput other b", "after the failure requests: put other b"),
        (&far, "after the failure requests: get k"),
        ("\nput k a b\n\n\n", "quote a value"),
        ("\nput k 'a\n\n\n", "invalid syntax"),
        ("\nput k a\nget a b c\n\n\n", "invalid txn request"),
        ("mod(\"k\") > \"-1\" && mod(\"j\") = \"9\"\n\nput k a\n\n\n", "text follows the value"),
    ] {
        let finished =
            harness::finish_with_input(member.command(&program("etcdctl"), "txn"), script);
        if finished.code == 0 || !finished.err().contains(error) {
            accepted.push((error, finished.err()));
        }
    }
    assert_eq!(accepted, []);
    assert_eq!(member.ok("get k"), "");
}

#[test]
fn put_of_several_values_writes_nothing() {
    let member = Member::oxetcd();
    let finished = run(member.command(&program("etcdctl"), "put k a b"));
    assert_eq!(finished.code, 128, "{}", finished.err());
    assert_eq!(member.ok("get k"), "");

    let mut command = member.command(&program("etcdctl"), "put k a");
    command.arg("");
    assert_eq!(run(command).code, 0);
}

#[test]
fn open_pipe_is_checked_but_not_awaited() {
    let member = Member::oxetcd();
    let command = || member.command(&program("etcdctl"), "txn");

    let (reader, mut writer) = pipe().unwrap();
    writer.write_all(b"\nput k a\n\n\nget k\n").unwrap();
    let mut refused = command();
    refused.stdin(reader).stdout(Stdio::piped()).stderr(Stdio::piped());
    assert_ne!(Background(refused.spawn().unwrap()).finish().code, 0);
    assert_eq!(member.ok("get k"), "");

    let mut accepted = Running::start(command());
    let mut input = accepted.process.0.stdin.take().unwrap();
    input.write_all(b"\nput k a\n\n\n \r\n\n").unwrap();
    accepted.exits_with(0);
    assert_eq!(member.ok("get k"), "k\na\n");
}

#[test]
fn input_above_the_limit_is_refused() {
    let member = Member::oxetcd();
    let input = member.folder.path().join("input");
    std::fs::File::create(&input).unwrap().set_len(66 << 20).unwrap();

    for (line, limit) in [
        ("put k", "64 MiB"),
        ("txn", "64 MiB"),
        ("watch -i", "64 MiB"),
        ("put k --max-request-bytes=68157440", "65 MiB"),
    ] {
        let mut command = member.command(&program("etcdctl"), line);
        let refused = command.stdin(std::fs::File::open(&input).unwrap()).output().unwrap();
        let error = String::from_utf8_lossy(&refused.stderr);
        assert!(error.contains(&format!("is longer than {limit}")), "{line}: {error:.200}");
        assert_eq!(refused.status.code(), Some(3), "{line}");
    }
}
