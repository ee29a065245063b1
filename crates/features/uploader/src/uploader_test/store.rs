//! A store in memory that fails on request, and checks the order of all uploads.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::rc::Rc;

use backup::layout::{Head, Link, Object, Timeline};
use backup::store::{BackupStore, Failure, Query, Tick, Upload, Visit};

type Delay = Box<dyn FnOnce(Tick) -> io::Result<()>>;

/// Clones share the objects.
#[derive(Clone, Default)]
pub struct Memory {
    pub objects: Rc<RefCell<BTreeMap<String, Vec<u8>>>>,
    /// The paths of all finished uploads, in order.
    pub uploads: Rc<RefCell<Vec<String>>>,
    failing: Rc<Cell<Option<(Call, &'static str)>>>,
    delay: Rc<Cell<Option<Delay>>>,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Call {
    Upload,
    Open,
    List,
    Delete,
}

impl Memory {
    /// Fails this call for every path that contains `part`.
    pub fn fail(&self, call: Call, part: &'static str) {
        self.failing.set(Some((call, part)));
    }

    /// Runs `delay` during the upload of the next log.
    pub fn delay_log(&self, delay: impl FnOnce(Tick) -> io::Result<()> + 'static) {
        self.delay.set(Some(Box::new(delay)));
    }

    pub fn recover(&self) {
        self.failing.set(None);
    }

    fn admit(&self, call: Call, path: &str) -> io::Result<()> {
        match self.failing.get() {
            Some((failing, part)) if failing == call && path.contains(part) => {
                Err(Failure::error("injected"))
            }
            _ => Ok(()),
        }
    }

    fn objects_below(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        self.admit(Call::List, folder)?;
        let mut listed = Vec::new();
        for (path, content) in self.objects.borrow().iter() {
            if let Some(name) = path.strip_prefix(&format!("{folder}/")) {
                listed.push((name.to_owned(), content.len() as u64));
            }
        }
        Ok(listed)
    }

    pub fn insert(&self, path: String, content: &[u8]) {
        self.uploads.borrow_mut().push(path.clone());
        self.objects.borrow_mut().insert(path, content.to_vec());
    }

    pub fn upload_count(&self) -> usize {
        self.uploads.borrow().len()
    }

    /// Adds an empty log, an empty full snapshot at its end and their head to a timeline of cluster 1.
    /// The indexes of a timeline's snapshots are 10, 20 and so on.
    pub fn extend(&self, timeline: Timeline, time_ms: u64, continues: Option<Timeline>) -> Head {
        let after = Head::read(self, timeline).map(|head| head.link).unwrap_or_default();
        let link = Link { index: after.index + 10, digest: 0 };
        let full = Object { link, time_ms, revision: 1, after: None, encrypted: false };
        let log = Object { after: Some(after), ..full };
        self.insert(timeline.path(log), b"");
        self.insert(timeline.path(full), b"");

        let head = Head {
            cluster: 1,
            member: 1,
            root: 0,
            link,
            applied: link.index,
            revision: 1,
            time_ms,
            log: Some(log),
            full: Some(full),
            hash: None,
            continues,
            heartbeats: 0,
        };
        head.write(self, timeline).unwrap();
        head
    }
}

impl BackupStore for Memory {
    fn create(&self, path: &str) -> io::Result<Box<dyn Upload + '_>> {
        Ok(Box::new(Pending { store: self, path: path.to_owned(), content: Vec::new() }))
    }

    fn create_with_tick<'a>(
        &'a self,
        path: &str,
        tick: Tick<'a>,
    ) -> io::Result<Box<dyn Upload + 'a>> {
        if let Some(delay) = self.delay.take() {
            delay(tick)?;
        }
        self.create(path)
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + '_>> {
        self.admit(Call::Open, path)?;
        let content = self.objects.borrow().get(path).ok_or(io::ErrorKind::NotFound)?.clone();
        Ok(Box::new(io::Cursor::new(content)))
    }

    fn list(&self, query: &Query, visit: Visit) -> io::Result<()> {
        for (name, bytes) in self.objects_below(&query.folder)? {
            visit(&name, bytes)?;
        }
        Ok(())
    }

    fn folders(&self, folder: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for (path, _) in self.objects_below(folder)? {
            if let Some((name, _)) = path.split_once('/') {
                names.push(name.to_owned());
            }
        }
        names.dedup();
        Ok(names)
    }

    fn delete(&self, paths: &[String]) -> io::Result<()> {
        for path in paths {
            self.admit(Call::Delete, path)?;
            self.objects.borrow_mut().remove(path);
        }
        Ok(())
    }
}

struct Pending<'a> {
    store: &'a Memory,
    path: String,
    content: Vec<u8>,
}

impl Write for Pending<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.content.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Pending<'_> {
    fn finish(self: Box<Self>) -> io::Result<()> {
        let Self { store, path, content } = *self;
        store.admit(Call::Upload, &path)?;
        let replaced = store.objects.borrow().get(&path).cloned();
        store.insert(path.clone(), &content);

        let Some(timeline) = path.split('/').find_map(Timeline::parse) else { return Ok(()) };
        if path != timeline.path(Head::NAME) {
            // A retry may upload the same object again.
            assert!(replaced.is_none_or(|it| it == content), "{path} was overwritten");
            return Ok(());
        }
        let head = Head::read(&Memory { failing: Rc::default(), ..store.clone() }, timeline)?;
        for named in [head.log, head.full].into_iter().flatten() {
            assert!(
                store.uploads.borrow().contains(&timeline.path(named)),
                "the head precedes {named}"
            );
        }
        Ok(())
    }
}
