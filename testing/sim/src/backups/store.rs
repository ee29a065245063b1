//! An object store in memory whose requests take time and can fail, before or after their effect.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Cursor, Read, Write};
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use backup::Catalog;
use backup::layout::Timeline;
use backup::store::{BackupStore, Failure, Query, Tick, Upload, Visit};
use bytes::Bytes;
use env::{Clock as _, Monotonic, Rng as _, SeededRng};
use simenv::Clocks;

use super::{BackupFlags, retention};
use crate::blocking::Blocker;
use crate::kernel::Kernel;
use crate::sim::Sim;
use crate::tasks::SimTasks;

/// The share of requests and responses that take time, in parts per million. Each costs a switch
/// between threads.
const DELAYED: u64 = 200_000;
const DELAY_MAX: Duration = Duration::from_millis(100);
const SLOW_DELAY_MAX: Duration = Duration::from_secs(8);
const FAULT_MAX_MILLIS: u64 = 20_000;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    /// This share of requests fails, and again of responses, in parts per million.
    Errors(u64),
    Slow,
    /// Uploads fail.
    Full,
}

/// The objects, which outlive members and clusters.
pub(crate) struct Bucket {
    pub(crate) kernel: Kernel,
    pub(crate) flags: BackupFlags,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Bytes>,
    /// The current fault, and its end.
    fault: Option<(Fault, Monotonic)>,
    /// When any member first reached a revision, in ascending order.
    applied: Vec<(Monotonic, i64)>,
}

/// Makes the store fail for a while.
pub(crate) fn inject_fault(sim: &Sim, rng: &mut SeededRng) {
    let Some(bucket) = &sim.bucket else { return };
    let all = [Fault::Errors(100_000), Fault::Errors(1_000_000), Fault::Slow, Fault::Full];
    let fault = all[rng.below(all.len() as u64) as usize];
    let time = Duration::from_millis(rng.below(FAULT_MAX_MILLIS));
    sim.kernel.trace("all", format_args!("store: {fault:?} for {time:?}"));
    bucket.state().fault = Some((fault, sim.kernel.now() + time));
}

