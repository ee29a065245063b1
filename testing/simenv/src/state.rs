//! The disk's internal state and the execution of operations.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::Path;

use env::{Lock, Monotonic, Rng, SeededRng};

use crate::fault::{Counts, Fault, FaultHook, Latency, Operation};
use crate::history::{CrashState, Entry, Event, PendingOp};
use crate::page_cache::PageCache;
use crate::tree::{Change, DirChange, Id, Kind, Tree};

pub(crate) struct State {
    /// The file tree as processes see it.
    pub(crate) live: Tree,
    /// The result of the events that precede `log`.
    pub(crate) crash_state: CrashState,
    pub(crate) log: Vec<Entry>,
    /// The highest id allocated so far.
    pub(crate) ids: Id,
    pub(crate) handles: u64,
    locks: Vec<(Id, u64, Lock)>,
    pub(crate) time: Monotonic,
    pub(crate) latency: Latency,
    pub(crate) fault_hook: Option<FaultHook>,
    /// How many more changes succeed before one fails, and with which error.
    pub(crate) fails_after: Option<(u64, ErrorKind)>,
    pub(crate) capacity: u64,
    pub(crate) len_max: u64,
    pub(crate) counts: Counts,
    pub(crate) page_cache: PageCache,
    /// Files with a failed sync.
    pub(crate) sync_failed: BTreeSet<Id>,
    /// Chooses which writes survive a failed sync.
    pub(crate) rng: SeededRng,
}

/// How an operation proceeds after fault injection.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Proceed,
    /// Write the first half, then return the error.
    Half(ErrorKind),
    /// Report success without doing anything.
    Lie,
}

impl State {
    pub(crate) fn new(live: Tree, crash_state: CrashState, ids: Id) -> Self {
        Self {
            live,
            crash_state,
            log: Vec::new(),
            ids,
            handles: 0,
            locks: Vec::new(),
            time: Monotonic::default(),
            latency: Latency::default(),
            fault_hook: None,
            fails_after: None,
            capacity: u64::MAX,
            len_max: u64::MAX,
            counts: Counts::default(),
            page_cache: PageCache::default(),
            sync_failed: BTreeSet::new(),
            rng: SeededRng::new(0),
        }
    }

    /// Applies the events that had started by `time`. Unfinished ones guarantee nothing.
    pub(crate) fn apply_until(&self, time: Monotonic, crash_state: &mut CrashState) {
        for entry in &self.log {
            if entry.ended <= time {
                crash_state.apply(&entry.event);
            } else if entry.began < time {
                crash_state.apply_unfinished(&entry.event);
            }
        }
    }

    /// Creates a durable file or directory unless the path exists. `None` if the parent is not a
    /// directory.
    pub(crate) fn put(&mut self, path: &Path, kind: Kind) -> Option<Id> {
        if let Ok(id) = self.live.find(path) {
            return Some(id);
        }
        let (dir, name) = self.live.parent_and_name(path).ok()?;
        let id = self.next_id();
        let dir_change = DirChange::Create(name, id, kind);
        self.live.name(dir, &dir_change);
        self.crash_state.durable.name(dir, &dir_change);
        Some(id)
    }

    pub(crate) const fn next_id(&mut self) -> Id {
        self.ids += 1;
        self.ids
    }

    pub(crate) fn log_event(&mut self, event: Event) {
        self.log.push(Entry { event, began: self.time, ended: self.time });
    }

    /// Runs an operation that changes nothing.
    pub(crate) fn run_read_only(&mut self, operation: Operation, path: &Path) -> io::Result<()> {
        self.begin_operation(operation, path, 0).map(drop)
    }

    /// Counts an operation, consults fault injection and advances the clock by the latency.
    fn begin_operation(
        &mut self,
        operation: Operation,
        path: &Path,
        bytes: usize,
    ) -> io::Result<Verdict> {
        self.counts.add(operation);
        let fault = self.fault(operation, path);
        if let Some(fault) = fault {
            self.counts.add_fault(fault);
        }
        self.time = self.time + self.latency.of(operation, bytes);
        match fault {
            None => Ok(Verdict::Proceed),
            Some(Fault::Slow(by)) => {
                self.time = self.time + by;
                Ok(Verdict::Proceed)
            }
            Some(Fault::Lie) => Ok(Verdict::Lie),
            Some(Fault::Half(kind)) if operation == Operation::Write => Ok(Verdict::Half(kind)),
            Some(Fault::Half(kind) | Fault::Error(kind)) => Err(kind.into()),
        }
    }

    fn fault(&mut self, operation: Operation, path: &Path) -> Option<Fault> {
        if !operation.is_read_only() {
            match &mut self.fails_after {
                Some((0, kind)) => {
                    let kind = *kind;
                    self.fails_after = None;
                    return Some(Fault::Error(kind));
                }
                Some((left, _)) => *left -= 1,
                None => {}
            }
        }
        self.fault_hook.as_mut().and_then(|fault_hook| fault_hook(operation, path))
    }

    /// Applies and logs an event that started at `began` and finishes now.
    fn apply_and_log(&mut self, began: Monotonic, event: Event) {
        match &event {
            Event::Change(id, change) => self.live.change(*id, change),
            Event::Name(dir, dir_change) => self.live.name(*dir, dir_change),
            Event::Sync(_) | Event::FailedSync(_) | Event::Forget(..) | Event::Marker(_) => {}
        }
        self.log.push(Entry { event, began, ended: self.time });
    }

