//! Builds one batch of history for lagging watchers, no larger than their streams have room for.
//!
//! A watcher joins when the scan reaches its position. A stream leaves, with all its watchers at
//! the same revision, when its room runs out, so that they share the next scan too. The scan stops
//! when no stream is left. History is read in growing chunks, so the cost of a step is proportional
//! to the events delivered and not to the length of the backlog. A [`ReadPlan`] skips the changes
//! of other keys where it can.

use crate::batch::{Batch, Matcher};
use crate::change::{Change, History};
use crate::event::StreamId;
use crate::hub::Limits;
use crate::id_map::IdMap;
use crate::read_ahead::ReadAhead;
use crate::read_plan::ReadPlan;
use crate::scan_index::ScanIndex;
use crate::views::Views;
use crate::watcher::Watcher;

/// The size of a scan's first read. Each later read is as large as all earlier reads together.
const FIRST_READ_BYTES: usize = 4 << 10;
/// A plan for more watchers costs more than a sequential read of a whole batch. Their scan starts
/// with such a read, and makes a plan only if its events are sparse.
const PLANNED_WATCHERS_MAX: usize = 512;
/// Events are sparse if they take less than the bytes read, divided by this.
const SPARSE_DIVISOR: usize = 8;

/// A lagging watcher, with the fields that each scan needs of it.
pub(crate) struct Position {
    /// The first revision not yet sent.
    pub(crate) next: i64,
    pub(crate) id: u64,
    pub(crate) stream: StreamId,
}

/// A stream's byte budget and progress in a scan.
#[derive(Default)]
struct Budget {
    /// Bytes that the stream's queue can take.
    room: usize,
    /// Bytes charged so far.
    used: usize,
    /// The first revision with an event for the stream.
    first: Option<i64>,
    /// The number of the stream's watchers that have joined.
    watchers: usize,
    /// The last revision that the stream gets, once its room has run out.
    through: Option<i64>,
}

/// One pass over history that builds a [`Batch`] for lagging watchers.
pub(crate) struct Scan<'a> {
    watchers: &'a IdMap<u64, Watcher>,
    /// The watchers to serve, ascending.
    lagging: &'a [Position],
    /// The end of `lagging` that has not joined yet.
    waiting: &'a [Position],
    /// The active watchers, and others that have not been evicted yet.
    index: &'a mut ScanIndex,
    /// The number of watchers that have joined, on streams with room.
    active: usize,
    budgets: IdMap<StreamId, Budget>,
}

/// The result of a scan.
pub(crate) struct Scanned {
    pub(crate) batch: Batch,
    budgets: IdMap<StreamId, Budget>,
}

impl Scanned {
    /// The last revision of the batch that a stream gets.
    pub(crate) fn through(&self, stream: StreamId) -> i64 {
        self.budgets[&stream].through.unwrap_or(self.batch.through)
    }
}

impl<'a> Scan<'a> {
    /// A scan for `lagging` (ascending, not empty), on streams with `rooms` bytes free.
    pub(crate) fn new(
        watchers: &'a IdMap<u64, Watcher>,
        index: &'a mut ScanIndex,
        lagging: &'a [Position],
        rooms: Vec<(StreamId, usize)>,
    ) -> Self {
        let budget = |(stream, room)| (stream, Budget { room, ..Budget::default() });
        let budgets = rooms.into_iter().map(budget).collect();
        Self { watchers, lagging, waiting: lagging, index, active: 0, budgets }
    }

    /// Scans from revision `from` towards `last`.
    pub(crate) fn run<H: History>(
        mut self,
        views: &Views<H>,
        (from, last): (i64, i64),
        limits: Limits,
    ) -> Result<Scanned, H::Error> {
        let mut batch = Batch::new(from, limits);
        let mut needs_plan = true;
        if self.lagging.len() > PLANNED_WATCHERS_MAX {
            let can_continue = self.read(views, &ReadPlan::SEQUENTIAL, &mut batch, last, limits)?;
            needs_plan = can_continue && batch.bytes() < limits.read_bytes_max / SPARSE_DIVISOR;
        }

        if needs_plan {
            let watchers = self.lagging.iter().map(|position| &self.watchers[&position.id]);
            let plan = ReadPlan::new(views.newest(), watchers, last);
            self.read(views, &plan, &mut batch, last, limits)?;
        }
        Ok(Scanned { batch, budgets: self.budgets })
    }

