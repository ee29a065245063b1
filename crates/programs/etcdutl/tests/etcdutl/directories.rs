//! `defrag` and `migrate` on the directories of stopped members, and all commands on one in use.

use harness::Cluster;
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStderr, Command, Stdio};

use crate::fixture::{
    ETCDUTL, Etcd, assert_failed, contents, etcdutl, go_etcdutl, json, on_both_servers, run,
    status, succeeded, text, tree,
};

/// A stopped member with the sample data.
struct Stopped {
    cluster: Cluster,
    contents: String,
    data: PathBuf,
    database: PathBuf,
}

impl Stopped {
    fn new(etcd: Etcd) -> Self {
        let mut cluster = etcd.with_data();
        let contents = contents(&cluster.endpoints()[0]);
        cluster.member(0).terminate().unwrap();
        let data = cluster.members()[0].options.data_dir.clone();
        Self { cluster, contents, database: data.join("member/snap/db"), data }
    }

    fn migrate(&self, flags: &[&str]) -> harness::Finished {
        etcdutl(&[&["migrate", "--data-dir", text(&self.data), "--target-version"], flags].concat())
    }

    /// Starts `etcd` on the directory, checks its data, and stops it.
    fn assert_boots(&mut self, etcd: Etcd) {
        let member = self.cluster.member(0);
        member.options.program = etcd.program();
        member.start().unwrap();
        assert_eq!(contents(&member.endpoint()), self.contents);
        member.terminate().unwrap();
    }

    /// Asserts that `db.sums` matches the database, so that a server need not recompute it.
    fn assert_checksums_match(&self) {
        let checksums = self.data.join("member/db.sums");
        assert!(checksums.exists());
        let options =
            bolt::Options { checksums: bolt::Checksums::At(checksums), ..Default::default() };
        let (mut writer, view) = bolt::open(&env::RealDisk, &self.database, &options).unwrap();
        writer.find_free_pages().unwrap();
        assert!(!view.had_lost_checksums());
    }
}

#[test]
fn defrag_shrinks_the_file_and_keeps_every_row() {
    assert_defragments(Etcd::Oxetcd37, etcdutl);
}

#[test]
#[ignore = "needs Go etcd"]
fn go_reads_every_row_after_defrag() {
    assert_defragments(Etcd::Oxetcd37, go_etcdutl);
    assert_defragments(Etcd::Go, go_etcdutl);
}

