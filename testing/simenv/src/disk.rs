//! The simulated disk and its [`Disk`] implementation.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use env::{DirEntry, Disk, File, Metadata, Monotonic, OpenMode, SeededRng};

use crate::content::{Content, SECTOR};
use crate::crash::Crash;
use crate::fault::{Counts, Fault, Latency, Operation};
use crate::file::SimFile;
use crate::history::{CrashState, Entry, Event};
use crate::state::State;
use crate::tree::{Change, DirChange, Id, Kind, Tree};

/// An in-memory disk. Clones share the same state.
///
/// It logs every change, so it can compute what a power cut at any point would leave
/// ([`crash`](Self::crash)), and it injects faults on request ([`set_fault`](Self::set_fault)).
///
/// It has its own clock: each operation starts when the previous one finishes. A simulator sets the
/// start time of a job ([`begin_at`](Self::begin_at)), runs the job to completion, and reads the
/// finish time ([`time`](Self::time)).
#[derive(Clone)]
pub struct SimDisk(pub(crate) Arc<Mutex<State>>);

impl SimDisk {
    /// Creates a disk that contains only `/`.
    #[must_use]
    pub fn new() -> Self {
        Self::of(Tree::new())
    }

    /// Creates a disk on which all of `tree` is durable.
    pub(crate) fn of(tree: Tree) -> Self {
        let ids = tree.last_id();
        Self::with(tree.clone(), CrashState::new(tree), ids)
    }

    fn with(live: Tree, crash_state: CrashState, ids: Id) -> Self {
        Self(Arc::new(Mutex::new(State::new(live, crash_state, ids))))
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The number of logged changes, syncs and markers.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.state().log.len()
    }

    /// Operation and fault counters.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.state().counts
    }

    /// The offset and length of every logged write.
    #[must_use]
    pub fn writes(&self) -> Vec<(u64, usize)> {
        let write = |entry: &Entry| match &entry.event {
            Event::Change(_, Change::Write { offset, bytes, .. }) => Some((*offset, bytes.len())),
            _ => None,
        };
        self.state().log.iter().filter_map(write).collect()
    }

    /// Adds a marker to the operation log. [`Crash::marker`] returns the last one before a crash.
    pub fn mark(&self, number: u64) {
        self.state().log_event(Event::Marker(number));
    }

    /// The paths of all files.
    #[must_use]
    pub fn files(&self) -> Vec<PathBuf> {
        self.state().live.files()
    }

    /// The bytes of a file, or `None` if it does not exist.
    #[must_use]
    pub fn content(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.state();
        let id = state.live.find(path).ok()?;
        state.live.file(id).ok().map(Content::to_vec)
    }

    /// Like [`content`](Self::content), but without most trailing zeros, of which a WAL segment can
    /// have 64 MB. Ends on a sector boundary or at the end of the file.
    #[must_use]
    pub fn written(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.state();
        state.live.find(path).and_then(|id| state.live.file(id)).ok().map(Content::written)
    }

    /// A hash of all file paths and contents.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let (state, mut digest) = (self.state(), DefaultHasher::new());
        for path in state.live.files() {
            path.hash(&mut digest);
            let file = state.live.find(&path).and_then(|id| state.live.file(id));
            file.into_iter().for_each(|content| content.digest(&mut digest));
        }
        digest.finish()
    }

    /// Whether two disks have the same file paths and contents.
    #[must_use]
    pub fn has_same_files(&self, other: &Self) -> bool {
        let all = |disk: &Self| {
            let files = disk.files();
            files.into_iter().map(|path| (disk.content(&path), path)).collect::<Vec<_>>()
        };
        all(self) == all(other)
    }
}

/// Test setup.
impl SimDisk {
    /// Creates a durable directory and its parents.
    pub fn put_dir(&self, path: &Path) {
        let mut state = self.state();
        let mut at = PathBuf::new();
        for part in path {
            at.push(part);
            state.put(&at, Kind::Dir);
        }
    }

