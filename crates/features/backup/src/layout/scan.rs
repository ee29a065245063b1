//! Lists a timeline's objects by the raft index with which their names start.

use std::io;
use std::ops::RangeInclusive;

use super::{Object, Timeline};
use crate::store::{BackupStore, Query};

/// A listing of full snapshots or of logs, which keeps none of them in memory.
pub struct Scan {
    /// The folder within the timeline.
    folder: &'static str,
    query: Query,
}

impl Scan {
    /// All full snapshots of `timeline`.
    pub fn fulls(timeline: Timeline) -> Self {
        Self { folder: "full", query: Query::all(timeline.path("full")) }
    }

    /// All logs of `timeline`.
    pub fn logs(timeline: Timeline) -> Self {
        Self { folder: "log", query: Query::all(timeline.path("log")) }
    }

    /// Only the full snapshots whose `link`, or the logs whose `after`, has one of these indexes.
    pub fn within(mut self, indexes: RangeInclusive<u64>) -> Self {
        let (first, last) = indexes.into_inner();
        if first > 0 {
            self.query.after = Some(format!("{first:020}"));
        }
        self.query.before = last.checked_add(1).map(|end| format!("{end:020}"));
        self
    }

    /// Also finds the objects' sizes, which can cost a call for each.
    pub const fn with_sizes(mut self) -> Self {
        self.query.needs_sizes = true;
        self
    }

    /// Visits the objects and their sizes, in any order and maybe twice. Returns how many names the
    /// store has listed for that.
    pub fn run(
        &self,
        store: &dyn BackupStore,
        visit: &mut dyn FnMut(Object, u64) -> io::Result<()>,
    ) -> io::Result<usize> {
        let mut names = 0;
        store.list(&self.query, &mut |name, bytes| {
            names += 1;
            if self.query.includes(name)
                && let Some(object) = Object::parse(&format!("{}/{name}", self.folder))
            {
                visit(object, bytes)?;
            }
            Ok(())
        })?;
        Ok(names)
    }

    /// The first object in index order.
    pub fn first(&self, store: &dyn BackupStore) -> io::Result<Option<Object>> {
        let mut first = None;
        self.run(store, &mut |object, _| {
            if first.is_none_or(|first| object < first) {
                first = Some(object);
            }
            Ok(())
        })?;
        Ok(first)
    }

    /// The last object in index order.
    pub fn last(&self, store: &dyn BackupStore) -> io::Result<Option<Object>> {
        let mut last = None;
        self.run(store, &mut |object, _| {
            last = last.max(Some(object));
            Ok(())
        })?;
        Ok(last)
    }
}

impl Timeline {
    /// The oldest full snapshot, or a log before it.
    pub fn first_object(self, store: &dyn BackupStore) -> io::Result<Option<Object>> {
        let full = Scan::fulls(self).first(store)?;
        let end = full.map_or(u64::MAX, |full| full.link.index);
        let log = Scan::logs(self).within(0..=end).first(store)?;
        Ok(full.into_iter().chain(log).min())
    }
}
