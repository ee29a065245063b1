//! `import --prune` and `revert` lose no keys to a refused put, a slip or an interruption.

use std::fs;

use harness::{Finished, Folder};

use crate::files::{END, revision, typed};
use crate::fixture::{Etcd, Member, TIMEOUTS, command, on_both_servers, outcome, run};
use crate::relay::Relay;
use crate::running::{Running, program};
use crate::undo::script;
use crate::undo_from_backup::{assert_fails, ok, path};

/// A complete export with `count` keys, such as `a/new007` for the name `new`.
fn export(prefix: &str, name: &str, count: usize, value: &str) -> String {
    let first = format!("{{\"oxetcd_export\":1,\"prefix\":\"{prefix}\"}}\n");
    let keys = (0..count).map(|number| typed(&format!("{prefix}{name}{number:03}"), value));
    first + &keys.collect::<String>() + END
}

fn etcdctl(member: &Member, line: &str) -> Finished {
    run(member.command(&program("etcdctl"), line))
}

fn prune(member: &Member, prefix: &str, flags: &str, file: &str) -> Finished {
    let mut import = member.command(&program("etcdctl"), &format!("import --prune {flags}"));
    import.args([prefix, "-"]);
    harness::finish_with_input(import, file)
}

fn count(member: &Member, prefix: &str) -> usize {
    member.ok(&format!("get {prefix} --prefix --keys-only")).split_whitespace().count()
}

pub fn with_quotas(quotas: &str) -> (Member, Folder) {
    let folder = Folder::new("ctl-quotas").unwrap();
    let file = folder.path().join("quotas.yaml");
    fs::write(&file, quotas).unwrap();
    let flag = format!("--quota-file={}", file.display());
    (Member::with_flags(program("etcd"), &[&flag]), folder)
}