    /// Creates or replaces a durable file, and creates its parent directories.
    pub fn put_file(&self, path: &Path, bytes: &[u8]) {
        self.put_dir(path.parent().unwrap_or(Path::new("/")));
        let mut state = self.state();
        let Some(id) = state.put(path, Kind::File) else { return };
        let content = Content::of(bytes);
        let State { live, crash_state, .. } = &mut *state;
        for tree in [live, &mut crash_state.durable] {
            if let Some(file) = tree.file_mut(id) {
                *file = content.clone();
            }
        }
    }

    /// Overwrites bytes without logging an operation, to simulate media corruption.
    pub fn damage(&self, path: &Path, offset: u64, bytes: &[u8]) {
        let mut state = self.state();
        let Ok(id) = state.live.find(path) else { return };
        let State { live, crash_state, .. } = &mut *state;
        for tree in [live, &mut crash_state.durable] {
            if let Some(file) = tree.file_mut(id) {
                file.write(offset, bytes);
            }
        }
    }

    /// The distinct earlier contents of a sector, oldest first, excluding the current one.
    #[must_use]
    pub fn sector_history(&self, path: &Path, sector: u64) -> Vec<Vec<u8>> {
        let state = self.state();
        let Ok(id) = state.live.find(path) else { return Vec::new() };
        let mut content = state.crash_state.durable.file(id).cloned().unwrap_or_default();
        let read_sector = |content: &Content| {
            let mut bytes = vec![0; SECTOR as usize];
            content.read(sector * SECTOR, &mut bytes);
            bytes
        };
        let mut versions = vec![read_sector(&content)];
        for entry in &state.log {
            if let Event::Change(of, change) = &entry.event
                && *of == id
            {
                change.apply(&mut content);
                let now = read_sector(&content);
                versions.retain(|version| *version != now);
                versions.push(now);
            }
        }
        versions.pop();
        versions
    }
}

/// Fault injection.
impl SimDisk {
    /// Installs a hook that is called before each operation and may return a fault to inject.
    pub fn set_fault(
        &self,
        fault_hook: impl FnMut(Operation, &Path) -> Option<Fault> + Send + 'static,
    ) {
        self.state().fault_hook = Some(Box::new(fault_hook));
    }

    /// Removes the fault hook and any pending [`fail_after`](Self::fail_after).
    pub fn clear_fault(&self) {
        let mut state = self.state();
        state.fault_hook = None;
        state.fails_after = None;
    }

    /// Seeds the choice of which writes survive a failed sync when the program drops the file's
    /// page cache ([`env::File::forget_cached`]).
    pub fn set_seed(&self, seed: u64) {
        self.state().rng = SeededRng::new(seed);
    }

    /// Fails one change or sync after `changes` successful ones.
    pub fn fail_after(&self, changes: u64, kind: ErrorKind) {
        self.state().fails_after = Some((changes, kind));
    }

    /// Whether the failure set by [`fail_after`](Self::fail_after) has yet to happen.
    #[must_use]
    pub fn has_pending_failure(&self) -> bool {
        self.state().fails_after.is_some()
    }

    /// Limits the total space of all files.
    pub fn set_capacity(&self, bytes: u64) {
        self.state().capacity = bytes;
    }

    /// The total space used by all files, in bytes.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.state().live.used()
    }

    /// Limits the length of each file.
    pub fn set_len_max(&self, bytes: u64) {
        self.state().len_max = bytes;
    }
}

/// Simulated time.
impl SimDisk {
    /// Sets the duration of operations.
    pub fn set_latency(&self, latency: Latency) {
        self.state().latency = latency;
    }

    /// Sets the start time of the next operation.
    pub fn begin_at(&self, time: Monotonic) {
        self.state().time = time;
    }

    /// The time at which the last operation finished.
    #[must_use]
    pub fn time(&self) -> Monotonic {
        self.state().time
    }

