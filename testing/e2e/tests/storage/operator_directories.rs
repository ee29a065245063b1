//! Directories belong to the operator: the server uses them in place, however they are mounted,
//! linked or spelled, and removes nothing that it did not create.
//!
//! Programs are subject to file permissions, also if root runs the tests.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use e2e::{Member, SmallDisk, runtime, script, server_under_test, without_capabilities};
use harness::poll::DEADLINE;

const SEGMENT: &str = "0000000000000000-0000000000000000.wal";

/// A script that runs `program` in `folder`, subject to file permissions.
fn unprivileged(program: &Path, folder: &Path) -> PathBuf {
    let text = format!(
        "#!/bin/sh\ncd {}\nexec {} {} \"$@\"\n",
        folder.display(),
        without_capabilities(),
        program.display()
    );
    script(&folder.join(program.file_name().unwrap()), &text)
}

/// A member that is not started yet, and its working directory.
fn member(flags: &[&str]) -> (Member, PathBuf) {
    let mut member = Member::new("directories", server_under_test(), flags);
    let folder = member.folder().to_owned();
    member.options.program = unprivileged(&server_under_test(), &folder);
    (member, folder)
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// A write after the first start survives a restart and `--force-new-cluster`.
fn keeps_data(member: &mut Member) {
    member.start();
    runtime().block_on(async { member.api().await.put(b"key", b"value").await.unwrap() });
    for flag in ["--force-new-cluster=false", "--force-new-cluster"] {
        member.kill();
        member.options.arguments.push(flag.to_owned());
        member.start();
        let found = runtime().block_on(async { member.api().await.all_at(0).await.unwrap() });
        assert_eq!(found.kvs.len(), 1, "{flag}");
    }
    member.terminate();
}

#[test]
fn other_files_in_and_next_to_the_wal_directory_are_kept() {
    let (mut member, folder) = member(&["--wal-dir=wal"]);
    let files = ["wal/notes", "wal/lost+found/file", "wal.tmp/file"].map(|name| folder.join(name));
    for file in &files {
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "foreign").unwrap();
    }
    keeps_data(&mut member);
    for file in &files {
        assert_eq!(fs::read_to_string(file).unwrap(), "foreign");
    }
}

#[test]
fn symlinked_wal_directory_is_used_in_place() {
    for (flag, link) in [("--wal-dir=link", "link"), ("--wal-dir=", "data/member/wal")] {
        let (mut member, folder) = member(&[flag]);
        let (link, target) = (folder.join(link), folder.join("disk"));
        fs::create_dir_all(link.parent().unwrap()).unwrap();
        fs::create_dir(&target).unwrap();
        symlink(&target, &link).unwrap();
        keeps_data(&mut member);
        assert!(link.is_symlink() && target.join(SEGMENT).exists(), "{flag}");
    }
}

#[test]
#[ignore = "needs root"]
fn wal_directory_may_be_a_mount_point() {
    let (mut member, folder) = member(&["--wal-dir=wal"]);
    let disk = SmallDisk::mount(&folder.join("wal"), 200);
    member.options.program = disk.program(&member.options.program, &folder.join("mounted"));
    keeps_data(&mut member);
}

#[test]
fn wal_directory_may_have_a_parent_that_cannot_be_written_or_read() {
    for mode in [0o555, 0o111] {
        let (mut member, folder) = member(&["--wal-dir=parent/wal"]);
        fs::create_dir_all(folder.join("parent/wal")).unwrap();
        set_mode(&folder.join("parent"), mode);
        keeps_data(&mut member);
    }
}

#[test]
fn data_directory_may_have_a_parent_that_cannot_be_read() {
    let (mut member, folder) = member(&[]);
    member.options.data_dir = folder.join("parent/data");
    fs::create_dir_all(&member.options.data_dir).unwrap();
    // What mode 0711 leaves to a user other than the owner.
    set_mode(&folder.join("parent"), 0o111);
    keeps_data(&mut member);
}

#[test]
fn paths_may_be_spelled_in_any_way() {
    // --data-dir, --wal-dir, and where the WAL has to be. `dir` exists, and `link` points to it.
    for (data, wal, expected) in [
        ("data/", "wal/", "wal"),
        ("data/.", "wal/.", "wal"),
        ("./dir/../data", "dir/../dir//", "dir"),
        ("link", "link/../wal/", "wal"),
        ("data", "link/", "dir"),
        (".", "dir/..", "."),
        ("data", ".", "."),
        ("data", "data", "data"),
        ("dir/data", "dir", "dir"),
    ] {
        println!("--data-dir={data} --wal-dir={wal}");
        let (mut member, folder) = member(&[&format!("--wal-dir={wal}")]);
        member.options.data_dir = data.into();
        fs::create_dir(folder.join("dir")).unwrap();
        symlink("dir", folder.join("link")).unwrap();
        keeps_data(&mut member);
        assert!(folder.join(expected).join(SEGMENT).exists());
        assert!(folder.join(data).join("member/snap/db").exists());
    }
}

#[test]
fn a_file_at_the_path_of_a_unix_socket_is_kept() {
    let (mut member, folder) = member(&["--listen-metrics-urls=unix://notes:0"]);
    fs::write(folder.join("notes:0"), "foreign").unwrap();
    assert_eq!(member.start_and_fail(DEADLINE), 1);
    assert_eq!(fs::read_to_string(folder.join("notes:0")).unwrap(), "foreign");
}

#[test]
fn a_snapshot_is_saved_into_a_directory_that_cannot_be_read() {
    let (mut member, folder) = member(&[]);
    member.start();
    fs::create_dir(folder.join("drop")).unwrap();
    set_mode(&folder.join("drop"), 0o333);
    let etcdctl = unprivileged(&server_under_test().with_file_name("etcdctl"), &folder);
    let arguments = ["--endpoints", &member.endpoint(), "snapshot", "save", "drop/backup.db"];
    harness::succeed(Command::new(etcdctl).args(arguments).args(e2e::ETCDCTL_TIMEOUTS));
    assert!(folder.join("drop/backup.db").exists());
}