#[test]
fn nothing_is_deleted_after_a_quota_refuses_a_put() {
    let (member, _folder) = with_quotas("- {prefix: a/z, keys: 150}\n");
    let assert_refused = |finished: Finished| {
        let (code, _, error) = outcome(&finished);
        assert!(code == 1 && error.contains(r#"quota exceeded: prefix "a/z""#), "{error}");
        assert_eq!(count(&member, "a/old"), 150);
    };
    ok(prune(&member, "a/", "--yes", &export("a/", "z-first", 150, "1")));
    let first = revision(&member);
    // These keys sort before the refused ones, and fill more than one transaction.
    ok(prune(&member, "a/", "--yes", &export("a/", "old", 150, "1")));
    member.ok("put a/z 1");

    assert_refused(etcdctl(&member, &format!("revert a/ --prefix --to-revision={first} --yes")));
    assert_refused(prune(&member, "a/", "--yes", &export("a/", "z-second", 150, "1")));
}

#[test]
fn delete_first_makes_room_in_a_full_quota() {
    let (member, _folder) = with_quotas("- {prefix: a/, keys: 5}\n");
    member.ok("put a/config 1");
    let revert = format!("revert a/ --prefix --to-revision={} --yes", revision(&member));
    member.ok("del a/config");
    ok(prune(&member, "a/", "--yes", &export("a/", "flood", 5, "1")));

    let (code, _, error) = outcome(&etcdctl(&member, &revert));
    assert!(code == 1 && error.contains("again with --delete-first"), "{error}");
    let (code, _, error) = outcome(&etcdctl(&member, &format!("{revert} --deleted-only")));
    assert!(code == 1 && error.contains("Make room or raise it"), "{error}");
    assert_eq!(etcdctl(&member, &format!("{revert} --delete-first --max-deletes=4")).code, 1);
    assert_eq!(count(&member, "a/flood"), 5);

    ok(etcdctl(&member, &format!("{revert} --delete-first")));
    assert_eq!(member.ok("get a/ --prefix"), "a/config\n1\n");
    ok(prune(&member, "a/", "--yes --delete-first", &export("a/", "new", 5, "1")));
    assert_eq!((count(&member, "a/"), count(&member, "a/new")), (5, 5));
}

on_both_servers!(nothing_is_deleted_after_a_put_that_is_too_large);
fn nothing_is_deleted_after_a_put_that_is_too_large(etcd: Etcd) {
    let member = Member::start(etcd);
    script(&member, "put a/1 old; put a/z old");
    let large = typed("a/large", &"x".repeat(2000));
    let file = export("a/", "small", 1, "1").replace(END, &(large + END));
    let (code, out, error) = outcome(&prune(&member, "a/", "--yes --max-request-bytes=999", &file));
    assert_eq!(member.ok("get a/ --prefix"), "a/1\nold\na/small000\n1\na/z\nold\n");
    assert!(code == 1 && error.contains("(2) that are deleted only if no put"), "{error}");
    assert!(out.starts_with("skip   a/1: nothing is deleted after a refused put\n"), "{out}");
}

#[test]
fn rate_limit_only_slows_an_import_and_a_mirror() {
    let (member, _folder) = with_quotas("- {prefix: /*/, writes-per-second: 36}\n");
    // The first transaction takes the turns of 3.5 s, and a request may wait only for 2 s of them.
    ok(prune(&member, "/a/", "--yes", &export("/a/", "key", 130, "1")));
    assert_eq!(count(&member, "/a/"), 130);

    let line = format!("make-mirror --prefix=/a/ --dest-prefix=/b/ {}", member.endpoint());
    let mut mirror = Running::start(member.command(&program("etcdctl"), &line));
    mirror.runs_until("the copy", &|_| count(&member, "/b/") == 130);
}

on_both_servers!(slips_get_a_warning_and_max_deletes_stops_them);
fn slips_get_a_warning_and_max_deletes_stops_them(etcd: Etcd) {
    let member = Member::start(etcd);
    let keys = ["app/a", "other/a", "stage/a", "stage/b", "stage-eu/a"];
    member.txn(keys.map(|key| format!("put {key} 1")));
    for (from, to, warning) in [
        ("app/", "stage", "does not end with a slash"),
        ("app", "stage", "does not end with a slash"),
        ("app", "stage/", "--from-prefix does not end with a slash"),
        ("app/", "", "the prefix is empty"),
        ("ap/", "stage/", "the file has no keys"),
    ] {
        let file = member.ok(&format!("export {from}"));
        let flags = format!("--from-prefix={from}");
        let listed = prune(&member, to, &flags, &file);
        assert!(listed.code == 0 && listed.err().contains(warning), "{to}: {}", listed.err());
        assert_eq!(prune(&member, to, &format!("{flags} --max-deletes=1"), &file).code, 1);
        let refused = prune(&member, to, &format!("{flags} --max-deletes=1 --yes"), &file);
        assert!(refused.err().contains(warning), "{to}: {}", refused.err());
        assert_fails(refused, 1, "than --max-deletes=1; nothing was written");

        let unlimited = prune(&member, to, &format!("{flags} --yes"), &file);
        assert_fails(unlimited, 1, "despite the warning, add --max-deletes=");
    }
    let mut revert = member.command(&program("etcdctl"), "revert --prefix --to-revision=1");
    revert.args(["", "--max-deletes=0", "--yes"]);
    let refused = run(revert);
    assert_eq!(refused.err().matches("Warning: ").count(), 2, "{}", refused.err());
    assert_fails(refused, 1, "more keys (5) than --max-deletes=0");
    assert_eq!(revision(&member), 2);

    let flags = "--from-prefix=app/ --max-deletes=1 --yes";
    let pruned = prune(&member, "stage/", flags, &member.ok("export app/"));
    assert!(!pruned.err().contains("Warning"), "{}", pruned.err());
    assert!(ok(pruned).starts_with("delete stage/b\n\n"));

    // With a limit, a file without keys does empty the prefix.
    ok(prune(
        &member,
        "other/",
        "--from-prefix=ap/ --max-deletes=1 --yes",
        &member.ok("export ap/"),
    ));
    assert_eq!(count(&member, "other/"), 0);
}

on_both_servers!(revision_for_the_undo_is_printed_before_the_first_write);
fn revision_for_the_undo_is_printed_before_the_first_write(etcd: Etcd) {
    let member = Member::start(etcd);
    script(&member, "put a/key000 first-write; put a/key000 2");
    let file = path(&member, "keys.jsonl");
    fs::write(&file, export("a/", "key", 1, "first-write")).unwrap();
    for line in [format!("import a/ {file} -w json"), "revert a/key000 --to-revision=2".into()] {
        let relay = Relay::to(member.endpoint());
        relay.cut_at(b"first-write", 0);
        let line = format!("{line} --yes --endpoints={} {}", relay.endpoint, TIMEOUTS.join(" "));
        let error = run(command(&program("etcdctl"), &line)).err();
        assert!(error.contains("use revert with --to-revision=3."), "{error}");
    }
    assert_eq!(revision(&member), 3);
}

on_both_servers!(large_revert_needs_no_temporary_directory);
fn large_revert_needs_no_temporary_directory(etcd: Etcd) {
    let member = Member::start(etcd);
    ok(prune(&member, "a/", "--yes", &export("a/", "key", 5, &"x".repeat(1_000_000))));
    let line = format!("revert a/ --prefix --to-revision={} --yes", revision(&member));
    member.ok("del a/ --prefix");
    let mut revert = member.command(&program("etcdctl"), &line);
    revert.env("TMPDIR", path(&member, "missing"));
    assert!(ok(run(revert)).contains("\nCreated 5, "));
}

#[test]
fn large_import_and_export_need_no_temporary_directory() {
    let member = Member::start(Etcd::Oxetcd);
    let without_directory = |line| {
        let mut command = member.command(&program("etcdctl"), line);
        command.env("TMPDIR", path(&member, "missing"));
        command
    };

    let value = "x".repeat(1_000_000);
    ok(harness::finish_with_input(
        without_directory("import a/ - --yes"),
        export("a/", "key", 5, &value),
    ));
    assert_eq!(count(&member, "a/"), 5);
    assert!(ok(run(without_directory("export a/"))).len() > 5 * value.len());
}
