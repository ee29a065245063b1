//! What a timeline's objects can restore, computed from their names and the head.
//!
//! Logs form a tree: each starts where another ends, or at a root. Two uploaders at once leave short
//! dead branches. A plan therefore goes backwards, from the log that holds the target to the newest
//! full snapshot on the way.

#[cfg(test)]
mod catalog_test;
mod load;

use std::collections::{BTreeMap, BTreeSet};

use crate::layout::{Head, Link, Object, Point, Timeline};
use crate::store::BackupStore;

/// How many overlapping logs a plan tries as its last one.
const ENDS_MAX: usize = 8;

/// The state that a restore should reach.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// The end of the timeline.
    Newest,
    /// The state after the entry at this raft index.
    Index(u64),
    /// The state after the request that created this revision.
    Revision(i64),
    /// The state at this time, in milliseconds since 1970.
    Time(u64),
}

impl Target {
    /// How far `point` is after the target, in the target's unit. Negative if it is before.
    #[must_use]
    pub fn offset(self, point: Point) -> i128 {
        match self {
            Self::Newest => i128::from(point.index) - i128::from(u64::MAX),
            Self::Index(index) => i128::from(point.index) - i128::from(index),
            Self::Revision(revision) => i128::from(point.revision) - i128::from(revision),
            Self::Time(time_ms) => i128::from(point.time_ms) - i128::from(time_ms),
        }
    }

    /// Whether a full snapshot is early enough for a replay to the target.
    fn can_start_from(self, full: &Object) -> bool {
        // A snapshot at the target's revision may hold later requests that created no revision.
        let offset_max = if matches!(self, Self::Revision(_)) { -1 } else { 0 };
        self.offset(full.point()) <= offset_max
    }
}

/// The objects that restore a target.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    /// The full snapshot to start from.
    pub base: Object,
    /// The logs to replay, in order. The first may start before `base`.
    pub logs: Vec<Object>,
    /// Where the replay stops; never [`Target::Newest`].
    pub target: Target,
}

/// Points without a gap between them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Range {
    /// The oldest point, which is a full snapshot.
    pub first: Point,
    /// The newest point.
    pub last: Point,
}

/// The objects of one timeline, as far as they were listed. Logs that were not listed look like a gap.
pub struct Catalog {
    /// The timeline.
    pub timeline: Timeline,
    /// The head, or why it is unusable.
    pub head: Result<Head, String>,
    /// The objects in index order, with their sizes in bytes, or 0 where those are unknown.
    objects: BTreeMap<Object, u64>,
    /// The full snapshots, in index order.
    fulls: Vec<Object>,
    /// For the end of each restorable log: the log, and the oldest point that leads to it.
    reached: BTreeMap<Link, (Object, Point)>,
    /// The highest index in the listing. It stays when an object is discarded.
    newest: u64,
    has_all_logs: bool,
    /// How many names the store has listed for this catalog, also those that it does not hold.
    pub listed_names: usize,
}

impl Catalog {
    fn new(timeline: Timeline, head: Result<Head, String>, objects: BTreeMap<Object, u64>) -> Self {
        let mut catalog = Self {
            timeline,
            head,
            objects,
            fulls: Vec::new(),
            reached: BTreeMap::new(),
            newest: 0,
            has_all_logs: false,
            listed_names: 0,
        };
        catalog.connect();
        catalog
    }

    /// Recomputes which logs a full snapshot leads to, after a change of the objects.
    fn connect(&mut self) {
        if let Some(last) = self.objects.keys().next_back() {
            self.newest = self.newest.max(last.link.index);
        }
        self.fulls = self.objects.keys().filter(|it| it.after.is_none()).copied().collect();

        // The objects are in index order, so a log's predecessor is visited before the log.
        self.reached.clear();
        for log in self.objects.keys() {
            let Some(after) = log.after else { continue };
            let inherited = self.reached.get(&after).map(|(_, origin)| *origin);
            let own = || self.fulls.iter().find(|full| joins(full, log)).map(Object::point);
            let Some(origin) = inherited.or_else(own) else { continue };
            // Of overlapping logs with one end, keep the one that the oldest point leads to.
            if self.reached.get(&log.link).is_none_or(|(_, other)| origin < *other) {
                self.reached.insert(log.link, (*log, origin));
            }
        }
    }

