//! Missing, foreign, truncated and corrupt files: each is refused by name, and left as it was.

use env::{RealDisk, Rng as _, SeededRng};
use harness::{Finished, Folder};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::fixture::{
    Etcd, assert_failed, etcdutl, go_etcdutl, json, on_both_servers, succeeded, text, tree,
};

const PAGE_BYTES: usize = 4096;

/// A data directory whose database the tests replace.
struct Directory {
    folder: Folder,
    data: PathBuf,
    database: PathBuf,
}

impl Directory {
    fn new(etcd: Etcd) -> Self {
        let (folder, file) = etcd.backup().file();
        let data = folder.path().join("data");
        succeeded(etcdutl(&["snapshot", "restore", text(&file), "--data-dir", text(&data)]));
        fs::remove_file(data.join("member/db.sums")).unwrap();
        Self { folder, database: data.join("member/snap/db"), data }
    }

    /// Runs every command on a database of `bytes`, with `snapshot status` first. Checks that each
    /// one succeeds, or else fails cleanly.
    fn run_all(&self, bytes: &[u8], restore_flag: &str) -> [Finished; 5] {
        let (file, data) = (text(&self.database), text(&self.data));
        let new = self.folder.path().join("new");
        let lines: [&[&str]; 5] = [
            &["snapshot", "status", file, "-w=json"],
            &["hashkv", file],
            &["snapshot", "restore", file, "--data-dir", text(&new), restore_flag],
            &["defrag", "--data-dir", data],
            &["migrate", "--data-dir", data, "--target-version=3.6"],
        ];
        lines.map(|line| {
            fs::write(&self.database, bytes).unwrap();
            let before = tree(self.folder.path());
            let finished = etcdutl(line);
            if finished.code != 0 {
                assert_failed(&finished, 1, &[file]);
                assert!(fs::read(&self.database).unwrap() == bytes, "{line:?} changed the file");
                assert_eq!(tree(self.folder.path()), before, "{line:?}");
            } else if new.exists() {
                fs::remove_dir_all(&new).unwrap();
            }
            finished
        })
    }
}

on_both_servers!(foreign_and_truncated_files_are_refused);
fn foreign_and_truncated_files_are_refused(etcd: Etcd) {
    let directory = Directory::new(etcd);
    let backup = etcd.backup();
    let other = directory.folder.path().join("other.db");
    let (mut writer, _) = bolt::open(&RealDisk, &other, &bolt::Options::default()).unwrap();
    writer.create_bucket(b"other").unwrap();
    let size = writer.commit().unwrap().size_bytes() as usize;
    let packed = |program: &str, flags: &[&str]| {
        Command::new(program).args(flags).arg(&directory.database).output().unwrap().stdout
    };
    let cases: [(&[u8], &str); 8] = [
        (&packed("gzip", &["-c"]), "is in the gzip format; unpack it first"),
        (&packed("tar", &["-cf", "-"]), "is in the tar format"),
        (b"PK\x03\x04\x14\0", "is in the zip format"),
        (b"", "expected a meta page"),
        (&[0; 2 * PAGE_BYTES], "is corrupted at offset"),
        (&b"some text\n".repeat(1000), "is corrupted at offset"),
        (&backup.bytes[..4 * PAGE_BYTES], "a file of 16384 bytes"),
        (&fs::read(&other).unwrap()[..size], "is not an etcd database"),
    ];
    for (bytes, cause) in cases {
        for finished in directory.run_all(bytes, "--skip-hash-check") {
            assert_failed(&finished, 1, &[cause]);
        }
    }
    for finished in directory.run_all(&backup.bytes[..backup.bytes.len() - 1], "--name=default") {
        assert_failed(&finished, 1, &["is truncated"]);
    }
}

#[test]
fn buckets_that_share_a_page_are_refused() {
    let directory = Directory::new(Etcd::Oxetcd37);
    let names = [b"first-bucket", b"other-bucket"];
    let (mut writer, _) = bolt::open(&RealDisk, &directory.database, &Default::default()).unwrap();
    for name in names {
        writer.create_bucket(name).unwrap();
        writer.put(name, "key".into(), vec![1; PAGE_BYTES].into()).unwrap();
    }
    writer.commit().unwrap();
    drop(writer);

    // The ID of a bucket's root page follows its name.
    let mut bytes = fs::read(&directory.database).unwrap();
    let [first, other] =
        names.map(|name| bytes.windows(name.len()).position(|it| it == name).unwrap() + name.len());
    bytes.copy_within(first..first + 8, other);
    for finished in directory.run_all(&bytes, "--skip-hash-check") {
        assert_failed(&finished, 1, &["integrity check failed"]);
    }
}

