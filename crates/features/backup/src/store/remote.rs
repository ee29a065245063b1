//! [`BackupStore`] on a directory or a bucket, driven by a runtime of its own.
//!
//! Invariants: an upload holds at most one part in memory, and a listing one page; every wait has a
//! timeout, and ends early when the guard fails.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::runtime::{Builder, Runtime};

use super::backend::{Backend, Call, Listing, Parts};
use super::directory::Directory;
use super::download::{Ahead, Download};
use super::retry::{COMPLETE_TIMEOUT, Policy, TIMEOUT, within};
use super::s3::Bucket;
use super::upload_time::UploadTime;
use super::{BackupStore, Failure, Location, Query, Tick, Upload, Visit};

/// The smallest size of a part. An object up to this size is one request.
pub const PART_BYTES: usize = 8 << 20;
/// The parts that an object's expected size may fill. S3 allows 10,000; the others are for the
/// framing of zstd and age, which adds less than 1 % to content that does not compress.
const PLANNED_PARTS: u64 = 9800;
/// The least that a read buffers, which is more than a head.
const READ_BYTES: usize = 128 << 10;
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);
const GUARD_INTERVAL: Duration = Duration::from_millis(100);
/// Limits the threads that a hung file system can hold.
const BLOCKING_THREADS_MAX: usize = 8;
const NO_TICK: Tick = &|| Ok(());

/// Returns why the store's work must stop, if it must.
pub type Guard = Box<dyn Fn() -> Option<String> + Send>;

/// A directory or a bucket. Not for use on a thread of another runtime.
pub struct Remote {
    backend: Arc<dyn Backend>,
    policy: Arc<Policy>,
    guard: Guard,
    ahead: RefCell<Ahead>,
    upload_time: UploadTime,
    /// `None` only during the drop.
    runtime: Option<Runtime>,
}

impl Remote {
    /// A store that gives a request up within seconds. Sends no request and creates no directory.
    ///
    /// # Errors
    /// If the process is out of file descriptors.
    pub fn new(location: Location, guard: Guard) -> io::Result<Self> {
        Self::for_uploads(location, guard, Duration::MAX)
    }

    /// The same, for an uploader that rewrites the head at this interval.
    pub fn for_uploads(location: Location, guard: Guard, interval: Duration) -> io::Result<Self> {
        Self::build(
            backend(location, interval),
            Policy::default(),
            guard,
            &mut Builder::new_current_thread(),
        )
    }

