//! Commands as a locked-down pod runs them: by a user that may write the files only through their
//! group, and without a writable temporary directory.

use harness::Finished;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use crate::fixture::{ETCDUTL, Etcd, run, status, succeeded, text, tree};

const SERVER_USER: u32 = 4001;
const TOOL_USER: u32 = 4002;
const GROUP: u32 = 4000;

/// Runs `etcdutl` with a `$TMPDIR` in which even root can create nothing.
fn without_tmpdir(words: &[&str]) -> Finished {
    let mut command = Command::new(ETCDUTL);
    command.args(words).env("TMPDIR", "/dev/null");
    harness::finish(command)
}

#[test]
fn restore_of_a_database_in_use_needs_no_temporary_directory() {
    let mut cluster = Etcd::Oxetcd37.cluster(1);
    cluster.start().unwrap();
    let database = cluster.members()[0].options.data_dir.join("member/snap/db");
    let restored = cluster.folder().join("restored");

    let flags = ["--skip-hash-check", "--data-dir", text(&restored)];
    succeeded(without_tmpdir(&[&["snapshot", "restore", text(&database)], &flags[..]].concat()));
    status(&restored.join("member/snap/db"));
    let files = tree(&restored);
    assert!(files.keys().all(|path| !path.contains("restoring")), "{files:?}");
}

#[test]
#[ignore = "needs root"]
fn defrag_by_a_group_member_leaves_the_files_usable_for_their_owner() {
    let mut cluster = Etcd::Oxetcd37.with_data();
    cluster.member(0).terminate().unwrap();
    // Other users may be unable to reach the workspace.
    let pod = tempfile::tempdir().unwrap();
    fs::set_permissions(pod.path(), Permissions::from_mode(0o755)).unwrap();
    let data = pod.path().join("data");
    let system = |program: &str, words: &[&str]| succeeded(run(Path::new(program), words));
    system("cp", &[ETCDUTL, text(pod.path())]);
    system("cp", &["-r", text(&cluster.members()[0].options.data_dir), text(&data)]);
    system("chown", &["-R", &format!("{SERVER_USER}:{GROUP}"), text(&data)]);
    system("chmod", &["-R", "g+rwX", text(&data)]);

    // Each run must open the files that the run before it has written.
    for (user, owner) in [(0, SERVER_USER), (TOOL_USER, TOOL_USER), (SERVER_USER, SERVER_USER)] {
        let mut command = Command::new(pod.path().join("etcdutl"));
        command.args(["defrag", "--data-dir", text(&data)]).uid(user).gid(GROUP);
        let log = succeeded(harness::finish(command)).err();
        assert_eq!(log.contains("cannot keep the owner"), user != 0, "{log}");
        for file in ["member/snap/db", "member/db.sums"] {
            let found = data.join(file).metadata().unwrap();
            let access = (found.uid(), found.gid(), found.mode() & 0o777);
            assert_eq!(access, (owner, GROUP, 0o660), "{file} after a run by user {user}");
        }
    }
}
