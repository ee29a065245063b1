//! A sole member whose database is older than its newest snapshot.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use env::Disk as _;
use node::{Error, MaxClusterVersion, Options};
use peer_api::Alone;
use proto::etcdserverpb::{CompactionRequest, InternalRaftRequest};
use proto::raftpb::{Entry, HardState};
use proto::version;
use raft::confchange::ConfChangeEntry;
use simenv::SimDisk;
use startup::WalFit;
use types::{Index, MemberId, Term};

use crate::support::stepped::SteppedMember;
use crate::support::{self, get_here, put_request};

const CONSENT: &str = "/data/member/replay-wal";

fn options() -> Options {
    Options { segment_bytes: 16 << 10, ..support::options(Path::new("/data")) }
}

/// Runs the member to write a key for each number, and to compact them.
async fn write(disk: SimDisk, options: &Options, numbers: Range<u32>) -> SimDisk {
    let mut member = SteppedMember::start_on(disk, options).await;
    let mut revision = 0;
    for number in numbers {
        revision = member.apply(put_request(&number.to_string(), "v")).await.unwrap().revision;
    }
    let compaction = Some(CompactionRequest { revision, physical: false });
    member.apply(InternalRaftRequest { compaction, ..Default::default() }).await.unwrap();
    member.settle().await;
    member.stop()
}

/// A WAL with 50 keys, and the database from when there were 5. The second of three runs has the
/// options `second`, and the others have `first`.
async fn with_old_database(first: &Options, second: &Options) -> SimDisk {
    let disk = write(SimDisk::new(), first, 0..5).await;
    let old = disk.content(&first.paths.database()).unwrap();
    let disk = write(disk, second, 5..10).await;
    let disk = write(disk, first, 10..50).await;
    disk.put_file(&first.paths.database(), &old);
    disk.put_file(Path::new(CONSENT), b"");
    disk
}

async fn open(disk: SimDisk, options: &Options) -> Result<SteppedMember, Error> {
    SteppedMember::open(disk, Arc::new(Alone), options).await
}

async fn refusal(disk: SimDisk) -> Error {
    open(disk, &options()).await.map(drop).unwrap_err()
}

async fn assert_not_replayed(disk: SimDisk) {
    let error = refusal(disk).await;
    assert!(matches!(error, Error::DatabaseMissing { can_replay: false, .. }), "{error}");
}

fn change_position(disk: &SimDisk, change: fn(&mut backend::Position)) {
    let file = backend::Options::new(options().paths.database());
    let (mut backend, mut committer) = backend::open(Arc::new(disk.clone()), file).unwrap();
    let mut position = backend.last_committed().position().clone();
    change(&mut position);
    committer.prepare(backend.freeze(position)).unwrap();
    committer.finish().unwrap();
}

#[tokio::test]
async fn every_write_returns_also_after_a_power_cut_during_the_replay() {
    for version in [version::V3_5, version::V3_7] {
        let mut options = options();
        options.settings.max_cluster_version = MaxClusterVersion::At(version);
        let disk = with_old_database(&options, &options).await;
        let began = disk.operations();
        drop(open(disk.clone(), &options).await.unwrap());

        for operation in began..=disk.operations() {
            let mut member = open(disk.crash(operation).nothing(), &options).await.unwrap();
            assert_eq!(member.apply(put_request("next", "v")).await.unwrap().revision, 52);
            assert!((0..50).all(|key| get_here(&member.node(), &key.to_string()).is_some()));
        }
    }
}

#[tokio::test]
async fn each_replay_needs_the_operators_consent() {
    let disk = with_old_database(&options(), &options()).await;
    let consent = Path::new(CONSENT);
    disk.remove_file(consent).unwrap();
    let error = refusal(disk.clone()).await;
    assert!(matches!(error, Error::DatabaseMissing { can_replay: true, .. }), "{error}");

    let disk = disk.killed(disk.operations());
    disk.put_file(consent, b"");
    let disk = SteppedMember::start_on(disk, &options()).await.stop();
    assert!(!disk.exists(consent).unwrap());
}

