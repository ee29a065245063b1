//! A restore from a crashed member's own database, compared with the puts in its raft log.

use data_dir::MemberDir;
use harness::{Finished, Folder};
use offline::database::Database;
use offline::progress::Progress;
use std::path::Path;
use std::time::Duration;

use crate::crashed::Op::{AddLearner, Empty, Garbage, Put};
use crate::crashed::{Crashed, Op, key_at, offset_of_put, segment};
use crate::fixture::{ETCDUTL, assert_failed, etcdutl, run, succeeded, text};

/// The last entry of `Crashed::started("a")`, which is a put.
const APPLIED: usize = 3;

const PARTIAL: &str = "only a part of the WAL is usable";
const UNUSABLE: &str = "restoring without the WAL";

/// Restores the database in `dir` with further `flags`.
fn try_restore(dir: &Path, flags: &[&str]) -> Finished {
    let source = MemberDir::inside(dir).database();
    let target = dir.with_extension("restored");
    let line = ["snapshot", "restore", text(&source), "--skip-hash-check", "--data-dir"];
    etcdutl(&[&line[..], &[text(&target)], flags].concat())
}

/// Like [`try_restore`]. Returns the new keys and the log.
fn restore(dir: &Path, flags: &[&str]) -> (Vec<String>, String) {
    let log = succeeded(try_restore(dir, flags)).err();
    (restored_keys(dir), log)
}

fn restored_keys(dir: &Path) -> Vec<String> {
    let target = dir.with_extension("restored");
    let restored = Database::open(&MemberDir::inside(&target).database(), Duration::ZERO).unwrap();
    let mut keys = Vec::new();
    let scanned = restored.scan(Progress::hidden(), |_, key| {
        // The empty key marks the bumped revision.
        keys.extend((!key.is_empty()).then(|| String::from_utf8_lossy(key).into_owned()));
    });
    scanned.unwrap();
    keys
}

/// The keys of a member that has applied `tail` too.
fn keys_after(tail: &[Op]) -> Vec<String> {
    let mut keys = vec![key_at(APPLIED)];
    for (op, index) in tail.iter().zip(APPLIED + 1..) {
        if *op == Put {
            keys.push(key_at(index));
        }
    }
    keys
}

#[test]
fn restore_has_every_put_of_the_raft_log() {
    let tails: [&[Op]; 6] = [
        &[],
        &[Empty],
        &[Put, Empty],
        &[Empty, Put],
        &[Put, AddLearner('b')],
        &[Empty, Put, AddLearner('b'), Put, Empty],
    ];
    for tail in tails {
        let uncommitted = Crashed::started("a").then(3, tail);
        let last = uncommitted.last_index();
        let middle = last.min(APPLIED + 2);

        // The commit index in the WAL may lag behind the writes that the leader has acknowledged.
        for (commit, snapshot) in [(APPLIED, 0), (last, APPLIED), (middle, middle)] {
            let mut member = uncommitted.clone();
            member.commit = commit;
            member.snapshot = snapshot;
            let folder = Folder::new("wal-tail").unwrap();

            let (keys, log) = restore(&member.write(folder.path(), 'a'), &[]);
            assert_eq!(keys, keys_after(tail), "{tail:?}, commit {commit}, snapshot {snapshot}");
            assert!(!log.contains("missing"), "{log}");
        }
    }
}

#[test]
fn restore_of_several_members_prints_the_commands_that_keep_the_puts_in_the_wal() {
    let two_members = [
        "--initial-cluster=default=http://localhost:2380,b=unix://b:2380",
        "--initial-cluster-token=a token",
    ];
    for tail in [[Empty, AddLearner('b')], [Put, Empty], [Empty, Put]] {
        let folder = Folder::new("wal-tail").unwrap();
        let dir = Crashed::started("a").then(3, &tail).committed().write(folder.path(), 'a');

        let mut finished = try_restore(&dir, &two_members);
        if tail.contains(&Put) {
            assert_failed(&finished, 1, &["only in the WAL"]);
            assert!(!dir.with_extension("restored").exists());

            let error = finished.err();
            let commands = error.lines().filter_map(|line| line.strip_prefix("etcdutl "));
            let commands: Vec<_> = commands.map(|words| format!("\"$0\" {words}")).collect();
            finished = run(Path::new("sh"), &["-c", &commands.join(" && "), ETCDUTL]);
        }
        assert!(succeeded(finished).err().contains("unix://b:2380"));
        assert_eq!(restored_keys(&dir), keys_after(&tail));
    }
}

