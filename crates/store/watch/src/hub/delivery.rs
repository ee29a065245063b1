//! Sends events to synced and lagging watchers, and moves watchers between the two states.
//!
//! Synced watchers get each new view's changes at once. A watcher lags if it started in the past or
//! its stream had no room; [`Hub::catch_up`] serves it one [`Scan`] at a time. If the revisions it
//! needs are compacted meanwhile, it is served from earlier [`Views`] for a while.
//!
//! Invariant: the header of a response with events holds the revision through which its watcher has
//! been sent everything, so a client may resume after it.

use std::collections::BTreeMap;

use proto::error::Error;

use super::Hub;
use crate::batch::{Batch, Matcher};
use crate::catch_up::{Position, Scan, Scanned};
use crate::change::History;
use crate::event::{Action, StreamId};
use crate::fragment;
use crate::read_ahead::ReadAhead;
use crate::response;
use crate::views::Views;
use crate::watcher::{COMPACTED, Watcher};

impl<H: History> Hub<H> {
    /// Sends one batch of history to the lagging watchers whose streams have room.
    ///
    /// # Errors
    /// If the history cannot be read.
    pub fn catch_up(&mut self) -> Result<Vec<Action>, H::Error> {
        let mut actions = Vec::new();
        // These streams are updated at the end, even if the step removes them from `ready`.
        let streams: Vec<StreamId> = self.ready.iter().copied().collect();
        let mut lagging = self.ready_positions();
        if lagging.first().is_some_and(|first| first.next < self.views.from()) {
            self.cancel_compacted(&mut actions);
            lagging = self.ready_positions();
        }

        // Earlier views are kept only briefly, so the watchers that need them go first.
        let compacted = self.views.newest().compacted();
        let urgent = match lagging.first() {
            Some(first) if first.next < compacted => Some(first.next),
            _ => self.take_owed_turn(&lagging),
        };
        let positions = lagging.iter().map(|position| position.next);
        let from = urgent.or_else(|| self.sweep.position(positions, self.revision));

        if let Some(from) = from {
            let skipped = lagging.partition_point(|position| position.next < from);
            let lagging = &lagging[skipped..];
            let rooms = self.ready.iter().map(|id| (*id, self.room(&self.streams[id])));
            let rooms = rooms.collect();
            let scan = Scan::new(&self.watchers, &mut self.scan_index, lagging, rooms);
            let scanned = scan.run(&self.views, (from, self.revision), self.limits)?;

            // An urgent scan is out of turn. Moving the sweep could skip the watchers that it has
            // yet to serve.
            if urgent.is_none() {
                self.sweep.advance(scanned.batch.through);
            }

            let is_crowded = |id: &StreamId| self.streams[id].lagging.is_crowded();
            let crowded: Vec<StreamId> = self.ready.iter().copied().filter(is_crowded).collect();
            let refusals = self.deliver_lagging(&scanned, lagging, &crowded, &mut actions);
            self.update_crowding(lagging, &crowded, refusals);
            self.release_views();
        }

        for stream in streams {
            self.update_ready(stream);
            self.respond_to_progress(stream, &mut actions);
        }
        Ok(actions)
    }

    /// The positions of the lagging watchers whose streams have room, ascending. A crowded stream
    /// adds only a group for each place at which a scan may start.
    pub(super) fn ready_positions(&self) -> Vec<Position> {
        let group_size = self.limits.group_size();
        let mut positions = Vec::new();
        for &stream in &self.ready {
            let entry = &self.streams[&stream];
            let position = |(next, id)| Position { next, id, stream };
            let group_from = |from| entry.lagging.oldest(&self.watchers, from, group_size);

            positions.extend(group_from(COMPACTED).map(position));
            if entry.lagging.is_crowded() {
                positions.extend(group_from(self.sweep.next()).map(position));
                // Writes may wait for these, so they must not queue behind the stream's replays.
                let overflowed = entry.overflowed.iter().take(group_size);
                positions.extend(overflowed.map(|id| position((self.watchers[id].next, *id))));
            }
        }

        // Watchers that advance together form sorted runs, which the stable sort only merges.
        positions.sort_by_key(|position| (position.next, position.id));
        positions.dedup_by_key(|position| position.id);
        positions
    }

