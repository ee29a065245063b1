//! Fills a catalog from the store, with no more logs than its reader needs.
//!
//! By default a timeline gains 17,280 logs a day, but only 4 full snapshots. So the snapshots are
//! listed first, and select the range of logs.

use std::collections::BTreeMap;
use std::io;

use super::{Catalog, Plan, Target};
use crate::layout::{Head, Object, Scan, Timeline};
use crate::store::{BackupStore, Failure};

/// The most full snapshots that a running member keeps in a catalog.
const RECENT_FULLS_MAX: usize = 1000;

impl Catalog {
    /// Lists all objects with their sizes. The time and the memory grow with the timeline's age.
    ///
    /// # Errors
    /// If the store fails.
    pub fn load(store: &dyn BackupStore, timeline: Timeline) -> io::Result<Self> {
        let mut catalog = Self::load_head(store, timeline)?;
        catalog.add(store, &Scan::fulls(timeline).with_sizes(), 0)?;
        catalog.add(store, &Scan::logs(timeline).with_sizes(), 0)?;
        catalog.has_all_logs = true;
        Ok(catalog)
    }

    /// Lists the full snapshots and the logs after the newest one. They show the oldest and the
    /// newest restorable point, and the highest revision.
    ///
    /// # Errors
    /// If the store fails.
    pub fn load_outline(store: &dyn BackupStore, timeline: Timeline) -> io::Result<Self> {
        let mut catalog = Self::load_head(store, timeline)?;
        catalog.add(store, &Scan::fulls(timeline), 0)?;
        if catalog.fulls.is_empty() {
            let start = catalog.head.as_ref().map_or(0, |head| head.link.index);
            catalog.insert(Scan::logs(timeline).within(start..=u64::MAX).last(store)?);
        } else {
            catalog.add_logs_for(store, Target::Newest)?;
        }
        Ok(catalog)
    }

    /// Lists what a target near the timeline's end needs, in memory that does not grow with its age.
    pub fn load_recent(
        store: &dyn BackupStore,
        timeline: Timeline,
        target: Target,
    ) -> io::Result<Self> {
        let mut catalog = Self::load_head(store, timeline)?;
        catalog.listed_names = Scan::fulls(timeline).run(store, &mut |full, bytes| {
            catalog.objects.insert(full, bytes);
            if catalog.objects.len() > RECENT_FULLS_MAX {
                catalog.objects.pop_first();
            }
            Ok(())
        })?;
        catalog.connect();
        catalog.add_logs_for(store, target)?;
        Ok(catalog)
    }

    /// Loads enough to choose among timelines as a restore would, and no logs.
    pub fn load_for_choice(store: &dyn BackupStore, timeline: Timeline) -> io::Result<Self> {
        let mut catalog = Self::load_head(store, timeline)?;
        match &mut catalog.head {
            Ok(Head { full: Some(_), .. }) => {}
            // Its member may have been killed right after uploading the first full snapshot.
            Ok(head) => head.full = Scan::fulls(timeline).last(store)?,
            Err(_) => catalog.insert(Scan::fulls(timeline).last(store)?),
        }
        Ok(catalog)
    }

    /// The head is read first, so that a listing holds all objects that it names.
    pub(crate) fn load_head(store: &dyn BackupStore, timeline: Timeline) -> io::Result<Self> {
        match Head::read(store, timeline) {
            Err(error) if Failure::is(&error) => Err(error),
            head => Ok(Self::new(timeline, head.map_err(|it| it.to_string()), BTreeMap::new())),
        }
    }

    /// Adds the oldest object, so that [`spans`](Self::spans) covers logs whose full snapshot is lost.
    ///
    /// # Errors
    /// If the store fails.
    pub fn add_first_object(&mut self, store: &dyn BackupStore) -> io::Result<()> {
        self.insert(self.timeline.first_object(store)?);
        Ok(())
    }

    /// Adds the logs between the two full snapshots around the target.
    ///
    /// # Errors
    /// If the store fails.
    pub fn add_logs_for(&mut self, store: &dyn BackupStore, target: Target) -> io::Result<()> {
        let Some(base) = self.base_for(target) else { return Ok(()) };
        self.add_logs_from(store, base, target)
    }

