//! A temporary directory for a test's WAL, and helpers to fill it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use env::{RealClock, RealDisk};
use proto::raftpb::Entry;
use proto::walpb::Snapshot;
use wal::{Contents, Error, Options, Sync, Wal};

pub const SEGMENT_BYTES: u64 = 8192;

/// The number of live [`TestDir`]s. Not an `RwLock`, because a test may hold several.
static LIVE: Mutex<usize> = Mutex::new(0);
static DROPPED: Condvar = Condvar::new();

fn live() -> MutexGuard<'static, usize> {
    LIVE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits until no [`TestDir`] exists, and blocks new ones. Hold the guard to spawn a process: a
/// child holds its parent's file locks until it calls `exec`, so reopening a WAL would fail.
pub fn exclude_other_wals() -> MutexGuard<'static, usize> {
    DROPPED.wait_while(live(), |count| *count > 0).unwrap_or_else(PoisonError::into_inner)
}

/// A directory private to one test, removed on drop.
pub struct TestDir(PathBuf);

impl TestDir {
    pub fn new(name: &str) -> Self {
        let name = format!("wal-{name}-{}", std::process::id());
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir).expect("make a folder");
        *live() += 1;
        Self(dir)
    }

    pub fn wal(&self) -> PathBuf {
        self.0.join("wal")
    }

    pub fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.wal()).expect("list");
        let mut names: Vec<_> =
            entries.map(|entry| entry.expect("a name").file_name().into_string()).collect();
        names.sort();
        names.into_iter().map(|name| name.expect("UTF-8")).collect()
    }

    pub fn create(&self) -> Wal {
        Wal::create(Arc::new(RealDisk), &self.wal(), b"meta", options()).expect("create")
    }

    pub fn open(&self) -> Result<(Wal, Contents), Error> {
        Wal::open(Arc::new(RealDisk), &self.wal(), &Snapshot::default(), options())
    }
}

impl Drop for TestDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
        *live() -= 1;
        DROPPED.notify_all();
    }
}

pub fn options() -> Options {
    Options { segment_bytes: SEGMENT_BYTES, ..Options::new(Arc::new(RealClock::new())) }
}

pub fn entry(index: u64, term: u64, len: usize) -> Entry {
    Entry { index, term, data: Bytes::from(vec![index as u8 | 1; len]), ..Entry::default() }
}

/// Appends one entry and flushes.
pub fn put(wal: &mut Wal, entry: Entry) {
    wal.append(None, &[entry]).expect("append");
    wal.flush(Sync::Skippable).expect("flush");
}

/// The path of the only segment, and the offset of each record.
pub fn records(dir: &TestDir) -> (PathBuf, Vec<u64>) {
    let mut records = wal::records(&RealDisk, &dir.wal()).expect("open");
    let mut offsets = Vec::new();
    while let Some(record) = records.next().expect("read") {
        offsets.push(record.position.offset);
    }
    (dir.wal().join(&dir.names()[0]), offsets)
}
