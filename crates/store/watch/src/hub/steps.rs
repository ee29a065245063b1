//! One step of catch-up: chooses where a [`Scan`] starts and which watchers take part, and then
//! advances them.
//!
//! Invariant: between steps, no watcher of a crowded stream is in the scan index, where the scans
//! of other groups would match it.

use std::collections::{BTreeMap, BTreeSet};

use proto::error::Error;

use super::Hub;
use crate::batch::Batch;
use crate::catch_up::{Participant, Scan, Scanned};
use crate::change::History;
use crate::event::{Action, StreamId};
use crate::response;
use crate::watcher::{COMPACTED, Watcher};

/// The watchers for whose events a stream had no room, each after its position.
type Refused = BTreeSet<(i64, u64)>;

impl<H: History> Hub<H> {
    /// Sends one batch of history to the lagging watchers whose streams have room.
    ///
    /// # Errors
    /// If the history cannot be read.
    pub fn catch_up(&mut self) -> Result<Vec<Action>, H::Error> {
        let mut actions = Vec::new();
        // These streams are updated at the end, even if the step removes them from `ready`.
        let streams: Vec<StreamId> = self.ready.iter().copied().collect();
        let mut oldest = self.first_ready_position(COMPACTED);
        if oldest.is_some_and(|oldest| oldest < self.views.from()) {
            self.cancel_compacted(&mut actions);
            oldest = self.first_ready_position(COMPACTED);
        }

        // Earlier views are kept only briefly, so the watchers that need them go first.
        let compacted = self.views.newest().compacted();
        let urgent = oldest.filter(|oldest| *oldest < compacted).or_else(|| self.take_owed_turn());
        let from = urgent.or_else(|| {
            let ahead = self.first_ready_position(self.sweep.next());
            self.sweep.position(oldest, ahead, self.revision)
        });

        if let Some(from) = from {
            let through = self.scan(from, &mut actions)?;
            // An urgent scan is out of turn. Moving the sweep could skip the watchers that it has
            // yet to serve.
            if urgent.is_none() {
                self.sweep.advance(through);
            }
            self.release_views();
        }

        for stream in streams {
            self.update_ready(stream);
            self.respond_to_progress(stream, &mut actions);
        }
        Ok(actions)
    }

    /// The first position from `from` on of a lagging watcher whose stream has room.
    fn first_ready_position(&self, from: i64) -> Option<i64> {
        self.ready.iter().filter_map(|id| self.streams[id].lagging.first_position(from)).min()
    }

    /// Serves the watchers from position `from` on. Returns the last revision scanned.
    fn scan(&mut self, from: i64, actions: &mut Vec<Action>) -> Result<i64, H::Error> {
        let participants: Vec<_> =
            self.ready.iter().map(|id| self.participant(*id, from)).collect();
        let scan =
            Scan::new(&self.watchers, &mut self.streams, &mut self.scans, &participants, from);
        let scanned = scan.run(&self.views, self.revision, self.limits)?;

        let mut refusals = self.deliver_lagging(&scanned, actions);
        for participant in &participants {
            let stream = participant.stream;
            let refused = refusals.remove(&stream).unwrap_or_default();
            self.advance_positions(participant, (from, scanned.through(stream) + 1), &refused);
            self.sync_arrived(stream);
            self.update_crowding(stream, refused.len(), &scanned.batch);
        }
        Ok(scanned.batch.through)
    }

    /// What a scan from revision `from` needs of a stream.
    pub(super) fn participant(&self, stream: StreamId, from: i64) -> Participant {
        let entry = &self.streams[&stream];
        let group = entry.lagging.is_crowded().then(|| {
            let size = self.limits.group_size();
            let mut group: Vec<_> = entry.lagging.watchers(from).take(size).collect();
            // Writes may wait for these, so they must not queue behind the stream's replays.
            group.extend(entry.overflowed_group(size).filter(|(position, _)| *position >= from));
            group.sort_unstable();
            group.dedup();
            group
        });
        Participant { stream, room: self.room(entry), group }
    }

    /// Sends the events of a scan, first to the watchers that lag most.
    fn deliver_lagging(
        &mut self,
        scanned: &Scanned,
        actions: &mut Vec<Action>,
    ) -> BTreeMap<StreamId, Refused> {
        let locate = |id| {
            let stream = self.watchers[&id].stream;
            (self.streams[&stream].lagging.position(id).expect("a recipient lags"), id, stream)
        };
        let mut recipients: Vec<_> = scanned.batch.recipients().into_iter().map(locate).collect();
        recipients.sort_unstable();

        let mut refusals = BTreeMap::<StreamId, Refused>::new();
        for (position, id, stream) in recipients {
            let through = scanned.through(stream);
            if self.deliver(id, &scanned.batch, through, actions) {
                // A stream can leave the scan before the revision at which one of its watchers has
                // joined. That watcher must not move back.
                let watcher = self.watchers.get_mut(&id).expect("a recipient exists");
                watcher.next = position.max(through + 1);
            } else {
                env::cover!("watch: no room for a lagging watcher");
                refusals.entry(stream).or_default().insert((position, id));
            }
        }
        refusals
    }

    /// Moves the watchers that a scan has passed from `from` to position `end`, except the refused.
    fn advance_positions(
        &mut self,
        participant: &Participant,
        (from, end): (i64, i64),
        refused: &Refused,
    ) {
        let entry = self.streams.get_mut(&participant.stream).expect("a participant is open");
        if let Some(group) = &participant.group {
            for &(position, id) in group {
                self.scans.index.remove(&self.watchers[&id].range, id);
                if position < end && !refused.contains(&(position, id)) {
                    entry.lagging.insert(id, end);
                }
            }
        } else {
            entry.lagging.advance(from..=end);
            for &(position, id) in refused {
                entry.lagging.insert(id, position);
            }
        }
    }

    /// Makes the watchers of a stream synced that have passed the hub's revision.
    fn sync_arrived(&mut self, stream: StreamId) {
        let arrived: Vec<_> = self.streams[&stream].lagging.watchers(self.revision + 1).collect();
        for (_, id) in arrived {
            self.mark_synced(id);
        }
    }

    /// Follows a batch for which a stream had no room for `refusals` of its watchers. The stream is
    /// crowded from when those are more than a group, until all its lagging watchers fit one.
    pub(super) fn update_crowding(&mut self, stream: StreamId, refusals: usize, batch: &Batch) {
        let group_size = self.limits.group_size();
        let lagging = &mut self.streams.get_mut(&stream).expect("the stream is open").lagging;
        if lagging.len() <= group_size {
            lagging.uncrowd();
        } else if refusals > group_size || lagging.is_crowded() {
            let evict = |id| self.scans.index.remove(&self.watchers[&id].range, id);
            lagging.crowd(batch.widest_revision(), evict);
        }
    }

    /// Cancels the lagging watchers whose position is no longer in any view.
    fn cancel_compacted(&mut self, actions: &mut Vec<Action>) {
        let compacted = self.views.newest().compacted();
        let first = self.views.from();
        let ready = self.ready.iter().map(|id| self.streams[id].lagging.watchers(COMPACTED));
        let outdated = ready.flat_map(|it| it.take_while(|(position, _)| *position < first));
        let ids: Vec<u64> = outdated.map(|(_, id)| id).collect();

        for id in ids {
            let Watcher { stream, watch_id, lags_after_pause, .. } = self.watchers[&id];
            env::planted!("watch-skips-compacted", {
                let entry = self.streams.get_mut(&stream).expect("a ready stream is open");
                entry.lagging.insert(id, compacted);
                continue;
            });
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
