//! The order of the WAL writer's records, syncs and purges.

use std::path::Path;

use env::{RealClock, RealDisk};
use proto::raftpb::{ConfState, SnapshotMetadata};
use proto::walpb;

use super::*;

fn entry(index: u64) -> Entry {
    Entry { index, term: 2, data: vec![7; 700].into(), ..Entry::default() }
}

pub(super) fn snapshot_at(index: u64) -> Box<Snapshot> {
    let conf_state = ConfState { voters: vec![1], ..ConfState::default() };
    let metadata = SnapshotMetadata { conf_state, index, term: 2 };
    Box::new(Snapshot { data: vec![b'{', b'}'].into(), metadata })
}

fn received(index: u64) -> WalTask {
    let hard_state = Some(HardState { term: 2, vote: 1, commit: index });
    let snapshot = Some(snapshot_at(index));
    WalTask::Append(Append { hard_state, snapshot, ..Append::default() })
}

fn new_log(dir: &Path) -> (WalWriter, Snapshots) {
    let disk = Arc::new(RealDisk);
    let clock = Arc::new(RealClock::new());
    std::fs::create_dir_all(dir).unwrap();
    let snapshots = Snapshots::new(disk.clone(), clock.clone(), dir);
    let wal = Wal::create(disk.clone(), &dir.join("wal"), b"", wal::Options::new(clock));
    let keep = Keep { wals: None, snapshots: None };
    (WalWriter::new(disk, wal.unwrap(), snapshots.clone(), keep), snapshots)
}