    /// Follows a scan for `lagging`, before which the streams in `crowded` (ascending) were so.
    /// Makes a stream crowded if it had no room for more than a group. Leaves no watcher of a
    /// crowded stream in the scan index, where the scans of other groups would match it.
    fn update_crowding(
        &mut self,
        lagging: &[Position],
        crowded: &[StreamId],
        refusals: BTreeMap<StreamId, usize>,
    ) {
        for Position { id, stream, .. } in lagging {
            if crowded.binary_search(stream).is_ok() {
                self.scan_index.remove(&self.watchers[id].range, *id);
            }
        }

        let group_size = self.limits.group_size();
        for stream in crowded {
            let entry = self.streams.get_mut(stream).expect("a ready stream is open");
            entry.lagging.uncrowd(group_size);
        }

        for (stream, count) in refusals {
            let entry = self.streams.get_mut(&stream).expect("a ready stream is open");
            if count > group_size && !entry.lagging.is_crowded() {
                entry.lagging.crowd(&self.watchers);
                for id in entry.lagging.ids() {
                    self.scan_index.remove(&self.watchers[&id].range, id);
                }
            }
        }
    }

    /// Sends the changes that are new in a view to the synced watchers.
    pub(super) fn advance(&mut self, view: H, actions: &mut Vec<Action>) -> Result<(), H::Error> {
        let newest = view.revision();
        env::planted!("probe-progress-early", {
            actions.extend(self.respond_to_probes_at(newest))
        });

        self.views.advance(view);
        self.release_views();

        // Without a synced watcher, the new changes need not be read.
        if self.index.is_empty() {
            self.revision = self.revision.max(newest);
        }

        while self.revision < newest {
            let view = self.views.newest();
            let read = view.new_changes(self.revision + 1, newest, self.limits.read_bytes_max)?;
            let ahead = &ReadAhead::new(&read.changes);
            let mut revisions = read.revisions().peekable();
            // One read can fill several batches, since `prev_kv` and fan-out enlarge its events.
            while self.revision < read.through {
                let view = self.views.newest();
                let index = &self.index;
                let watchers = &self.watchers;
                let matcher = Matcher { view, value_at: H::new_value_at, ahead, index, watchers };
                let mut batch = Batch::new(self.revision + 1, self.limits);
                while let Some(changes) = revisions.peek() {
                    if !batch.add(changes, &matcher, |_, _| ())? {
                        break;
                    }
                    revisions.next();
                }

                // The last batch also covers the revisions without changes at the end of the read.
                if revisions.peek().is_none() {
                    batch.through = read.through;
                }
                self.deliver_synced(&batch, actions);
            }
        }
        Ok(())
    }

    /// Switches to a view of a replacement store. Synced watchers that have not seen its new
    /// revisions start to lag: they either catch up from its history or are cancelled as compacted.
    pub(super) fn replace(&mut self, view: H) {
        let from = self.revision + 1;
        let newest = view.revision();
        env::planted!("future-watch-ends-restore", {
            let has_started = |watcher: &Watcher| watcher.next <= newest + 1;
            assert!(
                self.watchers.values().all(has_started),
                "a watch begins after revision {newest}"
            );
        });

        self.views = Views::new(view);
        if newest < from {
            return;
        }
        self.revision = newest;

        let must_catch_up = |watcher: &Watcher| watcher.synced && watcher.next <= newest;
        let lagging = self.watchers.iter().filter(|(_, watcher)| must_catch_up(watcher));
        let mut lagging: Vec<u64> = lagging.map(|(id, _)| *id).collect();
        lagging.sort_unstable();
        for id in lagging {
            self.mark_lagging(id, from);
        }
    }

    /// Drops the earlier views that no lagging or paused watcher needs.
    fn release_views(&mut self) {
        if !self.views.has_past() {
            return;
        }
        let from = self.views.from();
        let lagging =
            self.streams.values().flat_map(|it| it.lagging.oldest(&self.watchers, from, 1));
        let paused = self.streams.values().flat_map(|stream| stream.paused.keys());
        let paused = paused.map(|id| self.watchers[id].next).filter(|next| *next >= from);
        let needed = lagging.map(|(next, _)| next).chain(paused).min();
        self.views.release(needed.unwrap_or(i64::MAX));
    }

    /// Advances the hub through a batch. A recipient whose stream has no room starts to lag.
    fn deliver_synced(&mut self, batch: &Batch, actions: &mut Vec<Action>) {
        let from = self.revision + 1;
        self.revision = batch.through;
        let recipients = batch.recipients();
        actions.reserve(recipients.len());
        for id in recipients {
            if !self.deliver(id, batch, batch.through, actions) {
                env::cover!("watch: a stream is full");
                env::planted!("slow-watch-loses", { continue });
                self.mark_lagging(id, from);
                self.mark_overflowed(id);
            }
        }
    }

