//! Rebuilds the key-value store: from the index file if that is valid, and otherwise by a scan of
//! the database.
//!
//! A large database loads in the background while the WAL is recovered: one thread reads, and
//! another builds the key index.
//!
//! Invariant: the threads have released the database once the loader is finished or dropped.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread::{Builder, JoinHandle};

use backend::index_file::{self, IndexFile};
use backend::{Backend, Committed};
use data_dir::Paths;
use env::Disk;
use mvcc::{IndexBatch, IndexBuilder, Restored, Scanned, Store};

/// A smaller database is loaded by the caller. That keeps the simulator on one thread.
const BACKGROUND_BYTES_MIN: u64 = 16 << 20;
/// A scan logs its progress after this many bytes of records.
const PROGRESS_BYTES: u64 = 1 << 30;

/// A load of the store. The default one has not started, and scans.
#[derive(Default)]
pub struct StoreLoader {
    file: Option<IndexFile>,
    thread: Option<JoinHandle<backend::Result<Restored>>>,
}

impl StoreLoader {
    /// Starts on a backend that was just opened. Without a thread, `finish` does all the work.
    pub fn start(backend: &Backend, disk: &Arc<dyn Disk>, paths: &Paths) -> Self {
        let state = backend.last_committed().clone();
        let file = Some(IndexFile::new(Arc::clone(disk), paths.index(), backend.sizes()));
        if !is_large(&state) {
            return Self { file, thread: None };
        }

        let file_of_thread = file.clone();
        let load = move || restore(&state, file_of_thread.as_ref());
        let thread = Builder::new().name("load".into()).spawn(load).ok();
        Self { file, thread }
    }

    /// Waits for the store. `backend` must be the same as at the start, with no commit since.
    pub(crate) fn finish(mut self, backend: &Backend) -> backend::Result<Restored> {
        match self.thread.take() {
            Some(thread) => join(thread),
            None => restore(backend.last_committed(), self.file.as_ref()),
        }
    }
}

impl Drop for StoreLoader {
    fn drop(&mut self) {
        // The caller may be about to replace the database file.
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn is_large(state: &Committed) -> bool {
    state.size() >= BACKGROUND_BYTES_MIN
}

fn restore(state: &Committed, file: Option<&IndexFile>) -> backend::Result<Restored> {
    if let Some(file) = file {
        match build(state, |emit| Store::load(state, file, emit)) {
            Ok(restored) => {
                let revision = restored.store.revision();
                tracing::info!(revision, "loaded the key index from the index file");
                return Ok(restored);
            }
            // A small database usually has no index file.
            Err(index_file::Error::Missing) if !is_large(state) => {}
            Err(reason) => {
                tracing::info!(%reason, "database-bytes" = state.size(),
                    "cannot use the index file; scanning the database");
                file.remove();
            }
        }
    }

    let mut scanned = 0;
    build(state, |emit| {
        Store::scan(state, |batch, bytes| {
            if (scanned + bytes) / PROGRESS_BYTES > scanned / PROGRESS_BYTES {
                tracing::info!(
                    "scanned-bytes" = scanned + bytes,
                    "database-bytes" = state.size(),
                    "scanning the database"
                );
            }
            scanned += bytes;
            emit(batch);
        })
    })
}

/// Builds the store from the batches that `read` emits.
fn build<E>(
    state: &Committed,
    read: impl FnOnce(&mut dyn FnMut(IndexBatch)) -> Result<Scanned, E>,
) -> Result<Restored, E> {
    let (sender, batches) = sync_channel::<IndexBatch>(0);
    let add_batches = || {
        let mut builder = IndexBuilder::default();
        for batch in batches {
            builder.add(&batch);
        }
        builder
    };

    let building = if is_large(state) {
        Builder::new().name("index".into()).spawn(add_batches).ok()
    } else {
        None
    };
    let Some(building) = building else {
        let mut builder = IndexBuilder::default();
        return Ok(read(&mut |batch| builder.add(&batch))?.into_store(builder));
    };

    // A send fails only if the thread has panicked, which the join reports.
    let scanned = read(&mut |batch| _ = sender.send(batch));
    // This ends the thread's loop.
    drop(sender);
    let builder = join(building);
    Ok(scanned?.into_store(builder))
}

fn join<T>(thread: JoinHandle<T>) -> T {
    thread.join().unwrap_or_else(|panic| resume_unwind(panic))
}

#[cfg(test)]
mod tests {

    use backend::Position;
    use proto::etcdserverpb::{PutRequest, RangeRequest};

    use super::*;
    use backend_fixtures::empty_backend;

    #[test]
    fn large_store_loads_in_the_background_with_its_history() {
        let (mut backend, mut committer) = empty_backend();
        let mut store = StoreLoader::default().finish(&backend).unwrap().store;
        // Long keys fill several batches, and later batches overwrite keys of earlier ones.
        for number in 0..1500 {
            let key = format!("{:04}", number * 7 % 1000).repeat(3000).into();
            let request = PutRequest { key, ..PutRequest::default() };
            store.put(&mut backend, &request, &|_| false).unwrap();
        }
        committer.prepare(backend.freeze(Position::default())).unwrap();
        backend.committed(committer.finish().unwrap());
        let disk: Arc<dyn Disk> = Arc::new(simenv::SimDisk::new());
        let loader = StoreLoader::start(&backend, &disk, &Paths::new("/data".as_ref(), None));
        assert!(loader.thread.is_some());
        let loaded = loader.finish(&backend).unwrap().store;
        for revision in [700, 1200, 1501] {
            let key = "0".into();
            let range_end = ":".into();
            let request = RangeRequest { key, range_end, revision, ..RangeRequest::default() };
            let read = |store: &Store| store.view(&backend).range(&request).unwrap();
            assert_eq!(read(&loaded).count, (revision - 1).min(1000));
            assert!(read(&loaded) == read(&store), "revision {revision}");
        }
    }
}
