//! What each job and each restore touches in a store with a month of logs, at the default intervals.

use std::cell::Cell;
use std::io::{self, Read};
use std::rc::Rc;

use backup::layout::{Head, Timeline};
use backup::newest::{self, Listing};
use backup::store::{BackupStore, DELETE_OBJECTS_MAX, Query, Upload, Visit};
use backup::{Catalog, Target};

use super::fixture::{Backup, INTERVAL, settings};
use super::listings::{TIMELINE, object, store};
use super::store::Memory;
use crate::check::Check;
use crate::job::Kind;
use crate::removal::{remove_before, retire};
use crate::retention::Expiry;
use crate::{Context, Job, Uploader};

const FULLS: u64 = 30 * 4;
const LOGS_PER_FULL: u64 = 4320;
const LOGS: u64 = FULLS * LOGS_PER_FULL;
/// The names in one listing of the snapshots, and of the logs of two full intervals.
const PLAN_NAMES: u64 = FULLS + 2 * LOGS_PER_FULL;

/// The index of a full snapshot, which is within a log. Log `n` has the two entries after `2 * n`.
const fn full_index(number: u64) -> u64 {
    2 * number * LOGS_PER_FULL + 1
}

/// A counting store. It generates the names of `TIMELINE`'s logs, and keeps other objects in memory.
#[derive(Clone)]
struct Month {
    memory: Memory,
    ignores_ranges: bool,
    counts: Rc<Counts>,
}

#[derive(Default)]
struct Counts {
    names: Cell<u64>,
    sizes: Cell<u64>,
    removed: Cell<u64>,
}

impl Month {
    fn new() -> Self {
        let fulls: Vec<_> = (0..FULLS).map(full_index).collect();
        let memory = store(&fulls, &[(2 * LOGS - 2, 2 * LOGS)]);
        Self { memory, ignores_ranges: false, counts: Rc::default() }
    }

    fn head(&self) -> Head {
        Head::read(self, TIMELINE).unwrap()
    }

    fn context(&self, backup: &Backup) -> Context {
        let mut context = backup.context();
        context.store = Box::new(self.clone());
        context
    }

    /// Checks the listings since the last call.
    #[track_caller]
    fn assert_listed(&self, names_max: u64) {
        let names = self.counts.names.take();
        assert!(names <= names_max, "{names} names");
        assert_eq!(self.counts.sizes.take(), 0, "sizes");
    }
}

impl BackupStore for Month {
    fn create(&self, path: &str) -> io::Result<Box<dyn Upload + '_>> {
        self.memory.create(path)
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + '_>> {
        assert!(!path.ends_with(".zst"), "{path} was opened");
        self.memory.open(path)
    }

    fn list(&self, query: &Query, visit: Visit) -> io::Result<()> {
        let mut count = |name: &str| {
            let size = u64::from(query.needs_sizes && query.includes(name));
            self.counts.names.update(|names| names + 1);
            self.counts.sizes.update(|sizes| sizes + size);
            visit(name, size)
        };
        if query.folder != TIMELINE.path("log") {
            return self.memory.list(query, &mut |name, _| count(name));
        }

        let number = |bound: &Option<String>, otherwise| match bound {
            Some(index) if !self.ignores_ranges => index.parse::<u64>().unwrap().div_ceil(2),
            _ => otherwise,
        };
        // A store need not sort.
        for log in (number(&query.after, 0)..number(&query.before, LOGS)).rev() {
            count(&object(Some(2 * log), 2 * log + 2).to_string()["log/".len()..])?;
        }
        Ok(())
    }

    fn folders(&self, folder: &str) -> io::Result<Vec<String>> {
        self.memory.folders(folder)
    }

    fn delete(&self, paths: &[String]) -> io::Result<()> {
        assert!(paths.len() <= DELETE_OBJECTS_MAX, "{} names are in memory", paths.len());
        self.counts.removed.update(|removed| removed + paths.len() as u64);
        self.memory.delete(paths)
    }
}

#[test]
fn check_lists_two_full_intervals() {
    let month = Month::new();
    let job = Job {
        kind: Kind::Check,
        timeline: TIMELINE,
        head: month.head(),
        cause: None,
        expiry: Expiry::default(),
        check: Check::default(),
    };

    let done = job.run(&mut month.context(&Backup::new(settings())));

    assert_eq!(done.error, None);
    month.assert_listed(PLAN_NAMES);
}

