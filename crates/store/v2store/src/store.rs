//! The store and its operations. Where Go etcd 3.5 has a quirk that clients or other members can
//! observe, so does this module.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use go_format::path;

use crate::error::{Code, Error};
use crate::event::{Action, Event, Node};
use crate::history::History;
use crate::path::{CLUSTER_PREFIX, KEYS_PREFIX};
use crate::request::{Method, Request};
use crate::stats::Stats;
use crate::tree::{Entry, Visit};
use crate::watch::{Filter, Hub, Watcher};

/// A node that is created with an expiration before the year 2000 is permanent.
const EXPIRATION_MIN: i64 = 946_684_800_000_000_000;

/// The v2 store.
pub struct Store {
    pub(crate) root: Entry,
    pub(crate) index: u64,
    pub(crate) history: History,
    pub(crate) stats: Stats,
    /// The expiration and path of each node that has a TTL.
    expirations: BTreeSet<(i64, String)>,
    /// Woken once there is such a node.
    expiry_task: Option<Waker>,
    hub: Hub,
}

impl Default for Store {
    fn default() -> Self {
        Self::new()
    }
}

impl Store {
    /// An empty store at index 0.
    #[must_use]
    pub fn new() -> Self {
        Self::of_parts(Entry::directory(0), 0, History::default(), Stats::default())
    }

    pub(crate) fn of_parts(mut root: Entry, index: u64, history: History, stats: Stats) -> Self {
        root.expiration = None;
        for dir in [CLUSTER_PREFIX, KEYS_PREFIX] {
            if root.find(dir).is_err() {
                root.insert(dir, Entry::directory(0));
            }
        }

        let mut expirations = BTreeSet::new();
        let note = |visit, path: &str, entry: &Entry| {
            if let (Visit::Enter, Some(expiration)) = (visit, entry.expiration) {
                expirations.insert((expiration, path.to_owned()));
            }
        };
        root.walk("/", |_, _| true, note);
        Self { root, index, history, stats, expirations, expiry_task: None, hub: Hub::default() }
    }

    /// Replaces the contents with those of `other`. Watchers are closed, since they may have missed
    /// events.
    pub fn replace(&mut self, other: Self) {
        let before = std::mem::replace(self, other);
        before.hub.close_all();
        if let Some(task) = before.expiry_task {
            task.wake();
        }
    }

    /// The index of the last change.
    #[must_use]
    pub const fn index(&self) -> u64 {
        self.index
    }

    /// The current counters.
    #[must_use]
    pub fn stats(&self) -> Stats {
        Stats { watchers: self.hub.count() as u64, ..self.stats.clone() }
    }

    /// The earliest expiration of any node; pending while no node has a TTL. Only the most recent
    /// caller is woken.
    pub fn poll_expiration(&mut self, context: &Context<'_>) -> Poll<i64> {
        if let Some((expiration, _)) = self.expirations.first() {
            return Poll::Ready(*expiration);
        }
        self.expiry_task = Some(context.waker().clone());
        Poll::Pending
    }

    /// Executes a request. Returns `None` for [`Method::Sync`].
    ///
    /// # Errors
    /// If the request is rejected. Only the counters have changed then.
    pub fn apply(&mut self, request: &Request, now: i64) -> Result<Option<Event>, Error> {
        let action = match (request.method, request.prev_exist, request.has_condition()) {
            (Method::Sync, ..) => {
                self.expire(request.time, now);
                return Ok(None);
            }
            (Method::Get | Method::QuorumGet, ..) => {
                return self.get(&request.path, request.recursive, now).map(Some);
            }
            (Method::Post, ..) | (Method::Put, Some(false), _) => Action::Create,
            (Method::Put, _, true) => Action::CompareAndSwap,
            (Method::Put, Some(true), false) => Action::Update,
            (Method::Put, None, false) => Action::Set,
            (Method::Delete, _, true) => Action::CompareAndDelete,
            (Method::Delete, _, false) => Action::Delete,
        };

        // A POST names its key after the next index, padded so that the keys sort in order.
        let path = match request.method {
            Method::Post => path::clean(&format!("{}/{:020}", request.path, self.next_index())),
            _ => path::clean(&request.path),
        };

        let result = match action {
            Action::Create | Action::Set => self.create(action, &path, request, now),
            Action::Update | Action::CompareAndSwap => self.update(action, &path, request, now),
            _ => self.delete(action, &path, request, now),
        };
        self.stats.count(action, result.as_ref().err());
        result.map(|event| Some(Arc::unwrap_or_clone(event)))
    }

