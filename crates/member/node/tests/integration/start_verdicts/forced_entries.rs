//! What a forced start writes, with and without a revision bump, and what a crash leaves of it.

use std::sync::Arc;

use env::SeededRng;
use membership::Change;
use node::{Error, Options};
use peer_api::Alone;
use prost::Message as _;
use proto::raftpb::{Entry, HardState};
use simenv::SimDisk;
use types::{ClusterId, MemberId};
use wal::Wal;

use super::forced::{add, takeover};
use super::{copy_of, create_wal};
use crate::support::stepped::SteppedMember;
use crate::support::{get_here, put_request};

fn without_bump() -> Options {
    Options { force_new_cluster_bump: Some(0), ..takeover() }
}

/// The WAL of member 1 of three, which has voted in term 2. `tail` is not known to be committed.
fn wal_with_tail(disk: &SimDisk, tail: &[Change]) -> Wal {
    let changes = [&[1, 2, 3].map(|id| add(id, false)), tail].concat();
    let state = HardState { term: 2, vote: 3, commit: 3 };
    create_wal(disk, &takeover().paths, (ClusterId(7), MemberId(1)), state, &changes)
}

fn last_hard_state(disk: &SimDisk) -> HardState {
    let mut records = wal::records(disk, &takeover().paths.wal).unwrap();
    let mut last = HardState::default();
    while let Some(record) = records.next().unwrap() {
        if record.kind == wal::Kind::State {
            last = HardState::decode(record.data).unwrap();
        }
    }
    last
}

async fn open(disk: &SimDisk, options: &Options) -> Result<SteppedMember, Error> {
    SteppedMember::open(disk.clone(), Arc::new(Alone), options).await
}

#[tokio::test]
async fn only_a_takeover_raises_the_revision_and_the_term() {
    for (options, revision, term, vote) in
        [(without_bump(), 1, 2, 3), (takeover(), 1001, 1_000_002, 0)]
    {
        let disk = SimDisk::new();
        wal_with_tail(&disk, &[]).close().unwrap();

        let member = open(&disk, &options).await.unwrap();
        assert_eq!(member.node().view().read.revision(), revision);
        let state = last_hard_state(&disk);
        assert_eq!((state.term, state.vote), (term, vote));

        // The forced entries, and so a takeover's snapshot, are of the last term before the start.
        let snapshots = wal::valid_snapshot_entries(&disk, &options.paths.wal).unwrap();
        assert_eq!(snapshots.last().unwrap().term, if options.is_takeover() { 2 } else { 0 });
    }
}

#[tokio::test]
async fn takeover_of_an_empty_directory_is_refused() {
    let started = open(&SimDisk::new(), &takeover()).await;
    assert!(matches!(started, Err(Error::NothingToBump { .. })));
}

/// The start cancels the removal, and so must write the put after it a second time.
#[tokio::test]
async fn power_cut_during_a_forced_start_loses_no_write_of_the_tail() {
    let disk = SimDisk::new();
    let mut wal = wal_with_tail(&disk, &[Change::Remove(MemberId(1))]);
    let data = put_request("key", &"v".repeat(4000)).encode_to_vec().into();
    wal.append(None, &[Entry { index: 5, term: 2, data, ..Entry::default() }]).unwrap();
    wal.close().unwrap();

    let disk = copy_of(&disk);
    let began = disk.operations();
    drop(open(&disk, &without_bump()).await.unwrap());

    let mut rng = SeededRng::new(1);
    for operation in began..=disk.operations() {
        let crash = disk.crash(operation);
        for _ in 0..crash.choices().min(6) {
            let mut member = open(&crash.sampled(&mut rng), &without_bump()).await.unwrap();
            member.settle().await;
            assert!(get_here(&member.node(), "key").is_some(), "operation {operation}");
        }
    }
}
