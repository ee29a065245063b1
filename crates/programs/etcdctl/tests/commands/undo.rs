//! `history --prefix` and `revert`, against oxetcd and Go etcd.

use std::io::Read;

use harness::Port;

use crate::fixture::{
    Background, Etcd, Member, TIMEOUTS, command, etcdctl, on_both_servers, outcome, run,
};
use crate::relay::Relay;

/// Runs commands that are separated by `; `.
pub fn script(member: &Member, lines: &str) {
    for line in lines.split("; ") {
        member.ok(line);
    }
}

pub fn grant(member: &Member) -> String {
    member.ok("lease grant 3600").split(' ').nth(1).unwrap().to_owned()
}

#[track_caller]
fn assert_fails(member: &Member, line: &str, code: i32, message: &str) {
    let (found, _, error) = outcome(&run(member.command(&etcdctl(), line)));
    assert!(found == code && error.contains(message), "{line}: {found}: {error}");
}

const HISTORY: &str = "\
revision 2: created a/1 (3 B)
revision 3: created a/\\x1b[2J (1 B)
revision 5: deleted a/\\x1b[2J
revision 6: updated a/1 (1 B)
revision 7: created a/2 (1 B)
revision 8: created a/3 (1 B)
revision 9: deleted a/3
revision 10: deleted a/1
revision 10: deleted a/2

To undo the last deletions (3), use revert with --to-revision=8.
";

on_both_servers!(history_lists_the_changes_of_a_prefix);
fn history_lists_the_changes_of_a_prefix(etcd: Etcd) {
    let member = Member::start(etcd);
    let history = |line| harness::without_times(&member.ok(line));
    assert_eq!(history("history a/ --prefix"), "No key with this prefix has changed.\n");
    script(&member, "put a/1 one; put a/\x1b[2J 2; put a0 1; del a/\x1b[2J; put a/1 1");
    script(&member, "put a/2 2; put a/3 3; del a/3; del a/ --prefix; put b 1");
    assert_eq!(history("history a/ --prefix"), HISTORY);
    let last = "revision 10: deleted a/1\nrevision 10: deleted a/2\n";
    assert_eq!(history("history a/ --prefix --rev=10"), last);

    member.ok("compaction 7");
    let listed = history("history a/ --prefix");
    let rest = &HISTORY[HISTORY.find("revision 7").unwrap()..];
    assert_eq!(listed, format!("The history before revision 7 is compacted.\n\n{rest}"));
    let json = concat!(
        r#"{"prefix":"YS8y","compact_revision":7,"revisions":[{"revision":7,"#,
        r#""action":"created","create_revision":7,"version":1,"value":"Mg==","key":"YS8y"},"#,
        r#"{"revision":10,"action":"deleted","key":"YS8y"}],"revision":11}"#,
    );
    assert_eq!(history("history a/2 --prefix -w json").trim(), json);
    assert_fails(&member, "history a/ --prefix --rev=12", 1, "its newest revision is 11");
    assert_fails(&member, "history a/ --prefix --rev=-1", 128, "must not be negative");
    assert_fails(&member, "history a/ --rev=8", 128, "--rev needs --prefix");
}

on_both_servers!(revert_lists_the_changes_and_writes_them_only_with_yes);
fn revert_lists_the_changes_and_writes_them_only_with_yes(etcd: Etcd) {
    let member = Member::start(etcd);
    member.txn(["a/changed", "a/deleted", "a/same", "a0"].map(|key| format!("put {key} old")));
    script(&member, "put a/changed new; del a/deleted; put a/same old; put a/\x07 new; del a0");
    let changes = "delete a/\\a\nupdate a/changed\ncreate a/deleted\n\n";
    let totals = "Would create 1, update 1, delete 1, skip 0. Add --yes to write the changes.";
    let revert = "revert a/ --prefix --to-revision=2";
    assert_eq!(member.ok(revert), format!("{changes}{totals}\n"));
    let json = concat!(
        r#"{"to_revision":2,"revision":7,"dry_run":true,"changes":[{"key":"YS8H","#,
        r#""action":"delete"},{"key":"YS9jaGFuZ2Vk","action":"update"},{"key":"YS9kZWxldGVk","#,
        r#""action":"create"}],"created":1,"updated":1,"deleted":1,"skipped":0,"#,
        r#""complete":true}"#,
    );
    assert_eq!(member.ok(&format!("{revert} -w json")).trim(), json);

    let totals = "Created 1, updated 1, deleted 1, skipped 0. The state before is at revision 7.";
    assert_eq!(member.ok(&format!("{revert} --yes")), format!("{changes}{totals}\n"));
    assert_eq!(member.ok("get a --prefix"), member.ok("get a/ --prefix --rev=2"));
    assert_eq!(member.ok(&format!("{revert} --yes")), "Nothing to revert.\n");

    member.ok("revert a --prefix --to-revision=7 --yes");
    assert_eq!(member.ok("get a --prefix"), member.ok("get a --prefix --rev=7"));
    let created = member.ok(&format!("{revert} --deleted-only --yes"));
    assert!(created.starts_with("create a/deleted\n\nCreated 1, updated 0, deleted 0,"));
    assert_eq!(member.ok("revert a --to-revision=2 --yes"), "Nothing to revert.\n");
    member.ok("revert a0 --to-revision=2 --yes");
    assert_eq!(member.ok("get a --prefix --print-value-only"), "new\nnew\nold\nold\nold\n");
}

on_both_servers!(revert_attaches_leases_and_skips_those_that_are_gone);
fn revert_attaches_leases_and_skips_those_that_are_gone(etcd: Etcd) {
    let member = Member::start(etcd);
    let live = grant(&member);
    let revoked = grant(&member);
    let keys = [("a/deleted", &live), ("a/detached", &live), ("a/revoked", &revoked)];
    member.txn(keys.map(|(key, lease)| format!("put {key} 1 --lease={lease}")));
    script(&member, &format!("del a/deleted; put a/detached 1; lease revoke {revoked}"));
    let skip = format!("skip   a/revoked: lease {revoked} has expired or was revoked");
    for flag in ["", "--yes"] {
        let out = member.ok(&format!("revert a/ --prefix --to-revision=2 {flag}"));
        let changes = format!("create a/deleted\nupdate a/detached\n{skip}\n\n");
        assert!(out.starts_with(&changes), "{out}");
    }
    assert_eq!(member.ok("get a/ --prefix"), "a/deleted\n1\na/detached\n1\n");
    member.ok(&format!("lease revoke {live}"));
    assert_eq!(member.ok("get a/ --prefix"), "");
}

on_both_servers!(revert_skips_keys_that_change_while_it_runs);
fn revert_skips_keys_that_change_while_it_runs(etcd: Etcd) {
    let member = Member::start(etcd);
    // The output for these keys fills the pipe, so the command pauses before the keys `a/z*`.
    let filler = (0..1100).map(|number| format!("put a/{number:01000} old"));
    let lease = grant(&member);
    let leased = ["a/!", "a/z5"].map(|key| format!("put {key} old --lease={lease}"));
    member.txn(filler.chain(leased).chain([1, 2, 4].map(|it| format!("put a/z{it} old"))));
    script(&member, "del a/ --prefix; put a/z2 new; put a/z3 new");

    let line = "revert a/ --prefix --to-revision=2 --yes";
    let mut revert = Background::start(member.command(&etcdctl(), line));
    revert.0.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    member.txn([1, 2, 3].map(|number| format!("put a/z{number} concurrent")));
    member.ok(&format!("lease revoke {lease}"));

    let (code, out, error) = outcome(&revert.finish());
    assert!(code == 1 && error.contains("(3) that another client wrote"), "{code}: {error}");
    assert!(out.contains("\nskip   a/z3: another client wrote it meanwhile\ncreate a/z4\n"));
    assert!(out.contains(&format!("\nskip   a/z5: lease {lease} has expired")));
    assert!(out.contains("\nCreated 1,102, updated 0, deleted 0, skipped 4."));
    let values = member.ok("get a/z --prefix --print-value-only");
    assert_eq!(values, "concurrent\nconcurrent\nconcurrent\nold\n");
}

on_both_servers!(revert_continues_after_a_lost_connection);
fn revert_continues_after_a_lost_connection(etcd: Etcd) {
    let member = Member::start(etcd);
    member.txn((0..300).map(|number| format!("put a/{number:03} value-{number}")));
    member.ok("del a/ --prefix");
    let relay = Relay::to(member.endpoint());
    relay.cut_at(b"value-200", 0);
    let revert = "revert a/ --prefix --to-revision=2 --yes";
    let line = format!("{revert} --endpoints={} {}", relay.endpoint, TIMEOUTS.join(" "));
    let (code, out, error) = outcome(&run(command(&etcdctl(), &line)));
    assert!(code == 1 && error.contains("Run the command again"), "{code}: {error}");
    assert!(out.contains("\nCreated 128, "), "{out}");
    assert!(member.ok(revert).contains("\nCreated 172, "));
    assert_eq!(member.ok("get a/ --prefix"), member.ok("get a/ --prefix --rev=2"));
}

on_both_servers!(revert_stays_within_the_limits_of_the_server);
fn revert_stays_within_the_limits_of_the_server(etcd: Etcd) {
    let member =
        Member::with_flags(etcd.program(), &["--max-txn-ops=5", "--max-request-bytes=20000"]);
    // The comparison repeats the key, so the first put fits only without it.
    member.ok(&format!("put a/{} 1", "!".repeat(12_000)));
    for group in 0..6 {
        member.txn((0..5).map(|number| format!("put a/{group}{number} small")));
        member.ok(&format!("put a/large{group} {}", "x".repeat(15_000)));
    }
    member.ok("del a/ --prefix");
    let line = "revert a/ --prefix --to-revision=14 --yes";
    assert_fails(&member, line, 1, "skipped keys (1) that exceed --max-request-bytes");
    assert_eq!(member.ok("get a/ --prefix"), member.ok("get a/0 b --rev=14"));
}

on_both_servers!(revert_reads_a_compacted_revision_from_another_member);
fn revert_reads_a_compacted_revision_from_another_member(etcd: Etcd) {
    let restored = Member::start(etcd);
    script(&restored, "put a/1 first; put a/2 first; put a/1 second");
    let from = format!("--from-endpoints={}", restored.endpoint());
    for &destination in etcd.destinations() {
        let member = Member::start(destination);
        script(&member, "put a/1 first; put a/2 first; del a/ --prefix; put b 1; compaction 5");
        let revert = "revert a/ --prefix --yes";
        let advice = "compacted revision 3; its oldest revision is 5. For an older one, restore";
        assert_fails(&member, &format!("{revert} --to-revision=3"), 1, advice);
        member.ok(&format!("{revert} --to-revision=3 {from}"));
        assert_eq!(member.ok("get a/ --prefix"), "a/1\nfirst\na/2\nfirst\n");
        member.ok(&format!("{revert} {from}"));
        assert_eq!(member.ok("get a/ --prefix"), "a/1\nsecond\na/2\nfirst\n");

        let future = "--from-endpoints has no revision 5; its newest revision is 4";
        assert_fails(&member, &format!("{revert} --to-revision=5 {from}"), 1, future);
        assert_fails(&member, &format!("revert b --yes {from}"), 1, "has none of the keys");
        assert_eq!(member.ok("get b"), "b\n1\n");
    }
    assert!(restored.ok("get a/1 -w fields").contains("\"Revision\" : 4\n"));
}

on_both_servers!(revert_rejects_bad_input);
fn revert_rejects_bad_input(etcd: Etcd) {
    let member = Member::start(etcd);
    member.ok("put a 1");
    for (arguments, code, message) in [
        ("--to-revision=1", 128, "needs one argument"),
        ("a b --to-revision=1", 128, "needs one argument"),
        ("a", 128, "needs --to-revision"),
        ("a --to-revision=0", 128, "at least 1"),
        ("a --to-revision=-1", 128, "at least 1"),
        ("a --to-revision=1 --from-endpoints=", 128, "empty endpoint"),
        ("a --from=", 128, "--from is empty"),
        ("a --from=x --from-endpoints=127.0.0.1:1", 128, "only one of --from and"),
        ("a --to-time=5m --timeline=1", 128, "need --from"),
        ("a --to-time=5m --from-endpoints=x", 128, "instead of --to-time"),
        ("a --from=x --to-time=5m --to-revision=1", 128, "only one of --to-revision and"),
        ("a --to-revision=1 -w table", 4, "simple and json"),
        ("a --to-revision=3", 1, "the cluster has no revision 3; its newest revision is 2"),
    ] {
        assert_fails(&member, &format!("revert --yes {arguments}"), code, message);
    }
    let mut empty_key = member.command(&etcdctl(), "revert --yes --to-revision=1");
    empty_key.arg("");
    assert!(run(empty_key).err().contains("the key is empty"));

    let unused = Port::take().unwrap();
    let from = format!("--from-endpoints=127.0.0.1:{}", unused.number());
    let line = format!("revert a --yes {from} --dial-timeout=30s --command-timeout=100ms");
    assert_fails(&member, &line, 1, &format!("failed to read from {from}"));
    assert_eq!(member.ok("get a"), "a\n1\n");
}

on_both_servers!(undo_needs_only_permission_on_the_prefix);
fn undo_needs_only_permission_on_the_prefix(etcd: Etcd) {
    let member = Member::start(etcd);
    script(&member, "put a/1 1; del a/1; user add root:r; user grant-role root root");
    script(&member, "user add app:p; role add app; user grant-role app app");
    script(&member, "role grant-permission app readwrite a/ --prefix; auth enable");
    assert!(member.ok("history a/ --prefix --user=app:p").contains("--to-revision=2."));
    let flags = "--prefix --to-revision=2 --yes --user=app:p";
    assert_fails(&member, &format!("revert a {flags}"), 1, "permission denied");
    let from = format!("--from-endpoints={}", member.endpoint());
    assert!(member.ok(&format!("revert a/ {flags} {from}")).starts_with("create a/1\n"));
}

#[test]
fn r_still_abbreviates_role() {
    assert!(run(command(&etcdctl(), "r add --help")).out().contains("etcdctl role add"));
}

#[test]
fn revert_does_not_return_a_key_to_its_former_holder() {
    let member = Member::oxetcd();
    let [former, gone, holder] = [(); 3].map(|()| grant(&member));
    member
        .txn([format!("put a/1 former --lease={former}"), format!("put a/2 same --lease={gone}")]);
    member.txn(["a/1 holder", "a/2 same"].map(|put| format!("put {put} --lease={holder}")));
    member.ok(&format!("lease revoke {gone}"));

    let revert = |key: &str| {
        let line = format!("revert {key} --to-revision=2 --yes");
        run(member.command(&crate::running::program("etcdctl"), &line))
    };
    assert_eq!(revert("a/2").code, 0);
    let changed = revert("a/1");
    assert!(changed.out().contains(&format!("skip   a/1: it is held by lease {holder}")));
    assert!(changed.code == 1 && changed.err().contains("because another lease holds them"));
    assert_eq!(member.ok("get a/ --prefix"), "a/1\nholder\na/2\nsame\n");
}

#[test]
fn revert_leaves_a_held_lock() {
    let member = Member::oxetcd();
    let lease = grant(&member);
    script(&member, &format!("put a/config 1; del a/config; put a/lock held --lease={lease}"));

    let line = "revert a/ --prefix --to-revision=2 --yes";
    let reverted = run(member.command(&crate::running::program("etcdctl"), line));
    assert_eq!(reverted.code, 0, "{}", reverted.err());
    assert!(reverted.out().contains(&format!("skip   a/lock: it is held by lease {lease}")));
    assert_eq!(member.ok("get a/ --prefix"), "a/config\n1\na/lock\nheld\n");
}
