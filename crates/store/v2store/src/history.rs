//! The most recent events, from which a wait for a past index is served.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::event::{Action, Event};

/// How many events are kept.
pub(crate) const EVENTS_MAX: usize = 1000;

/// The last [`EVENTS_MAX`] events, oldest first.
#[derive(Default)]
pub(crate) struct History {
    pub(crate) events: VecDeque<Arc<Event>>,
    /// The slot of the oldest event in the ring buffer that Go etcd saves.
    pub(crate) front: usize,
}

impl History {
    pub(crate) fn push(&mut self, event: Arc<Event>) {
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
            self.front = (self.front + 1) % EVENTS_MAX;
        }
        self.events.push_back(event);
    }

    /// The index of the oldest event, or 0.
    pub(crate) fn start_index(&self) -> u64 {
        self.events.front().map_or(0, |event| event.index())
    }

    /// The first event at or after `since` that concerns a watcher of `path`.
    pub(crate) fn find(&self, path: &str, recursive: bool, since: u64) -> Option<&Event> {
        let first = self.events.partition_point(|event| event.index() < since);
        let below = format!("{}/", path.trim_end_matches('/'));
        let concerns = |event: &&Event| {
            let key = event.node.key.as_str();
            let is_removal = matches!(event.action, Action::Delete | Action::Expire);
            let was_dir = event.prev_node.as_ref().is_some_and(|node| node.dir);
            // As in Go etcd, the removal of `/a` also matches a watcher of `/ab`.
            key == path
                || (recursive && key.starts_with(&below))
                || (is_removal && was_dir && path.starts_with(key))
        };

        self.events
            .range(first..)
            .map(|event| &**event)
            .filter(|event| !event.refresh)
            .find(concerns)
    }
}