    /// Runs an operation, subject to fault injection.
    fn run(&mut self, operation: Operation, path: &Path, event: Event) -> io::Result<()> {
        let began = self.time;
        if self.begin_operation(operation, path, 0)? != Verdict::Lie {
            self.apply_and_log(began, event);
        }
        Ok(())
    }

    pub(crate) fn name(
        &mut self,
        operation: Operation,
        path: &Path,
        dir: Id,
        dir_change: DirChange,
    ) -> io::Result<()> {
        self.run(operation, path, Event::Name(dir, dir_change))
    }
}

/// File operations.
impl State {
    pub(crate) fn read(
        &mut self,
        (path, id): (&Path, Id),
        offset: u64,
        buffer: &mut [u8],
    ) -> io::Result<usize> {
        self.begin_operation(Operation::Read, path, buffer.len())?;
        self.page_cache.read(id, offset, buffer.len() as u64);
        Ok(self.live.file(id)?.read(offset, buffer))
    }

    pub(crate) fn write(
        &mut self,
        (path, id): (&Path, Id),
        offset: u64,
        bytes: Vec<u8>,
    ) -> io::Result<()> {
        let began = self.time;
        let verdict = self.begin_operation(Operation::Write, path, bytes.len())?;
        let len = self.live.file(id)?.len();
        let end = offset + bytes.len() as u64;
        let mut change = Change::Write { offset, bytes: bytes.into(), extends: end > len };
        if end > self.len_max || (self.capacity < u64::MAX && !self.fits(id, &change)) {
            self.counts.full += 1;
            return Err(ErrorKind::StorageFull.into());
        }
        if let (Verdict::Half(_), Change::Write { bytes, .. }) = (verdict, &mut change) {
            *bytes = bytes[..bytes.len() / 2].into();
        }
        if verdict != Verdict::Lie {
            self.apply_and_log(began, Event::Change(id, change));
        }
        match verdict {
            Verdict::Half(kind) => Err(kind.into()),
            Verdict::Proceed | Verdict::Lie => Ok(()),
        }
    }

    pub(crate) fn resize(&mut self, (path, id): (&Path, Id), change: Change) -> io::Result<()> {
        let (Change::SetLen(len) | Change::Reserve(len)) = change else {
            return Err(ErrorKind::InvalidInput.into());
        };
        let began = self.time;
        self.begin_operation(Operation::Resize, path, 0)?;
        if len > self.len_max || (self.capacity < u64::MAX && !self.fits(id, &change)) {
            self.counts.full += 1;
            return Err(ErrorKind::StorageFull.into());
        }
        self.apply_and_log(began, Event::Change(id, change));
        Ok(())
    }

    fn fits(&self, id: Id, change: &Change) -> bool {
        let Ok(before) = self.live.file(id) else { return true };
        let mut after = before.clone();
        change.apply(&mut after);
        let grown = after.used().saturating_sub(before.used());
        grown == 0 || self.live.used() + grown <= self.capacity
    }

    pub(crate) fn sync(&mut self, (path, id): (&Path, Id), operation: Operation) -> io::Result<()> {
        let began = self.time;
        match self.begin_operation(operation, path, 0) {
            Ok(Verdict::Lie) => Ok(()),
            Ok(_) => {
                self.apply_and_log(began, Event::Sync(id));
                Ok(())
            }
            // A file system keeps directory changes in memory until they reach its journal.
            Err(error) if operation == Operation::SyncDir => Err(error),
            Err(error) => {
                self.apply_and_log(began, Event::FailedSync(id));
                self.sync_failed.insert(id);
                Err(error)
            }
        }
    }

    /// Drops a file's page cache, keeping only what is on disk or still due to be written.
    pub(crate) fn forget(&mut self, id: Id) {
        if !self.sync_failed.remove(&id) {
            return;
        }
        let mut now = self.crash_state.clone();
        self.log.iter().for_each(|entry| now.apply(&entry.event));
        let survivors = (0..now.doubtful_count(id)).map(|_| self.rng.below(2) == 0).collect();
        let event = Event::Forget(id, survivors);
        now.apply(&event);
        self.log_event(event);
        for pending in now.pending.get(&id).into_iter().flatten() {
            if let PendingOp::Change(change) = &pending.op {
                now.durable.change(id, change);
            }
        }
        if let (Ok(content), Some(live)) = (now.durable.file(id), self.live.file_mut(id)) {
            *live = content.clone();
        }
    }

    pub(crate) fn try_lock(&mut self, id: Id, handle: u64, lock: Lock) -> bool {
        let others = |(of, holder, held): &(Id, u64, Lock)| {
            let both_share = (*held, lock) == (Lock::FlockShared, Lock::FlockShared);
            // `flock` locks and OFD locks do not conflict with each other.
            let same_kind = (*held == Lock::OfdExclusive) == (lock == Lock::OfdExclusive);
            *of == id && *holder != handle && same_kind && !both_share
        };
        if self.locks.iter().any(others) {
            return false;
        }
        self.locks.push((id, handle, lock));
        true
    }

    pub(crate) fn close(&mut self, handle: u64) {
        self.locks.retain(|(_, holder, _)| *holder != handle);
    }
}
