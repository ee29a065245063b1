//! Opening, buffer limits, snapshot requests, sizes and schema versions.

use std::path::Path;
use std::sync::Arc;

use backend::{
    Backend, Bucket, Committer, CompactionStep, Error, Generation, Options, Position, schema,
};
use bytes::Bytes;
use proto::raftpb::ConfState;
use proto::version::Version;
use simenv::{Fault, Operation, SimDisk};
use types::{Index, RecordKey, Revision, Term};

use crate::support;
use crate::support::database::{Database, read_rest};
use crate::support::state::State;

const PATH: &str = "/data/member/snap/db";

fn options() -> Options {
    Options::new(PATH)
}

fn new() -> (SimDisk, Backend, Committer) {
    let disk = support::disk();
    let (backend, committer) = backend::open(Arc::new(disk.clone()), options()).expect("open");
    (disk, backend, committer)
}

fn put(backend: &mut Backend, main: i64, value: &'static str) {
    let key = RecordKey { revision: Revision::new(main, 0), tombstone: false };
    backend.put_record(key, Bytes::from_static(value.as_bytes()));
}

fn position(index: u64) -> Position {
    let conf_state = ConfState { voters: vec![1], ..ConfState::default() };
    Position { index: Index(index), term: Term(1), conf_state }
}

fn commit(
    backend: &mut Backend,
    committer: &mut Committer,
    index: u64,
) -> Vec<backend::CommittedSnapshot> {
    committer.prepare(backend.freeze(position(index))).expect("prepare");
    backend.committed(committer.finish().expect("finish"))
}

/// Runs a step that lists every main revision from 1 to `compact_revision`.
fn compact(committer: &mut Committer, compact_revision: i64) -> backend::Compacted {
    let revisions: Vec<_> = (1..=compact_revision).map(|main| Revision::new(main, 0)).collect();
    let step = CompactionStep { revisions: &revisions, compact_revision, batch_records: 10_000 };
    committer.compact(&step, |_, _| {}).expect("compact")
}

#[test]
fn a_new_file_has_the_ten_buckets_and_no_position() {
    let (disk, backend, committer) = new();
    for bucket in Bucket::ALL {
        assert_eq!(backend.rows(bucket).expect("rows"), []);
    }
    assert_eq!(backend.last_committed().position(), &Position::default());
    let hash = backend.last_committed().hash().expect("hash");
    let names = Bucket::ALL.map(Bucket::name).concat();
    assert_eq!(hash, crc32c::crc32c(names.as_bytes()));
    drop((backend, committer));
    let before = disk.operations();
    backend::open(Arc::new(disk.clone()), options()).expect("open again");
    assert_eq!(disk.operations(), before + 1, "reopening only syncs the file");
}

#[test]
fn a_file_in_use_is_locked_until_its_last_reader_is_gone() {
    let (disk, backend, committer) = new();
    let again = || backend::open(Arc::new(disk.clone()), options());
    assert!(matches!(again(), Err(Error::Locked(path)) if path == Path::new(PATH)));
    let view = backend.view();
    drop((backend, committer));
    assert!(matches!(again(), Err(Error::Locked(_))));
    drop(view);
    again().expect("open");
}

#[test]
fn leftovers_of_a_defragmentation_are_removed_at_the_start() {
    let leftover = Path::new("/data/member/snap/db.tmp.123");
    let other = Path::new("/data/member/snap/0000000000000001.snap");
    let disk = SimDisk::new();
    disk.put_file(leftover, &[1]);
    disk.put_file(other, &[2]);
    backend::open(Arc::new(disk.clone()), options()).expect("open");
    assert_eq!(disk.files(), [other, Path::new(PATH)]);
}

#[test]
fn malformed_row_error_names_the_file_and_row() {
    let (disk, mut backend, mut committer) = new();
    backend.put(Bucket::Meta, &b"term"[..], &b"123"[..]);
    committer.prepare(backend.freeze(Position::default())).expect("prepare");
    backend.committed(committer.finish().expect("finish"));
    drop((backend, committer));
    let Err(error) = backend::open(Arc::new(disk), options()) else { panic!("opened") };
    assert_eq!(
        error.to_string(),
        "/data/member/snap/db: bucket meta, row \"term\": expected 8 bytes of a term, found \"123\""
    );
}