#[test]
fn missing_files_are_not_created() {
    let folder = Folder::new("etcdutl").unwrap();
    let missing = folder.path().join("missing");
    let (missing, dir) = (text(&missing), text(folder.path()));
    let lines: [&[&str]; 5] = [
        &["snapshot", "status", missing],
        &["hashkv", missing],
        &["snapshot", "restore", missing, "--data-dir", dir],
        &["defrag", "--data-dir", dir],
        &["migrate", "--data-dir", dir, "--target-version=3.6"],
    ];
    for line in lines {
        assert_failed(&etcdutl(line), 1, &[dir, "no such file or directory"]);
        assert!(tree(folder.path()).is_empty());
    }
    assert_failed(&etcdutl(&["snapshot", "status", dir]), 1, &["is not a regular file"]);
}

on_both_servers!(digest_is_required_and_checked_unless_skipped);
fn digest_is_required_and_checked_unless_skipped(etcd: Etcd) {
    let directory = Directory::new(etcd);
    let backup = etcd.backup();
    let mut wrong = backup.bytes.clone();
    wrong[..512].fill(0);
    let cases = [
        (&wrong[..], "Error: expected sha256 ["),
        (backup.database(), "Error: snapshot missing hash but --skip-hash-check=false"),
    ];
    for (bytes, message) in cases {
        assert_failed(&directory.run_all(bytes, "--skip-hash-check=false")[2], 1, &[message]);
        assert_eq!(directory.run_all(bytes, "--skip-hash-check")[2].code, 0);
    }
}

on_both_servers!(file_with_one_corrupt_meta_page_can_only_be_restored);
fn file_with_one_corrupt_meta_page_can_only_be_restored(etcd: Etcd) {
    let directory = Directory::new(etcd);
    for page in [0, 1] {
        let mut bytes = etcd.backup().database().to_vec();
        bytes[page * PAGE_BYTES + 40] ^= 1;
        let [status, hashkv, restore, defrag, migrate] =
            directory.run_all(&bytes, "--skip-hash-check");
        for finished in [status, hashkv, defrag, migrate] {
            assert_failed(&finished, 1, &["has a corrupt meta page"]);
        }
        assert!(succeeded(restore).err().contains("restoring from the remaining meta page"));
    }
}

on_both_servers!(migrate_refuses_a_corrupt_wal);
fn migrate_refuses_a_corrupt_wal(etcd: Etcd) {
    let directory = Directory::new(etcd);
    let segment = directory.data.join("member/wal/0000000000000000-0000000000000000.wal");
    let file = fs::File::options().write(true).open(&segment).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, b"corrupt", 100).unwrap();
    let line = ["migrate", "--data-dir", text(&directory.data), "--target-version=3.6"];
    assert_failed(&etcdutl(&line), 1, &["failed to read wal", text(&segment)]);
}

/// Changes a file, mostly near the start of a page, where its structure is.
fn mutate(bytes: &mut Vec<u8>, rng: &mut SeededRng) {
    let mut below = |bound: usize| rng.below(bound as u64) as usize;
    let pages = bytes.len() / PAGE_BYTES;
    let page = below(pages) * PAGE_BYTES;
    match below(8) {
        0 => bytes.truncate(page + below(2) * below(PAGE_BYTES)),
        1 => bytes[page..page + PAGE_BYTES].fill(0xff),
        2 => bytes.copy_within(page..page + PAGE_BYTES, (page + PAGE_BYTES) % (pages * PAGE_BYTES)),
        3 => bytes[page + below(PAGE_BYTES)] ^= 1 << below(8),
        _ => bytes[page + below(96)] ^= 1 << below(8),
    }
}

#[test]
#[ignore = "long run"]
fn mutated_backups_are_refused() {
    let directory = Directory::new(Etcd::Oxetcd37);
    let backup = Etcd::Oxetcd37.backup();
    let mut rng = SeededRng::new(1);
    for round in 0..30 {
        let mut bytes = backup.bytes.clone();
        mutate(&mut bytes, &mut rng);
        for finished in directory.run_all(&bytes, "--skip-hash-check=false") {
            assert_eq!(finished.code == 0, bytes == backup.bytes, "round {round}");
        }
    }
}

/// Without a digest, a change that keeps the file well-formed cannot be detected. Such a file must
/// read as it does in Go.
#[test]
#[ignore = "needs Go etcd"]
fn mutated_databases_are_refused_or_read_as_go_reads_them() {
    let directory = Directory::new(Etcd::Go);
    // Without free pages, every mutation hits something.
    succeeded(etcdutl(&["defrag", "--data-dir", text(&directory.data)]));
    let original = fs::read(&directory.database).unwrap();
    let mut rng = SeededRng::new(2);
    let mut refused = 0;
    for round in 0..70 {
        let mut bytes = original.clone();
        mutate(&mut bytes, &mut rng);
        let [status, ..] = directory.run_all(&bytes, "--skip-hash-check");
        if status.code != 0 {
            refused += 1;
            continue;
        }
        fs::write(&directory.database, &bytes).unwrap();
        let go = go_etcdutl(&["snapshot", "status", "-w=json", text(&directory.database)]);
        assert_eq!(json(status)["hash"], json(go)["hash"], "round {round}");
    }
    assert!(refused >= 20, "only {refused} files were refused");
}
