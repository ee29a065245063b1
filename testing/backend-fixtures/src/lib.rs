//! For the tests of the stores on `backend`: a temporary backend, and data recorded from Go etcd.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use backend::{Backend, Committer, Options};
use env::{Disk, RealDisk};

/// A backend in a temporary directory that is removed on drop.
pub struct TempBackend {
    /// Its writes stay buffered, because nothing commits them.
    pub backend: Backend,
    _committer: Committer,
    dir: PathBuf,
}

impl Drop for TempBackend {
    fn drop(&mut self) {
        _ = RealDisk.remove_dir_all(&self.dir);
    }
}

/// Opens an empty backend.
pub fn open() -> TempBackend {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let number = COUNT.fetch_add(1, Ordering::Relaxed);
    let name = format!("{}-{}-{number}", env!("CARGO_PKG_NAME"), std::process::id());
    let dir = std::env::temp_dir().join(name);
    RealDisk.create_dir_all(&dir).expect("create the directory");
    let (backend, committer) =
        backend::open(Arc::new(RealDisk), Options::new(dir.join("db"))).expect("open the backend");
    TempBackend { backend, _committer: committer, dir }
}

/// Opens an empty backend on a simulated disk, for a test that commits.
pub fn empty_backend() -> (Backend, Committer) {
    let disk = simenv::SimDisk::new();
    disk.put_dir("/data".as_ref());
    backend::open(Arc::new(disk), Options::new("/data/db")).expect("open the backend")
}

/// Raft entries and the backend rows that Go etcd wrote for them.
pub struct Golden {
    /// Index, whether it is a configuration change, data.
    pub entries: Vec<(u64, bool, Vec<u8>)>,
    /// Bucket, key, value.
    pub rows: Vec<(String, Vec<u8>, Vec<u8>)>,
}

impl Golden {
    /// The keys and values of one bucket.
    pub fn rows_of(&self, bucket: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        let rows = self.rows.iter().filter(|(name, _, _)| name == bucket);
        rows.map(|(_, key, value)| (key.clone(), value.clone())).collect()
    }
}

/// Parses a file from `testdata`. The file's header describes the format.
pub fn golden(text: &str) -> Golden {
    let mut golden = Golden { entries: Vec::new(), rows: Vec::new() };
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["entry", index, kind, data] => {
                golden.entries.push((
                    index.parse().expect("an index"),
                    kind == "conf",
                    bytes(data),
                ));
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
    let byte = |pair: &[u8]| u8::from_str_radix(&String::from_utf8_lossy(pair), 16).expect("hex");
    digits.chunks(2).map(byte).collect()
}
