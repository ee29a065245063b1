//! Compares the choice of a snapshot with a list of all starts that would lose nothing.

use std::io::ErrorKind;
use std::sync::Arc;

use backend::schema::storage_version;
use backend::{Bucket, Position};
use member_base::{Env, Options};
use peer_api::Alone;
use proto::raftpb::{Entry, HardState};
use simenv::{Fault, Operation, SimClock, SimDisk};
use snap::Snapshots;
use types::Term;
use wal::Wal;

use super::*;

const STANDINGS: [Standing; 3] = [Standing::TakenUp, Standing::Overtaken, Standing::Unused];
const FILES: [File; 4] = [File::Missing, File::OfOtherTerm, File::MembersOnly, File::WithV2Data];

/// The index and term of the two snapshots.
const POSITIONS: [(u64, u64); 2] = [(10, 2), (20, 3)];

/// What the snapshot directory holds at a snapshot's index.
#[derive(Clone, Copy, PartialEq, Debug)]
enum File {
    Missing,
    OfOtherTerm,
    MembersOnly,
    WithV2Data,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    files: [File; 2],
    standings: [Standing; 2],
    applied: u64,
    /// True before etcd 3.6.
    needs_file: bool,
    /// False for the records of etcd 3.4.
    has_conf_state: bool,
}

impl Case {
    /// The model: the newest start that loses nothing, as its index and whether it reads a file.
    fn best_start(self) -> (u64, bool) {
        let mut starts = vec![(0, false)];
        let mut has_v2_data = false;

        for (number, (index, _)) in POSITIONS.into_iter().enumerate() {
            let has_database = match self.standings[number] {
                Standing::TakenUp => true,
                Standing::Overtaken => self.applied >= index,
                Standing::Unused => false,
            };
            if !has_database {
                continue;
            }

            if matches!(self.files[number], File::MembersOnly | File::WithV2Data) {
                starts.push((index, true));
                has_v2_data = self.files[number] == File::WithV2Data;
            }
            if !self.needs_file && self.has_conf_state && !has_v2_data {
                starts.push((index, false));
            }
        }
        starts.into_iter().max().unwrap()
    }

    fn records(self) -> Vec<(walpb::Snapshot, Standing)> {
        let conf_state = self.has_conf_state.then(|| members(&[1, 2], &[]));
        let record =
            |(index, term)| walpb::Snapshot { index, term, conf_state: conf_state.clone() };

        // Every WAL begins with a record at index 0.
        let mut records = vec![(record((0, 0)), Standing::TakenUp)];
        records.extend(POSITIONS.map(record).into_iter().zip(self.standings));
        records
    }
}

/// A data directory on a simulated disk.
struct Directory {
    disk: SimDisk,
    env: Env,
    options: Options,
    snapshots: Snapshots,
}

impl Directory {
    fn with(files: [File; 2]) -> Self {
        let paths = data_dir::Paths::new("/data".as_ref(), None);
        let disk = SimDisk::new();
        disk.put_dir(&paths.snap);
        let env = Env::new(Arc::new(disk.clone()), Arc::new(SimClock::new()), Arc::new(Alone));
        let snapshots = Snapshots::new(Arc::clone(&env.disk), Arc::clone(&env.clock), &paths.snap);

        for (file, (index, term)) in files.into_iter().zip(POSITIONS) {
            let (term, data) = match file {
                File::Missing => continue,
                File::OfOtherTerm => (term + 5, v2_store(false)),
                File::MembersOnly => (term, v2_store(false)),
                File::WithV2Data => (term, v2_store(true)),
            };
            let metadata = SnapshotMetadata { conf_state: members(&[1, 2], &[]), index, term };
            snapshots.save(&Snapshot { data, metadata }).unwrap();
        }
        Self { disk, env, options: Options { paths, ..Options::default() }, snapshots }
    }