#[test]
fn limits_trigger_commit_due_and_buffer_full() {
    let disk = support::disk();
    let bounds =
        Options { batch_operations: 3, batch_bytes: 500, buffer_bytes_max: 1000, ..options() };
    let (mut backend, mut committer) = backend::open(Arc::new(disk), bounds).expect("open");
    put(&mut backend, 2, "a");
    put(&mut backend, 3, "b");
    let savepoint = backend.savepoint();
    put(&mut backend, 4, "c");
    assert!(backend.is_commit_due());
    backend.rollback(savepoint);
    assert!(!backend.is_commit_due());
    assert_eq!(backend.pending_operations(), 2);
    put(&mut backend, 4, "c");
    assert!(backend.is_commit_due() && !backend.is_full());
    for main in 5..8 {
        put(&mut backend, main, "d");
    }
    assert!(backend.is_full());
    let job = backend.freeze(position(1));
    assert!(!backend.is_full() && !backend.is_commit_due() && !backend.can_freeze());
    backend.put(Bucket::Lease, &b"k"[..], vec![0; 480]);
    assert!(!backend.is_commit_due());
    backend.put(Bucket::Lease, &b"l"[..], vec![0; 490]);
    assert!(backend.is_commit_due() && backend.is_full());
    committer.prepare(job).expect("prepare");
    backend.committed(committer.finish().expect("finish"));
    assert!(backend.can_freeze() && backend.is_full());
    assert_eq!(backend.pending_operations(), 2);
}

#[test]
fn large_values_are_buffered_while_a_commit_is_in_flight() {
    let (_, mut backend, _committer) = new();
    put(&mut backend, 2, "a");
    let _in_flight = backend.freeze(position(1));
    for lease in 0..5_u8 {
        assert!(!backend.is_full(), "after {lease} values");
        backend.put(Bucket::Lease, vec![lease], vec![0; 3 << 19]);
    }
    assert!(backend.is_commit_due() && !backend.can_freeze());
}

#[test]
fn snapshot_requested_while_a_buffer_is_frozen_waits_for_the_next_commit() {
    let (_, mut backend, mut committer) = new();
    put(&mut backend, 2, "a");
    let first = backend.request_snapshot();
    assert!(backend.is_commit_due());
    let job = backend.freeze(position(5));
    put(&mut backend, 3, "b");
    let second = backend.request_snapshot();
    committer.prepare(job).expect("prepare");
    let snapshots = backend.committed(committer.finish().expect("finish"));
    assert_eq!(snapshots.iter().map(|snapshot| snapshot.id).collect::<Vec<_>>(), [first]);
    assert_eq!(snapshots[0].state.position(), &position(5));
    assert_eq!(State::read(&snapshots[0].state).records.len(), 1);
    let snapshots = commit(&mut backend, &mut committer, 9);
    assert_eq!(snapshots.iter().map(|snapshot| snapshot.id).collect::<Vec<_>>(), [second]);
    assert_eq!(snapshots[0].state.position(), &position(9));
    assert_eq!(State::read(&snapshots[0].state).records.len(), 2);
}

#[test]
fn empty_commit_writes_nothing_and_fulfils_snapshot_requests() {
    let (disk, mut backend, mut committer) = new();
    put(&mut backend, 2, "a");
    commit(&mut backend, &mut committer, 4);
    let before = disk.operations();
    let id = backend.request_snapshot();
    let snapshots = commit(&mut backend, &mut committer, 4);
    assert_eq!((snapshots[0].id, snapshots[0].state.position()), (id, &position(4)));
    assert_eq!(disk.operations(), before);
    commit(&mut backend, &mut committer, 5);
    assert!(disk.operations() > before, "an index alone is written too");
}

#[test]
fn size_includes_buffered_writes() {
    let (_, mut backend, mut committer) = new();
    let sizes = backend.sizes();
    assert_eq!(sizes.size(), backend.last_committed().size());
    let empty = sizes.referenced();
    backend.put(Bucket::Cluster, &b"12345"[..], vec![0; 100_000]);
    assert_eq!(sizes.size(), empty + 100_000 + 5 + 16);
    let savepoint = backend.savepoint();
    put(&mut backend, 2, "0123456789");
    assert_eq!(sizes.size(), empty + 100_000 + 5 + 16 + 10 + 17 + 16);
    backend.rollback(savepoint);
    let job = backend.freeze(position(1));
    assert_eq!(sizes.size(), empty + 100_000 + 5 + 16);
    committer.prepare(job).expect("prepare");
    backend.committed(committer.finish().expect("finish"));
    assert_eq!(sizes.size(), backend.last_committed().size());
    assert!(sizes.size() >= empty + 100_000 && sizes.in_use() <= sizes.size());
}

