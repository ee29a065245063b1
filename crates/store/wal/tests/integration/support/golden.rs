//! Unpacks the Go etcd data directories in `testdata/golden`.
//!
//! Each archive is unpacked once into the build's temporary directory; tests must not modify the
//! result.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use harness::golden;

/// The names of all `.tar.gz` archives in a subdirectory, without the suffix, sorted.
pub fn archives(folder: &str) -> Vec<String> {
    let mut names: Vec<String> = fs::read_dir(golden::root().join(folder))
        .expect("the golden data is there")
        .filter_map(|entry| entry.ok()?.file_name().into_string().ok())
        .filter_map(|name| Some(name.strip_suffix(".tar.gz")?.to_owned()))
        .collect();
    names.sort();
    names
}

/// Unpacks an archive's WALs, snapshots and text dumps, but not its databases.
pub fn unpack(folder: &str, archive: &str) -> PathBuf {
    let name = format!("./{folder}/{archive}");
    let found = fs::metadata(golden::path(&name)).expect("the archive is there");
    let changed = found.modified().expect("a time").duration_since(UNIX_EPOCH).expect("after 1970");
    let tmp_dir = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let version = folder.replace('/', "_");
    let stamp = format!("{:x}-{:x}", found.len(), changed.as_nanos());
    let target = tmp_dir.join(format!("golden-{version}-{archive}-{stamp}"));
    if target.is_dir() {
        return target;
    }
    let fresh = tmp_dir.join(format!("golden-{version}-{archive}-{}", std::process::id()));
    let _ = fs::remove_dir_all(&fresh);
    golden::unpack_into(&name, &fresh, &["--exclude=db", "--exclude=*.tmp"]);
    // Another test process may have won the race; its result is identical.
    if fs::rename(&fresh, &target).is_err() {
        let _ = fs::remove_dir_all(&fresh);
    }
    target
}

/// All files under a directory whose names have this suffix, sorted.
pub fn files(folder: &Path, suffix: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).expect("list a folder") {
        let path = entry.expect("read a name").path();
        if path.is_dir() {
            found.extend(files(&path, suffix));
        } else if path.to_str().is_some_and(|name| name.ends_with(suffix)) {
            found.push(path);
        }
    }
    found.sort();
    found
}