    /// Writes a WAL that lacks only the second snapshot's record. Its second segment starts between
    /// the snapshots.
    fn write_wal(&self) -> Wal {
        let options = wal::Options::new(Arc::clone(&self.env.clock));
        let options = wal::Options { segment_bytes: 4096, ..options };
        let disk = Arc::clone(&self.env.disk);
        let mut wal = Wal::create(disk, &self.options.paths.wal, b"ids", options).unwrap();

        let mut first = 1;
        for (last, term) in POSITIONS {
            let entry = |index| Entry { index, term, ..Entry::default() };
            let entries: Vec<Entry> = (first..=last).map(entry).collect();
            wal.append(Some(HardState { term, vote: 1, commit: last }), &entries).unwrap();
            wal.flush(wal::Sync::Required).unwrap();

            if first == 1 {
                wal.save_snapshot(&record_at(POSITIONS[0])).unwrap();
                wal.cut_early().unwrap();
            }
            first = last + 1;
        }
        wal
    }

    /// Creates a database that has applied both snapshots.
    fn write_database(&self, needs_file: bool) -> Backend {
        let options = backend::Options::new(self.options.paths.database());
        let (mut backend, mut committer) =
            backend::open(Arc::clone(&self.env.disk), options).unwrap();
        if !needs_file {
            backend.put(Bucket::Meta, storage_version::KEY, "3.6.0");
        }

        let (index, term) = POSITIONS[1];
        let conf_state = members(&[1, 2], &[]);
        let position = Position { index: Index(index), term: Term(term), conf_state };
        committer.prepare(backend.freeze(position)).unwrap();
        backend.committed(committer.finish().unwrap());
        backend
    }

    /// Reads the files as a restart does, or else reads all segments.
    fn search(&self, backend: &Backend, may_skip: bool) -> Result<BaseSnapshot, Error> {
        let Self { env, options, snapshots, .. } = self;
        let context = BootContext { env, options, snapshots };
        if may_skip {
            return context.base_snapshot_of(backend);
        }
        let applied = backend.last_committed().position().index;
        context.base_snapshot(snapshot_data::is_authority(backend)?, applied)
    }

    fn choose(
        &self,
        records: Vec<(walpb::Snapshot, Standing)>,
        needs_file: bool,
        applied: u64,
    ) -> Result<BaseSnapshot, Error> {
        let Self { env, options, snapshots, .. } = self;
        BootContext { env, options, snapshots }.choose_snapshot(records, needs_file, Index(applied))
    }

    fn assert_chooses_best_start(&self, case: Case) {
        let mut reversed = case.records();
        reversed.reverse();

        for records in [case.records(), reversed] {
            let base = self.choose(records, case.needs_file, case.applied).unwrap();
            let SnapshotMetadata { conf_state, index, term } = base.metadata;
            assert_eq!((index, !base.data.is_empty()), case.best_start(), "{case:?}");
            assert!(index == 0 || POSITIONS.contains(&(index, term)), "{case:?}");
            assert_eq!(conf_state.voters.is_empty(), index == 0, "{case:?}");
        }
    }
}

fn members(voters: &[u64], learners: &[u64]) -> ConfState {
    ConfState { voters: voters.to_vec(), learners: learners.to_vec(), ..ConfState::default() }
}

fn record_at((index, term): (u64, u64)) -> walpb::Snapshot {
    walpb::Snapshot { index, term, conf_state: Some(members(&[1, 2], &[])) }
}

fn v2_store(has_key: bool) -> Bytes {
    let mut store = v2store::Store::new();
    if has_key {
        let put = v2store::Request {
            method: v2store::Method::Put,
            path: "/1/key".into(),
            ..v2store::Request::default()
        };
        store.apply(&put, 0).unwrap();
    }
    store.save().into()
}

fn pairs<T: Copy>(values: &[T]) -> Vec<[T; 2]> {
    values.iter().flat_map(|first| values.iter().map(|second| [*first, *second])).collect()
}

