//! An object store in memory whose requests take time and can fail, before or after their effect.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Cursor, Read, Write};
use std::rc::Rc;

use backup::store::{BackupStore, Failure, Query, Upload, Visit};

/// The objects, which outlive members and clusters.
#[derive(Default)]
pub struct Bucket {
    pub objects: RefCell<BTreeMap<String, Vec<u8>>>,
    /// The chance of a failure before a request's effect, and again after it.
    pub failure_percent: Cell<u64>,
    /// How many delays pass before the store takes the first byte of a full snapshot.
    pub full_delays: Cell<u32>,
    /// Refuses every upload.
    pub is_read_only: Cell<bool>,
    /// Acknowledges full snapshots without keeping them.
    pub loses_fulls: Cell<bool>,
    /// Refuses only full snapshots.
    pub refuses_fulls: Cell<bool>,
    /// How many uploads of full snapshots have started.
    pub full_uploads: Cell<u32>,
}

/// One thread's client. `delay` lets time pass, and returns a random number below 100.
pub struct Client {
    pub bucket: Rc<Bucket>,
    pub delay: Option<Box<dyn Fn() -> u64>>,
}

impl Client {
    fn travel(&self) -> io::Result<()> {
        match &self.delay {
            Some(delay) if delay() < self.bucket.failure_percent.get() => {
                Err(Failure::error("injected failure"))
            }
            _ => Ok(()),
        }
    }

    fn objects_below(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        let prefix = format!("{folder}/");
        let describe = |(path, content): (&String, &Vec<u8>)| {
            Some((path.strip_prefix(&prefix)?.to_owned(), content.len() as u64))
        };
        self.request(|objects| objects.iter().filter_map(describe).collect())
    }

    fn request<T>(&self, work: impl FnOnce(&mut BTreeMap<String, Vec<u8>>) -> T) -> io::Result<T> {
        self.travel()?;
        let result = work(&mut self.bucket.objects.borrow_mut());
        self.travel().map(|()| result)
    }
}

impl BackupStore for Client {
    fn create(&self, path: &str) -> io::Result<Box<dyn Upload + '_>> {
        if self.bucket.is_read_only.get() {
            return Err(Failure::error("read-only"));
        }
        if path.contains("/full/") {
            if self.bucket.refuses_fulls.get() {
                return Err(Failure::error("too large"));
            }
            self.bucket.full_uploads.update(|count| count + 1);
            (0..self.bucket.full_delays.get()).try_for_each(|_| self.travel())?;
        }
        Ok(Box::new(Writer(self, path.to_owned(), Vec::new())))
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + '_>> {
        let content = self.request(|objects| objects.get(path).cloned())?;
        Ok(Box::new(Cursor::new(content.ok_or(io::ErrorKind::NotFound)?)))
    }

    fn list(&self, query: &Query, visit: Visit) -> io::Result<()> {
        for (name, bytes) in self.objects_below(&query.folder)? {
            visit(&name, bytes)?;
        }
        Ok(())
    }

    fn folders(&self, folder: &str) -> io::Result<Vec<String>> {
        let first = |(path, _): (String, u64)| Some(path.split_once('/')?.0.to_owned());
        let names: BTreeSet<_> =
            self.objects_below(folder)?.into_iter().filter_map(first).collect();
        Ok(names.into_iter().collect())
    }

    fn delete(&self, paths: &[String]) -> io::Result<()> {
        paths.iter().try_for_each(|path| self.request(|objects| drop(objects.remove(path))))
    }
}

struct Writer<'a>(&'a Client, String, Vec<u8>);

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.2.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Writer<'_> {
    fn finish(self: Box<Self>) -> io::Result<()> {
        let Self(client, path, content) = *self;
        if client.bucket.loses_fulls.get() && path.contains("/full/") {
            return client.travel();
        }
        client.request(|objects| drop(objects.insert(path, content)))
    }
}
