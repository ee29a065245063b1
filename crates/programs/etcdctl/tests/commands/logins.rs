//! Logins with a password that is not UTF-8.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use crate::fixture::Member;
use crate::running::program;
use crate::undo::script;
use crate::undo_from_backup::ok;

#[test]
#[ignore = "needs Go etcd"]
fn password_that_an_earlier_release_stored_with_replacements_still_logs_in() {
    let member = Member::go();
    script(&member, "put a one; user add root:caf\u{fffd}; user grant-role root root; auth enable");

    let mut by_flag = member.command(&program("etcdctl"), "get a --print-value-only");
    by_flag.arg(OsStr::from_bytes(b"--user=root:caf\xe9"));
    let mut by_variable =
        member.command(&program("etcdctl"), "get a --print-value-only --user=root");
    by_variable.env("ETCDCTL_PASSWORD", OsStr::from_bytes(b"caf\xe9"));

    for command in [by_flag, by_variable] {
        let finished = harness::finish(command);
        let warning = finished.err();
        assert!(warning.contains("not valid UTF-8") && !warning.contains("caf"), "{warning}");
        assert_eq!(ok(finished), "one\n");
    }
}
