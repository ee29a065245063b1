//! [`Store`] on the `object_store` crate, driven by a runtime of its own on the caller's thread.
//!
//! Invariants: an upload holds at most one part in memory; every wait has a timeout, and ends early
//! when the guard fails.

use std::cell::OnceCell;
use std::fs::{self, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _, TryStreamExt as _};
use object_store::path::Path;
use object_store::{GetResultPayload, MultipartUpload, ObjectStore, ObjectStoreExt as _};
use tokio::runtime::{Builder, Runtime};

use super::{Failure, Location, Store, Upload, connect};

/// An object up to this size is one request. S3's 10,000 parts then allow 80 GiB.
const PART_BYTES: usize = 8 << 20;
/// The limit for one request, or one chunk of a response, and what an uploaded MiB adds to it.
const TIMEOUT: Duration = Duration::from_secs(15);
const TIMEOUT_PER_MIB: Duration = Duration::from_secs(5);
/// The limit for joining or syncing all parts of an object.
const COMPLETE_TIMEOUT: Duration = Duration::from_mins(5);
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);
const GUARD_INTERVAL: Duration = Duration::from_millis(100);
/// Limits the threads that a hung file system can hold.
const BLOCKING_THREADS_MAX: usize = 4;

/// Returns why the store's work must stop, if it must.
pub type Guard = Box<dyn Fn() -> Option<String> + Send>;

/// A directory or a bucket. Not for use on a thread of another runtime.
pub struct Remote {
    location: Location,
    guard: Guard,
    /// Created on first use, so that a failure is retried like any other.
    client: OnceCell<Arc<dyn ObjectStore>>,
    /// `None` only during the drop.
    runtime: Option<Runtime>,
}

impl Remote {
    /// Sends no request and creates no directory.
    ///
    /// # Errors
    /// If the process is out of file descriptors.
    pub fn new(location: Location, guard: Guard) -> io::Result<Self> {
        let mut builder = Builder::new_current_thread();
        builder.enable_all().max_blocking_threads(BLOCKING_THREADS_MAX).thread_name("backup-io");
        Ok(Self { location, guard, client: OnceCell::new(), runtime: Some(builder.build()?) })
    }

    /// The store for a restore.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn for_restore(location: Location, guard: Guard) -> io::Result<Self> {
        Self::new(location, guard)
    }

    fn runtime(&self) -> &Runtime {
        self.runtime.as_ref().expect("the store is not dropped")
    }

    fn client(&self) -> io::Result<&Arc<dyn ObjectStore>> {
        if let Some(client) = self.client.get() {
            return Ok(client);
        }
        let client = connect::client(&self.location)?;
        Ok(self.client.get_or_init(|| client))
    }

    fn key(&self, path: &str) -> io::Result<Path> {
        let key = match &self.location {
            Location::Directory(dir) => Path::parse(format!("{}/{path}", dir.display())),
            Location::S3 { prefix, .. } => Path::parse(format!("{prefix}/{path}")),
        };
        key.map_err(|error| Failure::error(error.to_string()))
    }

    fn wait<T>(&self, limit: Duration, work: impl Future<Output = T>) -> io::Result<T> {
        let (mut work, start) = (pin!(work), Instant::now());
        loop {
            if let Some(reason) = (self.guard)() {
                return Err(Failure::error(reason));
            }
            let step = async { tokio::time::timeout(GUARD_INTERVAL, &mut work).await };
            match self.runtime().block_on(step) {
                Ok(result) => return Ok(result),
                Err(_) if start.elapsed() < limit => {}
                Err(_) => return Err(Failure::error(format!("no response within {limit:?}"))),
            }
        }
    }

    fn request<T>(
        &self,
        limit: Duration,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> io::Result<T> {
        self.wait(limit, request)?.map_err(connect::error)
    }

    /// Runs `work` on an object's file, if the store is a directory.
    fn on_file(&self, path: &str, work: fn(&std::path::Path) -> io::Result<()>) -> io::Result<()> {
        let Location::Directory(dir) = &self.location else { return Ok(()) };
        let file: PathBuf = dir.join(path);
        let done =
            self.wait(TIMEOUT, async { tokio::task::spawn_blocking(move || work(&file)).await });
        done??.map_err(|error| Failure::error(format!("{}: {error}", dir.join(path).display())))
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        // A plain drop would wait for a hung file system.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

impl Store for Remote {
    fn create(&self, path: &str) -> io::Result<Box<dyn Upload + '_>> {
        self.on_file(path, connect::create_parents)?;
        let (key, path) = (self.key(path)?, path.to_owned());
        Ok(Box::new(Writer { store: self, key, path, buffer: Vec::new(), parts: None }))
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + '_>> {
        let response = self.request(TIMEOUT, self.client()?.get(&self.key(path)?))?;
        Ok(match response.payload {
            GetResultPayload::File(file, _) => Box::new(FileReader(self, file)),
            GetResultPayload::Stream(chunks) => {
                Box::new(StreamReader { store: self, chunks, chunk: Bytes::new() })
            }
        })
    }

    fn list(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        let folder = self.key(folder)?;
        let (mut listing, mut all) = (self.client()?.list(Some(&folder)), Vec::new());
        while let Some(object) = self.request(TIMEOUT, listing.try_next())? {
            let name = object.location.as_ref().strip_prefix(&format!("{folder}/"));
            all.extend(name.map(|name| (name.to_owned(), object.size)));
        }
        Ok(all)
    }

    fn folders(&self, folder: &str) -> io::Result<Vec<String>> {
        let folder = self.key(folder)?;
        let listing = self.request(TIMEOUT, self.client()?.list_with_delimiter(Some(&folder)))?;
        Ok(listing.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect())
    }

    fn delete(&self, paths: &[String]) -> io::Result<()> {
        let keys = paths.iter().map(|path| self.key(path)).collect::<io::Result<Vec<_>>>()?;
        let mut results = self.client()?.delete_stream(stream::iter(keys).map(Ok).boxed());
        loop {
            match self.request(COMPLETE_TIMEOUT, results.try_next()) {
                Ok(None) => return Ok(()),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
    }
}

struct FileReader<'a>(&'a Remote, fs::File);

impl Read for FileReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match (self.0.guard)() {
            Some(reason) => Err(Failure::error(reason)),
            None => self.1.read(buffer).map_err(|error| Failure::error(error.to_string())),
        }
    }
}

