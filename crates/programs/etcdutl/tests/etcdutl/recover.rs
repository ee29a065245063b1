//! Directories that `recover plan` must refuse or distrust.

use data_dir::MemberDir;
use data_dir::state_file::StateFile;
use std::fs;
use std::path::{Path, PathBuf};

use crate::fixture::{Etcd, assert_failed, etcdutl, run, succeeded, text};

/// Restores a member, which is never started, into a directory beside `file`.
fn restored(file: &Path, name: &str, members: &[&str]) -> PathBuf {
    let dir = file.with_file_name(name);
    let members = Vec::from_iter(members.iter().map(|it| format!("{it}=unix://{it}:2380")));
    let cluster = format!("--initial-cluster={}", members.join(","));
    let url = format!("--initial-advertise-peer-urls=unix://{name}:2380");
    let flags = ["--name", name, "--data-dir", text(&dir), &cluster, &url];
    succeeded(etcdutl(&[&["snapshot", "restore", text(file)], &flags[..]].concat()));
    dir
}

#[test]
fn files_that_do_not_belong_together_are_refused() {
    let (folder, file) = Etcd::Oxetcd37.backup().file();
    let dir = restored(&file, "a", &["a", "b"]);
    let foreign = restored(&file, "c", &["c"]);
    let refused = etcdutl(&["recover", "plan", text(&dir), text(&foreign)]);
    assert_failed(&refused, 1, &["different clusters"]);

    // A restore has one entry for each member, so this database is older than the raft snapshot.
    for name in ["member/snap/db", "member/db.sums"] {
        fs::copy(foreign.join(name), dir.join(name)).unwrap();
    }
    let copy = folder.path().join("copy");
    let refused = etcdutl(&["backup", "--data-dir", text(&dir), "--backup-dir", text(&copy)]);
    assert_failed(&refused, 1, &["is at index 1, but the raft log goes from 2"]);
    let plan = || etcdutl(&["recover", "plan", text(&dir)]);
    assert_failed(&plan(), 1, &["the WAL does not connect them"]);

    fs::copy(&file, dir.join("member/snap/0000000000000002.snap.db")).unwrap();
    assert_failed(&plan(), 1, &["was installing a snapshot"]);
}

#[test]
fn a_path_beside_the_data_directory_leads_to_it() {
    let mut cluster = Etcd::Oxetcd37.cluster(1);
    cluster.start().unwrap();
    cluster.member(0).terminate().unwrap();
    let dir = cluster.members()[0].options.data_dir.canonicalize().unwrap();
    let parent = dir.parent().unwrap();

    let hint = format!("Did you mean the data directory {:?}?", text(&dir));
    for wrong in [parent, &dir.join("member"), &dir.join("member/wal")] {
        let missing = format!("no entries in \"{}/member/wal\"", text(wrong));
        let refused = etcdutl(&["recover", "plan", text(wrong)]);
        assert_failed(&refused, 1, &[&missing, &hint, "Only if no member has data"]);
    }

    let plan = succeeded(etcdutl(&["recover", "plan", text(&dir), text(parent)])).out();
    assert!(plan.contains(&hint), "{plan}");
}

#[test]
fn an_unconfirmed_member_ranks_before_a_superseded_one_and_promises_nothing() {
    let mut cluster = Etcd::Oxetcd37.cluster(1);
    cluster.start().unwrap();
    cluster.member(0).terminate().unwrap();
    let unconfirmed = cluster.members()[0].options.data_dir.clone();
    let superseded = cluster.folder().join("superseded");
    succeeded(run(Path::new("cp"), &["-r", text(&unconfirmed), text(&superseded)]));
    let mut history = membership::history::Record::default();
    history.is_superseded = true;
    fs::write(MemberDir::inside(&superseded).state_file(StateFile::History), history.text())
        .unwrap();
    fs::write(MemberDir::inside(&unconfirmed).state_file(StateFile::Unconfirmed), "").unwrap();

    let plan =
        succeeded(etcdutl(&["recover", "plan", text(&superseded), text(&unconfirmed)])).out();
    assert!(plan.contains("is ranked last, because it is superseded"), "{plan}");
    assert!(plan.contains("may be lost, because it is unconfirmed"), "{plan}");
}
