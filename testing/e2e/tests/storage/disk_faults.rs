//! Disk failures under a running server. The process exits at once with the cause, no acknowledged
//! write is lost, no unpersisted write is acknowledged, and the same directory serves again on a
//! working disk.
//!
//! The server is oxetcd on a disk that fails on command
//! (`crates/programs/etcd/examples/etcd-on-faulty-disk`). The regular server then opens the directory, which
//! is compared with the responses that clients got. The load and the checks are those of
//! `storage::kill_rounds`.

use e2e::SmallDisk;
use e2e::kill::load;
use e2e::kill::model::Model;
use e2e::kill::receipts::Receipts;
use e2e::kill::verify::verify;
use e2e::{Api, Member, runtime, server_under_test};
use harness::poll::DEADLINE;
use harness::{LogLine, oxetcd_on_faulty_disk, read_log};
use proto::etcdserverpb::{CompactionRequest, DefragmentRequest, DeleteRangeRequest};
use std::sync::Arc;
use tokio::time::timeout;

/// Writes before the fault.
const WRITES: u64 = 40;

const EIO: &str = "Input/output error";
/// The WAL reports a full disk with its own message.
const FULL: [&str; 2] = ["No space left on device", "no space left on device"];

/// A member on a disk that fails on command.
fn member(name: &str, flags: &[&str]) -> Member {
    let mut member = Member::new(name, oxetcd_on_faulty_disk().unwrap(), flags);
    let control = member.folder().join("fault").display().to_string();
    member.options.variables.push(("OXETCD_FAULT".to_owned(), control));
    member
}

/// Arms a fault; `etcd-on-faulty-disk` documents the syntax.
fn arm_fault(member: &Member, fault: &str) {
    let written = member.folder().join("fault.tmp");
    std::fs::write(&written, fault).unwrap();
    std::fs::rename(written, member.folder().join("fault")).unwrap();
}

/// Makes the next start use the regular server, whose disk works.
fn use_working_disk(member: &mut Member) {
    member.options.program = server_under_test();
}

/// The error of the only fatal line in the server's log.
fn fatal_error(member: &Member) -> String {
    let log = read_log(&member.options.log);
    let fatal: Vec<&LogLine> = log.iter().filter(|line| line.level == "fatal").collect();
    assert!(log.iter().all(|line| !line.message.contains("panicked")), "{log:?}");
    assert_eq!(fatal.len(), 1, "{log:?}");
    fatal[0].fields["error"].as_str().unwrap().to_owned()
}

/// Asserts that the fatal error names the file and the disk error.
fn assert_error_names(member: &Member, fault: &str, file: &str) {
    assert_error_names_any(member, fault, &[file]);
}

fn assert_error_names_any(member: &Member, fault: &str, files: &[&str]) {
    let fatal_error = fatal_error(member);
    let causes: &[&str] = if fault.contains("ENOSPC") { &FULL } else { &[EIO] };
    let names = |texts: &[&str]| texts.iter().any(|text| fatal_error.contains(text));
    assert!(names(files) && names(causes), "{fault}: the reason is {fatal_error:?}");
}

/// Injects `fault` under load. Asserts that the server exits with an error that names `file`, and
/// that its data matches what clients saw.
fn assert_exits_without_data_loss(fault: &str, file: &str) {
    let name = format!("fault-{}", fault.replace(' ', "-"));
    let mut member = member(&name, &["--snapshot-count=25", "--log-level=warn"]);
    member.start();
    let receipts = Arc::new(Receipts::new());
    let runtime = runtime();
    let mut tasks = runtime.block_on(async {
        let tasks = load::start(&member.api().await, &receipts, 1);
        let mut progress = receipts.progress.subscribe();
        let enough = progress.wait_for(|now| now.writes >= WRITES);
        timeout(DEADLINE, enough).await.expect("the writes go on").unwrap();
        tasks
    });
    arm_fault(&member, fault);
    assert_eq!(member.wait(DEADLINE), 1, "{fault}");
    assert_error_names(&member, fault, file);
    receipts.progress.send_modify(|progress| progress.killed = true);
    runtime.block_on(async {
        while let Some(joined) = timeout(DEADLINE, tasks.join_next()).await.unwrap() {
            joined.unwrap();
        }
    });
    use_working_disk(&mut member);
    member.start();
    let verified = runtime
        .block_on(async { verify(&member.api().await, &receipts, &mut Model::default()).await });
    println!("{fault}: {verified:?}");
    assert!(verified.writes >= WRITES);
    assert_eq!(member.terminate(), 128 + 15);
}