#[test]
fn store_that_ignores_ranges_costs_no_memory() {
    let month = Month { ignores_ranges: true, ..Month::new() };

    let catalog = Catalog::load_recent(&month, TIMELINE, Target::Newest).unwrap();

    assert_eq!(catalog.plan(Target::Newest).unwrap().logs.len() as u64, LOGS_PER_FULL);
    assert_eq!(catalog.objects().count() as u64, FULLS + LOGS_PER_FULL);
    assert_eq!(catalog.listed_names as u64, FULLS + LOGS);
}

#[test]
fn expiry_lists_only_the_logs_that_it_removes() {
    let month = Month::new();
    remove_before(&month, TIMELINE, full_index(1), u64::MAX, "test").unwrap();
    assert_eq!(month.counts.removed.take(), 1 + LOGS_PER_FULL);
    month.assert_listed(2 * FULLS + LOGS_PER_FULL + 1);

    // An earlier timeline also needs a plan. This head keeps the removal short.
    let month = Month::new();
    let head = Head { full: Some(object(None, full_index(1))), ..month.head() };
    retire(&month, TIMELINE, &head).unwrap();
    assert_eq!(month.counts.removed.take(), 1 + LOGS_PER_FULL);
    month.assert_listed(PLAN_NAMES + 2 * FULLS + LOGS_PER_FULL + 1);
}

#[test]
fn new_timeline_lists_only_the_first_log_of_the_old_one() {
    let month = Month::new();
    let mut backup = Backup::new(settings());
    // The search for a predecessor and the search for forks both look beyond such a head.
    let cluster = backup.member.node.cluster_id().get();
    Head { cluster, full: None, ..month.head() }.write(&month, TIMELINE).unwrap();
    backup.store = month.memory.clone();
    backup.uploader = Uploader::new(month.context(&backup));

    backup.settle();
    backup.after(INTERVAL);

    backup.assert_current();
    month.assert_listed(10 * FULLS);
}

#[test]
fn automatic_restore_and_keep_list_two_full_intervals_in_each_step() {
    let month = Month::new();

    let catalogs = Listing::load(&month).unwrap().catalogs;
    assert_eq!(catalogs[0].nearest(Target::Newest).unwrap().index, 2 * LOGS);
    assert_eq!(newest::bump(&catalogs, catalogs[0].timeline), types::REVISION_BUMP + 2 * LOGS - 1);
    month.assert_listed(PLAN_NAMES);

    newest::reserve_revision(&month).unwrap();
    month.assert_listed(PLAN_NAMES);

    newest::keep(&month, TIMELINE, 0).unwrap();
    month.assert_listed(PLAN_NAMES);

    let later = Timeline { generation: 2, id: 1 };
    assert_eq!(newest::unrestored(&month, later, u64::MAX).unwrap().len(), 1);
    month.assert_listed(FULLS);
}

#[test]
fn old_point_needs_two_more_full_intervals_and_the_sizes_of_its_plan() {
    let index = full_index(40) + 99;
    for target in
        [Target::Index(index), Target::Revision(index.cast_signed()), Target::Time(index * 10)]
    {
        let month = Month::new();
        let mut catalog = Catalog::load_outline(&month, TIMELINE).unwrap();
        catalog.add_first_object(&month).unwrap();
        catalog.add_logs_for(&month, target).unwrap();
        month.assert_listed(2 * PLAN_NAMES);

        let plan = catalog.plan(target).unwrap();
        catalog.add_sizes(&month, &plan).unwrap();
        assert_eq!(plan.logs.iter().map(|log| catalog.bytes(log)).sum::<u64>(), 50);
        assert_eq!(month.counts.sizes.take(), 51);
    }
}

#[test]
fn point_outside_the_backup_needs_no_further_logs() {
    let month = Month::new();
    let mut catalog = Catalog::load_outline(&month, TIMELINE).unwrap();
    for target in [Target::Revision(i64::MAX), Target::Time(0)] {
        catalog.add_all_logs(&month, target).unwrap();
    }
    month.assert_listed(PLAN_NAMES);
}