/// Otherwise a database with plenty of free pages would be considered full.
#[test]
fn size_does_not_grow_while_writes_fit_in_free_pages() {
    let (_, mut backend, mut committer) = new();
    for main in 2..3000 {
        put(&mut backend, main, "a value that will be deleted, of a length that makes pages");
    }
    commit(&mut backend, &mut committer, 4);
    let compacted = compact(&mut committer, 2900);
    backend.committed(compacted.done);
    let sizes = backend.sizes();
    assert!(sizes.in_use() - sizes.referenced() > 100_000, "{sizes:?}");
    // The very next commit reuses the compacted pages.
    let compacted_size = sizes.size();
    backend.put(Bucket::Members, &b"first"[..], vec![0; 50_000]);
    assert_eq!(sizes.size(), compacted_size);
    // Pages become free once no state references them.
    for index in 5..8 {
        commit(&mut backend, &mut committer, index);
    }
    let (size, free) = (sizes.size(), (sizes.size() - sizes.in_use()) as usize);
    assert!(free > 100_000, "{free} bytes are free");
    assert_eq!(size, compacted_size);
    backend.put(Bucket::Lease, &b"a"[..], vec![0; free / 2]);
    assert_eq!(sizes.size(), size);
    // The size does not grow during or after the commit either.
    committer.prepare(backend.freeze(position(8))).expect("prepare");
    assert_eq!(sizes.size(), size);
    backend.committed(committer.finish().expect("finish"));
    assert_eq!(sizes.size(), size);
    backend.put(Bucket::Lease, &b"b"[..], vec![0; free]);
    assert!(sizes.size() > size);
}

#[test]
#[should_panic(expected = "is before")]
fn decreasing_position_panics() {
    let (_, mut backend, mut committer) = new();
    commit(&mut backend, &mut committer, 4);
    let _ = backend.freeze(position(3));
}

#[test]
#[should_panic(expected = "after")]
fn rewriting_a_committed_revision_panics() {
    let (disk, mut backend, mut committer) = new();
    put(&mut backend, 7, "a");
    commit(&mut backend, &mut committer, 4);
    drop((backend, committer));
    let (mut backend, _) = backend::open(Arc::new(disk), options()).expect("open");
    put(&mut backend, 7, "b");
}

