//! Compares the choice of a snapshot with a list of all starts that would lose nothing.

use std::sync::Arc;

use simenv::{SimClock, SimDisk};
use snap::Snapshots;

use super::*;
use crate::environment::Env;
use crate::options::Options;
use crate::peer_api::Alone;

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

/// A snapshot directory on a simulated disk.
struct Directory {
    env: Env,
    options: Options,
    snapshots: Snapshots,
}

impl Directory {
    fn with(files: [File; 2]) -> Self {
        let paths = data_dir::Paths::new("/data".as_ref(), None);
        let disk = SimDisk::new();
        disk.put_dir(&paths.snap);
        let env = Env::new(Arc::new(disk), Arc::new(SimClock::new()), Arc::new(Alone));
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
        Self { env, options: Options { paths, ..Options::default() }, snapshots }
    }

    fn choose(
        &self,
        records: Vec<(walpb::Snapshot, Standing)>,
        needs_file: bool,
        applied: u64,
    ) -> Result<BaseSnapshot, Error> {
        let Self { env, options, snapshots } = self;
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