#[test]
fn wal_write_failure_exits_without_data_loss() {
    assert_exits_without_data_loss("wal write EIO 3", ".wal");
    assert_exits_without_data_loss("wal write ENOSPC 3", ".wal");
}

#[test]
fn wal_sync_failure_exits_without_data_loss() {
    assert_exits_without_data_loss("wal sync EIO 3", ".wal");
    assert_exits_without_data_loss("wal sync LOST 3", ".wal");
    assert_exits_without_data_loss("wal sync ENOSPC 3", ".wal");
}

#[test]
fn database_write_failure_exits_without_data_loss() {
    assert_exits_without_data_loss("db write EIO 2", "snap/db");
    assert_exits_without_data_loss("db write ENOSPC 2", "snap/db");
}

#[test]
fn database_sync_failure_exits_without_data_loss() {
    assert_exits_without_data_loss("db sync EIO 2", "snap/db");
    assert_exits_without_data_loss("db sync LOST 1", "snap/db");
    assert_exits_without_data_loss("db sync LOST 2", "snap/db");
    assert_exits_without_data_loss("db sync ENOSPC 2", "snap/db");
}

#[test]
fn snapshot_save_failure_exits_without_data_loss() {
    assert_exits_without_data_loss("snap write EIO 1", ".snap");
    assert_exits_without_data_loss("snap write ENOSPC 1", ".snap");
    assert_exits_without_data_loss("snap sync LOST 1", ".snap");
    assert_exits_without_data_loss("snap rename EIO 1", ".snap");
}

/// Renaming the new database into place is only durable after the directory is synced.
#[test]
fn defrag_dir_sync_failure_exits_without_data_loss() {
    assert_exits_without_data_loss("snap sync_dir EIO 1", "snap");
}

/// The disk is full when the WAL needs its next segment.
#[test]
fn wal_segment_allocation_failure_exits_without_data_loss() {
    let fault = "wal resize ENOSPC 3";
    let mut member = member("fault-segment", &["--log-level=warn"]);
    // The first two truncate and allocate the segment that a new WAL begins with.
    arm_fault(&member, fault);
    member.start();
    let value = vec![b'v'; 1 << 20];
    let (mut acknowledged, runtime) = (0u32, runtime());
    runtime.block_on(async {
        let api = member.api().await;
        while api.put(format!("key {acknowledged}").as_bytes(), &value).await.is_ok() {
            acknowledged += 1;
        }
    });
    assert_eq!(member.wait(DEADLINE), 1);
    assert_error_names(&member, fault, "wal/");
    assert!(acknowledged > 50, "a segment has 64 MiB: {acknowledged}");
    use_working_disk(&mut member);
    member.start();
    runtime.block_on(async {
        let kvs = member.api().await.all_at(0).await.unwrap().kvs;
        let intact = kvs.iter().filter(|kv| kv.value == value).count();
        assert!(intact >= acknowledged as usize, "{intact} of {acknowledged} are present");
    });
}

