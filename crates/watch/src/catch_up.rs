//! Builds one batch of history for lagging watchers, no larger than their streams have room for.
//!
//! A watcher joins when the scan reaches its position. A stream leaves, with all its watchers at
//! the same revision, when its room runs out, so that they share the next scan too. The scan stops
//! when no stream is left. History is read in growing chunks, so the cost of a step is proportional
//! to the events delivered and not to the length of the backlog. A [`ReadPlan`] skips the changes
//! of other keys where it can.

use crate::batch::{Batch, Matcher};
use crate::change::History;
use crate::event::StreamId;
use crate::hub::Limits;
use crate::id_map::IdMap;
use crate::index::Index;
use crate::read_ahead::ReadAhead;
use crate::read_plan::ReadPlan;
use crate::views::Views;
use crate::watcher::Watcher;

/// The size of a scan's first read. Each later read is as large as all earlier reads together.
const FIRST_READ_BYTES: usize = 4 << 10;

/// A stream's byte budget and progress in a scan.
#[derive(Default)]
struct Budget {
    /// Bytes that the stream's queue can take.
    room: usize,
    /// Bytes charged so far.
    used: usize,
    /// The first revision with an event for the stream.
    first: Option<i64>,
    /// The stream's watchers that have joined.
    watchers: Vec<u64>,
    /// The last revision that the stream gets, once its room has run out.
    through: Option<i64>,
}

/// One pass over history that builds a [`Batch`] for lagging watchers.
pub(crate) struct Scan<'a> {
    watchers: &'a IdMap<u64, Watcher>,
    /// Positions and ids of the watchers that have not joined yet, ascending.
    waiting: &'a [(i64, u64)],
    /// The watchers that have joined, on streams with room.
    index: Index,
    /// The number of watchers in `index`.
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
    /// A scan for `lagging` (positions and ids, ascending), on streams with `rooms` bytes free.
    pub(crate) fn new(
        watchers: &'a IdMap<u64, Watcher>,
        lagging: &'a [(i64, u64)],
        rooms: impl Iterator<Item = (StreamId, usize)>,
    ) -> Self {
        let budgets = rooms.map(|(id, room)| (id, Budget { room, ..Budget::default() })).collect();
        Self { watchers, waiting: lagging, index: Index::default(), active: 0, budgets }
    }

    /// Scans from revision `from` towards `last`.
    pub(crate) fn run<H: History>(
        mut self,
        views: &Views<H>,
        (from, last): (i64, i64),
        limits: Limits,
    ) -> Result<Scanned, H::Error> {
        let watchers = self.waiting.iter().map(|(_, id)| &self.watchers[id]);
        let plan = ReadPlan::new(views.newest(), watchers, last);
        let mut batch = Batch::new(from, limits);
        let mut read_bytes = 0;

        'scan: while batch.through < last && read_bytes <= limits.read_bytes_max {
            // With `prev_kv`, the batch fills faster than history is read.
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

                let index = &self.index;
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
                    break 'scan;
                }

                // Streams leave only between revisions, so that no watcher gets a part of one.
                for stream in overdrawn {
                    self.leave(stream, revision);
                }
                if self.active == 0 {
                    break 'scan;
                }
                read_bytes += changes.iter().map(|change| change.kv.len()).sum::<usize>();
            }

            // Pass the revisions without changes too. After an early exit, this would skip events.
            batch.through = read.through;
        }

        Ok(Scanned { batch, budgets: self.budgets })
    }

    /// Adds the watchers whose position is at or before `revision`.
    fn join(&mut self, revision: i64) {
        let count = self.waiting.partition_point(|(next, _)| *next <= revision);
        let (joining, waiting) = self.waiting.split_at(count);
        self.waiting = waiting;
        for (_, id) in joining {
            let watcher = &self.watchers[id];
            let budget =
                self.budgets.get_mut(&watcher.stream).expect("the watcher's stream is ready");
            if budget.through.is_none() {
                budget.watchers.push(*id);
                self.index.insert(&watcher.range, *id);
                self.active += 1;
            }
        }
    }

    /// Removes a stream that has no room for `revision` from the scan. If `revision` is the
    /// stream's first, the stream still gets it, since it would otherwise never advance.
    fn leave(&mut self, stream: StreamId, revision: i64) {
        let budget = self.budgets.get_mut(&stream).expect("a charged stream has a budget");
        budget.through = Some(if budget.first == Some(revision) { revision } else { revision - 1 });
        self.active -= budget.watchers.len();
        for id in &budget.watchers {
            self.index.remove(&self.watchers[id].range, *id);
        }
    }
}