#[test]
fn create_and_defrag_keep_more_keys_than_one_transaction_holds() {
    let folder = harness::Folder::new("many-keys").unwrap();
    let [export, file, data] = ["export", "backup.db", "data"].map(|name| folder.path().join(name));
    let count = backend::BATCH_OPERATIONS + 100;
    let fields = r#""value":"","create_revision":2,"mod_revision":2,"version":1"#;
    let mut lines = vec![r#"{"oxetcd_export":1,"prefix":"","revision":2}"#.to_owned()];
    lines.extend((0..count).map(|number| format!(r#"{{"key":"{number:05}",{fields}}}"#)));
    lines.push(r#"{"end":true}"#.to_owned());
    std::fs::write(&export, lines.join("\n")).unwrap();

    succeeded(etcdutl(&["snapshot", "create", text(&export), text(&file)]));
    succeeded(etcdutl(&["snapshot", "restore", text(&file), "--data-dir", text(&data)]));
    succeeded(etcdutl(&["defrag", "--data-dir", text(&data)]));
    assert_eq!(status(&data.join("member/snap/db"))["totalKey"], count);
}

/// Defragments a directory of `etcd`. `reader` is the `etcdutl` that checks the result.
fn assert_defragments(etcd: Etcd, reader: fn(&[&str]) -> harness::Finished) {
    let mut member = Stopped::new(etcd);
    let (before, files) = (status(&member.database), tree(&member.data));
    let log = succeeded(etcdutl(&["defrag", "--data-dir", text(&member.data)])).err();
    assert!(log.contains("\tfinished defragmenting directory\t"), "{log}");
    let after = json(reader(&["snapshot", "status", "-w=json", text(&member.database)]));
    assert_eq!(after["hash"], before["hash"]);
    let size = member.database.metadata().unwrap().len();
    assert_eq!(after["totalSize"], size);
    assert!(size < before["totalSize"].as_u64().unwrap() / 2, "{before} became {after}");
    assert!(tree(&member.data).keys().eq(files.keys()));
    if matches!(etcd, Etcd::Oxetcd37) {
        member.assert_checksums_match();
    }
    member.assert_boots(etcd);
}

#[test]
#[ignore = "needs Go etcd"]
fn migrate_takes_a_go_directory_up_and_down() {
    let mut member = Stopped::new(Etcd::Go);
    let before = status(&member.database);
    for (target, steps, version) in [("3.6", 1, "3.6.0"), ("3.7", 1, "3.7.0"), ("3.5", 2, "")] {
        let log = succeeded(member.migrate(&[target])).err();
        assert_eq!(log.matches("\tupdated storage version\t").count(), steps, "{log}");
        assert_eq!(status(&member.database)["version"], version);
    }
    assert_eq!(status(&member.database)["hash"], before["hash"]);
    member.assert_boots(Etcd::Go);
    succeeded(member.migrate(&["3.7"]));
    member.assert_boots(Etcd::Oxetcd37);
}

#[test]
fn migrate_takes_an_oxetcd_directory_down_and_up() {
    let mut member = Stopped::new(Etcd::Oxetcd37);
    assert_failed(&member.migrate(&["3.8"]), 1, &["version \"3.8.0\" is not supported"]);
    let cases: [(&[&str], &str, &str); 6] = [
        (&["3.7"], "storage version up-to-date\t{\"storage-version\": \"3.7\"}", "3.7.0"),
        (&["3.6"], "the cluster version is still above the target", "3.6.0"),
        (
            &["3.8", "--force"],
            "forcefully set storage version\t{\"storage-version\": \"3.8\"}",
            "3.8.0",
        ),
        (&["3.5", "--force"], "forcefully cleared storage version", ""),
        (&["3.7"], "updated storage version\t{\"new-storage-version\": \"3.7.0\"}", "3.7.0"),
        (&["3.5"], "updated storage version\t{\"new-storage-version\": \"3.5.0\"}", ""),
    ];
    for (flags, line, version) in cases {
        let log = succeeded(member.migrate(flags)).err();
        assert!(log.contains(line), "{flags:?}: {log}");
        assert_eq!(status(&member.database)["version"], version);
    }
    member.assert_checksums_match();
    member.assert_boots(Etcd::Oxetcd37);
}

#[test]
fn changed_value_is_detected_by_the_page_checksums() {
    let member = Stopped::new(Etcd::Oxetcd37);
    let mut bytes = std::fs::read(&member.database).unwrap();
    let used = status(&member.database)["totalSize"].as_u64().unwrap() as usize;
    // Free pages may hold older copies of the value.
    for at in 0..used - 7 {
        if bytes[at..].starts_with(b"changed") {
            bytes[at] = b'C';
        }
    }
    std::fs::write(&member.database, &bytes).unwrap();
    let files = tree(&member.data);
    let parts = [text(&member.database), "checksum"];
    assert_failed(&etcdutl(&["defrag", "--data-dir", text(&member.data)]), 1, &parts);
    assert_failed(&member.migrate(&["3.6", "--force"]), 1, &parts);
    let volume = member.data.with_file_name("volume");
    std::fs::create_dir_all(volume.join("lost+found")).unwrap();
    let restore = |file: &Path| {
        etcdutl(&[
            "snapshot",
            "restore",
            text(file),
            "--skip-hash-check",
            "--data-dir",
            text(&volume),
        ])
    };
    assert_failed(&restore(&member.database), 1, &parts);
    let copy = member.data.with_file_name("copy.db");
    std::fs::write(&copy, &bytes).unwrap();
    assert_eq!(restore(&copy).code, 0);
    assert!(std::fs::read(&member.database).unwrap() == bytes);
    assert_eq!(tree(&member.data), files);
}

/// Starts `defrag` without a timeout, and returns once it waits for the lock.
fn waiting_defrag(data: &Path) -> (Child, BufReader<ChildStderr>) {
    let mut command = Command::new(ETCDUTL);
    command.args(["defrag", "--timeout=0", "--data-dir", text(data)]).stderr(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let (mut log, mut line) = (BufReader::new(child.stderr.take().unwrap()), String::new());
    log.read_line(&mut line).unwrap();
    assert!(line.contains("waiting for etcd to close and release its lock"), "{line}");
    (child, log)
}

on_both_servers!(directory_in_use_is_refused_or_waited_for);
fn directory_in_use_is_refused_or_waited_for(etcd: Etcd) {
    let mut cluster = etcd.cluster(1);
    cluster.start().unwrap();
    let data = cluster.members()[0].options.data_dir.clone();
    let (database, new) = (data.join("member/snap/db"), cluster.folder().join("new"));
    let lines: [&[&str]; 5] = [
        &["defrag", "--data-dir", text(&data)],
        &["migrate", "--data-dir", text(&data), "--target-version=3.6"],
        &["hashkv", text(&database)],
        &["snapshot", "status", text(&database)],
        &["snapshot", "restore", text(&database), "--data-dir", text(&new)],
    ];
    for line in lines {
        let refused = etcdutl(&[line, &["--timeout=10ms"]].concat());
        assert_failed(&refused, 1, &[text(&database), "locked by another process"]);
    }
    let [(mut interrupted, _log), (mut patient, mut log)] = [(); 2].map(|()| waiting_defrag(&data));
    succeeded(run(Path::new("sh"), &["-c", &format!("kill -TERM {}", interrupted.id())]));
    assert_eq!(interrupted.wait().unwrap().code(), Some(5));
    cluster.member(0).terminate().unwrap();
    let mut rest = String::new();
    log.read_to_string(&mut rest).unwrap();
    assert!(patient.wait().unwrap().success(), "{rest}");
    assert!(rest.contains("finished defragmenting directory"), "{rest}");
}

#[test]
#[cfg(target_os = "linux")]
fn a_commit_during_the_copy_of_a_database_in_use_repeats_or_fails_the_copy() {
    use std::time::Duration;

    let folder = harness::Folder::new("commit").unwrap();
    let [database, target] = ["db", "copy"].map(|name| folder.path().join(name));
    let copy_with_commit = |timeout| {
        // A pipe holds the first copy up until the test has read it.
        std::fs::write(&database, vec![0; 2 << 20]).unwrap();
        succeeded(run(Path::new("mkfifo"), &[text(&target)]));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut pipe = std::fs::File::open(&target).unwrap();
                std::fs::remove_file(&target).unwrap();
                let next = folder.path().join("next");
                std::fs::write(&next, "committed").unwrap();
                std::fs::rename(next, &database).unwrap();
                pipe.read_to_end(&mut Vec::new()).unwrap();
            });
            offline::lock::copy_between_commits(&database, &target, timeout)
        })
    };
    let late = copy_with_commit(Duration::from_nanos(1)).unwrap_err();
    assert!(late.message().contains("kept changing"), "{}", late.message());
    copy_with_commit(Duration::ZERO).unwrap();
    assert_eq!(std::fs::read(&target).unwrap(), b"committed");
}