    /// Discards the log entries that had finished by `time`. Crashes before that time can no longer
    /// be computed.
    pub fn forget_before(&self, time: Monotonic) {
        let mut state = self.state();
        // With concurrent jobs, the log is not sorted by finish time.
        let finished = state.log.iter().position(|entry| entry.ended > time);
        let finished = finished.unwrap_or(state.log.len());
        let State { log, crash_state, .. } = &mut *state;
        for entry in log.drain(..finished) {
            crash_state.apply(&entry.event);
        }
    }
}

/// Crashes and process kills.
impl SimDisk {
    /// A power cut after the first `operations` operations.
    ///
    /// # Panics
    /// If fewer operations are logged.
    #[must_use]
    pub fn crash(&self, operations: usize) -> Crash {
        let state = self.state();
        let mut crash_state = state.crash_state.clone();
        state.log[..operations].iter().for_each(|entry| crash_state.apply(&entry.event));
        Crash(crash_state)
    }

    /// Iterates over a power cut before the first operation and after each one.
    #[must_use]
    pub fn crashes(&self) -> Crashes {
        let state = self.state();
        Crashes { crash_state: state.crash_state.clone(), log: state.log.clone(), next: 0 }
    }

    /// A power cut at `time`.
    #[must_use]
    pub fn crash_at(&self, time: Monotonic) -> Crash {
        let state = self.state();
        let mut crash_state = state.crash_state.clone();
        state.apply_until(time, &mut crash_state);
        Crash(crash_state)
    }

    /// The disk after the process is killed following the first `operations` operations. The
    /// machine stays up, so all changes are visible, but a later power cut can still lose the
    /// unsynced ones.
    ///
    /// # Panics
    /// If fewer operations are logged.
    #[must_use]
    pub fn killed(&self, operations: usize) -> Self {
        let Crash(crash_state) = self.crash(operations);
        self.after_kill(crash_state)
    }

    /// Like [`killed`](Self::killed), at a point in time.
    #[must_use]
    pub fn killed_at(&self, time: Monotonic) -> Self {
        let Crash(crash_state) = self.crash_at(time);
        let after = self.after_kill(crash_state);
        after.begin_at(time);
        after
    }

    fn after_kill(&self, crash_state: CrashState) -> Self {
        let state = self.state();
        let live = Crash(crash_state.clone()).everything().state().live.clone();
        let after = Self::with(live, crash_state, state.ids);
        let mut next = after.state();
        (next.time, next.latency, next.counts) = (state.time, state.latency, state.counts);
        (next.capacity, next.len_max) = (state.capacity, state.len_max);
        (next.sync_failed, next.rng) = (state.sync_failed.clone(), state.rng.clone());
        drop(next);
        after
    }
}

/// The iterator returned by [`SimDisk::crashes`].
pub struct Crashes {
    crash_state: CrashState,
    log: Vec<Entry>,
    next: usize,
}

impl Iterator for Crashes {
    type Item = Crash;

    fn next(&mut self) -> Option<Crash> {
        if self.next > self.log.len() {
            return None;
        }
        if self.next > 0 {
            self.crash_state.apply(&self.log[self.next - 1].event);
        }
        self.next += 1;
        Some(Crash(self.crash_state.clone()))
    }
}

impl Default for SimDisk {
    fn default() -> Self {
        Self::new()
    }
}

