//! Sends events to synced and lagging watchers, and moves watchers between the two states.
//!
//! Synced watchers get each new view's changes at once. A watcher lags if it started in the past or
//! its stream had no room; [`Hub::catch_up`] serves it one batch at a time. If the revisions it
//! needs are compacted meanwhile, it is served from earlier [`Views`] for a while.
//!
//! Invariant: the header of a response with events holds the revision through which its watcher has
//! been sent everything, so a client may resume after it.

use std::collections::BTreeMap;

use super::Hub;
use crate::batch::{Batch, Matcher};
use crate::change::History;
use crate::event::{Action, StreamId};
use crate::fragment;
use crate::read_ahead::ReadAhead;
use crate::response;
use crate::views::Views;
use crate::watcher::Watcher;

impl<H: History> Hub<H> {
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
    pub(super) fn release_views(&mut self) {
        if !self.views.has_past() {
            return;
        }
        let from = self.views.from();
        let lagging = self.streams.values().filter_map(|it| it.lagging.first_position(from));
        let paused = self.streams.values().flat_map(|stream| stream.paused.keys());
        let paused = paused.map(|id| self.watchers[id].next).filter(|next| *next >= from);
        let needed = lagging.chain(paused).min();
        self.views.release(needed.unwrap_or(i64::MAX));
    }

    /// Advances the hub through a batch. A recipient whose stream has no room starts to lag.
    fn deliver_synced(&mut self, batch: &Batch, actions: &mut Vec<Action>) {
        let from = self.revision + 1;
        self.revision = batch.through;
        let recipients = batch.recipients();
        actions.reserve(recipients.len());
        let mut refused = Vec::new();
        for id in recipients {
            if !self.deliver(id, batch, batch.through, actions) {
                env::cover!("watch: a stream is full");
                env::planted!("slow-watch-loses", { continue });
                self.mark_lagging(id, from);
                self.mark_overflowed(id);
                refused.push(id);
            }
        }

        if batch.widest_revision() > self.limits.group_size() {
            self.crowd_overfilled(&refused, batch);
        }
    }

    /// Makes each stream crowded whose `refused` watchers would overfill even an empty queue. A scan
    /// would find the same, but only by encoding all their events once more.
    fn crowd_overfilled(&mut self, refused: &[u64], batch: &Batch) {
        let mut refusals = BTreeMap::<StreamId, (usize, usize)>::new();
        for id in refused {
            let events = batch.events(*id, batch.through).flatten();
            let (count, bytes) = refusals.entry(self.watchers[id].stream).or_default();
            *count += 1;
            *bytes += response::ENVELOPE_WEIGHT_MAX;
            *bytes += events.map(|(_, event)| response::event_bytes(event)).sum::<usize>();
        }

        for (stream, (count, bytes)) in refusals {
            if bytes > self.limits.stream_bytes_max {
                self.update_crowding(stream, count, batch);
            }
        }
    }

    /// Sends a watcher its events of a batch through a revision. Returns false if there are some
    /// and its stream has no room.
    pub(super) fn deliver(
        &mut self,
        id: u64,
        batch: &Batch,
        through: i64,
        actions: &mut Vec<Action>,
    ) -> bool {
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
        self.scans.index.remove(&watcher.range, id);
        self.index.insert(&watcher.range, id);
        let stream = self.streams.get_mut(&watcher.stream).expect("a watcher's stream is open");
        stream.lagging.remove(id);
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
}