    /// Reads a key, or lists a directory without its hidden nodes.
    ///
    /// # Errors
    /// If there is no such node.
    pub fn get(&mut self, path: &str, recursive: bool, now: i64) -> Result<Event, Error> {
        let path = path::clean(path);
        let node = self.find(&path).map(|entry| entry.listing(&path, recursive, now));
        self.stats.count(Action::Get, node.as_ref().err());
        let action = Action::Get;
        let etcd_index = self.index;
        Ok(Event { action, node: node?, prev_node: None, etcd_index, refresh: false })
    }

    /// Whether the JSON of a [`get`](Self::get) may exceed about `bytes_max`. The cost of this is
    /// bounded by `bytes_max`.
    #[must_use]
    pub fn get_exceeds(&self, path: &str, recursive: bool, bytes_max: usize) -> bool {
        let path = path::clean(path);
        self.root.find(&path).is_ok_and(|entry| entry.listing_exceeds(recursive, bytes_max))
    }

    /// Waits for events at or after the index `since`, or for future ones if it is 0. If the
    /// history has such an event, the watcher receives only that one, even as a `stream`.
    ///
    /// # Errors
    /// If `since` is older than the history.
    pub fn watch(
        &mut self,
        path: &str,
        recursive: bool,
        stream: bool,
        since: u64,
    ) -> Result<Watcher, Error> {
        let path = path::clean(path);
        let since = if since == 0 { self.next_index() } else { since };
        let start = self.history.start_index();
        if since < start {
            let cause = format!("the requested history has been cleared [{start}/{since}]");
            return Err(self.error(Code::EventIndexCleared, cause));
        }

        let past = self.history.find(&path, recursive, since);
        let past = past.map(|event| Event { etcd_index: self.index, ..event.clone() });
        Ok(self.hub.watch(path, Filter { recursive, stream, since }, past, self.index))
    }

    fn create(&mut self, action: Action, path: &str, request: &Request, now: i64) -> Changed {
        let refresh = action == Action::Set && request.refresh;
        self.check_writable(path)?;
        let previous = match self.find(path) {
            Ok(_) if action == Action::Create => return Err(self.error(Code::NodeExist, path)),
            Ok(entry) if entry.is_dir() => return Err(self.error(Code::NotFile, path)),
            Ok(entry) => Some(entry),
            Err(error) if error.code == Code::KeyNotFound && !refresh => None,
            Err(error) => return Err(error),
        };

        let mut entry = Entry::new(self.next_index(), request.dir);
        entry.expiration = Some(request.expiration).filter(|at| *at >= EXPIRATION_MIN);
        if !request.dir {
            entry.value = match previous {
                Some(previous) if refresh => Arc::clone(&previous.value),
                _ => request.value.as_str().into(),
            };
        }
        let previous = previous.map(|previous| previous.node(path, now));
        Ok(self.write(action, entry.node(path, now), entry, previous, refresh))
    }

    fn update(&mut self, action: Action, path: &str, request: &Request, now: i64) -> Changed {
        self.check_writable(path)?;
        let previous = self.find(path)?;
        if previous.is_dir() && action == Action::Update && request.value.is_empty() {
            // Go 3.5 cannot change the TTL of a directory, and members must agree on that.
            let cause = format!("nodePath {path} : {}", Error::new(Code::NotFile, "", 0));
            return Err(Error::new(Code::RaftInternal, cause, 0));
        }
        self.compare(previous, path, request)?;

        let is_dir = false;
        let mut entry = Entry::new(self.next_index(), is_dir);
        entry.created = previous.created;
        entry.expiration = Some(request.expiration).filter(|at| *at != 0);
        entry.value = if request.refresh {
            Arc::clone(&previous.value)
        } else {
            request.value.as_str().into()
        };
        let previous = Some(previous.node(path, now));
        Ok(self.write(action, entry.node(path, now), entry, previous, request.refresh))
    }

