//! Shared test support: a store on a real backend with an in-memory disk.

pub mod golden;
pub mod model;

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use backend::{Backend, Committer, LocationLimits, Options, Position};
use bytes::Bytes;
use mvcc::{Compaction, ReadView, Restored, ScheduledCompaction, Slice, Store};
use simenv::SimDisk;
use types::{Index, LeaseId, Term};

pub const PATH: &str = "/data/member/snap/db";

/// A store, its backend and its compactions, stepped by the test.
pub struct Fixture {
    pub disk: SimDisk,
    pub backend: Backend,
    pub committer: Committer,
    pub store: Store,
    pub compactions: VecDeque<Compaction>,
    /// The leased keys that the last restore found.
    pub leases: Vec<(Bytes, LeaseId)>,
    applied: u64,
    options: Options,
}

fn disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.put_dir(Path::new("/data/member/snap"));
    disk
}

impl Fixture {
    pub fn new() -> Self {
        Self::open(disk())
    }

    pub fn with_file(content: Vec<u8>) -> Self {
        let disk = SimDisk::new();
        disk.put_file(Path::new(PATH), &content);
        Self::open(disk)
    }

    /// A store with page checksums, in which every list reads its records at their locations.
    pub fn locating() -> Self {
        Self::locating_from(0)
    }

    /// Like [`locating`](Self::locating), for records of at least `value_bytes_min`.
    pub fn locating_from(value_bytes_min: usize) -> Self {
        let mut options = Options::new(PATH);
        options.checksums = Some("/data/member/db.sums".into());
        options.locations = LocationLimits {
            value_bytes_min,
            file_bytes_min: 0,
            list_bytes_min: 0,
            ..LocationLimits::default()
        };
        Self::open_with(disk(), options)
    }

    pub fn open(disk: SimDisk) -> Self {
        Self::open_with(disk, Options::new(PATH))
    }

    fn open_with(disk: SimDisk, options: Options) -> Self {
        let (backend, committer) = backend::open(Arc::new(disk.clone()), options.clone()).unwrap();
        let restored = Store::restore(backend.last_committed()).unwrap();
        Self { options, ..Self::of(disk, backend, committer, restored) }
    }

    pub fn of(disk: SimDisk, backend: Backend, committer: Committer, restored: Restored) -> Self {
        let applied = backend.last_committed().position().index.get();
        let Restored { mut store, leases, compaction } = restored;
        let compaction = compaction.map(|scheduled| begin(&mut store, scheduled));
        let compactions = compaction.into_iter().collect();
        Self {
            disk,
            backend,
            committer,
            store,
            compactions,
            leases,
            applied,
            options: Options::new(PATH),
        }
    }

    /// Restarts from the committed state, as a new process would. Existing views stay valid.
    pub fn reopen(&mut self) {
        *self = Self::open_with(self.disk.killed(self.disk.operations()), self.options.clone());
    }

    pub fn view(&self) -> ReadView {
        self.store.view(&self.backend)
    }

    pub fn commit(&mut self) {
        self.applied += 1;
        let position =
            Position { index: Index(self.applied), term: Term(1), ..Position::default() };
        let job = self.backend.freeze(position);
        self.committer.prepare(job).unwrap();
        let done = self.committer.finish().unwrap();
        self.backend.committed(done);
    }

    pub fn compact(&mut self, revision: i64) -> mvcc::Result<()> {
        let scheduled = self.store.compact(&mut self.backend, revision)?;
        self.compactions.push_back(begin(&mut self.store, scheduled));
        Ok(())
    }

    /// Runs one step of the oldest compaction. Returns false if there is none.
    pub fn step(&mut self, batch_records: usize) -> bool {
        // Stands in for the committed snapshot that the first step waits for.
        self.commit();
        let Some(compaction) = self.compactions.front_mut() else { return false };
        let step = compaction.step(&mut self.committer, batch_records).unwrap();
        self.backend.committed(step.done);
        if !step.more {
            self.compactions.pop_front();
        }
        true
    }

    /// Runs all compactions to completion.
    pub fn finish_compactions(&mut self) {
        while self.step(1000) {}
    }

    /// The number of records in the database and the write buffers.
    pub fn record_count(&self) -> usize {
        let (from, to) = (types::Revision::default(), types::Revision::new(i64::MAX, 0));
        self.backend.view().records(from, to).map(Result::unwrap).count()
    }
}

/// Compacts the index one leaf at a time, then creates the compaction job.
fn begin(store: &mut Store, scheduled: ScheduledCompaction) -> Compaction {
    while store.compact_index(&scheduled, 1) == Slice::More {}
    store.begin_compaction(scheduled)
}