impl Bucket {
    pub(crate) fn new(kernel: &Kernel, flags: BackupFlags) -> Arc<Self> {
        Arc::new(Self { kernel: kernel.clone(), flags, state: Mutex::default() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn clear_fault(&self) {
        self.state().fault = None;
    }

    /// A copy of all objects.
    pub(crate) fn objects(&self) -> BTreeMap<String, Bytes> {
        self.state().objects.clone()
    }

    /// Replaces all objects.
    pub(crate) fn set_objects(&self, objects: BTreeMap<String, Bytes>) {
        self.state().objects = objects;
    }

    /// The true time, in milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> u64 {
        Clocks::true_time().clock(self.kernel.now(), 0).wall().unix_millis()
    }

    /// Moves the other timelines out of the store.
    pub(crate) fn keep_only(self: &Arc<Self>, timeline: Timeline) {
        for other in self.catalogs().iter().filter(|other| other.timeline != timeline) {
            let folder = other.timeline.path("");
            self.state().objects.retain(|path, _| !path.starts_with(&folder));
        }
    }

    /// Records that a member has applied `revision`.
    pub(crate) fn applied(&self, revision: i64) {
        let applied = &mut self.state().applied;
        if applied.last().is_none_or(|(_, last)| *last < revision) {
            applied.push((self.kernel.now(), revision));
        }
    }

    /// The newest revision that any member had applied at a time.
    pub(super) fn revision_at(&self, time: Monotonic) -> i64 {
        self.state()
            .applied
            .iter()
            .rfind(|(at, _)| *at <= time)
            .map_or(1, |(_, revision)| *revision)
    }

    /// A client for checks, which neither waits nor fails.
    pub(crate) fn reader(self: &Arc<Self>) -> Client {
        Client { bucket: Arc::clone(self), blocker: None }
    }

    /// The client of a member's thread.
    pub(crate) fn client(self: &Arc<Self>, blocker: &Rc<Blocker>) -> Client {
        Client { blocker: Some(Rc::clone(blocker)), ..self.reader() }
    }

    /// All timelines, oldest first.
    pub(crate) fn catalogs(self: &Arc<Self>) -> Vec<Catalog> {
        let store = self.reader();
        let load = |timeline| Catalog::load(&store, timeline).expect("a reader does not fail");
        Timeline::list(&store).into_iter().flatten().map(load).collect()
    }
}

/// Implements [`BackupStore`] on a [`Bucket`].
pub(crate) struct Client {
    bucket: Arc<Bucket>,
    blocker: Option<Rc<Blocker>>,
}

impl Client {
    fn fault(&self) -> Option<Fault> {
        let (fault, end) = self.bucket.state().fault?;
        (self.blocker.is_some() && self.bucket.kernel.now() < end).then_some(fault)
    }

    /// The way of a request, or of its response.
    fn travel(&self) -> io::Result<()> {
        let (kernel, fault) = (&self.bucket.kernel, self.fault());
        if let Some(blocker) = self.blocker.as_ref().filter(|_| kernel.happens(DELAYED)) {
            let limit = if fault == Some(Fault::Slow) { SLOW_DELAY_MAX } else { DELAY_MAX };
            blocker.wait(SimTasks::external(kernel).sleep(kernel.time_up_to(limit)));
        }
        match fault {
            Some(Fault::Errors(share)) if kernel.happens(share) => {
                Err(Failure::error("status 503"))
            }
            _ => Ok(()),
        }
    }

    fn objects_below(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        let describe = |(path, content): (&String, &Bytes)| {
            Some((path.strip_prefix(folder)?.strip_prefix('/')?.to_owned(), content.len() as u64))
        };
        self.request(|bucket| bucket.state().objects.iter().filter_map(describe).collect())
    }

    fn request<T>(&self, effect: impl FnOnce(&Arc<Bucket>) -> T) -> io::Result<T> {
        self.travel()?;
        let result = effect(&self.bucket);
        self.travel().map(|()| result)
    }
}

impl BackupStore for Client {
    fn create(&self, path: &str) -> io::Result<Box<dyn Upload + '_>> {
        self.travel()?;
        Ok(Box::new(Writer { client: self, path: path.to_owned(), content: Vec::new() }))
    }

    fn create_with_tick<'a>(
        &'a self,
        path: &str,
        tick: Tick<'a>,
    ) -> io::Result<Box<dyn Upload + 'a>> {
        let upload = self.create(path)?;
        tick()?;
        Ok(upload)
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + '_>> {
        let content = self.request(|bucket| bucket.state().objects.get(path).cloned())?;
        Ok(Box::new(Cursor::new(content.ok_or(io::ErrorKind::NotFound)?)))
    }

    fn list(&self, query: &Query, visit: Visit) -> io::Result<()> {
        for (name, bytes) in self.objects_below(&query.folder)? {
            visit(&name, bytes)?;
        }
        Ok(())
    }

    fn folders(&self, folder: &str) -> io::Result<Vec<String>> {
        let listed = self.objects_below(folder)?;
        let names = listed.iter().filter_map(|(path, _)| Some(path.split_once('/')?.0));
        Ok(BTreeSet::from_iter(names).into_iter().map(str::to_owned).collect())
    }

    fn delete(&self, paths: &[String]) -> io::Result<()> {
        self.request(|bucket| {
            let before = bucket.catalogs();
            bucket.state().objects.retain(|path, _| !paths.contains(path));
            retention::check(bucket, &before);
        })
    }
}

struct Writer<'a> {
    client: &'a Client,
    path: String,
    content: Vec<u8>,
}

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.content.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Writer<'_> {
    fn finish(self: Box<Self>) -> io::Result<()> {
        let Self { client, path, content } = *self;
        if client.fault() == Some(Fault::Full) {
            client.bucket.kernel.event("backup: the full store refuses a write");
            return Err(Failure::error("no space left on device"));
        }
        client.request(|bucket| {
            bucket.kernel.trace("all", format_args!("store: {path}"));
            bucket.state().objects.insert(path, content.into());
        })
    }
}
