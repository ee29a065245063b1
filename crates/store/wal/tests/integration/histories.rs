//! Completeness and valid snapshots: the verdicts on a WAL against a model of the member that wrote
//! it, with new leaders, received snapshots and kills during their installation.

use std::path::Path;
use std::sync::Arc;

use env::{Rng, SeededRng};
use proto::raftpb::{ConfState, Entry, HardState};
use proto::walpb::Snapshot;
use simenv::SimDisk;
use types::Index;
use wal::{Error, Marking, Options, Standing, Sync, Wal};

use crate::support::test_dir::{self, entry, put};

const DIR: &str = "/wal";
const DURABLE_OFFSETS: &str = "/wal/end.tmp";
const STEPS: usize = 8;

/// A WAL, and what its member knows without reading it.
struct Member {
    disk: SimDisk,
    options: Options,
    wal: Wal,
    term: u64,
    commit: u64,
    /// The entry at each index from 1 on; `None` where a received snapshot took its place.
    log: Vec<Option<Entry>>,
    /// The end of the entries that a received snapshot superseded, until the next append.
    superseded_end: u64,
    /// Each snapshot record, with its standing once it is committed.
    snapshots: Vec<(Snapshot, Standing)>,
}

impl Member {
    /// With odd seeds, every flush cuts a segment.
    fn new(seed: u64) -> Self {
        let disk = SimDisk::new();
        let segment_bytes = if seed % 2 == 1 { 64 } else { 4096 };
        let options = Options { segment_bytes, marking: Marking::On, ..test_dir::options() };
        let wal = Wal::create(Arc::new(disk.clone()), Path::new(DIR), b"meta", options.clone());
        Self {
            disk,
            options,
            wal: wal.unwrap(),
            term: 1,
            commit: 0,
            log: Vec::new(),
            superseded_end: 0,
            snapshots: vec![(Snapshot::default(), Standing::TakenUp)],
        }
    }

    fn after_random_steps(seed: u64) -> Self {
        let mut rng = SeededRng::new(seed);
        let mut member = Self::new(seed);
        for _ in 0..=rng.below(STEPS as u64) {
            member.step(&mut rng);
        }
        member
    }

    fn last_index(&self) -> u64 {
        self.log.len() as u64
    }

    fn step(&mut self, rng: &mut SeededRng) {
        match rng.below(10) {
            0..=2 => self.append(),
            3 | 4 => self.commit_up_to(self.last_index()),
            5 => {
                self.discard_uncommitted();
                self.append();
            }
            6 => self.take_snapshot(),
            7 => self.install_snapshot(1 + rng.below(3)),
            8 => {
                // Killed after the record, the member receives the snapshot's entries instead.
                self.discard_uncommitted();
                self.save_snapshot(self.commit + 2, self.term, Standing::Overtaken);
                self.append();
                self.append();
            }
            _ => {
                // Killed after the record, the member forces a new cluster.
                self.discard_uncommitted();
                self.save_snapshot(self.commit + 1 + rng.below(2), self.term, Standing::Unused);
                self.term += 1;
                self.append();
            }
        }
    }

    /// A leader's first entry has no data, and the reader parses such entries differently.
    fn append(&mut self) {
        let index = self.last_index() + 1;
        let entry = entry(index, self.term, (index + self.term) as usize % 3);
        put(&mut self.wal, entry.clone());
        self.log.push(Some(entry));
        self.superseded_end = 0;
    }

    fn commit_up_to(&mut self, commit: u64) {
        self.commit = commit;
        self.wal.append(Some(HardState { term: self.term, vote: 0, commit }), &[]).unwrap();
        self.wal.flush(Sync::Required).unwrap();
    }

    /// Starts a term whose leader has only the committed entries.
    fn discard_uncommitted(&mut self) {
        self.term += 1;
        self.log.truncate(self.commit as usize);
        for (snapshot, standing) in &mut self.snapshots {
            if snapshot.index > self.commit {
                *standing = Standing::Unused;
            }
        }
    }

    fn take_snapshot(&mut self) {
        if let Some(Some(entry)) = self.log[..self.commit as usize].last() {
            self.save_snapshot(entry.index, entry.term, Standing::TakenUp);
        }
    }

    /// Installs a new leader's snapshot, which is `distance` after all earlier ones.
    fn install_snapshot(&mut self, distance: u64) {
        let recorded = self.snapshots.iter().map(|(snapshot, _)| snapshot.index);
        let index = recorded.fold(self.commit, u64::max) + distance;
        self.term += 1;
        self.superseded_end = self.superseded_end.max(self.last_index());
        self.log.truncate(self.commit as usize);
        self.log.resize(index as usize, None);

        self.save_snapshot(index, self.term, Standing::TakenUp);
        self.commit_up_to(index);
    }

