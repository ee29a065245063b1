//! Builds one batch of history for lagging watchers, no larger than their streams have room for.
//!
//! A watcher joins when the scan reaches its position. A stream leaves, with all its watchers at
//! the same revision, when its room runs out, so that they share the next scan too. The scan stops
//! when no stream is left. History is read in growing chunks, so the cost of a step is proportional
//! to the events delivered and not to the length of the backlog. A [`ReadPlan`] skips the changes
//! of other keys where it can.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use crate::batch::{Batch, Matcher};
use crate::change::{Change, History};
use crate::event::StreamId;
use crate::hub::Limits;
use crate::id_map::IdMap;
use crate::read_ahead::ReadAhead;
use crate::read_plan::ReadPlan;
use crate::scan_index::ScanIndex;
use crate::stream::Stream;
use crate::views::Views;
use crate::watcher::Watcher;

/// The size of a scan's first read. Each later read is as large as all earlier reads together.
const FIRST_READ_BYTES: usize = 4 << 10;
/// A plan for more watchers costs more than a sequential read of a whole batch. Their scan starts
/// with such a read, and makes a plan only if its events are sparse.
const PLANNED_WATCHERS_MAX: usize = 512;
/// Events are sparse if they take less than the bytes read, divided by this.
const SPARSE_DIVISOR: usize = 8;

/// What scans keep from one to the next.
#[derive(Debug, Default)]
pub(crate) struct ScanState {
    /// The active watchers of a scan, and others that have not been evicted yet.
    pub(crate) index: ScanIndex,
    /// The scans of many watchers that must pass before another one may make a plan. With a plan
    /// for each batch of a long, sparse backlog, each would visit all watchers.
    scans_until_plan: usize,
}

/// A stream that takes part in a scan.
pub(crate) struct Participant {
    pub(crate) stream: StreamId,
    /// Bytes that the stream's queue can take.
    pub(crate) room: usize,
    /// If the stream is crowded, the only watchers that take part, each after its position.
    pub(crate) group: Option<Vec<(i64, u64)>>,
}

