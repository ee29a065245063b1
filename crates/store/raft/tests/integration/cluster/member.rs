//! One member, driven as a server would drive it, with synchronous or asynchronous writes.

use std::cell::Cell;
use std::collections::VecDeque;

use env::{Rng, SeededRng};
use proto::raftpb::{ConfState, Entry, HardState, Message, Snapshot};
use raft::{
    LogRead, MemoryStorage, RawNode, Ready, Storage, StorageAppend, StorageApply, StorageError,
};
use types::{Index, Term};

use super::app::App;
use super::checker::Checker;
use super::disk::Disk;
use super::options::Options;

/// The persisted log. Its snapshot is of the last applied state, and is unavailable while `busy`.
pub struct TestStorage {
    pub log: MemoryStorage,
    newest: Snapshot,
    pub busy: Cell<bool>,
}

impl Storage for TestStorage {
    fn initial_state(&self) -> (HardState, ConfState) {
        self.log.initial_state()
    }

    fn entries(&self, low: Index, high: Index, size_max: u64) -> Result<Vec<Entry>, StorageError> {
        self.log.entries(low, high, size_max)
    }

    fn term(&self, index: Index) -> Result<Term, StorageError> {
        self.log.term(index)
    }

    fn first_index(&self) -> Index {
        self.log.first_index()
    }

    fn last_index(&self) -> Index {
        self.log.last_index()
    }

    fn snapshot(&self) -> Result<Snapshot, StorageError> {
        if self.busy.get() || self.newest.is_empty() {
            return Err(StorageError::SnapshotTemporarilyUnavailable);
        }
        Ok(self.newest.clone())
    }
}

pub struct Member {
    pub id: u64,
    /// `None` while the member is stopped.
    pub raw: Option<RawNode<TestStorage>>,
    pub disk: Disk,
    pub app: App,
    pub appends: VecDeque<StorageAppend>,
    pub applies: VecDeque<StorageApply>,
    pub log_reads: VecDeque<LogRead>,
    options: Options,
    rng: SeededRng,
}

impl Member {
    pub fn new(id: u64, start: Option<App>, options: &Options, rng: SeededRng) -> Self {
        let mut member = Self {
            id,
            raw: None,
            disk: Disk::new(start.as_ref()),
            app: App::default(),
            appends: VecDeque::new(),
            applies: VecDeque::new(),
            log_reads: VecDeque::new(),
            options: options.clone(),
            rng,
        };
        member.start();
        member
    }

    /// Starts the member from the state on its disk.
    pub fn start(&mut self) {
        let log = self.disk.load(self.options.log_size_max);
        self.app = App::restore(&self.disk.snapshot);
        let mut config = self.options.config(self.id, SeededRng::new(self.rng.next_u64()));
        config.applied = Index(self.app.index);
        config.requester_confirms_reads = self.id % 2 == 1;
        config.skips_commit_acknowledgements = !self.id.is_multiple_of(3);
        let log = TestStorage { log, newest: self.app.snapshot(), busy: Cell::new(false) };
        let applies_ahead = self.applies_ahead();
        let raw = self.raw.insert(RawNode::new(config, log).unwrap());
        raw.set_applies_ahead(applies_ahead);
    }

    pub fn applies_ahead(&self) -> bool {
        self.id % 3 != 1
    }

    /// Crashes the member; returns whether a write was torn.
    pub fn crash(&mut self) -> bool {
        self.raw = None;
        let torn = self.disk.crash(&self.appends, &mut self.rng);
        self.appends.clear();
        self.applies.clear();
        self.log_reads.clear();
        torn
    }

    pub fn has_jobs(&self) -> bool {
        !(self.appends.is_empty() && self.applies.is_empty() && self.log_reads.is_empty())
    }

    pub fn raw(&mut self) -> &mut RawNode<TestStorage> {
        self.raw.as_mut().expect("the member runs")
    }

    /// Processes a `Ready`, or queues its jobs with asynchronous writes. Returns the messages for
    /// other members, or `None` if the member crashed before sending them.
    pub fn ready(&mut self, checker: &mut Checker, crash: bool) -> Option<Vec<Message>> {
        if !self.raw().has_ready() {
            return Some(Vec::new());
        }
        let ready = self.raw().ready();
        checker.ready(self, &ready);
        self.log_reads.extend(ready.log_reads.iter().copied());
        if self.options.asynchronous {
            checker.check_outgoing(self, &ready.messages);
            self.appends.extend(ready.append);
            self.applies.extend(ready.apply);
            return Some(ready.messages);
        }
        self.process_synchronously(ready, checker, crash)
    }

