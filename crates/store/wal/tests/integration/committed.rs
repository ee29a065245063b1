//! Reading committed entries beside the writer.

use std::ops::ControlFlow;
use std::sync::Arc;

use env::RealDisk;
use proto::raftpb::{ConfState, HardState};
use proto::walpb::Snapshot;
use types::{Index, Term};
use wal::{CommittedReader, EntryId, Error};

use crate::support::test_dir::{TestDir, entry, put};

/// The indexes and terms that a read visits; `None` if the WAL lacks one of the entries.
fn read(reader: &mut CommittedReader, low: u64, last: (u64, u64)) -> Option<Vec<(u64, u64)>> {
    let mut visited = Vec::new();
    let last = EntryId { index: Index(last.0), term: Term(last.1) };
    let result = reader.read(Index(low), last, &mut |entry| {
        visited.push((entry.index, entry.term));
        ControlFlow::Continue(())
    });
    assert!(matches!(result, Ok(()) | Err(Error::Compacted { .. })), "{result:?}");
    result.ok().map(|()| visited)
}

#[test]
fn overwritten_entries_are_never_visited() {
    let dir = TestDir::new("committed-overwritten");
    let (mut wal, reader) =
        (dir.create(), &mut CommittedReader::new(Arc::new(RealDisk), dir.wal()));
    // Large enough for the overwritten entries to span segments.
    let written = [(1, 1), (2, 1), (3, 1), (4, 1), (5, 1), (3, 2), (4, 2), (2, 3), (3, 3), (4, 3)];
    written.into_iter().for_each(|(index, term)| put(&mut wal, entry(index, term, 3000)));
    let committed = [(1, 1), (2, 3), (3, 3), (4, 3)];
    for low in [4, 1, 3, 2] {
        assert_eq!(read(reader, low, (4, 3)).unwrap(), committed[low as usize - 1..]);
    }
}

#[test]
fn reads_follow_the_writer_until_their_segment_is_purged() {
    let dir = TestDir::new("committed-purged");
    let (mut wal, reader) =
        (dir.create(), &mut CommittedReader::new(Arc::new(RealDisk), dir.wal()));
    for index in 1..=40 {
        put(&mut wal, entry(index, 1, 1000));
        assert_eq!(read(reader, index, (index, 1)).unwrap(), [(index, 1)]);
    }
    wal.release_to(Index(35));
    assert!(!wal::purge(&RealDisk, &dir.wal(), 1, drop).unwrap().is_empty());
    assert_eq!(read(reader, 2, (40, 1)), None);
    assert_eq!(read(reader, 35, (40, 1)).unwrap().len(), 6);
}

#[test]
fn entries_that_a_received_snapshot_replaced_are_missing() {
    let dir = TestDir::new("committed-snapshot");
    let (mut wal, reader) =
        (dir.create(), &mut CommittedReader::new(Arc::new(RealDisk), dir.wal()));
    (1..=5).for_each(|index| put(&mut wal, entry(index, 1, 10)));
    let conf_state = Some(ConfState { voters: vec![1], ..ConfState::default() });
    wal.save_snapshot(&Snapshot { index: 5, term: 2, conf_state }).unwrap();
    put(&mut wal, entry(6, 2, 10));
    assert_eq!(read(reader, 4, (6, 2)), None);
    assert_eq!(read(reader, 6, (6, 2)).unwrap(), [(6, 2)]);
}

#[test]
fn committed_entry_of_another_term_is_missing() {
    let dir = TestDir::new("committed-term");
    let mut wal = dir.create();
    put(&mut wal, entry(1, 1, 10));
    wal.append(Some(HardState { term: 1, vote: 0, commit: 1 }), &[]).unwrap();
    put(&mut wal, entry(2, 1, 10));

    let reader = &mut CommittedReader::new(Arc::new(RealDisk), dir.wal());
    assert_eq!(read(reader, 1, (1, 1)).unwrap(), [(1, 1)]);
    assert_eq!(read(reader, 1, (1, 2)), None);
}