    /// Advances lagging watchers as far as their streams got in a scan. Those that reach the hub's
    /// revision become synced. Returns for how many of its watchers each stream had no room.
    fn deliver_lagging(
        &mut self,
        scanned: &Scanned,
        lagging: &[Position],
        crowded: &[StreamId],
        actions: &mut Vec<Action>,
    ) -> BTreeMap<StreamId, usize> {
        let mut refusals = BTreeMap::new();
        let reached =
            lagging.iter().take_while(|position| position.next <= scanned.batch.through + 1);
        for Position { next, id, stream } in reached {
            let through = scanned.through(*stream);
            if scanned.batch.has_matched(*id)
                && !self.deliver(*id, &scanned.batch, through, actions)
            {
                env::cover!("watch: no room for a lagging watcher");
                *refusals.entry(*stream).or_default() += 1;
                continue;
            }

            // A stream can leave the scan before one of its watchers has joined. That watcher must
            // not move back.
            let watcher = self.watchers.get_mut(id).expect("a lagging watcher exists");
            watcher.next = watcher.next.max(through + 1);
            if crowded.binary_search(stream).is_ok() {
                let entry = self.streams.get_mut(stream).expect("a watcher's stream is open");
                entry.lagging.advance(*id, *next, watcher.next);
            }
            if watcher.next > self.revision {
                self.mark_synced(*id);
            }
        }
        refusals
    }

    /// Sends a watcher its events of a batch through a revision. Returns false if there are some
    /// and its stream has no room.
    fn deliver(&mut self, id: u64, batch: &Batch, through: i64, actions: &mut Vec<Action>) -> bool {
        let count = batch.events(id, through).map(<[_]>::len).sum();
        if count == 0 {
            return true;
        }
        let stream = self.watchers[&id].stream;
        if !self.admit(stream, batch.events(id, through).flatten()) {
            return false;
        }

        let watcher = self.watchers.get_mut(&id).expect("a recipient exists");
        watcher.idle = false;
        let mut events = Vec::with_capacity(count);
        for run in batch.events(id, through) {
            events.extend(run.iter().map(|(_, event)| event.clone()));
            if let Some((revision, _)) = run.last() {
                watcher.reported = *revision;
            }
        }

        let whole = response::events(through, watcher.watch_id, events);
        if watcher.fragment {
            for fragment in fragment::split(whole, self.limits.fragment_bytes_max) {
                self.send(stream, fragment, actions);
            }
        } else {
            self.send(stream, whole, actions);
        }
        true
    }

    pub(super) fn mark_synced(&mut self, id: u64) {
        let watcher = self.watchers.get_mut(&id).expect("the watcher exists");
        watcher.synced = true;
        watcher.lags_after_pause = false;
        self.scan_index.remove(&watcher.range, id);
        self.index.insert(&watcher.range, id);
        let stream = self.streams.get_mut(&watcher.stream).expect("a watcher's stream is open");
        stream.lagging.remove(id, watcher.next);
        stream.overflowed.remove(&id);
    }

    /// Makes a synced watcher lag, with `from` as the first revision that it has not been sent.
    pub(super) fn mark_lagging(&mut self, id: u64, from: i64) {
        let watcher = self.watchers.get_mut(&id).expect("a synced watcher exists");
        // A synced watcher's `next` is not kept up to date, but it may be a start in the future.
        let next = watcher.next.max(from);
        env::planted!("watch-goes-back", next = watcher.next);
        watcher.next = next;
        watcher.synced = false;
        self.index.remove(&watcher.range, id);
        let stream = self.streams.get_mut(&watcher.stream).expect("a watcher's stream is open");
        stream.lagging.insert(id, next);
        self.update_ready(self.watchers[&id].stream);
    }

    /// Cancels the lagging watchers whose position is no longer in any view.
    fn cancel_compacted(&mut self, actions: &mut Vec<Action>) {
        let compacted = self.views.newest().compacted();
        let first = self.views.from();
        let ids: Vec<u64> = self
            .ready
            .iter()
            .flat_map(|id| self.streams[id].lagging.ids())
            .filter(|id| self.watchers[id].next < first)
            .collect();

        for id in ids {
            env::planted!("watch-skips-compacted", {
                self.watchers.get_mut(&id).expect("a lagging watcher exists").next = compacted;
                continue;
            });
            let Watcher { stream, watch_id, lags_after_pause, .. } = self.watchers[&id];
            self.remove(id);
            let entry = self.streams.get_mut(&stream).expect("a ready stream is open");
            entry.record_compacted(watch_id);
            self.send(stream, response::compacted(watch_id, compacted), actions);

            // Go etcd does not pause, so it would have sent these events. Patroni ignores the
            // cancellation, and notices the gap only if its stream ends.
            if lags_after_pause {
                self.end_if_empty(stream, Error::Compacted, actions);
            }
        }
    }
}