struct StreamReader<'a> {
    store: &'a Remote,
    chunks: BoxStream<'static, object_store::Result<Bytes>>,
    chunk: Bytes,
}

impl Read for StreamReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let Some(chunk) = self.store.request(TIMEOUT, self.chunks.try_next())? else {
                // A finished stream must not be polled again.
                self.chunks = stream::empty().boxed();
                return Ok(0);
            };
            self.chunk = chunk;
        }
        let len = buffer.len().min(self.chunk.len());
        buffer[..len].copy_from_slice(&self.chunk.split_to(len));
        Ok(len)
    }
}

struct Writer<'a> {
    store: &'a Remote,
    key: Path,
    path: String,
    buffer: Vec<u8>,
    /// Set from the first part until the upload is complete.
    parts: Option<Box<dyn MultipartUpload>>,
}

impl Writer<'_> {
    fn timeout(&self) -> Duration {
        TIMEOUT + TIMEOUT_PER_MIB * (self.buffer.len() >> 20) as u32
    }

    fn send_part(&mut self) -> io::Result<()> {
        let (store, limit) = (self.store, self.timeout());
        let parts = match &mut self.parts {
            Some(parts) => parts,
            none => {
                store.on_file(&self.path, connect::remove_abandoned)?;
                none.insert(store.request(TIMEOUT, store.client()?.put_multipart(&self.key))?)
            }
        };
        let part = std::mem::take(&mut self.buffer);
        store.request(limit, async { parts.put_part(part.into()).await })
    }
}

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() == PART_BYTES {
            self.send_part()?;
        }
        // Some services require parts of equal size.
        let len = bytes.len().min(PART_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..len]);
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Writer<'_> {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        let store = self.store;
        if self.parts.is_some() {
            self.send_part()?;
        }
        if let Some(parts) = &mut self.parts {
            store.request(COMPLETE_TIMEOUT, parts.complete())?;
            self.parts = None;
        } else {
            let (limit, content) = (self.timeout(), std::mem::take(&mut self.buffer));
            store.request(limit, store.client()?.put(&self.key, content.into()))?;
        }
        store.on_file(&self.path, |file| fs::set_permissions(file, Permissions::from_mode(0o600)))
    }
}

impl Drop for Writer<'_> {
    fn drop(&mut self) {
        let Some(mut parts) = self.parts.take() else { return };
        // The upload has failed already, and reports that cause.
        let abort = async move { tokio::time::timeout(ABORT_TIMEOUT, parts.abort()).await };
        let _ = self.store.runtime().block_on(abort);
    }
}