impl Disk for SimDisk {
    crate::lacks!(available_inodes, volume, read_link, inode, read_pipe);

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut state = self.state();
        let id = match (state.live.find(path), mode) {
            (Ok(_), OpenMode::CreateNew) => return Err(ErrorKind::AlreadyExists.into()),
            (Ok(id), _) => {
                state.run_read_only(Operation::Open, path)?;
                state.live.file(id)?;
                if mode == OpenMode::Truncate && state.live.file(id)?.len() > 0 {
                    state.resize((path, id), Change::SetLen(0))?;
                }
                id
            }
            (Err(error), OpenMode::Read | OpenMode::Write) => return Err(error),
            (Err(_), _) => {
                let (dir, name) = state.live.parent_and_name(path)?;
                let id = state.next_id();
                state.name(
                    Operation::Create,
                    path,
                    dir,
                    DirChange::Create(name, id, Kind::File),
                )?;
                id
            }
        };
        state.handles += 1;
        let handle = state.handles;
        Ok(Arc::new(SimFile { disk: self.clone(), path: path.to_path_buf(), id, handle }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let found = self.state().live.find(path);
        if let Ok(id) = found {
            return self.state().live.dir(id).map(drop);
        }
        if let Some(parent) = path.parent() {
            self.create_dir_all(parent)?;
        }
        let mut state = self.state();
        let (dir, name) = state.live.parent_and_name(path)?;
        let id = state.next_id();
        state.name(Operation::Create, path, dir, DirChange::Create(name, id, Kind::Dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state();
        let id = state.live.find(from)?;
        let ((from_dir, from_name), (to_dir, to_name)) =
            (state.live.parent_and_name(from)?, state.live.parent_and_name(to)?);
        if from_dir != to_dir && state.live.is_dir(id) {
            return Err(ErrorKind::CrossesDevices.into());
        }
        if let Ok(existing) = state.live.find(to)
            && state.live.is_dir(existing)
            && (!state.live.is_dir(id) || !state.live.dir(existing)?.is_empty())
        {
            return Err(ErrorKind::DirectoryNotEmpty.into());
        }
        if from_dir != to_dir {
            // Directories lose changes independently, but a rename never loses both names.
            state.name(
                Operation::Rename,
                to,
                to_dir,
                DirChange::Create(to_name, id, Kind::File),
            )?;
            state.sync((to, to_dir), Operation::SyncDir)?;
            return state.name(Operation::Remove, from, from_dir, DirChange::Remove(from_name));
        }
        state.name(Operation::Rename, to, from_dir, DirChange::Rename(from_name, to_name))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        let id = state.live.find(path)?;
        state.live.file(id)?;
        let (dir, name) = state.live.parent_and_name(path)?;
        state.name(Operation::Remove, path, dir, DirChange::Remove(name))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        let (id, names) = {
            let state = self.state();
            let id = state.live.find(path)?;
            (id, state.live.dir(id)?.clone())
        };
        for (name, inside) in names {
            if self.state().live.is_dir(inside) {
                self.remove_dir_all(&path.join(name))?;
            } else {
                self.state().name(Operation::Remove, path, id, DirChange::Remove(name))?;
            }
        }
        let mut state = self.state();
        let (dir, name) = state.live.parent_and_name(path)?;
        state.name(Operation::Remove, path, dir, DirChange::Remove(name))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut state = self.state();
        let id = state.live.find(dir)?;
        state.run_read_only(Operation::Open, dir)?;
        let names = state.live.dir(id)?;
        let entry = |(name, id): (&String, &Id)| DirEntry {
            name: name.clone(),
            is_dir: state.live.is_dir(*id),
        };
        Ok(names.iter().map(entry).collect())
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let state = self.state();
        let id = state.live.find(path)?;
        Ok(match state.live.file(id) {
            Ok(content) => Metadata { len: content.len(), is_dir: false, mode: 0o600 },
            Err(_) => Metadata { len: 0, is_dir: true, mode: 0o700 },
        })
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        let id = state.live.find(path)?;
        state.live.dir(id)?;
        state.sync((path, id), Operation::SyncDir)
    }

    fn has_cheap_overwrites(&self, _path: &Path) -> bool {
        true
    }

    fn available(&self, _path: &Path) -> io::Result<u64> {
        let state = self.state();
        Ok(match state.capacity {
            u64::MAX => u64::MAX,
            capacity => capacity.saturating_sub(state.live.used()),
        })
    }
}