/// Uses a real file system, which shrinks so far that not even deletes fit. The server exits with
/// the cause, and serves all acknowledged writes once there is space again.
#[test]
#[ignore = "needs root"]
fn full_database_disk_exits_without_data_loss() {
    const KEYS: usize = 100;
    // These keys are not deleted.
    const KEPT: usize = 10;
    // A commit extends both, and either can be the first to need a block.
    const FILES: [&str; 2] = ["member/snap/db", "member/db.sums"];
    let mut member = Member::new("full", server_under_test(), &["--log-level=warn"]);
    let disk = SmallDisk::mount(&member.options.data_dir, 100);
    let script = member.folder().join("etcd");
    member.options.program = disk.program(&server_under_test(), &script);
    let wal = member.folder().join("wal");
    member.options.arguments.push(format!("--wal-dir={}", wal.display()));
    member.start();
    // A tombstone is as large as its key.
    let key = |number: usize| format!("{number:03}{}", "k".repeat(50_000));
    let runtime = runtime();
    runtime.block_on(async {
        let mut api = member.api().await;
        for number in 0..KEYS {
            api.put(key(number).as_bytes(), b"v").await.unwrap();
        }
        disk.resize(7);
        let delete = |from, to| DeleteRangeRequest {
            key: key(from).into(),
            range_end: key(to).into(),
            ..Default::default()
        };
        api.kv.delete_range(delete(KEPT, KEPT + 1)).await.unwrap();
        // This exceeds the room by megabytes. A smaller excess could fit after the restart, which
        // frees the pages that readers held. The server may exit before it responds.
        let _ = api.kv.delete_range(delete(KEPT + 1, KEYS)).await;
    });
    assert_eq!(member.wait(DEADLINE), 1);
    assert_error_names_any(&member, "ENOSPC", &FILES);
    // The disk is still full, so the restart fails with the same error.
    std::fs::remove_file(&member.options.log).unwrap();
    assert_eq!(member.start_and_fail(DEADLINE), 1);
    assert_error_names_any(&member, "ENOSPC", &FILES);
    disk.resize(100);
    member.start();
    runtime.block_on(async {
        let api = member.api().await;
        let left = api.all_at(0).await.unwrap().kvs;
        let is_exact = left.iter().map(|kv| kv.key.clone()).eq((0..KEPT).map(key));
        assert!(is_exact, "{} keys are left", left.len());
        api.put(b"more", b"v").await.unwrap();
    });
    member.kill();
}

/// Nothing was acknowledged yet, so the next start bootstraps the member from what is left.
#[test]
fn bootstrap_succeeds_after_an_earlier_disk_failure() {
    for (fault, file) in [
        ("wal resize ENOSPC 1", "wal"),
        ("wal write EIO 1", "wal"),
        ("wal sync EIO 1", "wal"),
        ("wal rename EIO 1", "wal"),
        ("db write ENOSPC 1", "snap/db"),
        ("db sync EIO 1", "snap/db"),
    ] {
        let mut member = member("fault-first", &["--log-level=warn"]);
        arm_fault(&member, fault);
        assert_eq!(member.start_and_fail(DEADLINE), 1, "{fault}");
        assert_error_names(&member, fault, file);
        use_working_disk(&mut member);
        member.start();
        runtime().block_on(async { member.api().await.put(b"a", b"b").await.unwrap() });
    }
}

