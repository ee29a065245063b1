//! `etcdutl get`, and `revert` from a snapshot, a directory, a continuous backup or a restored member.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use harness::{Finished, Folder, poll};

use crate::fixture::{Member, command, outcome, run};
use crate::running::program;
use crate::undo::{grant, script};

fn etcdutl(line: &str) -> Finished {
    run(command(&program("etcdutl"), line))
}

fn revert(member: &Member, line: &str) -> Finished {
    run(member.command(&program("etcdctl"), &format!("revert {line}")))
}

#[track_caller]
pub fn ok(finished: Finished) -> String {
    assert_eq!(finished.code, 0, "{}", finished.err());
    finished.out()
}

#[track_caller]
pub fn assert_fails(finished: Finished, code: i32, message: &str) {
    let (found, out, error) = outcome(&finished);
    assert!(found == code && out.is_empty() && error.contains(message), "{found}: {out}{error}");
}

pub fn path(member: &Member, name: &str) -> String {
    member.folder.path().join(name).display().to_string()
}

pub fn save(member: &Member) -> String {
    let file = path(member, "snapshot.db");
    member.ok(&format!("snapshot save {file}"));
    file
}

#[test]
fn get_prints_what_etcdctl_prints() {
    let mut member = Member::oxetcd();
    member.txn((0..50).map(|number| format!("put a/{number} {}", 100 - number)));
    script(&member, "put a/7 new; del a/8; compaction 2");
    member.ok(&format!("put b 1 --lease={}", grant(&member)));
    let lines = [
        "a/7",
        "a/8",
        "a/8 --rev=2 --print-value-only",
        "a/ --prefix --hex",
        "a/2 a/4 --keys-only",
        "a/3 --from-key -w fields",
        "a/ --prefix --limit=25 -w json",
        "a/ --prefix --sort-by=VALUE --limit=30",
        "a/ --prefix --order=DESCEND",
        "a/ --prefix --min-mod-rev=3 -w json",
        "a/ --prefix --count-only -w fields",
    ];
    // A file has no IDs and no term.
    let comparable = |out: String| {
        let body = out.split_once(r#""kvs""#).map_or(&*out, |(_, body)| body);
        body.lines()
            .filter(|it| !it.contains("ID") && !it.contains("Term"))
            .collect::<Vec<_>>()
            .join("\n")
    };
    let expected = lines.map(|line| comparable(member.ok(&format!("get {line}"))));
    let (file, data) = (save(&member), path(&member, "data"));
    assert_fails(etcdutl(&format!("get {data} b --timeout=1ms")), 1, "stop the server");
    member.stop();
    for source in [&file, &data] {
        assert_eq!(
            lines.map(|it| comparable(ok(etcdutl(&format!("get {source} {it}"))))),
            expected
        );
    }
    for (line, code, message) in [
        (file.clone(), 128, "needs a source, a key"),
        (format!("{file} b --rev=1"), 1, "it has the revisions 2 to 5"),
        (format!("{file} b --rev=6"), 1, "it has the revisions 2 to 5"),
        (format!("{file} b --to-time=5m"), 128, "needs the URL of a continuous backup"),
        (format!("{file} b -w table"), 4, "table not supported"),
        (format!("{data}/.. b"), 1, "give file://"),
    ] {
        assert_fails(etcdutl(&format!("get {line}")), code, message);
    }
}

#[test]
fn get_reads_the_wal_of_a_killed_member_and_leaves_no_file() {
    let mut member = Member::with_flags(program("etcd"), &["--backend-batch-interval=1h"]);
    member.ok("put a only-in-the-wal");
    member.kill();
    let database = || fs::read(path(&member, "data/member/snap/db")).unwrap();
    let (before, temporary) = (database(), Folder::new("get").unwrap());
    let mut get = command(&program("etcdutl"), &format!("get {} a", path(&member, "data")));
    get.env("TMPDIR", temporary.path());
    assert_eq!(ok(run(get)), "a\nonly-in-the-wal\n");
    assert!(database() == before && fs::read_dir(temporary.path()).unwrap().count() == 0);
}

#[test]
fn an_altered_value_fails_the_page_checksums() {
    let mut member = Member::oxetcd();
    member.ok("put a original");
    member.stop();
    let [data, file, link] = ["data", "data/member/snap/db", "link"].map(|it| path(&member, it));
    symlink(&file, &link).unwrap();
    let mut bytes = fs::read(&file).unwrap();
    while let Some(at) = bytes.windows(8).position(|window| window == b"original") {
        bytes[at] = b'O';
    }
    fs::write(&file, bytes).unwrap();
    for line in [
        format!("snapshot status {file}"),
        format!("hashkv {file}"),
        format!("hashkv {link}"),
        format!("get {data} a"),
        format!("recover plan {data}"),
    ] {
        assert_fails(etcdutl(&line), 1, "checksum");
    }
    fs::write(path(&member, "data/member/db.sums"), "unusable").unwrap();
    assert_eq!(ok(etcdutl(&format!("get {data} a"))), "a\nOriginal\n");
}

#[test]
fn revert_keeps_a_lock_whose_lease_expired_on_the_restored_member() {
    let members = [Member::oxetcd(), Member::oxetcd()];
    let [held, expired] = members.each_ref().map(|member| {
        let lease = grant(member);
        script(member, &format!("put a/data old; put a/lock holder --lease={lease}"));
        lease
    });
    let [member, restored] = &members;
    script(member, "del a/data; put a/new 1");
    restored.ok(&format!("lease revoke {expired}"));
    let out =
        ok(revert(member, &format!("a/ --prefix --yes --from-endpoints={}", restored.endpoint())));
    assert_eq!(member.ok("get a/ --prefix"), "a/data\nold\na/lock\nholder\n");
    assert!(out.contains(&format!("skip   a/lock: it is held by lease {held}\n")), "{out}");
}

#[test]
fn revert_reads_a_snapshot() {
    let member = Member::oxetcd();
    script(&member, &format!("put a/1 first; put a/2 {}; put a/1 second", "x".repeat(20_000)));
    let (old, from) = (member.ok("get a/ --prefix"), format!("--yes --from={}", save(&member)));
    script(&member, "del a/ --prefix; put a/3 new; put b 1; compaction 7");
    member.ok(&format!("put a/lock holder --lease={}", grant(&member)));
    ok(revert(&member, &format!("a/1 {from} --to-revision=2")));
    assert_eq!(member.ok("get a/1 a/3"), "a/1\nfirst\n");
    ok(revert(&member, &format!("a/ --prefix {from}")));
    assert_fails(revert(&member, &format!("b {from}")), 1, "none of the keys at revision 4");
    assert_fails(revert(&member, &format!("b {from}.missing --to-revision=2")), 1, "no such file");
    assert_eq!(member.ok("get a c"), format!("{old}a/lock\nholder\nb\n1\n"));
}

/// A member that backs up to `store`, and the URL of that backup.
pub fn member_with_backup(store: &Folder) -> (Member, String) {
    let url = format!("file://{}", store.path().display());
    let flags = [&format!("--backup-url={url}"), "--backup-log-interval=100ms"];
    (Member::with_flags(program("etcd"), &flags), url)
}

#[test]
fn revert_reads_a_continuous_backup_at_a_time() {
    let store = Folder::new("revert-store").unwrap();
    let (member, url) = member_with_backup(&store);
    let has = |flags: &str, value: &str| {
        poll::until("the backup has the point", || {
            let found = etcdutl(&format!("get {url} a --print-value-only {flags}"));
            (found.out() == value).then_some(()).ok_or_else(|| found.err())
        });
    };
    member.ok("put a first");
    has("", "first\n");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let time = format!("--to-time={}", backup::layout::format_time(now.as_millis() as u64));
    has(&time, "first\n");
    script(&member, "del a; put a second; compaction 4; put a third");
    has("", "third\n");
    let dry_run = revert(&member, &format!("a --from={url} {time}"));
    assert!(dry_run.err().contains("with --to-revision=2."), "{}", dry_run.err());
    assert!(ok(dry_run).starts_with("update a\n"));
    ok(revert(&member, &format!("a --from={url} --to-revision=2 --yes")));
    assert_eq!(member.ok("get a"), "a\nfirst\n");
    let export = format!("export a --from={url} {time} --values-only");
    let export = ok(run(member.command(&program("etcdctl"), &export)));
    assert_eq!(export, member.ok("export a --values-only"));
}

#[test]
fn commands_accept_the_flags_that_they_offer_for_the_nearest_point() {
    let store = Folder::new("nearest-store").unwrap();
    let (member, url) = member_with_backup(&store);
    let etcdctl = |line: &str| run(member.command(&program("etcdctl"), line));
    member.ok("put a first");
    poll::until("the backup has the key", || {
        etcdutl(&format!("get {url} a --print-value-only")).out() == "first\n"
    });

    for name in ["revert", "export"] {
        for time in ["2001-01-01T00:00:00Z", "2201-01-01T00:00:00Z"] {
            let line = format!("{name} a --from={url}");
            let error = etcdctl(&format!("{line} --to-time={time}")).err();
            let offer = error.lines().find(|it| it.contains("nearest restorable")).unwrap();
            ok(etcdctl(&format!("{line} {}", offer.rsplit_once(": ").unwrap().1)));
        }
    }
}

#[test]
fn revert_deletes_nothing_if_etcdutl_fails_midway() {
    let member = Member::oxetcd();
    script(&member, "put a/1 1; put a/2 2");
    // An `etcdutl` that fails after the first key.
    let [own, mock] = ["etcdctl", "etcdutl"].map(|name| member.folder.path().join(name));
    let get = format!("'{}' get '{}' a/1 -w protobuf", program("etcdutl").display(), save(&member));
    fs::write(path(&member, "get"), format!("{get}; exit 7")).unwrap();
    symlink("/bin/sh", mock).unwrap();
    // A file that this process has written may still be open in a child of another test.
    assert!(Command::new("cp").arg(program("etcdctl")).arg(&own).status().unwrap().success());
    let mut revert = member.command(&own, "revert a/ --prefix --yes --from=any");
    revert.current_dir(member.folder.path());
    assert_fails(run(revert), 1, "exit status: 7");
    assert_eq!(member.ok("get a/2"), "a/2\n2\n");
}

#[test]
fn revert_hints_at_prefix_if_only_that_would_match() {
    let member = Member::oxetcd();
    member.ok("put old/1 1");
    let from = format!("--from={}", save(&member));
    script(&member, "del old/1; put new/1 1");
    for source in ["--to-revision=2", &from] {
        for (key, is_hinted) in [("old/", true), ("new/", true), ("old/1", false), ("no", false)] {
            let error = revert(&member, &format!("{key} {source}")).err();
            assert_eq!(error.contains("Add --prefix"), is_hinted, "{key} {source}: {error}");
        }
    }
}
