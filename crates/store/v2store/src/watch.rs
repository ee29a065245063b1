//! Watchers, and the delivery of events to them. Delivery never blocks the store.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Poll, Waker};

use types::locked;

use crate::event::Event;
use crate::path;

/// A watcher with this many unread events is closed by the next one.
const UNREAD_MAX: usize = 100;

/// A wait for one event, or for a stream of them. Dropping it cancels the wait.
pub struct Watcher {
    hub: Hub,
    id: u64,
    path: String,
    start_index: u64,
}

impl Watcher {
    /// The store's index when the watcher was created.
    #[must_use]
    pub const fn start_index(&self) -> u64 {
        self.start_index
    }

    /// Waits for the next event; cancel-safe. `None` once the watcher is closed: it has received
    /// its only event, it lags too far, or a snapshot has replaced the store.
    pub async fn next(&mut self) -> Option<Arc<Event>> {
        poll_fn(|context| {
            let mut registry = self.hub.lock();
            let is_open =
                registry.waiting.get(&self.path).is_some_and(|ids| ids.contains_key(&self.id));
            let inbox = registry.inboxes.entry(self.id).or_default();
            let event = inbox.unread.pop_front();
            if event.is_some() || !is_open {
                return Poll::Ready(event);
            }
            inbox.waker = Some(context.waker().clone());
            Poll::Pending
        })
        .await
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let mut registry = self.hub.lock();
        registry.inboxes.remove(&self.id);
        if let Some(filters) = registry.waiting.get_mut(&self.path) {
            filters.remove(&self.id);
            if filters.is_empty() {
                registry.waiting.remove(&self.path);
            }
        }
    }
}

/// Which events of its path a watcher receives.
pub(crate) struct Filter {
    pub(crate) recursive: bool,
    pub(crate) stream: bool,
    pub(crate) since: u64,
}

#[derive(Default)]
struct Inbox {
    unread: VecDeque<Arc<Event>>,
    waker: Option<Waker>,
}

#[derive(Default)]
struct Registry {
    /// The open watchers, by path and ID.
    waiting: BTreeMap<String, BTreeMap<u64, Filter>>,
    inboxes: BTreeMap<u64, Inbox>,
    last_id: u64,
}

/// All watchers of a store.
#[derive(Clone, Default)]
pub(crate) struct Hub(Arc<Mutex<Registry>>);

impl Hub {
    fn lock(&self) -> MutexGuard<'_, Registry> {
        locked(&self.0)
    }

    /// Creates a watcher. One that is given a `past` event receives only that.
    pub(crate) fn watch(
        &self,
        path: String,
        filter: Filter,
        past: Option<Event>,
        start_index: u64,
    ) -> Watcher {
        let mut registry = self.lock();
        registry.last_id += 1;
        let id = registry.last_id;
        match past {
            Some(event) => registry.inboxes.entry(id).or_default().unread.push_back(event.into()),
            None => {
                registry.waiting.entry(path.clone()).or_default().insert(id, filter);
            }
        }
        Watcher { hub: self.clone(), id, path, start_index }
    }

    pub(crate) fn count(&self) -> usize {
        self.lock().waiting.values().map(BTreeMap::len).sum()
    }

    /// Notifies the watchers of the event's key, and the recursive watchers of its ancestors from
    /// which it is not hidden.
    pub(crate) fn notify(&self, event: &Arc<Event>) {
        let key = event.node.key.as_str();
        let mut registry = self.lock();
        if registry.waiting.is_empty() {
            return;
        }

        let hidden_at = key.rfind("/_");
        let ancestors = std::iter::once("").chain(path::steps(key).map(|(_, ancestor)| ancestor));
        for ancestor in ancestors.filter(|ancestor| hidden_at.is_none_or(|at| at < ancestor.len()))
        {
            let watched = if ancestor.is_empty() { "/" } else { ancestor };
            registry.deliver(watched, event, ancestor == key);
        }
    }

    /// Notifies the watchers of a node that the event removed.
    pub(crate) fn notify_removed(&self, path: &str, event: &Arc<Event>) {
        let is_direct = true;
        self.lock().deliver(path, event, is_direct);
    }

    pub(crate) fn close_all(&self) {
        let mut registry = self.lock();
        registry.waiting.clear();
        registry.inboxes.values_mut().filter_map(|inbox| inbox.waker.take()).for_each(Waker::wake);
    }
}

impl Registry {
    /// Delivers an event to the watchers of `path`: to all if it affects that node itself,
    /// otherwise to the recursive ones.
    fn deliver(&mut self, path: &str, event: &Arc<Event>, is_direct: bool) {
        let Some(filters) = self.waiting.get_mut(path) else {
            return;
        };

        filters.retain(|id, filter| {
            if !(is_direct || filter.recursive) || event.index() < filter.since {
                return true;
            }

            let inbox = self.inboxes.entry(*id).or_default();
            let has_room = inbox.unread.len() < UNREAD_MAX;
            if has_room {
                inbox.unread.push_back(Arc::clone(event));
            }
            if let Some(waker) = inbox.waker.take() {
                waker.wake();
            }
            // A single wait closes after its event, and a stream once it lags too far.
            filter.stream && has_room
        });

        if filters.is_empty() {
            self.waiting.remove(path);
        }
    }
}