    /// Adds the logs that [`plan_between`](Self::plan_between) needs.
    ///
    /// # Errors
    /// If the store fails.
    pub fn add_logs_between(
        &mut self,
        store: &dyn BackupStore,
        start: Target,
        end: Target,
    ) -> io::Result<()> {
        let Some(base) = self.base_for(start).or(self.fulls.first().copied()) else {
            return Ok(());
        };
        self.add_logs_from(store, base, end)
    }

    /// Adds the logs from `base` to the first full snapshot after the target.
    fn add_logs_from(
        &mut self,
        store: &dyn BackupStore,
        base: Object,
        target: Target,
    ) -> io::Result<()> {
        let index = base.link.index;
        let next = self.fulls.iter().find(|full| **full > base && !target.can_start_from(full));
        let end = next.map_or(u64::MAX, |full| full.link.index);

        // Names sort by a log's start, and the log that holds the base starts before the base.
        let previous = self.fulls.iter().rfind(|full| full.link.index < index);
        let start = previous.map_or(0, |full| full.link.index);
        self.add(store, &Scan::logs(self.timeline).within(start..=end), index)?;

        // With two uploaders at once, that log can even start before the previous snapshot.
        let is_planned = self.plan(target).is_some_and(|plan| plan.base.link.index <= index);
        if start > 0 && !is_planned && self.spans(target) {
            self.add(store, &Scan::logs(self.timeline).within(0..=end), index)?;
        }
        Ok(())
    }

    /// Adds all logs once, to go around an unusable object or to explain a gap. Does nothing if no
    /// log could lead to the target.
    ///
    /// # Errors
    /// If the store fails.
    pub fn add_all_logs(&mut self, store: &dyn BackupStore, target: Target) -> io::Result<()> {
        // After a clock was set back, a log in the middle can have the highest time.
        let may_have_time = matches!(target, Target::Time(_)) && self.base_for(target).is_some();
        let may_help = !self.fulls.is_empty() && (self.spans(target) || may_have_time);
        if may_help && !self.has_all_logs {
            self.add(store, &Scan::logs(self.timeline), 0)?;
            self.has_all_logs = true;
        }
        Ok(())
    }

    /// Loads the sizes of a plan's objects, unless the store has listed them with the names.
    ///
    /// # Errors
    /// If the store fails.
    pub fn add_sizes(&mut self, store: &dyn BackupStore, plan: &Plan) -> io::Result<()> {
        let mut scans = Vec::new();
        if self.bytes(&plan.base) == 0 {
            let index = plan.base.link.index;
            scans.push(Scan::fulls(self.timeline).within(index..=index));
        }
        let unknown = plan.logs.iter().filter(|log| self.bytes(log) == 0);
        let starts = unknown.filter_map(|log| Some(log.after?.index));
        if let (Some(first), Some(last)) = (starts.clone().min(), starts.max()) {
            scans.push(Scan::logs(self.timeline).within(first..=last));
        }

        for scan in scans {
            scan.with_sizes().run(store, &mut |object, bytes| {
                if let Some(known) = self.objects.get_mut(&object) {
                    *known = bytes;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// The closest full snapshot before the target.
    fn base_for(&self, target: Target) -> Option<Object> {
        let earlier = self.fulls.iter().filter(|full| target.can_start_from(full));
        earlier.max_by_key(|full| target.offset(full.point())).copied()
    }

    /// Adds the objects of `scan` that end at `index_min` or later.
    fn add(&mut self, store: &dyn BackupStore, scan: &Scan, index_min: u64) -> io::Result<()> {
        self.listed_names += scan.run(store, &mut |object, bytes| {
            if object.link.index >= index_min {
                self.objects.entry(object).or_insert(bytes);
            }
            Ok(())
        })?;
        self.connect();
        Ok(())
    }

    fn insert(&mut self, object: Option<Object>) {
        if let Some(object) = object {
            self.objects.entry(object).or_default();
            self.connect();
        }
    }
}