    /// Extends `batch` towards `last`. Returns true if only the limit on bytes read has stopped it.
    fn read<H: History>(
        &mut self,
        views: &Views<H>,
        plan: &ReadPlan,
        batch: &mut Batch,
        last: i64,
        limits: Limits,
    ) -> Result<bool, H::Error> {
        let mut read_bytes = 0;
        while batch.through < last && read_bytes <= limits.read_bytes_max {
            // With `prev_kv`, the batch fills faster than history is read. So the batch's room is
            // scaled by the ratio so far, to estimate how much more history fits.
            let room = limits.read_bytes_max.saturating_sub(batch.bytes());
            let fitting = room.saturating_mul(read_bytes) / batch.bytes().max(read_bytes).max(1);
            let chunk_bytes = fitting.min(read_bytes).max(FIRST_READ_BYTES);
            let chunk_bytes = chunk_bytes.min(limits.read_bytes_max - read_bytes);
            let (view, read) = plan.changes(views, (batch.through + 1, last), chunk_bytes)?;
            let ahead = &ReadAhead::new(&read.changes);

            for changes in read.revisions() {
                // Watchers join before the match, or they would miss their first revision.
                let revision = changes[0].revision;
                self.join(revision);
                for change in changes {
                    self.evict_inactive(change);
                }

                let index = self.index.index();
                let watchers = self.watchers;
                let matcher = Matcher { view, value_at: H::value_at, ahead, index, watchers };
                let mut overdrawn = Vec::new();
                let charge = |stream, bytes| {
                    let budget = self
                        .budgets
                        .get_mut(&stream)
                        .expect("a joined watcher's stream has a budget");
                    budget.first.get_or_insert(revision);
                    if budget.used <= budget.room && budget.used + bytes > budget.room {
                        overdrawn.push(stream);
                    }
                    budget.used += bytes;
                };

                if !batch.add(changes, &matcher, charge)? {
                    return Ok(false);
                }

                // Streams leave only between revisions, so that no watcher gets a part of one.
                for stream in overdrawn {
                    self.leave(stream, revision);
                }
                if self.active == 0 {
                    return Ok(false);
                }
                read_bytes += changes.iter().map(|change| change.kv.len()).sum::<usize>();
            }

            // Pass the revisions without changes too. After an early exit, this would skip events.
            batch.through = read.through;
        }

        Ok(batch.through < last)
    }

    /// Adds the watchers whose position is at or before `revision`.
    fn join(&mut self, revision: i64) {
        let count = self.waiting.partition_point(|position| position.next <= revision);
        let (joining, waiting) = self.waiting.split_at(count);
        self.waiting = waiting;
        for Position { id, stream, .. } in joining {
            let budget = self.budgets.get_mut(stream).expect("the watcher's stream is ready");
            if budget.through.is_none() {
                budget.watchers += 1;
                self.index.insert(self.watchers, *id);
                self.active += 1;
            }
        }
    }

    /// Leaves only active watchers of the changed key in the index.
    fn evict_inactive(&mut self, change: &Change) {
        if self.index.len() == self.active {
            return;
        }

        let joined = self.lagging[0].next..=change.revision;
        let mut inactive = Vec::new();
        self.index.index().find(&change.key, &mut |id| {
            let watcher = &self.watchers[&id];
            let budget = self.budgets.get(&watcher.stream);
            let has_room = budget.is_some_and(|budget| budget.through.is_none());
            if !has_room || !joined.contains(&watcher.next) {
                inactive.push(id);
            }
        });
        for id in inactive {
            self.index.remove(&self.watchers[&id].range, id);
        }
    }

    /// Removes a stream that has no room for `revision` from the scan. If `revision` is the
    /// stream's first, the stream still gets it, since it would otherwise never advance.
    fn leave(&mut self, stream: StreamId, revision: i64) {
        let budget = self.budgets.get_mut(&stream).expect("a charged stream has a budget");
        budget.through = Some(if budget.first == Some(revision) { revision } else { revision - 1 });
        self.active -= budget.watchers;
    }
}
