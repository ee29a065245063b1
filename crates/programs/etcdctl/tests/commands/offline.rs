//! The commands that run `etcdutl`. With Go's `etcdutl`, they must behave as in Go's `etcdctl`.

use std::path::{Path, PathBuf};

use harness::Folder;

use crate::fixture::{Member, command, etcdctl, go, outcome, run};

/// Links `etcdctl` into `folder`, away from any `etcdutl` in the build directory.
fn install(folder: &Path) -> PathBuf {
    let program = folder.join("etcdctl");
    let linked = std::fs::hard_link(etcdctl(), &program);
    linked.or_else(|_| std::fs::copy(etcdctl(), &program).map(drop)).unwrap();
    program
}

#[test]
#[ignore = "needs Go etcd"]
fn output_and_restored_data_equal_those_of_go() {
    let mut member = Member::go();
    let folder = member.folder.path().to_owned();
    member.ok("put a 1");
    member.ok(&format!("snapshot save {}/-backup.db", folder.display()));
    member.stop();
    let programs = [install(&folder), go("etcdctl")];
    let run_in_folder = |program: &Path, line: &str| {
        let mut command = command(program, &format!("{} {line}", member.flags[0]));
        command.current_dir(&folder).env("PATH", go("etcdutl").parent().unwrap());
        // Commands that connect refuse a variable beside its flag.
        command.env("ETCDCTL_ENDPOINTS", member.endpoint());
        let (code, output, messages) = outcome(&run(command));
        let is_log = |line: &&str| line.contains("\tinfo\t");
        (code, output, messages.lines().filter(|line| !is_log(line)).collect::<Vec<_>>().join("\n"))
    };
    for (line, code) in [
        ("snapshot status ./-backup.db", 0),
        ("-w json snapshot status -- -backup.db", 0),
        ("snapshot status", 128),
        ("snapshot status missing.db", 1),
        ("snapshot restore", 128),
        ("snapshot restore ./-backup.db --bump-revision=5", 128),
        ("snapshot restore ./-backup.db --data-dir=data", 1),
        ("defrag --data-dir=data", 0),
    ] {
        let [found, expected] = programs.each_ref().map(|program| run_in_folder(program, line));
        assert_eq!((&found, found.0), (&expected, code), "{line}");
    }
    let peer = "http://127.0.0.1:1";
    let restore = format!(
        "snapshot restore ./-backup.db --name=n --initial-cluster=n={peer} \
         --initial-advertise-peer-urls={peer} --bump-revision=0x100 --mark-compacted"
    );
    let restored = run_in_folder(&programs[0], &restore);
    let notice = "Deprecated: Use `etcdutl snapshot restore` instead.\n";
    assert_eq!(restored, (0, String::new(), notice.to_owned()));
    std::fs::remove_dir_all(folder.join("data")).unwrap();
    std::fs::rename(folder.join("n.etcd"), folder.join("data")).unwrap();
    let fields = member.started().ok("get a -w fields");
    assert!(fields.contains("\"Revision\" : 258\n") && fields.contains("\"Value\" : \"1\""));
}

#[test]
#[ignore = "needs Go etcd"]
fn etcdutl_is_taken_from_the_own_directory_and_then_from_path() {
    let [own, path] = ["ctl-own", "ctl-path"].map(|name| Folder::new(name).unwrap());
    let program = install(own.path());
    let status = || {
        let mut command = command(&program, "snapshot status file -w table");
        command.env("PATH", path.path());
        outcome(&run(command))
    };
    let (code, _, message) = status();
    assert!(code == 1 && message.ends_with("neither in etcdctl's directory nor in PATH"));
    std::os::unix::fs::symlink(go("etcdutl"), path.path().join("etcdutl")).unwrap();
    let (code, _, message) = status();
    assert!(code == 1 && message.contains("Error: stat file"), "{message}");
    std::fs::write(own.path().join("etcdutl"), "not executable").unwrap();
    let (code, _, message) = status();
    let expected = format!("cannot run {}/etcdutl: Permission denied", own.path().display());
    assert!(code == 1 && message.contains(&expected), "{message}");
}
