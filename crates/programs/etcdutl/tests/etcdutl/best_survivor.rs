//! The survivor that `recover plan` chooses, and its promise that no acknowledged write is lost.

use data_dir::MemberDir;
use data_dir::state_file::StateFile;
use harness::Folder;
use std::fs;
use std::path::Path;

use crate::crashed::Op::{Add, AddLearner, Empty, Publish, Put, PutV2};
use crate::crashed::{Crashed, offset_of_put, segment};
use crate::fixture::{etcdutl, succeeded, text};

/// The verdicts of a plan.
struct Plan {
    best: char,
    is_lossless: bool,
    text: String,
}

/// Plans with the directories that have these one-letter `names`.
fn plan(parent: &Path, names: &str) -> Plan {
    let dirs = Vec::from_iter(names.chars().map(|name| parent.join(name.to_string())));
    let mut words = vec!["recover", "plan"];
    words.extend(dirs.iter().map(|dir| text(dir)));
    let text = succeeded(etcdutl(&words)).out();

    let (_, name) = text.split_once("The best survivor is \"").unwrap();
    let is_lossless = text.contains("No acknowledged write is lost");
    assert_eq!(text.contains("Acknowledged writes may be lost"), !is_lossless, "{text}");
    // Clients may have seen the revisions of lost writes.
    assert_eq!(text.contains("--bump-revision=0"), is_lossless, "{text}");
    Plan { best: name.chars().next().unwrap(), is_lossless, text }
}

/// Writes the same log for each of the members `names`.
fn write_all(member: &Crashed, names: &str) -> Folder {
    let folder = Folder::new("survivors").unwrap();
    for name in names.chars() {
        member.write(folder.path(), name);
    }
    folder
}

fn mark(parent: &Path, name: &str, file: StateFile) {
    fs::write(MemberDir::inside(&parent.join(name)).state_file(file), "").unwrap();
}

#[test]
fn plan_keeps_the_acknowledged_writes_of_any_quorum_in_any_order() {
    // The leader `a` was cut off, and has the longest log. `b` and `c` then acknowledged a put in
    // term 3, and their leader `c` has one more entry.
    let folder = Folder::new("survivors").unwrap();
    let started = Crashed::started("abc");
    let acknowledged = started.then(3, &[Empty, Put]);
    started.then(2, &[Put; 5]).write(folder.path(), 'a');
    acknowledged.write(folder.path(), 'b');
    acknowledged.clone().committed().then(3, &[Put]).write(folder.path(), 'c');

    for names in "a b c ab ba ac ca bc cb abc acb bac bca cab cba".split(' ') {
        // The only one of these members that gets the votes of all the others.
        let elected = "cba".chars().find(|name| names.contains(*name)).unwrap();

        let plan = plan(folder.path(), names);
        assert_eq!(plan.best, elected, "{}", plan.text);
        assert_eq!(plan.is_lossless, names.len() >= 2, "{}", plan.text);
    }
}

#[test]
fn nothing_is_lost_only_if_every_quorum_includes_a_survivor() {
    let three = Crashed::started("abc");
    let with_fourth = three.then(2, &[Add('d'), Publish('d')]);
    // The log, the survivors, and the quorums that can have committed later entries.
    let cases = [
        (Crashed::started("a"), "a", "a"),
        (Crashed::started("ab"), "a ab", "ab"),
        (with_fourth.clone().committed(), "a ad abd", "abc abd acd bcd"),
        (three.then(2, &[AddLearner('d'), Publish('d')]).committed(), "ad ab", "ab ac bc"),
        // An uncommitted change may have been dropped, or committed without the member's knowledge.
        (with_fourth, "ad ab", "ab ac bc abd acd bcd"),
        (Crashed::started("ab").then(2, &[Add('c')]), "a ab", "ab ac bc"),
    ];
    for (log, survivors, quorums) in cases {
        for names in survivors.split(' ') {
            let has_survivor = |quorum: &str| names.chars().any(|name| quorum.contains(name));

            let plan = plan(write_all(&log, names).path(), names);
            assert_eq!(plan.is_lossless, quorums.split(' ').all(has_survivor), "{}", plan.text);
        }
    }
}

#[test]
fn member_that_forgot_acknowledged_entries_stands_for_no_quorum() {
    let log = Crashed::started("abc").then(2, &[Put, Put]);
    let faults: [&dyn Fn(&Path); 5] = [
        &|parent| {
            fs::remove_dir_all(parent.join("b")).unwrap();
            Crashed::empty().write(parent, 'b');
        },
        &|parent| mark(parent, "b", StateFile::Lost),
        &|parent| mark(parent, "b", StateFile::RolledBack),
        // Copies of a running member, whose database or durable offsets are newer than the WAL.
        &|parent| {
            let mut later = log.then(2, &[Put]);
            later.applied = later.last_index();
            later.write_database(&MemberDir::inside(&parent.join("b")));
        },
        &|parent| {
            let path = segment(&parent.join("b"));
            let bytes = fs::read(&path).unwrap();
            fs::write(path, &bytes[..offset_of_put(&bytes, log.last_index())]).unwrap();
        },
    ];
    for fault in faults {
        let folder = write_all(&log, "ab");
        fault(folder.path());

        let plan = plan(folder.path(), "ab");
        assert!(plan.text.contains("those that reached only \"b\", \"c\"."), "{}", plan.text);
    }
}

#[test]
fn doubted_member_is_never_preferred_and_its_newer_entries_count_as_lost() {
    let short = Crashed::started("abc");
    let long = short.then(2, &[Put]);
    for doubt in [StateFile::Diverged, StateFile::Unconfirmed] {
        for (doubted, other, is_lossless) in [(&long, &short, false), (&short, &long, true)] {
            let folder = write_all(doubted, "a");
            other.write(folder.path(), 'b');
            mark(folder.path(), "a", doubt);

            let plan = plan(folder.path(), "ab");
            assert_eq!(plan.best, 'b', "{}", plan.text);
            assert_eq!(plan.is_lossless, is_lossless, "{}", plan.text);
        }

        let folder = write_all(&Crashed::started("a"), "a");
        mark(folder.path(), "a", doubt);
        assert!(!plan(folder.path(), "a").is_lossless);
    }
}

#[test]
fn only_a_directory_without_entries_is_left_out() {
    let log = Crashed::started("abc");
    let folder = write_all(&log, "abc");
    let member = |name| MemberDir::inside(&folder.path().join(name));
    fs::remove_dir_all(member("b").wal()).unwrap();
    fs::remove_file(member("c").database()).unwrap();

    // Either file may be elsewhere, and have the newest writes.
    for name in ["b", "c"] {
        let refused = etcdutl(&["recover", "plan", text(&folder.path().join(name))]);
        assert!(refused.err().contains("It may have the newest writes"), "{}", refused.err());
    }

    // A member creates its database before its WAL.
    let mut unstarted = log;
    unstarted.applied = 0;
    unstarted.write_database(&member("b"));
    let plan = plan(folder.path(), "ab");
    assert!(plan.text.contains("has no data") && !plan.is_lossless, "{}", plan.text);
}

#[test]
fn plan_says_if_it_leaves_v2_data_out() {
    for tail in [[Put, Put], [PutV2, Put], [Put, PutV2]] {
        let folder = write_all(&Crashed::started("a").then(2, &tail), "a");
        let text = plan(folder.path(), "a").text;
        assert_eq!(text.contains("Its v2 data is left out"), tail.contains(&PutV2), "{text}");
    }
}
