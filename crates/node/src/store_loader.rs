//! Rebuilds the key-value store from a database, which is most of the time of a restart.
//!
//! A large database loads in the background while the WAL is recovered: one thread reads the
//! records, and another builds the key index.
//!
//! Invariant: the threads have released the database once the loader is finished or dropped.

use std::panic::resume_unwind;
use std::sync::mpsc::sync_channel;
use std::thread::{Builder, JoinHandle};

use backend::{Backend, Committed};
use mvcc::{IndexBatch, IndexBuilder, Restored, Store};

/// A smaller database is loaded by the caller. That keeps the simulator on one thread.
const BACKGROUND_BYTES_MIN: u64 = 16 << 20;

/// A load of the store. The default one has not started.
#[derive(Default)]
pub(crate) struct StoreLoader {
    thread: Option<JoinHandle<backend::Result<Restored>>>,
}

impl StoreLoader {
    /// Starts on a backend that was just opened. Without a thread, `finish` does all the work.
    pub(crate) fn start(backend: &Backend) -> Self {
        let state = backend.last_committed().clone();
        if state.size() < BACKGROUND_BYTES_MIN {
            return Self::default();
        }
        Self { thread: Builder::new().name("load".into()).spawn(move || restore(&state)).ok() }
    }

    /// Waits for the store. `backend` must be the same as at the start, with no commit since.
    pub(crate) fn finish(mut self, backend: &Backend) -> backend::Result<Restored> {
        self.thread.take().map_or_else(|| Store::restore(backend.last_committed()), join)
    }
}

impl Drop for StoreLoader {
    fn drop(&mut self) {
        // The caller may be about to replace the database file.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn restore(state: &Committed) -> backend::Result<Restored> {
    let (sender, batches) = sync_channel::<IndexBatch>(0);
    let building = Builder::new().name("index".into()).spawn(|| {
        let mut builder = IndexBuilder::default();
        batches.into_iter().for_each(|batch| builder.add(&batch));
        builder
    });
    let Ok(building) = building else { return Store::restore(state) };
    // A send fails only if the thread has panicked, which the join reports.
    let scanned = Store::scan(state, move |batch| _ = sender.send(batch));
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
    use crate::database::testing::empty_backend;

    #[test]
    fn large_store_loads_in_the_background_with_its_history() {
        let (mut backend, mut committer) = empty_backend();
        let mut store = StoreLoader::start(&backend).finish(&backend).unwrap().store;
        // Long keys fill several batches, and later batches overwrite keys of earlier ones.
        for number in 0..1500 {
            let key = format!("{:04}", number * 7 % 1000).repeat(3000).into();
            let request = PutRequest { key, ..PutRequest::default() };
            store.put(&mut backend, &request, &|_| false).unwrap();
        }
        committer.prepare(backend.freeze(Position::default())).unwrap();
        backend.committed(committer.finish().unwrap());
        let loader = StoreLoader::start(&backend);
        assert!(loader.thread.is_some());
        let loaded = loader.finish(&backend).unwrap().store;
        for revision in [700, 1200, 1501] {
            let (key, range_end) = ("0".into(), ":".into());
            let request = RangeRequest { key, range_end, revision, ..RangeRequest::default() };
            let read = |store: &Store| store.view(&backend).range(&request).unwrap();
            assert_eq!(read(&loaded).count, (revision - 1).min(1000));
            assert!(read(&loaded) == read(&store), "revision {revision}");
        }
    }
}