    fn process_synchronously(
        &mut self,
        ready: Ready,
        checker: &mut Checker,
        crash: bool,
    ) -> Option<Vec<Message>> {
        let stop = if crash { self.rng.below(4) } else { u64::MAX };
        if stop == 0 {
            self.crash_and_record(checker);
            return None;
        }
        let must_sync = ready.must_sync || ready.snapshot.is_some();
        self.store(ready.hard_state, &ready.entries, ready.snapshot.as_ref(), checker);
        if must_sync {
            self.disk.sync();
        }
        if stop == 1 {
            self.crash_and_record(checker);
            return None;
        }
        checker.check_outgoing(self, &ready.messages);
        self.apply(&ready.committed_entries, checker);
        if stop == 2 {
            self.crash_and_record(checker);
            return Some(ready.messages);
        }
        self.raw().advance();
        Some(ready.messages)
    }

    fn crash_and_record(&mut self, checker: &mut Checker) {
        self.crash();
        checker.stopped(self.id);
    }

    fn store(
        &mut self,
        state: Option<HardState>,
        entries: &[Entry],
        snapshot: Option<&Snapshot>,
        checker: &mut Checker,
    ) {
        self.disk.write(state, entries, snapshot);
        let log = &mut self.raw().storage_mut().log;
        if let Some(state) = state {
            log.set_hard_state(state);
        }
        if let Some(snapshot) = snapshot {
            log.apply_snapshot(snapshot.clone()).unwrap();
            self.app = App::restore(snapshot);
            self.raw().storage_mut().newest = snapshot.clone();
            checker.installed(&self.app);
        }
        self.raw().storage_mut().log.append(entries);
    }

    /// Runs the oldest append job; returns the messages for other members.
    pub fn do_append(&mut self, checker: &mut Checker) -> Vec<Message> {
        let Some(job) = self.appends.pop_front() else {
            return Vec::new();
        };
        self.store(job.hard_state, &job.entries, job.snapshot.as_ref(), checker);
        if !job.responses.is_empty() {
            self.disk.sync();
        }
        let id = self.id;
        let (own, others) = job.responses.into_iter().partition::<Vec<_>, _>(|m| m.to == id);
        checker.check_outgoing(self, &own);
        checker.check_outgoing(self, &others);
        for response in own {
            self.raw().storage_response(response);
        }
        others
    }

    /// Runs the oldest apply job.
    pub fn do_apply(&mut self, checker: &mut Checker) {
        if let Some(job) = self.applies.pop_front() {
            self.apply(&job.entries, checker);
            for response in job.responses {
                self.raw().storage_response(response);
            }
        }
    }

    /// Runs the oldest log read.
    pub fn do_log_read(&mut self, checker: &mut Checker) {
        if let Some(read) = self.log_reads.pop_front() {
            let entries = self.disk.read(read);
            self.raw().storage_mut().log.insert_fetched(entries);
            self.raw().log_read_done(read.low);
            checker.counts.increment("log reads");
        }
    }

    fn apply(&mut self, entries: &[Entry], checker: &mut Checker) {
        for entry in entries {
            if entry.index <= self.app.index {
                // A snapshot has superseded this entry.
                continue;
            }
            if let Some((index, change)) = self.app.apply(entry) {
                let state = self.raw().apply_conf_change(index, change).unwrap();
                checker.conf_changed(self, index, &state);
            }
            checker.applied(&self.app);
        }
        let newest = self.app.snapshot();
        self.raw().storage_mut().newest = newest;
    }

    /// Saves a snapshot and compacts the log up to `keep` entries before it.
    pub fn compact(&mut self, keep: u64) -> bool {
        let at = self.app.index.saturating_sub(keep);
        if self.raw().storage().log.first_index().0 > at
            || self.raw().is_applying_ahead()
            || !self.disk.holds(self.app.index, Some(self.app.term))
        {
            return false;
        }
        let index = self.app.index;
        self.disk.save_snapshot(self.app.snapshot());
        assert!(at <= index);
        self.raw().storage_mut().log.compact(Index(at)).unwrap();
        true
    }
}