/// Watchers that join a scan together.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Joining {
    position: i64,
    stream: StreamId,
    /// A watcher of a group. `None` stands for the stream's whole cohort at `position`.
    watcher: Option<u64>,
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
    streams: &'a mut BTreeMap<StreamId, Stream>,
    state: &'a mut ScanState,
    participants: &'a [Participant],
    /// The first revision. Watchers before it take no part.
    from: i64,
    /// The watchers of groups that have not joined yet, and the next cohort of each other stream.
    waiting: BinaryHeap<Reverse<Joining>>,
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
    /// A scan from revision `from`, which is the position of one of the participants' watchers.
    pub(crate) fn new(
        watchers: &'a IdMap<u64, Watcher>,
        streams: &'a mut BTreeMap<StreamId, Stream>,
        state: &'a mut ScanState,
        participants: &'a [Participant],
        from: i64,
    ) -> Self {
        let mut waiting = Vec::with_capacity(participants.len());
        for Participant { stream, group, .. } in participants {
            let joining =
                |position, watcher| Reverse(Joining { position, stream: *stream, watcher });
            if let Some(group) = group {
                waiting.extend(group.iter().map(|(position, id)| joining(*position, Some(*id))));
            } else if let Some(position) = streams[stream].lagging.first_position(from) {
                waiting.push(joining(position, None));
            }
        }

        let budget = |it: &Participant| (it.stream, Budget { room: it.room, ..Budget::default() });
        let budgets = participants.iter().map(budget).collect();
        let waiting = waiting.into();
        Self { watchers, streams, state, participants, from, waiting, active: 0, budgets }
    }

    /// Scans towards revision `last`.
    pub(crate) fn run<H: History>(
        mut self,
        views: &Views<H>,
        last: i64,
        limits: Limits,
    ) -> Result<Scanned, H::Error> {
        let mut batch = Batch::new(self.from, limits);
        let has_many = self.has_many_watchers();
        let mut needs_plan = true;
        if has_many {
            let can_continue = self.read(views, &ReadPlan::SEQUENTIAL, &mut batch, last, limits)?;
            let is_sparse = batch.bytes() < limits.read_bytes_max / SPARSE_DIVISOR;
            self.state.scans_until_plan = self.state.scans_until_plan.saturating_sub(1);
            needs_plan = can_continue && is_sparse && self.state.scans_until_plan == 0;
        }

        if needs_plan {
            let (plan, watchers) = self.plan(views.newest(), last);
            self.read(views, &plan, &mut batch, last, limits)?;
            if has_many && batch.through < last {
                self.state.scans_until_plan = watchers / PLANNED_WATCHERS_MAX;
            }
        }
        Ok(Scanned { batch, budgets: self.budgets })
    }

    /// Whether more than [`PLANNED_WATCHERS_MAX`] watchers take part. Groups do not count: without
    /// a plan, each of them would read the whole revision that has crowded its stream.
    fn has_many_watchers(&self) -> bool {
        let uncrowded = self.participants.iter().filter(|it| it.group.is_none());
        let mut sizes =
            uncrowded.flat_map(|it| self.streams[&it.stream].lagging.cohort_sizes(self.from));
        let mut count = 0;
        sizes.any(|size| {
            count += size;
            count > PLANNED_WATCHERS_MAX
        })
    }

    /// A plan for all watchers that take part, and their number.
    fn plan(&self, newest: &impl History, last: i64) -> (ReadPlan, usize) {
        let mut positions = Vec::new();
        let mut widest_revision = 0;
        for Participant { stream, group, .. } in self.participants {
            let lagging = &self.streams[stream].lagging;
            widest_revision = widest_revision.max(lagging.widest_revision());
            match group {
                Some(group) => positions.extend(group),
                None => positions.extend(lagging.watchers(self.from)),
            }
        }

        // Each stream adds a sorted run, which the stable sort only merges.
        positions.sort_by_key(|(position, _)| *position);
        let ranges = positions.iter().map(|(position, id)| (*position, &self.watchers[id].range));
        (ReadPlan::new(newest, ranges, last, widest_revision), positions.len())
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

                let index = self.state.index.index();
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
        while let Some(&Reverse(joining)) = self.waiting.peek()
            && joining.position <= revision
        {
            self.waiting.pop();
            let budget = self.budgets.get_mut(&joining.stream).expect("a participant has a budget");
            if budget.through.is_some() {
                continue;
            }

            let mut add = |id| self.state.index.insert(self.watchers, id);
            let count = if let Some(id) = joining.watcher {
                add(id);
                1
            } else {
                let entry = self.streams.get_mut(&joining.stream).expect("a participant is open");
                if let Some(position) = entry.lagging.first_position(joining.position + 1) {
                    self.waiting.push(Reverse(Joining { position, ..joining }));
                }
                entry.lagging.index_cohort(joining.position, add)
            };
            budget.watchers += count;
            self.active += count;
        }
    }

    /// Leaves only active watchers of the changed key in the index.
    fn evict_inactive(&mut self, change: &Change) {
        if self.state.index.len() == self.active {
            return;
        }

        let joined = self.from..=change.revision;
        let mut inactive = Vec::new();
        self.state.index.index().find(&change.key, &mut |id| {
            let stream = self.watchers[&id].stream;
            let has_room = self.budgets.get(&stream).is_some_and(|it| it.through.is_none());
            let position = || self.streams[&stream].lagging.position(id);
            if !has_room || !position().is_some_and(|position| joined.contains(&position)) {
                inactive.push(id);
            }
        });

        for id in inactive {
            let watcher = &self.watchers[&id];
            self.state.index.remove(&watcher.range, id);
            let entry = self.streams.get_mut(&watcher.stream).expect("a watcher's stream is open");
            entry.lagging.unindex(id);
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