#[test]
fn second_received_snapshot_keeps_the_database_of_the_first() {
    let dir = std::env::temp_dir().join(format!("oxetcd-node-two-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let (mut log, snapshots) = new_log(&dir);
    for index in [10, 12] {
        std::fs::write(dir.join(format!("{index:016x}.snap.db")), "its database").unwrap();
        log.run(&mut vec![received(index)]).unwrap();
    }
    for index in [10, 12] {
        assert!(snapshots.database(Index(index)).is_ok(), "the database of {index} is gone");
    }
    // A local snapshot after both releases their databases.
    log.run(&mut vec![WalTask::Snapshot(snapshot_at(13))]).unwrap();
    for index in [10, 12] {
        assert!(snapshots.database(Index(index)).is_err(), "the database of {index} is left");
    }
    log.close().unwrap();
    std::fs::remove_dir_all(&dir).unwrap();
}

/// The commit for a local snapshot may finish after a newer snapshot was received.
#[test]
fn older_local_snapshot_is_not_recorded_after_a_received_one() {
    let dir = std::env::temp_dir().join(format!("oxetcd-node-older-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let (mut log, _) = new_log(&dir);
    let before = Append { entries: (1..=10).map(entry).collect(), ..Append::default() };
    log.run(&mut vec![WalTask::Append(before), received(12)]).unwrap();
    log.run(&mut vec![WalTask::Snapshot(snapshot_at(10))]).unwrap();
    log.close().unwrap();
    let records = wal::valid_snapshot_entries(&RealDisk, &dir.join("wal")).unwrap();
    std::fs::remove_dir_all(&dir).unwrap();
    assert_eq!(records.last().map(|record| record.index), Some(12));
}

/// Runs a purge and returns how many files it removed.
fn purged(log: &mut WalWriter, applied: Index) -> usize {
    match log.run(&mut vec![WalTask::Purge { applied, keep_from: None }]).unwrap().done.pop() {
        Some(WalDone::Purged(files)) => files.len(),
        _ => panic!("the purge has no result"),
    }
}

#[test]
fn a_database_that_waits_to_be_installed_is_not_purged() {
    let dir = std::env::temp_dir().join(format!("oxetcd-node-waits-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let (mut log, snapshots) = new_log(&dir);
    log.keep.snapshots = Some(1);
    let all = [4, 5, 10, 12].map(Index);
    for index in all {
        snapshots.receive(index).unwrap().finish().unwrap();
    }
    log.run(&mut vec![received(10), received(12)]).unwrap();
    purged(&mut log, Index(9));
    assert_eq!(all.map(|index| snapshots.database(index).is_ok()), [false, true, true, true]);
    std::fs::remove_dir_all(&dir).unwrap();
}

#[test]
fn snapshot_file_is_kept_until_the_next_is_recorded() {
    let dir = std::env::temp_dir().join(format!("oxetcd-node-kept-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let (mut log, snapshots) = new_log(&dir);
    log.keep.snapshots = Some(1);
    let purge = |log: &mut WalWriter| purged(log, Index(0));
    snapshots.save(&snapshot_at(10)).unwrap();
    log.run(&mut vec![WalTask::Snapshot(snapshot_at(10))]).unwrap();
    snapshots.save(&snapshot_at(12)).unwrap();
    assert_eq!(purge(&mut log), 0);
    log.run(&mut vec![WalTask::Snapshot(snapshot_at(12))]).unwrap();
    assert_eq!(purge(&mut log), 1);
    // Simulate a restart.
    snapshots.save(&snapshot_at(14)).unwrap();
    let WalWriter { disk, wal, snapshots, keep, .. } = log;
    let mut log = WalWriter::new(disk, wal, snapshots, keep);
    assert_eq!(purge(&mut log), 0);
    log.run(&mut vec![WalTask::Snapshot(snapshot_at(14))]).unwrap();
    assert_eq!(purge(&mut log), 1);
    std::fs::remove_dir_all(&dir).unwrap();
}

#[test]
fn snapshot_record_and_flush_share_the_sync_of_appends() {
    let dir = std::env::temp_dir().join(format!("oxetcd-node-record-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let (mut log, _) = new_log(&dir);
    let append = |index| {
        let hard_state = Some(HardState { term: 2, vote: 1, commit: index });
        WalTask::Append(Append { hard_state, entries: vec![entry(index)], ..Append::default() })
    };
    log.run(&mut vec![append(1)]).unwrap();
    let record = WalTask::Snapshot(snapshot_at(1));
    let round = log.run(&mut vec![append(2), record, WalTask::Flush, append(3)]).unwrap();
    std::fs::remove_dir_all(&dir).unwrap();
    assert_eq!((round.done.len(), round.syncs.len()), (3, 1));
}

fn simulated_log(dir: &Path) -> (WalWriter, Arc<simenv::SimDisk>) {
    simulated_log_of(dir, wal::SEGMENT_BYTES)
}

pub(super) fn simulated_log_of(
    dir: &Path,
    segment_bytes: u64,
) -> (WalWriter, Arc<simenv::SimDisk>) {
    let disk = Arc::new(simenv::SimDisk::new());
    let clock = Arc::new(RealClock::new());
    disk.put_dir(dir);
    let snapshots = Snapshots::new(disk.clone(), clock.clone(), dir);
    let mut options = wal::Options::new(clock);
    options.segment_bytes = segment_bytes;
    let wal = Wal::create(disk.clone(), &dir.join("wal"), b"", options);
    let keep = Keep { wals: None, snapshots: Some(1) };
    (WalWriter::new(disk.clone(), wal.unwrap(), snapshots, keep), disk)
}

#[test]
fn purge_after_a_received_snapshot_leaves_a_usable_one() {
    let dir = Path::new("/member");
    let (mut log, disk) = simulated_log(dir);
    log.run(&mut vec![received(10)]).unwrap();
    let before = disk.operations();
    log.run(&mut vec![received(12), WalTask::Purge { applied: Index(10), keep_from: None }])
        .unwrap();
    for moment in before..=disk.operations() {
        let left = Arc::new(disk.killed(moment));
        let records = wal::valid_snapshot_entries(&*left, &dir.join("wal")).unwrap();
        let snapshots = Snapshots::new(left, Arc::new(RealClock::new()), dir);
        assert!(snapshots.load_newest_of(&records).unwrap().snapshot.is_some(), "at {moment}");
    }
}

#[test]
fn snapshot_is_not_recorded_if_its_file_cannot_be_written() {
    let dir = Path::new("/member");
    let (mut log, disk) = simulated_log(dir);
    // A record beyond the commit index would be ignored, and the test could not fail.
    let committed = Append {
        hard_state: Some(HardState { term: 2, vote: 1, commit: 2 }),
        entries: vec![entry(1), entry(2)],
        ..Append::default()
    };
    log.run(&mut vec![WalTask::Append(committed)]).unwrap();
    disk.set_fault(|_, path| {
        let is_log = path.to_string_lossy().contains("wal");
        (!is_log).then_some(simenv::Fault::Error(std::io::ErrorKind::StorageFull))
    });
    assert!(matches!(log.run(&mut vec![received(2)]), Err(WalWriterError::Snap(_))));
    disk.clear_fault();
    let promised = wal::valid_snapshot_entries(&*disk, &dir.join("wal")).unwrap();
    assert_eq!(promised.iter().map(|record| record.index).collect::<Vec<_>>(), [0]);
}

/// Writes a WAL with two entries, then a received snapshot at index 10 and two more entries.
/// Returns the segment's path.
fn write_received_snapshot(dir: &Path) -> PathBuf {
    let (mut log, _) = new_log(dir);
    let before = Append {
        hard_state: Some(HardState { term: 2, vote: 1, commit: 1 }),
        entries: vec![entry(1), entry(2)],
        ..Append::default()
    };
    log.run(&mut vec![WalTask::Append(before)]).unwrap();
    let append = Append {
        hard_state: Some(HardState { term: 2, vote: 1, commit: 12 }),
        snapshot: Some(snapshot_at(10)),
        entries: vec![entry(11), entry(12)],
        ..Append::default()
    };
    log.run(&mut vec![WalTask::Append(append)]).unwrap();
    log.close().unwrap();
    dir.join("wal/0000000000000000-0000000000000000.wal")
}

/// Wherever the write is torn, the WAL recovers from the snapshot or from the state before it.
#[test]
fn wal_recovers_from_a_torn_write_after_a_snapshot() {
    let dir = std::env::temp_dir().join(format!("oxetcd-node-log-{}", std::process::id()));
    let _ = std::fs::remove_dir_all(&dir);
    let segment = write_received_snapshot(&dir);
    let mut records = wal::records(&RealDisk, &dir.join("wal")).unwrap();
    let mut ends = Vec::new();
    while let Some(record) = records.next().unwrap() {
        ends.push(record.position.offset);
    }
    let mut found = Vec::new();
    for end in ends.into_iter().rev() {
        std::fs::OpenOptions::new().write(true).open(&segment).unwrap().set_len(end).unwrap();
        let disk = Arc::new(RealDisk);
        let Ok(valid) = wal::valid_snapshot_entries(&*disk, &dir.join("wal")) else { continue };
        let Some(at) = valid.last() else { continue };
        let options = wal::Options::new(Arc::new(RealClock::new()));
        let opened = Wal::recover(disk, &dir.join("wal"), at, options);
        let (_, contents, _) = opened.unwrap_or_else(|error| panic!("cut at {end}: {error}"));
        found.push((at.index, contents.entries.len()));
    }
    std::fs::remove_dir_all(&dir).unwrap();
    assert_eq!(found[..5], [(10, 2), (10, 1), (10, 0), (0, 2), (0, 2)]);
}

/// The hard state and the number of entries that a power cut would leave now.
fn durable(disk: &simenv::SimDisk) -> (HardState, usize) {
    let left = Arc::new(disk.crash(disk.operations()).nothing());
    let options = wal::Options::new(Arc::new(RealClock::new()));
    let opened = Wal::recover(left, Path::new("/member/wal"), &walpb::Snapshot::default(), options);
    let (_, contents, _) = opened.unwrap();
    (contents.hard_state, contents.entries.len())
}

#[test]
fn completed_task_survives_a_power_cut() {
    let (mut log, disk) = simulated_log(Path::new("/member"));
    let state = |commit| HardState { term: 2, vote: 1, commit };
    let vote = Append { hard_state: Some(state(0)), ..Append::default() };
    let entries = Append { entries: vec![entry(1), entry(2)], ..Append::default() };

    for (mut tasks, expected) in [
        (vec![WalTask::Append(vote)], (state(0), 0)),
        (vec![WalTask::Append(entries)], (state(0), 2)),
        (vec![WalTask::Commit(state(1)), WalTask::Sync(Index(1))], (state(1), 2)),
        (vec![WalTask::Commit(state(2)), WalTask::Snapshot(snapshot_at(2))], (state(2), 2)),
    ] {
        assert_eq!(log.run(&mut tasks).unwrap().done.len(), 1);
        assert_eq!(durable(&disk), expected);
    }
}

#[test]
fn received_snapshot_survives_a_power_cut() {
    let (mut log, disk) = simulated_log(Path::new("/member"));
    // The second changes neither the term nor the vote, which would cause a sync anyway.
    log.run(&mut vec![received(10)]).unwrap();
    log.run(&mut vec![received(12)]).unwrap();

    let left = Arc::new(disk.crash(disk.operations()).nothing());
    let options = wal::Options::new(Arc::new(RealClock::new()));
    let at = record_of(&snapshot_at(12).metadata);
    let (_, contents, _) = Wal::recover(left, Path::new("/member/wal"), &at, options).unwrap();
    assert_eq!(contents.hard_state.commit, 12);
}

/// Runs a shrink that keeps the entries from `keep_from` on, and returns the number of segments.
fn shrink(log: &mut WalWriter, how: Shrink, keep_from: Option<Index>) -> usize {
    log.run(&mut vec![WalTask::Shrink(how, keep_from, oneshot::channel().0)]).unwrap();
    log.wal.check_jobs().len()
}

#[test]
fn only_segments_that_are_no_longer_needed_are_set_aside_or_trimmed() {
    let (mut log, _) = simulated_log(Path::new("/member"));
    for index in 1..=3 {
        let append = Append { entries: vec![entry(index)], ..Append::default() };
        log.run(&mut vec![WalTask::Append(append)]).unwrap();
        assert_eq!(shrink(&mut log, Shrink::CutAndPurge, None), index as usize + 1);
    }

    let first = log.wal.check_jobs()[0].name();
    let corrupt = || {
        let source = std::io::ErrorKind::Other.into();
        WalTask::Corrupt(first, wal::Error::Io { action: "read", path: PathBuf::new(), source })
    };
    assert!(matches!(log.run(&mut vec![corrupt()]).unwrap().done[..], [WalDone::Corrupt(_)]));
    assert!(log.run(&mut vec![corrupt(), WalTask::Release(Index(4))]).unwrap().done.is_empty());

    assert_eq!(shrink(&mut log, Shrink::Purge, Some(Index(2))), 3);
    assert_eq!(shrink(&mut log, Shrink::Purge, None), 2);
}

#[test]
fn files_that_cannot_be_removed_fail_a_trim_but_not_the_writer() {
    let (mut log, disk) = simulated_log(Path::new("/member"));
    log.keep.wals = Some(1);
    log.snapshots.receive(Index(10)).unwrap().finish().unwrap();
    log.run(&mut vec![received(10)]).unwrap();
    log.wal.cut_early().unwrap();
    log.run(&mut vec![received(12)]).unwrap();
    disk.set_fault(|operation, _| {
        let denied = simenv::Fault::Error(std::io::ErrorKind::PermissionDenied);
        (operation == simenv::Operation::Remove).then_some(denied)
    });

    let (caller, mut response) = oneshot::channel();
    let mut tasks = vec![
        WalTask::Snapshot(snapshot_at(13)),
        WalTask::Purge { applied: Index(13), keep_from: None },
        WalTask::Shrink(Shrink::Purge, None, caller),
    ];
    let errors = log.run(&mut tasks).unwrap().purge_errors.unwrap();
    assert!(errors[0].contains(".wal") && errors[1].contains(".snap"), "{errors:?}");
    assert_eq!(response.try_recv(), Err(oneshot::error::TryRecvError::Closed));
}

#[test]
fn purge_of_a_missing_directory_fails_the_writer() {
    for (missing, wals) in [("/member", None), ("/member/wal", Some(1))] {
        let (mut log, disk) = simulated_log(Path::new("/member"));
        log.keep.wals = wals;
        disk.remove_dir_all(Path::new(missing)).unwrap();
        assert!(
            log.run(&mut vec![WalTask::Purge { applied: Index(0), keep_from: None }]).is_err(),
            "{missing}"
        );
    }
}

#[test]
fn read_returns_the_entries_that_its_own_batch_has_appended() {
    let (mut log, _) = simulated_log(Path::new("/member"));
    let entries = vec![entry(1), entry(2)];
    let append = WalTask::Append(Append { entries: entries.clone(), ..Append::default() });
    let read = WalTask::Read { low: Index(1), high: Index(3), bytes_max: u64::MAX };

    let done = log.run(&mut vec![append, read]).unwrap().done;
    let job = done.into_iter().find_map(|done| match done {
        WalDone::Read(_, job) => Some(job),
        _ => None,
    });
    assert_eq!(job.unwrap().run().unwrap(), entries);
}
