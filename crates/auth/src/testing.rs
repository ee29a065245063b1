//! Test support: a temporary backend, and data recorded from Go etcd.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use backend::{Backend, Committer, Options};
use env::{Disk, RealDisk};

/// A backend in a temporary directory that is removed on drop.
pub(crate) struct TempBackend {
    pub(crate) backend: Backend,
    _committer: Committer,
    dir: PathBuf,
}

impl Drop for TempBackend {
    fn drop(&mut self) {
        _ = RealDisk.remove_dir_all(&self.dir);
    }
}

pub(crate) fn open() -> TempBackend {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let number = COUNT.fetch_add(1, Ordering::Relaxed);
    let name = format!("{}-{}-{number}", env!("CARGO_PKG_NAME"), std::process::id());
    let dir = std::env::temp_dir().join(name);
    RealDisk.create_dir_all(&dir).unwrap();
    let (backend, committer) =
        backend::open(Arc::new(RealDisk), Options::new(dir.join("db"))).unwrap();
    TempBackend { backend, _committer: committer, dir }
}

/// Raft entries and the backend rows that Go etcd wrote for them.
pub(crate) struct Golden {
    /// Index, whether it is a configuration change, data.
    pub(crate) entries: Vec<(u64, bool, Vec<u8>)>,
    /// Bucket, key, value.
    pub(crate) rows: Vec<(String, Vec<u8>, Vec<u8>)>,
}

impl Golden {
    pub(crate) fn rows_of(&self, bucket: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        let rows = self.rows.iter().filter(|(name, _, _)| name == bucket);
        rows.map(|(_, key, value)| (key.clone(), value.clone())).collect()
    }
}

/// Parses a file from `testdata`. The file's header describes the format.
pub(crate) fn golden(text: &str) -> Golden {
    let mut golden = Golden { entries: Vec::new(), rows: Vec::new() };
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["entry", index, kind, data] => {
                golden.entries.push((index.parse().unwrap(), kind == "conf", bytes(data)));
            }
            ["row", bucket, key, value] => {
                golden.rows.push((bucket.to_owned(), bytes(key), bytes(value)));
            }
            _ => panic!("{line}"),
        }
    }
    golden
}

fn bytes(hexadecimal: &str) -> Vec<u8> {
    let digits = hexadecimal.trim_matches('-').as_bytes();
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    digits.chunks(2).map(byte).collect()
}