    /// A store that retries for minutes, logs that it does, and fetches ahead on another thread.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn for_restore(location: Location, guard: Guard) -> io::Result<Self> {
        let backend = backend(location, Duration::MAX);
        let mut runtime = Builder::new_multi_thread();
        Self::build(backend, Policy::for_restore(), guard, runtime.worker_threads(1))
    }

    fn build(
        backend: Arc<dyn Backend>,
        policy: Policy,
        guard: Guard,
        runtime: &mut Builder,
    ) -> io::Result<Self> {
        runtime.enable_all().max_blocking_threads(BLOCKING_THREADS_MAX).thread_name("backup-io");
        let policy = Arc::new(policy);
        let runtime = Some(runtime.build()?);
        Ok(Self {
            backend,
            policy,
            guard,
            ahead: RefCell::default(),
            upload_time: UploadTime::default(),
            runtime,
        })
    }

    fn runtime(&self) -> &Runtime {
        self.runtime.as_ref().expect("the store is not dropped")
    }

    fn wait<T>(&self, work: impl Future<Output = T>) -> io::Result<T> {
        self.wait_with_tick(work, NO_TICK)
    }

    fn wait_with_tick<T>(&self, work: impl Future<Output = T>, tick: Tick) -> io::Result<T> {
        let mut work = pin!(work);
        loop {
            if let Some(reason) = (self.guard)() {
                return Err(Failure::error(reason));
            }
            let step = async { tokio::time::timeout(GUARD_INTERVAL, &mut work).await };
            if let Ok(result) = self.runtime().block_on(step) {
                return Ok(result);
            }
            tick()?;
        }
    }

    /// Only a download can find an object missing, so every error here is a failure.
    fn request<'a, T>(&self, limit: Duration, attempt: &dyn Fn() -> Call<'a, T>) -> io::Result<T> {
        self.wait(self.policy.run(limit, attempt))?.map_err(|error| Failure::error(error.text))
    }

    fn writer<'a>(&'a self, path: &str, bytes: u64, tick: Tick<'a>) -> Box<dyn Upload + 'a> {
        Box::new(Writer {
            store: self,
            parts: self.backend.create(path),
            part_bytes: part_bytes(bytes),
            buffer: Vec::new(),
            has_parts: false,
            is_stored: false,
            tick,
            started: Instant::now(),
            sent_bytes: 0,
        })
    }

    fn download(&self, path: &str) -> Download {
        Download::new(Arc::clone(&self.backend), Arc::clone(&self.policy), path)
    }

    fn fetch_ahead(&self) {
        // `start` spawns tasks on the current runtime.
        let _runtime = self.runtime().enter();
        self.ahead.borrow_mut().start(|path| self.download(path));
    }

    fn list_pages(&self, query: &Query, of: Listing, visit: Visit) -> io::Result<()> {
        let pages = self.backend.list(query, of);
        loop {
            let page = self.request(self.backend.page_timeout(of), &|| pages.next_page())?;
            for (name, bytes) in page.entries {
                visit(&name, bytes)?;
            }
            if page.is_last {
                return Ok(());
            }
        }
    }
}

fn backend(location: Location, rewrite_interval: Duration) -> Arc<dyn Backend> {
    match location {
        Location::Directory(root) => Arc::new(Directory(root)),
        Location::S3 { bucket, prefix } => Arc::new(Bucket::new(bucket, prefix, rewrite_interval)),
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        // A plain drop would wait for a hung file system.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl BackupStore for Remote {
    fn create(&self, path: &str) -> io::Result<Box<dyn Upload + '_>> {
        self.create_sized(path, 0)
    }

    fn create_sized(&self, path: &str, bytes: u64) -> io::Result<Box<dyn Upload + '_>> {
        Ok(self.writer(path, bytes, NO_TICK))
    }

    fn create_with_tick<'a>(
        &'a self,
        path: &str,
        tick: Tick<'a>,
    ) -> io::Result<Box<dyn Upload + 'a>> {
        Ok(self.writer(path, 0, tick))
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + '_>> {
        let started = self.ahead.borrow_mut().take(path);
        self.fetch_ahead();

        let mut download = match started {
            Some(mut started) => self
                .wait(&mut started.task)?
                .map_err(|error| Failure::error(error.to_string()))??,
            None => self.download(path),
        };
        self.wait(download.fill(READ_BYTES))??;
        Ok(Box::new(Reader { store: self, download }))
    }

    fn list(&self, query: &Query, visit: Visit) -> io::Result<()> {
        self.list_pages(query, Listing::Objects, visit)
    }

    fn folders(&self, folder: &str) -> io::Result<Vec<String>> {
        let mut names = BTreeSet::new();
        self.list_pages(&Query::all(folder), Listing::Folders, &mut |name, _| {
            names.insert(name.to_owned());
            Ok(())
        })?;
        Ok(names.into_iter().collect())
    }

    fn delete(&self, paths: &[String]) -> io::Result<()> {
        let mut batches = paths.chunks(self.backend.delete_objects_max());
        batches.try_for_each(|batch| self.request(COMPLETE_TIMEOUT, &|| self.backend.delete(batch)))
    }

    fn check_exists(&self) -> io::Result<()> {
        self.request(TIMEOUT, &|| self.backend.check_exists())
    }

    fn prefetch(&self, objects: &[(String, u64)]) {
        self.ahead.replace(Ahead::new(objects));
        self.fetch_ahead();
    }
}