#[tokio::test]
async fn database_with_another_term_is_not_replayed() {
    let disk = with_old_database(&options(), &options()).await;
    change_position(&disk, |position| position.term = Term(9));
    assert_not_replayed(disk).await;
}

#[tokio::test]
async fn database_from_before_a_revision_bump_is_not_replayed() {
    let takeover =
        Options { force_new_cluster: true, force_new_cluster_bump: Some(1000), ..options() };
    assert_not_replayed(with_old_database(&options(), &takeover).await).await;
}

#[tokio::test]
async fn restored_database_is_not_replayed() {
    let disk = with_old_database(&options(), &options()).await;
    let path = options().paths.database();
    disk.remove_file(&path).unwrap();

    // Like a restore, this leaves a key at the entry that adds the member.
    let file = backend::Options::new(path);
    let (mut backend, mut committer) = backend::open(Arc::new(disk.clone()), file).unwrap();
    let key = types::RecordKey { revision: types::Revision::new(2, 0), tombstone: false };
    backend.put_record(key, bytes::Bytes::new());
    let position = backend::Position { index: Index(1), term: Term(1), ..Default::default() };
    committer.prepare(backend.freeze(position)).unwrap();
    committer.finish().unwrap();
    drop((backend, committer));

    let error = refusal(disk).await;
    assert!(matches!(error, Error::WalBeforeRestore { .. }), "{error}");
}

#[tokio::test]
async fn log_that_ends_with_another_voter_is_not_replayed() {
    let disk = with_old_database(&options(), &options()).await;
    let mut wal_options = wal::Options::new(Arc::new(simenv::SimClock::new()));
    wal_options.segment_bytes = options().segment_bytes;
    let (mut wal, contents) = wal::Wal::open(
        Arc::new(disk.clone()),
        &options().paths.wal,
        &Default::default(),
        wal_options,
    )
    .unwrap();

    let peer_urls = vec!["http://127.0.0.1:2".to_owned()];
    let voter = membership::Member { id: MemberId(2), peer_urls, ..Default::default() };
    let change = membership::Change::Add(voter).to_conf_change(0);
    let (entry_type, data) = ConfChangeEntry::V1(change).encode();
    let index = contents.entries.last().unwrap().index + 1;
    let state = HardState { commit: index, ..contents.hard_state };
    wal.append(Some(state), &[Entry { entry_type, data, index, term: state.term }]).unwrap();
    wal.close().unwrap();

    assert_not_replayed(disk).await;
}

#[tokio::test]
async fn tools_tell_a_replay_from_a_gap_and_an_installation() {
    let disk = with_old_database(&options(), &options()).await;
    let shared: Arc<dyn env::Disk> = Arc::new(disk.clone());
    let paths = options().paths;
    let clock = Arc::new(simenv::SimClock::new());
    let snapshots = snap::Snapshots::new(Arc::clone(&shared), clock, &paths.snap);
    let record = wal::valid_snapshot_entries(&disk, &paths.wal).unwrap().pop().unwrap();
    let newest = wal::EntryId { index: Index(record.index), term: Term(record.term) };
    let fit = |snapshot| {
        let state = backend::open_read_only(&disk, &paths.database()).unwrap();
        startup::wal_fit(&shared, &paths, &snapshots, &state, snapshot).unwrap()
    };
    assert_eq!(fit(wal::EntryId::default()), WalFit::Continues);
    assert_eq!(fit(newest), WalFit::NeedsReplay);

    change_position(&disk, |position| position.term = Term(9));
    assert_eq!(fit(newest), WalFit::Gap);

    snapshots.receive(newest.index).unwrap().finish().unwrap();
    assert_eq!(fit(newest), WalFit::Installing);
}
