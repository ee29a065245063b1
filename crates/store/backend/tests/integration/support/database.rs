//! An open database with page checksums and an index file, as a member has it.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use backend::index_file::{Draft, IndexFile};
use backend::{
    Backend, Bucket, CommitJob, Committed, Committer, CompactionStep, Generation, Image, Options,
    PageId, Position,
};
use env::Disk as _;
use proto::raftpb::ConfState;
use simenv::SimDisk;
use types::{Index, RecordKey, Revision, Term};

use super::PATH;
use super::state::State;

pub const CHECKSUMS: &str = "/data/member/db.sums";
pub const INDEX: &str = "/data/member/db.index";
/// The parts of the key index in each draft.
pub const KEYS: [&[u8]; 2] = [b"first", b"second"];

pub struct Database {
    pub disk: SimDisk,
    pub backend: Backend,
    pub committer: Committer,
}

impl Database {
    /// A new database with a record at each of the main revisions.
    pub fn with(revisions: Range<i64>, value_bytes: usize) -> Self {
        let mut database = Self::open(super::disk(), Generation(0));
        database.commit(revisions, value_bytes);
        database
    }

    pub fn open(disk: SimDisk, generation: Generation) -> Self {
        let checksums = Some(CHECKSUMS.into());
        let options = Options { checksums, generation, ..Options::new(PATH) };
        let (backend, committer) = backend::open(Arc::new(disk.clone()), options).unwrap();
        Self { disk, backend, committer }
    }

    /// A copy, as after a power loss that keeps only what was synced.
    pub fn after_power_loss(&self) -> Self {
        Self::open(self.disk.crash(self.disk.operations()).nothing(), Generation(0))
    }

    /// Installs a received file, with the steps of `node`.
    pub fn install(&mut self, file: &[u8]) {
        let received = Path::new("/data/member/snap/received.snap.db");
        let written = self.disk.open(received, env::OpenMode::CreateNew).unwrap();
        written.write_at(file, 0).unwrap();
        written.sync_data().unwrap();

        backend::stage_checksums(&self.disk, received, Path::new(CHECKSUMS)).unwrap();
        self.disk.rename(received, Path::new(PATH)).unwrap();
        self.disk.sync_dir(received.parent().unwrap()).unwrap();

        let replaced = self.state().clone();
        *self = Self::open(self.disk.clone(), replaced.generation().next());
        replaced.pages().retire_file();
    }

    pub const fn state(&self) -> &Committed {
        self.committer.state()
    }

    /// The state for an image or a scrub, which verify pages only once the free ones are known.
    pub fn snapshot(&mut self) -> Committed {
        self.backend.request_snapshot();
        let position = self.state().position().clone();
        self.committer.prepare(self.backend.freeze(position)).unwrap();
        self.backend.committed(self.committer.finish().unwrap()).remove(0).state
    }

    pub fn contents(&self) -> State {
        State::read(self.state())
    }

    /// Buffers a record at each of the main revisions, and a row.
    pub fn freeze(&mut self, revisions: Range<i64>, value_bytes: usize) -> CommitJob {
        let index = Index(revisions.end as u64);
        for main in revisions {
            self.backend.put_record(record_key(main), vec![main as u8; value_bytes].into());
        }
        self.backend.put(Bucket::Lease, index.0.to_string(), "lease");

        let conf_state = ConfState { voters: vec![1], ..ConfState::default() };
        self.backend.freeze(Position { index, term: Term(1), conf_state })
    }

    pub fn commit(&mut self, revisions: Range<i64>, value_bytes: usize) {
        let job = self.freeze(revisions, value_bytes);
        self.committer.prepare(job).unwrap();
        self.backend.committed(self.committer.finish().unwrap());
    }

    /// Runs one step of a compaction that deletes the records at the main revisions.
    pub fn compact(&mut self, revisions: &[i64], batch_records: usize) {
        let compact_revision = *revisions.last().unwrap();
        let revisions: Vec<_> = revisions.iter().map(|main| Revision::new(*main, 0)).collect();
        let step = CompactionStep { revisions: &revisions, compact_revision, batch_records };
        self.backend.committed(self.committer.compact(&step, |_, _| {}).unwrap().done);
    }

    /// Repacks the records from a revision on. Returns the number of steps.
    pub fn repack(&mut self, mut from: Revision) -> usize {
        for steps in 1..10 {
            let (done, next) = self.committer.repack(from, 0).unwrap();
            self.backend.committed(done);
            let Some(next) = next else { return steps };
            from = next;
        }
        panic!("repacking does not finish");
    }

    pub fn index_file(&self) -> IndexFile {
        IndexFile::new(Arc::new(self.disk.clone()), INDEX.into(), self.backend.sizes())
    }

    pub fn draft(&self) -> Draft {
        let mut draft = self.index_file().draft(&self.backend.view(), summarize, 0).unwrap();
        for part in KEYS {
            draft.write_keys(part).unwrap();
        }
        draft
    }

    pub fn attach_index(&mut self) {
        let draft = self.draft();
        self.committer.attach_index(draft).unwrap();
    }
}

pub const fn record_key(main: i64) -> RecordKey {
    RecordKey { revision: Revision::new(main, 0), tombstone: false }
}

/// A summary is the low byte of the main revision. An empty value is malformed.
pub fn summarize(key: RecordKey, value: &[u8], out: &mut Vec<u8>) -> bool {
    out.push(key.revision.main as u8);
    !value.is_empty()
}

pub fn read_rest(image: &mut Image) -> Vec<u8> {
    let mut bytes = vec![0; image.remaining() as usize];
    assert_eq!(image.read(&mut bytes).unwrap(), bytes.len());
    bytes
}

/// Scrubs from a page to the end of the file.
pub fn scrub(state: &Committed, mut from: PageId) -> backend::Result<()> {
    while let Some(next) = state.scrub(from)? {
        assert!(next.0 > from.0, "the scrub does not advance");
        from = next;
    }
    Ok(())
}