#[test]
fn copy_of_a_database_lacks_writes_only_if_a_member_has_used_it() {
    let folder = Folder::new("wal-tail").unwrap();
    let dir = Crashed::started("a").then(3, &[Put]).committed().write(folder.path(), 'a');
    restore(&dir, &["--bump-revision=0"]);

    for (source, is_used) in [(dir.with_extension("restored"), false), (dir, true)] {
        let copy = folder.path().join(format!("copy-{is_used}"));
        std::fs::copy(MemberDir::inside(&source).database(), &copy).unwrap();
        let target = format!("--data-dir={}", copy.with_extension("restored").display());
        let line = ["snapshot", "restore", text(&copy), "--skip-hash-check", &target];
        let log = succeeded(etcdutl(&line)).err();
        assert_eq!(log.contains("writes are missing"), is_used, "{log}");
    }
}

#[test]
fn status_warns_only_if_the_wal_has_a_put() {
    for tail in [[Empty, AddLearner('b')], [Put, Empty], [Empty, Put]] {
        let folder = Folder::new("wal-tail").unwrap();
        let dir = Crashed::started("a").then(3, &tail).committed().write(folder.path(), 'a');

        let database = MemberDir::inside(&dir).database();
        let log = succeeded(etcdutl(&["snapshot", "status", text(&database)])).err();
        assert_eq!(log.contains("the WAL is ahead"), tail.contains(&Put), "{tail:?}: {log}");
    }
}

#[test]
fn restore_stops_before_an_unreadable_entry_and_warns() {
    for (intact, warning) in [(0, UNUSABLE), (2, PARTIAL)] {
        let first_missing = APPLIED + intact + 1;
        let before = Crashed::started("a").then(2, &vec![Put; intact]);

        for (op, has_snapshot) in [(Put, false), (Garbage, false), (Garbage, true)] {
            let mut member = before.then(2, &[op, Put, Put]).committed();
            member.snapshot = if has_snapshot { first_missing + 1 } else { 0 };
            let folder = Folder::new("wal-tail").unwrap();
            let dir = member.write(folder.path(), 'a');
            if op == Put {
                corrupt_put(&dir, first_missing);
            }

            let (keys, log) = restore(&dir, &[]);
            assert_eq!(keys, keys_after(&vec![Put; intact]), "{op:?}, {has_snapshot}");
            assert!(log.contains(warning), "{log}");
            assert!(log.contains(&format!("\"first-missing-index\": {first_missing}")), "{log}");
        }
    }
}

#[test]
fn corrupt_wal_is_used_only_if_it_has_the_databases_last_entry() {
    let started = Crashed::started("a");
    let mut of_another_term = started.then(3, &[Empty]);
    of_another_term.applied += 1;
    // A restored database is in the first term, like the start of any other log.
    let mut in_first_term = started.clone();
    in_first_term.applied = 1;

    for (database, expected) in [(of_another_term, keys_after(&[])), (in_first_term, Vec::new())] {
        let folder = Folder::new("wal-tail").unwrap();
        let dir = started.then(2, &[Put; 4]).committed().write(folder.path(), 'a');
        corrupt_put(&dir, APPLIED + 3);
        database.write_database(&MemberDir::inside(&dir));

        let (keys, log) = restore(&dir, &[]);
        assert_eq!(keys, expected);
        assert!(log.contains(UNUSABLE), "{log}");
    }
}

fn corrupt_put(dir: &Path, index: usize) {
    let mut bytes = std::fs::read(segment(dir)).unwrap();
    let offset = offset_of_put(&bytes, index);
    bytes[offset] ^= 1;
    std::fs::write(segment(dir), bytes).unwrap();
}