    /// Leaves out objects that turned out to be unusable. Each call goes through all other objects.
    pub fn discard(&mut self, unusable: &[Object]) {
        for object in unusable {
            self.objects.remove(object);
        }
        self.connect();
    }

    /// All objects in index order.
    pub fn objects(&self) -> impl Iterator<Item = &Object> {
        self.objects.keys()
    }

    /// The stored size of an object in bytes; 0 if it was not loaded.
    #[must_use]
    pub fn bytes(&self, object: &Object) -> u64 {
        self.objects.get(object).copied().unwrap_or(0)
    }

    /// Tells the store that these objects will be opened, in this order.
    pub fn prefetch<'a>(
        &self,
        store: &dyn BackupStore,
        objects: impl IntoIterator<Item = &'a Object>,
    ) {
        let describe = |object| (self.timeline.path(object), self.bytes(object));
        store.prefetch(&objects.into_iter().map(describe).collect::<Vec<_>>());
    }

    /// The logs that a full snapshot leads to, in index order.
    fn restorable_logs(&self) -> impl Iterator<Item = &Object> {
        self.reached.values().map(|(log, _)| log)
    }

    fn restorable(&self) -> impl Iterator<Item = &Object> {
        self.fulls.iter().chain(self.restorable_logs())
    }

    /// The restorable ranges, oldest first.
    #[must_use]
    pub fn ranges(&self) -> Vec<Range> {
        let fulls = self.fulls.iter().map(|it| Range { first: it.point(), last: it.point() });
        let logs =
            self.reached.values().map(|(it, first)| Range { first: *first, last: it.point() });
        let mut ranges: Vec<_> = fulls.chain(logs).collect();

        ranges.sort();
        ranges.dedup_by(|next, kept| {
            let overlaps = next.first.index <= kept.last.index;
            if overlaps {
                kept.last = kept.last.max(next.last);
            }
            overlaps
        });

        // The head shows how long the last point remained the newest.
        for Range { last, .. } in &mut ranges {
            if let Ok(head) = &self.head
                && head.link.index == last.index
            {
                last.time_ms = last.time_ms.max(head.time_ms);
            }
        }
        ranges
    }

    /// Whether the target lies between the timeline's ends, be it restorable or in a gap.
    #[must_use]
    pub fn spans(&self, target: Target) -> bool {
        let head = self.head.as_ref().ok();
        let named = head.and_then(|head| head.full);
        let end = head.map(Head::point);
        let points = self.objects().chain(&named).map(Object::point).chain(end);
        let offsets: Vec<_> = points.map(|point| target.offset(point)).collect();

        let reaches = target == Target::Newest || offsets.iter().any(|offset| *offset >= 0);
        let had_full = !self.fulls.is_empty() || named.is_some();
        had_full && reaches && offsets.iter().any(|offset| *offset <= 0)
    }

    /// The end of a range that is closest to the target. Of two ends around a gap it is the earlier
    /// one, which holds no write that the caller wants to undo.
    #[must_use]
    pub fn nearest(&self, target: Target) -> Option<Point> {
        let ranges = self.ranges();
        let before = ranges.iter().rfind(|range| target.offset(range.last) <= 0);
        before.map(|range| range.last).or(ranges.first().map(|range| range.first))
    }

    /// The objects that restore the target, if it is restorable.
    #[must_use]
    pub fn plan(&self, target: Target) -> Option<Plan> {
        let to_index = |index| self.plan(Target::Index(index));
        let mut fulls = self.fulls.iter();
        let alone = |base: &Object| Plan { base: *base, logs: Vec::new(), target };
        let replayed = || self.replay_to(target);

        match target {
            // Without the head, a missing last log would go unnoticed.
            Target::Newest => to_index(self.newest.max(self.head.as_ref().ok()?.link.index)),
            Target::Index(index) => {
                fulls.rfind(|full| full.link.index == index).map(alone).or_else(replayed)
            }
            Target::Revision(revision) => {
                // A snapshot at the revision may hold later requests, so it is the last resort.
                replayed().or_else(|| fulls.find(|full| full.revision == revision).map(alone))
            }
            Target::Time(time_ms) => replayed().or_else(|| to_index(self.idle_at(time_ms)?)),
        }
    }

    /// A plan that replays all entries from `start` to the end of the log that holds `end`. If logs
    /// are missing on the way, it begins at the first full snapshot after the last gap.
    #[must_use]
    pub fn plan_between(&self, start: Target, end: Target) -> Option<Plan> {
        let to_end = self.plan(end)?;
        let link = to_end.logs.last().unwrap_or(&to_end.base).link;
        let Some((last, origin)) = self.reached.get(&link) else { return Some(to_end) };

        let from_origin = || self.plan_back_from(last, Target::Index(origin.index));
        let plan = self.plan_back_from(last, start).or_else(from_origin)?;
        Some(Plan { target: Target::Index(link.index), ..plan })
    }

    /// The index of a state that is known both before and after the time.
    fn idle_at(&self, time_ms: u64) -> Option<u64> {
        let link = self.restorable().filter(|object| object.time_ms <= time_ms).max()?.link;
        let head = self.head.iter().map(|head| (head.link, head.time_ms));
        let mut known = self.restorable().map(|object| (object.link, object.time_ms)).chain(head);
        known.any(|(other, time)| other == link && time >= time_ms).then_some(link.index)
    }

    /// A plan whose last log ends at or after the target.
    fn replay_to(&self, target: Target) -> Option<Plan> {
        // After a clock was set back, earlier logs have later times.
        let mut passed = 0;
        if let Target::Time(time_ms) = target {
            let before = self.restorable().filter(|object| object.time_ms < time_ms);
            passed = before.max_by_key(|object| object.time_ms).map_or(0, |last| last.link.index);
        }

        let holds_target =
            |log: &&Object| log.link.index > passed && target.offset(log.point()) >= 0;
        let ends = self.restorable_logs().filter(holds_target);
        ends.take(ENDS_MAX).find_map(|last| self.plan_back_from(last, target))
    }

    /// Follows the logs back from `last`, to the newest full snapshot that is early enough.
    fn plan_back_from(&self, last: &Object, target: Target) -> Option<Plan> {
        let mut logs = Vec::new();
        let mut log = last;
        loop {
            logs.push(*log);
            let is_base = |full: &&Object| target.can_start_from(full) && joins(full, log);
            if let Some(base) = self.fulls.iter().rfind(is_base) {
                logs.reverse();
                return Some(Plan { base: *base, logs, target });
            }
            let (previous, _) = self.reached.get(&log.after?)?;
            log = previous;
        }
    }

    /// The path of a missing object that the target needs, as far as the head shows it: for a target
    /// from the newest full snapshot on.
    #[must_use]
    pub fn missing(&self, target: Target) -> Option<String> {
        let head = self.head.as_ref().ok()?;
        let full = head.full.filter(|full| target.offset(full.point()) <= 0)?;

        let is_missing = |object: &Object| !self.objects.contains_key(object);
        // The last log of an idle cluster expires.
        let log = head.log.filter(|log| log.link.index > full.link.index);
        if let Some(object) = [Some(full), log].into_iter().flatten().find(is_missing) {
            return Some(self.timeline.path(object));
        }

        // Follow the logs back from the head. They must reach the full snapshot.
        let logs = self.objects().filter_map(|object| Some((object.link, object.after?)));
        let starts: BTreeMap<Link, Link> = logs.collect();
        let chain = std::iter::successors(Some(head.link), |link| starts.get(link).copied());
        chain.last().filter(|link| link.index > full.link.index).map(|link| self.log_pattern(link))
    }

    /// The path of the log that ends at `link`, with `*` for what only its name would tell.
    #[must_use]
    pub fn log_pattern(&self, link: Link) -> String {
        self.timeline.path(format!("log/*-{link}-*"))
    }

    /// The start of the first log that has no predecessor, after the last restorable point before
    /// the target.
    #[must_use]
    pub fn break_before(&self, target: Target) -> Option<Link> {
        let restorable = self.nearest(target).filter(|point| target.offset(*point) <= 0)?;
        let ends: BTreeSet<Link> =
            self.objects().filter_map(|it| it.after.map(|_| it.link)).collect();
        let starts = self.objects().filter_map(|object| object.after);
        starts.filter(|link| link.index > restorable.index && !ends.contains(link)).min()
    }
}

/// Whether replaying `log` can start from `full`. Within the log, the replay compares the digests.
fn joins(full: &Object, log: &Object) -> bool {
    let Some(after) = log.after else { return false };
    let is_within = after.index < full.link.index && full.link.index < log.link.index;
    is_within || full.link == after || full.link == log.link
}
