//! Progress notifications for clients that read the revision and then wait for their watch.
//!
//! For a consistent read from its cache, Kubernetes' API server gets the missing key `K`, and waits
//! until its watch of the prefix `K/` has reached that response's revision. It requests progress
//! only every 100 ms. So the hub treats such a read, a *probe*, as a progress request for the
//! watchers of `K/` on the same connection that have `progress_notify`.
//!
//! Invariants: a notification follows all events up to its revision, and is above every revision
//! that its watcher had reached; a read that matches no watcher costs one lookup and does not
//! involve the hub; at most two probes are pending for each connection and watched prefix.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use types::{KeyRange, locked};

use super::Hub;
use crate::change::History;
use crate::event::Action;
use crate::watcher::Watcher;

/// A connection's number, and the key that is read on it.
type Target = (u64, Bytes);

/// The keys whose reads prompt a progress notification. A hub shares it with the threads that read.
#[derive(Debug, Default)]
pub struct Probes(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    groups: HashMap<Target, Group>,
    /// The lowest and the highest revision of each target's reads that the hub has yet to serve.
    pending: BTreeMap<Target, (i64, i64)>,
}

/// The watchers of one target.
#[derive(Debug, Default)]
struct Group {
    watchers: BTreeSet<u64>,
    /// A lower bound of their [`Watcher::reported`].
    reported: i64,
}

impl Probes {
    /// Records that a linearizable read found `key` missing at `revision`. Returns whether the
    /// hub's thread must be woken for [`Hub::respond_to_probes`].
    #[must_use]
    pub fn record(&self, connection: u64, key: Bytes, revision: i64) -> bool {
        let target = (connection, key);
        let mut table = locked(&self.0);
        let Some(group) = table.groups.get(&target) else { return false };
        if group.reported >= revision {
            return false;
        }

        // Only the first pending probe wakes the hub, which then takes all that are due.
        let was_empty = table.pending.is_empty();
        let (lowest, highest) = table.pending.entry(target).or_insert((revision, revision));
        *lowest = revision.min(*lowest);
        *highest = revision.max(*highest);
        was_empty
    }

    pub(super) fn insert(&self, connection: Option<u64>, watcher: &Watcher, id: u64) {
        let Some(target) = target_of(connection, watcher) else { return };
        let mut table = locked(&self.0);
        let group = table.groups.entry(target).or_default();
        group.watchers.insert(id);
        group.reported = group.reported.min(watcher.reported);
    }

    pub(super) fn remove(&self, connection: Option<u64>, watcher: &Watcher, id: u64) {
        let Some(target) = target_of(connection, watcher) else { return };
        let mut table = locked(&self.0);
        let Some(group) = table.groups.get_mut(&target) else { return };
        group.watchers.remove(&id);
        if group.watchers.is_empty() {
            table.groups.remove(&target);
            table.pending.remove(&target);
        }
    }

    /// Takes the pending probes through `revision`, each with its revision and its watchers. A
    /// later probe does not delay an earlier one, or a hub that trails the reads would never
    /// respond.
    fn take(&self, revision: i64) -> Vec<(Target, i64, Vec<u64>)> {
        let Table { groups, pending } = &mut *locked(&self.0);
        let mut due = Vec::new();
        pending.retain(|target, (lowest, highest)| {
            if *lowest <= revision {
                let watchers = groups[target].watchers.iter().copied().collect();
                due.push((target.clone(), revision.min(*highest), watchers));
                *lowest = *highest;
            }
            *highest > revision
        });
        due
    }

    fn set_reported(&self, target: Target, reported: i64) {
        if let Some(group) = locked(&self.0).groups.get_mut(&target) {
            group.reported = reported;
        }
    }
}

/// The read that probes a watcher. `None` unless it watches a prefix `K/` with `progress_notify`,
/// as the watch cache of Kubernetes does.
pub(super) fn target_of(connection: Option<u64>, watcher: &Watcher) -> Option<Target> {
    if !watcher.progress_notify {
        return None;
    }
    let connection = connection?;

    let KeyRange::Range(start, end) = &watcher.range else { return None };
    let key = start.strip_suffix(b"/")?;
    // `0` is the byte after `/`.
    if end.strip_suffix(b"0") != Some(key) {
        return None;
    }
    Some((connection, start.slice(..key.len())))
}

impl<H: History> Hub<H> {
    /// Makes a new hub serve the reads that are recorded in `probes`.
    #[must_use]
    pub fn with_probes(self, probes: Arc<Probes>) -> Self {
        Self { probes, ..self }
    }

    /// Sends progress notifications for the probes whose revisions the hub has reached. The others
    /// stay pending, so the caller must also call this after new views.
    pub fn respond_to_probes(&mut self) -> Vec<Action> {
        self.respond_to_probes_at(self.revision)
    }

    pub(super) fn respond_to_probes_at(&mut self, revision: i64) -> Vec<Action> {
        let mut actions = Vec::new();
        for (target, read_at, watchers) in self.probes.take(revision) {
            let mut reported = i64::MAX;
            for id in watchers {
                let watcher = self.watchers.get_mut(&id).expect("a group has only live watchers");
                watcher.probe_credit.record_probe();
                // A paused watcher is not synced.
                if watcher.synced && watcher.reported < read_at {
                    self.notify(id, revision, &mut actions);
                }
                reported = reported.min(self.watchers[&id].reported);
            }

            self.probes.set_reported(target, reported);
        }
        actions
    }
}
