//! Zeros ahead of the tail, so that small appends overwrite blocks.

use std::path::Path;
use std::sync::Arc;

use env::RealClock;
use proto::raftpb::Entry;
use proto::walpb::Snapshot;
use simenv::SimDisk;
use wal::{Options, Sync, Wal};

const SEGMENT_BYTES: u64 = 1 << 20;
const DIR: &str = "/member/wal";

fn options() -> Options {
    Options { segment_bytes: SEGMENT_BYTES, ..Options::new(Arc::new(RealClock::new())) }
}

fn create() -> (Arc<SimDisk>, Wal) {
    let disk = Arc::new(SimDisk::new());
    disk.put_dir(Path::new("/member"));
    (disk.clone(), Wal::create(disk, Path::new(DIR), b"", options()).unwrap())
}

/// Syncs `count` entries one by one. Returns the number of syncs that reached a new block, and the
/// bytes that were written besides records.
fn append(disk: &SimDisk, wal: &mut Wal, count: usize, bytes: usize) -> (usize, u64) {
    let (mut blocks, mut extending, mut zeros) = (0, 0, 0);
    for _ in 0..count {
        let (index, before) = (wal.last_index().0 + 1, disk.writes().len());
        let entry = Entry { term: 1, index, data: vec![1; bytes].into(), ..Entry::default() };
        wal.append(None, &[entry]).unwrap();
        let flushed = wal.flush(Sync::Skippable).unwrap();
        let writes = &disk.writes()[before..];
        zeros += writes.iter().map(|(_, len)| *len as u64).sum::<u64>() - flushed.bytes;
        let end = writes.iter().map(|(at, len)| (at + *len as u64).div_ceil(4096)).max().unwrap();
        extending += usize::from(end > blocks);
        blocks = if flushed.new_segment.is_some() { 0 } else { blocks.max(end) };
    }
    (extending, zeros)
}

#[test]
fn few_small_syncs_reach_a_new_block_also_after_a_restart_and_a_cut() {
    let (disk, mut wal) = create();
    for round in 1..=2 {
        let (extending, zeros) = append(&disk, &mut wal, 400, 2000);
        assert!(extending <= 10 && zeros < SEGMENT_BYTES, "{extending} syncs, {zeros} bytes");
        drop(wal);
        let opened = Wal::open(disk.clone(), Path::new(DIR), &Snapshot::default(), options());
        let (reopened, contents) = opened.unwrap();
        assert_eq!(contents.entries.len(), round * 400);
        wal = reopened;
    }
}

#[test]
fn bulk_load_gets_no_zeros_until_it_is_over() {
    let (disk, mut wal) = create();
    for _ in 0..5 {
        assert_eq!(append(&disk, &mut wal, 1, 300_000).1 + append(&disk, &mut wal, 2, 300).1, 0);
    }
    assert!(append(&disk, &mut wal, 30, 2000).1 > 0);
}

#[test]
fn nearly_full_disk_gets_no_zeros() {
    let (disk, mut wal) = create();
    disk.set_capacity(3 * SEGMENT_BYTES);
    assert_eq!(append(&disk, &mut wal, 100, 2000).1, 0);
}

#[test]
fn sync_without_records_writes_nothing() {
    let (disk, mut wal) = create();
    let before = disk.operations();
    wal.flush(Sync::Required).unwrap();
    assert_eq!(disk.operations(), before);
}