#[tokio::test]
async fn restart_begins_at_the_newest_snapshot_that_loses_nothing() {
    for files in pairs(&FILES) {
        let directory = Directory::with(files);
        for standings in pairs(&STANDINGS) {
            for applied in [9, 10, 20] {
                for [needs_file, has_conf_state] in pairs(&[false, true]) {
                    let case = Case { files, standings, applied, needs_file, has_conf_state };
                    directory.assert_chooses_best_start(case);
                }
            }
        }
    }
}

#[tokio::test]
async fn snapshot_file_with_other_members_than_its_record_is_refused() {
    let directory = Directory::with([File::Missing, File::MembersOnly]);
    for (recorded, is_foreign) in [
        (members(&[2, 1], &[]), false),
        (members(&[1, 3], &[]), true),
        (members(&[1, 2], &[3]), true),
    ] {
        // The members of an earlier snapshot do not matter.
        let conf_states = [members(&[1], &[]), recorded];
        let records = POSITIONS.into_iter().zip(conf_states).map(|((index, term), conf_state)| {
            (walpb::Snapshot { index, term, conf_state: Some(conf_state) }, Standing::TakenUp)
        });

        let chosen = directory.choose(records.collect(), true, 20);
        assert_eq!(matches!(chosen, Err(Error::ForeignSnapshot { .. })), is_foreign, "{chosen:?}");
    }
}

#[tokio::test]
async fn skipping_released_segments_does_not_change_the_chosen_snapshot() {
    for files in pairs(&FILES) {
        for [needs_file, may_skip] in pairs(&[false, true]) {
            let directory = Directory::with(files);
            directory.write_wal().save_snapshot(&record_at(POSITIONS[1])).unwrap();
            let backend = directory.write_database(needs_file);

            let base = directory.search(&backend, may_skip).unwrap();

            let standings = [Standing::TakenUp; 2];
            let case = Case { files, standings, applied: 20, needs_file, has_conf_state: true };
            let start = (base.metadata.index, !base.data.is_empty());
            assert_eq!(start, case.best_start(), "{case:?}, may skip: {may_skip}");
        }
    }
}

#[tokio::test]
async fn restart_with_a_usable_snapshot_file_reads_no_released_segment() {
    let directory = Directory::with([File::MembersOnly; 2]);
    directory.write_wal().save_snapshot(&record_at(POSITIONS[1])).unwrap();
    let backend = directory.write_database(false);

    directory.disk.set_fault(|_, path| {
        let is_released = path.ends_with("0000000000000000-0000000000000000.wal");
        is_released.then_some(Fault::Error(ErrorKind::Other))
    });

    assert_eq!(directory.search(&backend, true).unwrap().metadata.index, 20);
    assert!(directory.search(&backend, false).is_err(), "the full search reads all segments");
}

/// After a failed sync, the page cache may hold a record that the disk lacks.
#[tokio::test]
async fn record_whose_sync_failed_counts_only_if_it_is_on_disk() {
    for may_skip in [false, true] {
        let mut chosen = BTreeSet::new();
        for seed in 0..8 {
            let directory = Directory::with([File::MembersOnly; 2]);
            let backend = directory.write_database(false);
            let mut wal = directory.write_wal();

            directory.disk.set_seed(seed);
            directory.disk.set_fault(|operation, _| {
                (operation == Operation::Sync).then_some(Fault::Error(ErrorKind::Other))
            });
            wal.save_snapshot(&record_at(POSITIONS[1])).unwrap_err();
            drop(wal);
            directory.disk.clear_fault();

            let index = directory.search(&backend, may_skip).unwrap().metadata.index;
            chosen.insert(index);

            let wal_dir = &directory.options.paths.wal;
            wal::sync_and_evict_tail(&directory.disk, wal_dir).unwrap();
            let on_disk = wal::valid_snapshot_entries(&directory.disk, wal_dir).unwrap();
            assert_eq!(index, on_disk.last().unwrap().index, "seed {seed}, may skip: {may_skip}");
        }
        assert_eq!(
            chosen,
            BTreeSet::from([10, 20]),
            "some seeds lose the record, and some keep it"
        );
    }
}