    fn save_snapshot(&mut self, index: u64, term: u64, standing: Standing) {
        let snapshot = Snapshot { index, term, conf_state: Some(ConfState::default()) };
        self.wal.save_snapshot(&snapshot).unwrap();
        self.snapshots.push((snapshot, standing));
    }

    fn standings(&self) -> Vec<(Snapshot, Standing)> {
        let mut standings = self.snapshots.clone();
        for (snapshot, standing) in &mut standings {
            if snapshot.index > self.commit {
                *standing = Standing::Unused;
            }
        }
        standings
    }

    fn valid_snapshots(&self) -> Vec<Snapshot> {
        let mut standings = self.standings();
        standings.retain(|(_, standing)| *standing != Standing::Unused);
        standings.into_iter().map(|(snapshot, _)| snapshot).collect()
    }

    /// A copy of the files, as after a kill.
    fn files(&self) -> SimDisk {
        self.disk.killed(self.disk.operations())
    }

    fn open(&self, files: SimDisk, at: &Snapshot, needed: u64) -> wal::Result<Vec<Entry>> {
        let options = Options { needed: Index(needed), ..self.options.clone() };
        let (_, contents, _) = Wal::recover(Arc::new(files), Path::new(DIR), at, options)?;
        Ok(contents.entries)
    }
}

#[test]
fn snapshot_is_valid_only_in_the_committed_history() {
    for seed in 0..300 {
        let mut member = Member::after_random_steps(seed);
        if seed % 3 == 0 {
            // Killed before the hard state that commits a received snapshot.
            member.save_snapshot(member.commit + 1, member.term + 1, Standing::Unused);
        }

        let standings = wal::snapshot_entries(&member.disk, Path::new(DIR)).unwrap();
        assert_eq!(standings, member.standings(), "seed {seed}");
        let valid = wal::valid_snapshot_entries(&member.disk, Path::new(DIR)).unwrap();
        assert_eq!(valid, member.valid_snapshots(), "seed {seed}");
    }
}

#[test]
fn wal_opens_only_if_it_has_every_needed_entry_after_the_snapshot() {
    for seed in 0..200 {
        let member = Member::after_random_steps(seed);
        let last = member.last_index();

        for at in member.valid_snapshots() {
            let case = format!("seed {seed}, snapshot {}", at.index);
            let after_snapshot = &member.log[at.index as usize..];
            let Some(expected) = after_snapshot.iter().cloned().collect::<Option<Vec<_>>>() else {
                let opened = member.open(member.files(), &at, 0);
                let is_refused = matches!(opened, Err(Error::Bypassed { .. } | Error::Gap { .. }));
                assert!(is_refused, "{case}: {opened:?}");
                continue;
            };

            // The caller drops the superseded entries that may follow.
            let entries = member.open(member.files(), &at, last);
            let entries = entries.unwrap_or_else(|error| panic!("{case}: {error}"));
            assert!(entries.starts_with(&expected), "{case}: {entries:?}");

            let opened = member.open(member.files(), &at, last.max(member.superseded_end) + 1);
            assert!(matches!(opened, Err(Error::Short { .. })), "{case}: {opened:?}");
        }
    }
}

#[test]
fn wal_that_ends_before_its_own_commit_index_is_short() {
    let mut member = Member::new(0);
    member.append();
    member.commit_up_to(2);

    let opened = member.open(member.files(), &Snapshot::default(), 0);
    assert!(matches!(opened, Err(Error::Short { last: Index(1), needed: Index(2), .. })));
}

/// Combines the segments after each append with the durable offsets after each other append.
#[test]
fn wal_is_refused_only_if_it_is_older_than_its_durable_offsets() {
    for seed in [0, 1] {
        let mut member = Member::new(seed);
        let mut operations = Vec::new();
        let mut offsets = Vec::new();
        for _ in 0..STEPS {
            member.append();
            operations.push(member.disk.operations());
            offsets.push(member.disk.content(Path::new(DURABLE_OFFSETS)).unwrap());
        }

        for (kept, operations) in (1..).zip(operations) {
            for (synced, offsets) in (1..).zip(&offsets) {
                let files = member.disk.killed(operations);
                files.put_file(Path::new(DURABLE_OFFSETS), offsets);

                let case = format!("seed {seed}: {kept} entries kept, {synced} synced");
                match member.open(files, &Snapshot::default(), 0) {
                    Ok(entries) => assert!(entries.len() == kept && kept >= synced, "{case}"),
                    Err(Error::Corrupted { .. }) => assert!(kept < synced, "{case}"),
                    Err(error) => panic!("{case}: {error}"),
                }
            }
        }
    }
}