    fn delete(&mut self, action: Action, path: &str, request: &Request, now: i64) -> Changed {
        if action == Action::Delete {
            self.check_writable(path)?;
        }
        let entry = self.find(path)?;
        if action == Action::CompareAndDelete || !(request.dir || request.recursive) {
            self.compare(entry, path, request)?;
        } else if !request.recursive && entry.iter().next().is_some() {
            return Err(self.error(Code::DirNotEmpty, path));
        }
        self.remove(action, path, now).ok_or_else(|| self.error(Code::KeyNotFound, path))
    }

    fn expire(&mut self, cutoff: i64, now: i64) {
        while self.expirations.first().is_some_and(|(expiration, _)| *expiration <= cutoff) {
            let Some((_, path)) = self.expirations.pop_first() else { break };
            if self.remove(Action::Expire, &path, now).is_some() {
                self.stats.count(Action::Expire, None);
            }
        }
    }

    /// Stores `entry`, which `node` describes, in place of the key `prev_node`.
    fn write(
        &mut self,
        action: Action,
        node: Node,
        entry: Entry,
        prev_node: Option<Node>,
        refresh: bool,
    ) -> Arc<Event> {
        if let Some(expiration) = prev_node.as_ref().and_then(|previous| previous.expiration) {
            self.expirations.remove(&(expiration, node.key.clone()));
        }
        if let Some(expiration) = entry.expiration {
            self.expirations.insert((expiration, node.key.clone()));
            if let Some(task) = self.expiry_task.take() {
                task.wake();
            }
        }

        self.root.insert(&node.key, entry);
        let etcd_index = node.modified_index;
        self.record(Arc::new(Event { action, node, prev_node, etcd_index, refresh }))
    }

    /// Removes a node and its descendants.
    fn remove(&mut self, action: Action, path: &str, now: i64) -> Option<Arc<Event>> {
        let removed = self.root.remove(path)?;
        let etcd_index = self.next_index();
        let mut node = Node::default();
        node.key = path.to_owned();
        node.dir = removed.is_dir();
        node.modified_index = etcd_index;
        node.created_index = removed.created;
        let prev_node = Some(removed.node(path, now));
        let event = Arc::new(Event { action, node, prev_node, etcd_index, refresh: false });

        // As in Go etcd, a stream that watches `path` itself receives the event twice.
        let release = |visit, path: &str, entry: &Entry| {
            if visit == Visit::Leave {
                self.hub.notify_removed(path, &event);
                if let Some(expiration) = entry.expiration {
                    self.expirations.remove(&(expiration, path.to_owned()));
                }
            }
        };
        removed.walk(path, |_, _| true, release);
        Some(self.record(event))
    }

    fn record(&mut self, event: Arc<Event>) -> Arc<Event> {
        self.index = event.index();
        self.history.push(Arc::clone(&event));
        if !event.refresh {
            self.hub.notify(&event);
        }
        event
    }

    /// Checks that `entry` is a key that meets the request's conditions.
    fn compare(&self, entry: &Entry, path: &str, request: &Request) -> Result<(), Error> {
        if entry.is_dir() {
            return Err(self.error(Code::NotFile, path));
        }

        let mut differences = Vec::new();
        if !request.prev_value.is_empty() && request.prev_value != *entry.value {
            differences.push(format!("[{} != {}]", request.prev_value, entry.value));
        }
        if request.prev_index != 0 && request.prev_index != entry.modified {
            differences.push(format!("[{} != {}]", request.prev_index, entry.modified));
        }

        if differences.is_empty() {
            return Ok(());
        }
        Err(self.error(Code::TestFailed, differences.join(" ")))
    }

    fn check_writable(&self, path: &str) -> Result<(), Error> {
        match path {
            "/" | CLUSTER_PREFIX | KEYS_PREFIX => Err(self.error(Code::RootReadOnly, "/")),
            _ => Ok(()),
        }
    }

    fn find(&self, path: &str) -> Result<&Entry, Error> {
        self.root.find(path).map_err(|(code, cause)| self.error(code, cause))
    }

    fn error(&self, code: Code, cause: impl Into<String>) -> Error {
        Error::new(code, cause, self.index)
    }

    const fn next_index(&self) -> u64 {
        self.index.saturating_add(1)
    }
}

/// The result of an operation that changes the tree.
type Changed = Result<Arc<Event>, Error>;