/// A read error must not be mistaken for missing data.
#[test]
fn read_errors_are_retried_or_fatal() {
    let mut member = member("fault-read", &["--log-level=warn"]);
    member.start();
    let runtime = runtime();
    runtime.block_on(async {
        let api = member.api().await;
        for number in 0..300 {
            api.put(format!("key {number:03}").as_bytes(), &[b'v'; 5000]).await.unwrap();
        }
    });
    assert_eq!(member.terminate(), 128 + 15);
    // During startup.
    for (fault, file) in
        [("wal read DEAD 1", "wal"), ("db read DEAD 1", "snap/db"), ("db scan DEAD 1", "snap/db")]
    {
        arm_fault(&member, fault);
        assert_eq!(member.start_and_fail(DEADLINE), 1, "{fault}");
        assert_error_names(&member, fault, file);
        std::fs::remove_file(&member.options.log).unwrap();
        std::fs::remove_file(member.folder().join("fault")).unwrap();
    }
    // A read that succeeds on retry does not stop the start.
    for fault in ["wal read EIO 1", "db read EIO 1", "db scan EIO 1"] {
        arm_fault(&member, fault);
        member.start();
        let kvs = runtime.block_on(async { member.api().await.all_at(0).await.unwrap().kvs });
        assert_eq!(kvs.len(), 300, "{fault}");
        assert_eq!(member.terminate(), 128 + 15);
        std::fs::remove_file(member.folder().join("fault")).unwrap();
    }
    // While serving: data read during startup is not cached.
    member.start();
    arm_fault(&member, "db read EIO 1");
    runtime.block_on(async { member.api().await.all_at(0).await.unwrap_err() });
    assert_eq!(member.wait(DEADLINE), 1);
    assert_error_names(&member, "db read EIO 1", "snap/db");
    use_working_disk(&mut member);
    member.start();
    let kvs = runtime.block_on(async { member.api().await.all_at(0).await.unwrap().kvs });
    assert_eq!(kvs.len(), 300);
}

/// Defragmentation writes a separate copy, so the caller gets the error and the server keeps
/// running.
#[test]
fn defrag_copy_failure_returns_an_error_and_keeps_serving() {
    for fault in ["copy write ENOSPC 1", "copy write EIO 2", "copy sync EIO 1", "copy rename EIO 1"]
    {
        let mut member = member("fault-copy", &["--log-level=warn"]);
        member.start();
        runtime().block_on(async {
            let api = member.api().await;
            api.put(b"before", b"1").await.unwrap();
            arm_fault(&member, fault);
            let refused = defragment(&api).await.unwrap_err();
            let names_all = FULL.iter().chain([&EIO]).any(|why| refused.message().contains(why));
            assert!(names_all, "{fault}: {refused:?}");
            api.put(b"after", b"1").await.unwrap();
            assert_eq!(leftovers(&member), 0, "{fault}");
        });
        member.kill();
        use_working_disk(&mut member);
        member.start();
        runtime().block_on(async {
            let api = member.api().await;
            assert_eq!(api.all_at(0).await.unwrap().kvs.len(), 2, "{fault}");
            defragment(&api).await.unwrap();
            assert_eq!(api.all_at(0).await.unwrap().kvs.len(), 2, "{fault}");
        });
    }
}

#[test]
fn failed_defrag_at_bootstrap_does_not_prevent_the_start() {
    let flags = ["--bootstrap-defrag-threshold-megabytes=1", "--auto-defrag=false"];
    let mut member = member("fault-bootstrap", &flags);
    member.start();
    runtime().block_on(async {
        let mut api = member.api().await;
        for _ in 0..2 {
            api.put(b"key", &vec![0; 1 << 20]).await.unwrap();
        }
        let revision = api.put(b"key", b"kept").await.unwrap().header.unwrap().revision;
        api.kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();
    });
    member.terminate();

    arm_fault(&member, "copy write ENOSPC 1");
    member.start();

    let log = member.server().log();
    assert!(log.contains("failed to defragment the database at bootstrap"), "{log}");
    let kvs = runtime().block_on(async { member.api().await.all_at(0).await.unwrap().kvs });
    assert_eq!(kvs[0].value, "kept");
}

async fn defragment(api: &Api) -> Result<(), tonic::Status> {
    api.maintenance.clone().defragment(DefragmentRequest {}).await.map(|_| ())
}

/// The number of temporary database copies left on disk.
fn leftovers(member: &Member) -> usize {
    let names = std::fs::read_dir(member.options.data_dir.join("member/snap")).unwrap();
    let is_copy = |name: std::ffi::OsString| name.to_string_lossy().starts_with("db.tmp.");
    names.filter(|entry| is_copy(entry.as_ref().unwrap().file_name())).count()
}