#[test]
fn conf_state_and_term_are_written_as_go_does() {
    let (_, mut backend, mut committer) = new();
    let meta = |backend: &Backend| backend.rows(Bucket::Meta).expect("rows");
    committer.prepare(backend.freeze(Position::default())).expect("prepare");
    backend.committed(committer.finish().expect("finish"));
    assert_eq!(meta(&backend), [], "index 0 is never stored");
    commit(&mut backend, &mut committer, 0x0102);
    let text = Bytes::from_static(br#"{"voters":[1],"auto_leave":false}"#);
    let expected = [
        (Bytes::from_static(b"confState"), text),
        (Bytes::from_static(b"consistent_index"), Bytes::from_static(&[0, 0, 0, 0, 0, 0, 1, 2])),
        (Bytes::from_static(b"term"), Bytes::from_static(&[0, 0, 0, 0, 0, 0, 0, 1])),
    ];
    assert_eq!(meta(&backend), expected);
}

#[test]
fn schema_upgrades_and_downgrades() {
    let (_, mut backend, mut committer) = new();
    let version = |backend: &Backend| backend.schema_version().expect("rows");
    assert_eq!(version(&backend), Err(schema::migration::Error::Undetected));
    commit(&mut backend, &mut committer, 1);
    assert_eq!(version(&backend), Ok(Version::new(3, 5, 0)));
    for (target, row) in [(7, Some("3.7.0")), (6, Some("3.6.0")), (5, None)] {
        let current = version(&backend).expect("a version");
        let target = Version::new(3, target, 0);
        backend.migrate(&schema::migration::migrate(current, target, None).expect("a plan"));
        assert_eq!(version(&backend), Ok(target));
        let stored = backend.get(Bucket::Meta, schema::storage_version::KEY).expect("a row");
        assert_eq!(stored.as_deref(), row.map(str::as_bytes));
    }
}

#[test]
fn image_matches_its_committed_snapshot_despite_later_commits() {
    let (_, mut backend, mut committer) = new();
    for main in 2..500 {
        put(&mut backend, main, "a value of some length");
    }
    backend.request_snapshot();
    let snapshot = commit(&mut backend, &mut committer, 4).remove(0);
    for main in 500..900 {
        put(&mut backend, main, "later");
    }
    let mut image = snapshot.state.image();
    let size = image.len();
    let mut copy = Vec::new();
    let mut chunk = vec![0; 1000];
    for index in 5.. {
        let read = image.read(&mut chunk).expect("read");
        copy.extend_from_slice(&chunk[..read]);
        if read < chunk.len() {
            break;
        }
        // The file keeps changing during the copy.
        put(&mut backend, 1000 + index as i64, "while it is copied");
        commit(&mut backend, &mut committer, index);
    }
    assert_eq!((copy.len() as u64, size), (size, snapshot.state.size()));
    let disk = support::disk_with(&copy);
    let next = Options { generation: Generation(5), ..options() };
    let (restored, _) = backend::open(Arc::new(disk), next).expect("open");
    let state = restored.last_committed();
    assert_eq!(State::read(state), State::read(&snapshot.state));
    assert_eq!(state.generation(), Generation(5));
    assert_eq!(state.hash().expect("hash"), snapshot.state.hash().expect("hash"));
}

#[test]
fn defrag_shrinks_the_file_and_keeps_old_views_readable() {
    let (disk, mut backend, mut committer) = new();
    for main in 2..3000 {
        put(&mut backend, main, "a value that will be deleted, of a length that makes pages");
    }
    commit(&mut backend, &mut committer, 4);
    let old = backend.view();
    let full = State::read(old.committed());
    let compacted = compact(&mut committer, 2900);
    assert_eq!((compacted.visited, compacted.deleted), (2900, 2899));
    backend.committed(compacted.done);
    let before = State::read(backend.last_committed());
    let mut defrag = committer.start_defrag().expect("start");
    while defrag.step().expect("step") == backend::DefragProgress::More {}
    let done = committer.finish_defrag(defrag).expect("finish");
    backend.committed(done);
    let state = backend.last_committed();
    assert_eq!(state.generation(), Generation(1));
    assert_eq!(State::read(state), before);
    assert!(state.size() < old.committed().size() / 4, "{} bytes", state.size());
    assert_eq!(State::read(old.committed()), full);
    assert_eq!(old.committed().generation(), Generation(0));
    assert_eq!(disk.files(), [Path::new(PATH)]);
}

#[test]
fn defrag_dir_sync_failure_poisons_backend() {
    let (disk, mut backend, mut committer) = new();
    put(&mut backend, 2, "value");
    commit(&mut backend, &mut committer, 4);
    let defrag = committer.start_defrag().expect("start");
    disk.set_fault(|operation, _| {
        (operation == Operation::SyncDir).then_some(Fault::Error(std::io::ErrorKind::Other))
    });
    assert!(matches!(committer.finish_defrag(defrag), Err(Error::Io { .. })));
    disk.clear_fault();
    put(&mut backend, 3, "value");
    assert!(committer.prepare(backend.freeze(position(5))).is_err());
}

#[test]
fn read_only_open_does_not_modify_the_file() {
    let (disk, mut backend, mut committer) = new();
    put(&mut backend, 2, "value");
    commit(&mut backend, &mut committer, 4);
    let expected = State::read(backend.last_committed());
    let open_read_only = || backend::open_read_only(&disk, Path::new(PATH));
    assert!(matches!(open_read_only(), Err(Error::Locked(_))));
    drop((backend, committer));
    let before = disk.operations();
    assert_eq!(State::read(&open_read_only().expect("open")), expected);
    assert_eq!(disk.operations(), before);
}

#[test]
fn defrag_that_missed_deletions_is_rejected() {
    let (disk, mut backend, mut committer) = new();
    for main in 2..30 {
        put(&mut backend, main, "value");
    }
    commit(&mut backend, &mut committer, 4);
    let defrag = committer.start_defrag().expect("start");
    compact(&mut committer, 9);
    assert!(matches!(committer.finish_defrag(defrag), Err(Error::Stale)));
    assert_eq!(disk.files(), [Path::new(PATH)]);
    assert_eq!(State::read(committer.state()).records.len(), 20);
}

#[test]
fn compaction_step_that_rewrites_many_leaves_finishes_early() {
    let (disk, mut backend, mut committer) = new();
    for main in 0..3000 {
        let key = RecordKey { revision: Revision::new(main, 0), tombstone: false };
        backend.put_record(key, vec![0; 2060].into());
    }
    commit(&mut backend, &mut committer, 4);
    let revisions: Vec<_> = (0..3000).step_by(5).map(|main| Revision::new(main, 0)).collect();
    let step =
        CompactionStep { revisions: &revisions, compact_revision: 3000, batch_records: 1000 };
    let before = disk.writes().len();
    let compacted = committer.compact(&step, |_, _| {}).expect("compact");
    let written: usize = disk.writes()[before..].iter().map(|(_, bytes)| bytes).sum();
    assert!((300..500).contains(&compacted.deleted), "{}", compacted.deleted);
    assert!(written < 5 << 20, "{written}");
    assert_eq!(compacted.done.state().get(Bucket::Meta, b"finishedCompactRev").expect("get"), None);
}

#[test]
fn compaction_leaves_no_replaced_leaf_in_the_page_cache() {
    let mut database = Database::with(2..500, 2000);
    database.compact(&Vec::from_iter(2..499), 1000);
    let cached = database.state().cached_bytes();
    assert!(cached < 100_000, "{cached}");
}

#[test]
fn records_and_rows_are_committed_even_at_an_unchanged_position() {
    let writes: [fn(&mut Backend); 2] =
        [|backend| put(backend, 2, "a"), |backend| backend.put(Bucket::Lease, "k", "v")];
    for write in writes {
        let (_, mut backend, mut committer) = new();
        commit(&mut backend, &mut committer, 4);
        let before = State::read(committer.state());

        write(&mut backend);
        let job = backend.freeze(position(4));
        assert!(!job.is_empty());
        committer.prepare(job).expect("prepare");
        backend.committed(committer.finish().expect("finish"));
        assert_ne!(State::read(committer.state()), before);
        assert!(backend.freeze(position(5)).is_empty());
    }
}

#[test]
fn image_starts_at_any_offset() {
    let database = Database::with(2..30, 300);
    let whole = read_rest(&mut database.state().image());
    assert_eq!(whole.len() as u64, database.state().size());
    for offset in [9000, 0, 100] {
        let mut image = database.state().image();
        image.seek(offset as u64);
        assert!(read_rest(&mut image) == whole[offset..], "from {offset}");
    }
}

#[test]
fn reader_finds_values_in_the_file_and_in_both_buffers() {
    let mut database = Database::with(2..3, 1);
    let _frozen = database.freeze(4..5, 1);
    put(&mut database.backend, 6, "\x06");

    let view = database.backend.view();
    let mut reader = view.reader();
    for main in 1..8_u8 {
        let found = reader.get(Revision::new(main.into(), 0)).expect("read");
        assert_eq!(found, main.is_multiple_of(2).then_some(&[main][..]));
    }
}

#[test]
fn negative_revision_in_the_file_is_corruption() {
    for revision in [Revision::new(-1, 0), Revision::new(1, -1)] {
        let (_, mut backend, mut committer) = new();
        backend.put_record(RecordKey { revision, tombstone: false }, Bytes::new());
        commit(&mut backend, &mut committer, 4);

        let error = committer.state().last_record().expect_err("a negative revision");
        assert!(matches!(error, Error::Corrupted { .. }), "{error}");
        assert!(!error.would_block());
    }
}

#[test]
#[should_panic(expected = "is not compacted")]
fn deleting_a_record_above_the_compact_revision_panics() {
    let mut database = Database::with(2..10, 1);
    database.compact(&[5, 4], 2);
}

#[test]
#[should_panic(expected = "already frozen")]
fn freezing_a_second_buffer_panics() {
    let (_, mut backend, _committer) = new();
    let _first = backend.freeze(position(1));
    let _second = backend.freeze(position(2));
}

#[test]
#[should_panic(expected = "follows")]
fn result_from_before_a_received_database_panics() {
    let mut database = Database::with(2..10, 1);
    let done = database.committer.find_free_pages().expect("free pages");
    let file = read_rest(&mut database.state().image());
    database.install(&file);
    database.backend.committed(done);
}

#[test]
fn sizes_count_the_records_and_rows_of_both_buffers() {
    let mut database = Database::with(2..3, 1);
    let sizes = database.backend.sizes();
    let _frozen = database.freeze(3..4, 50_000);
    database.backend.put(Bucket::Lease, "k", vec![0; 1000]);

    // Each has a key, a value and a leaf element.
    let buffered = (17 + 50_000 + 16) + (1 + 5 + 16) + (1 + 1000 + 16);
    assert_eq!(database.backend.size(), sizes.referenced() + buffered);
    assert_eq!(sizes.reported_in_use(), sizes.referenced() + 12 * 4096);
    assert_eq!(sizes.reported(), sizes.reported_in_use());
}

/// A commit on a full disk is fatal.
#[test]
fn large_catch_up_of_a_defragmentation_does_not_fill_the_disk() {
    let mut database = Database::with(2..3, 1);
    let mut defrag = database.committer.start_defrag().expect("start");
    database.commit(3..12, 1 << 20);
    database.disk.set_capacity(database.disk.used() + (4 << 20));

    assert!(matches!(defrag.catch_up(database.state()), Err(Error::Defrag(_))));
    assert_eq!(database.disk.counts().full, 0);
}