struct Reader<'a> {
    store: &'a Remote,
    download: Download,
}

impl Read for Reader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Self { store, download } = self;
        if download.buffer.is_empty() {
            store.wait(download.fill(READ_BYTES))??;
        }
        download.buffer.read(buffer)
    }
}

static BUFFERED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// The bytes that the uploads of this process hold in memory.
#[must_use]
pub fn buffered_bytes() -> usize {
    BUFFERED_BYTES.load(Ordering::Relaxed)
}

/// The size of the parts of an object, in whole MiB.
fn part_bytes(object_bytes: u64) -> usize {
    let bytes = object_bytes.div_ceil(PLANNED_PARTS).next_multiple_of(1 << 20);
    usize::try_from(bytes).unwrap_or(usize::MAX).max(PART_BYTES)
}

struct Writer<'a> {
    store: &'a Remote,
    parts: Box<dyn Parts + 'a>,
    part_bytes: usize,
    buffer: Vec<u8>,
    has_parts: bool,
    is_stored: bool,
    tick: Tick<'a>,
    started: Instant,
    sent_bytes: u64,
}

impl Writer<'_> {
    fn request<'a>(&self, limit: Duration, attempt: &dyn Fn() -> Call<'a, ()>) -> io::Result<()> {
        let attempts = self.store.policy.run(limit, attempt);
        let result = self.store.wait_with_tick(attempts, self.tick)?;
        result.map_err(|error| Failure::error(error.text))
    }

    /// Sends the buffer, as a part or else as the whole object.
    fn send(&mut self) -> io::Result<()> {
        let bytes = Bytes::from(std::mem::take(&mut self.buffer));
        let parts = &self.parts;
        let limit = TIMEOUT + self.store.upload_time.allowed(bytes.len() as u64);
        let attempt =
            || if self.has_parts { parts.append(bytes.clone()) } else { parts.put(bytes.clone()) };
        let sent = self.request(limit, &attempt);

        self.sent_bytes += bytes.len() as u64;
        BUFFERED_BYTES.fetch_sub(bytes.len(), Ordering::Relaxed);
        sent
    }
}

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == self.part_bytes {
            self.has_parts = true;
            self.send()?;
            self.buffer.reserve_exact(self.part_bytes);
        }
        // Some services require parts of equal size.
        let len = bytes.len().min(self.part_bytes - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..len]);
        BUFFERED_BYTES.fetch_add(len, Ordering::Relaxed);
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Writer<'_> {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        self.send()?;
        if self.has_parts {
            let cached_bytes = if self.parts.are_cached() { self.sent_bytes } else { 0 };
            let limit = COMPLETE_TIMEOUT + self.store.upload_time.allowed(cached_bytes);
            self.request(limit, &|| self.parts.complete())?;
        }
        self.store.upload_time.record(self.sent_bytes, self.started.elapsed());
        self.is_stored = true;
        Ok(())
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        BUFFERED_BYTES.fetch_sub(self.buffer.len(), Ordering::Relaxed);
        if !self.is_stored {
            self.store.upload_time.reset();
            // The upload has failed already, and reports that cause.
            let _ = self.store.runtime().block_on(within(ABORT_TIMEOUT, self.parts.abort()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    /// The size of the first part of an object. A write ends there, and nothing is sent before.
    fn first_part_bytes(object_bytes: u64) -> u64 {
        let store = Remote::new(Location::Directory("unused".into()), Box::new(|| None)).unwrap();
        let mut upload = store.create_sized("full", object_bytes).unwrap();
        upload.write(&vec![0; 32 << 20]).unwrap() as u64
    }

    #[test]
    fn large_snapshot_fits_into_the_parts_that_s3_allows() {
        for bytes in [76 * GIB, 78 * GIB, 80 * GIB, 250 * GIB] {
            let with_framing = bytes + bytes / 100;
            assert!(with_framing.div_ceil(first_part_bytes(bytes)) <= 10_000, "{bytes}");
        }
    }

    #[test]
    fn ordinary_snapshot_has_the_smallest_parts() {
        assert_eq!([0, 76 * GIB].map(part_bytes), [PART_BYTES; 2]);
    }

    #[test]
    fn upload_buffers_one_part_and_appears_only_when_finished() {
        let dir = tempfile::tempdir().unwrap();
        let store = Remote::new(Location::Directory(dir.path().into()), Box::new(|| None)).unwrap();
        let content = vec![7; PART_BYTES + 1];

        let mut upload = store.create("v1/full").unwrap();
        assert_eq!(upload.write(&content).unwrap(), PART_BYTES);
        upload.write_all(&content[PART_BYTES..]).unwrap();
        assert_eq!(store.open("v1/full").err().unwrap().kind(), io::ErrorKind::NotFound);

        upload.finish().unwrap();
        let mut listed = Vec::new();
        let mut visit = |name: &str, bytes| {
            listed.push((name.to_owned(), bytes));
            Ok(())
        };
        store.list(&Query { needs_sizes: true, ..Query::all("v1") }, &mut visit).unwrap();
        assert_eq!(listed, [("full".to_owned(), content.len() as u64)]);
    }

    #[test]
    fn upload_of_a_full_snapshot_removes_only_abandoned_uploads() {
        let dir = tempfile::tempdir().unwrap();
        let store = Remote::new(Location::Directory(dir.path().into()), Box::new(|| None)).unwrap();
        std::fs::create_dir_all(dir.path().join("v1/1-1/full")).unwrap();
        let full = |index: u64| format!("v1/1-1/full/{index:020}-0000000000000000-1-1.db.zst");
        let old = std::time::SystemTime::now() - Duration::from_hours(2);
        let files = [
            (full(1), old, true),
            (full(2) + "#1", old, false),
            (full(3) + "#1", old + Duration::from_mins(90), true),
            ("v1/1-1/full/notes#1".to_owned(), old, true),
        ];
        for (name, modified, _) in &files {
            std::fs::File::create(dir.path().join(name)).unwrap().set_modified(*modified).unwrap();
        }

        store.create(&full(4)).unwrap().finish().unwrap();
        for (name, _, is_kept) in files {
            assert_eq!(dir.path().join(&name).exists(), is_kept, "{name}");
        }
    }

    #[test]
    fn part_gets_time_for_a_slow_link_unless_the_last_object_was_fast() {
        let dir = tempfile::tempdir().unwrap();
        let store = Remote::new(Location::Directory(dir.path().into()), Box::new(|| None)).unwrap();
        let part = PART_BYTES as u64;
        let slowest_rate = || part / store.upload_time.allowed(part).as_secs();
        assert!(slowest_rate() < 15_000);

        store.upload_time.record(part, Duration::from_secs(part / 30_000));
        assert!(slowest_rate() < 15_000);

        store.upload_time.record(part, Duration::from_secs(1));
        store.upload_time.record(1000, Duration::from_secs(1));
        assert!(slowest_rate() > 200_000);

        drop(store.create("unfinished").unwrap());
        assert!(slowest_rate() < 15_000);
    }

    #[test]
    fn hung_request_ends_at_its_timeout_or_when_the_guard_fails() {
        let hang = |guard: Guard, limit| {
            let store = Remote::new(Location::Directory("unused".into()), guard).unwrap();
            store.request::<()>(limit, &|| Box::pin(std::future::pending())).unwrap_err()
        };
        assert!(Failure::is(&hang(Box::new(|| None), Duration::ZERO)));

        let has_waited = std::cell::Cell::new(false);
        let guard = move || has_waited.replace(true).then(|| "stopping".to_owned());
        assert_eq!(hang(Box::new(guard), TIMEOUT).to_string(), "stopping");
    }
}
