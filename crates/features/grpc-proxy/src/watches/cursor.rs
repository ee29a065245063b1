//! The groups of watchers, and a watcher's position in one of its group's feeds.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use prost::Message;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{ResponseHeader, WatchCreateRequest};
use proto::mvccpb::Event;
use service::{Caller, Error};
use types::locked;

use super::feed::{Feed, Source};
use super::history::Closed;
use crate::kv::Keyspace;
use crate::metrics::Metrics;
use crate::upstream::{decode, requiring_leader};

/// A token, and the encoded fields of a create request that select and shape events.
type GroupKey = (Option<String>, Vec<u8>);

/// All groups.
pub struct Watches {
    pub keyspace: Arc<Keyspace>,
    metrics: Metrics,
    groups: Mutex<HashMap<GroupKey, Weak<Group>>>,
}

impl Watches {
    pub fn new(keyspace: Arc<Keyspace>, metrics: Metrics) -> Arc<Self> {
        Arc::new(Self { keyspace, metrics, groups: Mutex::default() })
    }

    /// A cursor at revision `next`, on a feed that has the events from `feed_start` on, which must
    /// not be later. A member must just have authorized the caller for the range.
    pub fn subscribe(
        self: &Arc<Self>,
        caller: &Caller,
        request: &WatchCreateRequest,
        next: i64,
        feed_start: i64,
    ) -> Cursor {
        let group = self.group(caller, request);
        let feed = group.feed_from(feed_start);
        feed.add_reader();
        let periodic_seen = feed.history().borrow().periodic_count;
        let progress_min = request.progress_notify.then_some(request.start_revision);
        Cursor { group, feed, next, periodic_seen, progress_min }
    }

    fn group(self: &Arc<Self>, caller: &Caller, request: &WatchCreateRequest) -> Arc<Group> {
        // Copied, because a group outlives the buffer of its first request.
        let mut request = WatchCreateRequest {
            key: Bytes::copy_from_slice(&request.key),
            range_end: Bytes::copy_from_slice(&request.range_end),
            filters: request.filters.clone(),
            prev_kv: request.prev_kv,
            ..WatchCreateRequest::default()
        };
        self.keyspace.namespace.prefix_watch(&mut request);
        // Watchers with different tokens share no feed, because members authorize a watch by its
        // token.
        let key = (caller.token.clone(), request.encode_to_vec());

        let mut groups = locked(&self.groups);
        if let Some(group) = groups.get(&key).and_then(Weak::upgrade) {
            return group;
        }

        let keyspace = Arc::clone(&self.keyspace);
        let metrics = self.metrics.clone();
        let group = Arc::new(Group {
            watches: Arc::clone(self),
            key: key.clone(),
            source: Arc::new(Source {
                keyspace,
                metrics,
                caller: requiring_leader(caller),
                request,
            }),
            feeds: Mutex::default(),
        });
        groups.insert(key, Arc::downgrade(&group));
        group
    }
}

struct Group {
    watches: Arc<Watches>,
    key: GroupKey,
    source: Arc<Source>,
    /// Oldest first. A feed lives as long as it has a reader.
    feeds: Mutex<Vec<Weak<Feed>>>,
}

impl Group {
    /// The most advanced feed that has or will have the events from `revision` on, or a new one.
    fn feed_from(&self, revision: i64) -> Arc<Feed> {
        let mut feeds = locked(&self.feeds);
        feeds.retain(|feed| feed.strong_count() > 0);
        let usable = feeds.iter().rev().filter_map(Weak::upgrade).filter_map(|feed| {
            let next = position(&feed, revision)?;
            Some((next, feed))
        });
        if let Some((_, feed)) = usable.max_by_key(|(next, _)| *next) {
            return feed;
        }
        let feed = Arc::new(Feed::open(Arc::clone(&self.source), revision));
        feeds.push(Arc::downgrade(&feed));
        feed
    }

    /// The oldest feed before `current` that has reached `revision` and still has its events.
    fn older_feed(&self, current: &Arc<Feed>, revision: i64) -> Option<Arc<Feed>> {
        let feeds = locked(&self.feeds);
        let older = feeds.iter().take_while(|feed| feed.as_ptr() != Arc::as_ptr(current));
        older.filter_map(Weak::upgrade).find(|feed| position(feed, revision) >= Some(revision))
    }
}

/// The feed's next revision, if it is open and has dropped no event from `revision` on.
fn position(feed: &Feed, revision: i64) -> Option<i64> {
    let history = feed.history().borrow();
    (history.closed.is_none() && history.first <= revision).then_some(history.next)
}

impl Drop for Group {
    fn drop(&mut self) {
        let mut groups = locked(&self.watches.groups);
        // A new group may already have taken the key.
        if groups.get(&self.key).is_some_and(|group| group.strong_count() == 0) {
            groups.remove(&self.key);
        }
    }
}

/// What a cursor reads.
pub enum Item {
    /// Encoded events, and the revision of the last one.
    Events(ResponseHeader, Vec<Bytes>, i64),
    /// A periodic progress notification.
    Progress(ResponseHeader),
    Closed(Closed),
}

pub struct Cursor {
    group: Arc<Group>,
    feed: Arc<Feed>,
    /// All events before this revision have been read.
    next: i64,
    /// The feed's `periodic_count` when it was last read.
    periodic_seen: u64,
    /// The lowest revision of an [`Item::Progress`]. `None` without `progress_notify`.
    progress_min: Option<i64>,
}

impl Cursor {
    pub const fn feed(&self) -> &Arc<Feed> {
        &self.feed
    }

    pub const fn has_passed(&self, revision: i64) -> bool {
        self.next > revision
    }

    /// The next item, without events or progress after `revision_max`. `None` if there is none yet.
    pub fn read(&mut self, revision_max: i64) -> Option<Item> {
        // A cursor that has caught up returns to an older feed, so that the later one can close.
        if let Some(older) = self.group.older_feed(&self.feed, self.next) {
            self.move_to(older);
        }

        loop {
            let feed = Arc::clone(&self.feed);
            let history = feed.history().borrow();
            if self.next >= history.first {
                if let Some((header, events)) = history.read(self.next) {
                    let events = &events[..events.partition_point(|it| it.0 <= revision_max)];
                    let Some(&(last, _)) = events.last() else {
                        self.next = self.next.max(revision_max + 1);
                        return None;
                    };
                    self.next = last + 1;
                    let events = events.iter().map(|(_, event)| event.clone()).collect();
                    return Some(Item::Events(header, events, last));
                }

                // The cursor has read all events of this feed.
                self.next = self.next.max(history.next);
                match &history.closed {
                    // The compaction affects only readers that are further back.
                    Some(Closed::Compacted(_, revision)) if self.next >= *revision => {}
                    Some(closed) => return Some(Item::Closed(closed.clone())),
                    // The notification stays for a later read.
                    None if history.progress.revision > revision_max => return None,
                    None => {
                        let is_new = self.periodic_seen != history.periodic_count;
                        self.periodic_seen = history.periodic_count;
                        let revision = history.progress.revision;
                        let is_due = revision + 1 == self.next
                            && self.progress_min.is_some_and(|min| revision >= min);
                        return (is_new && is_due).then_some(Item::Progress(history.progress));
                    }
                }
            }

            // The feed has dropped events that this cursor needs, or was compacted before its
            // position. The borrow must end first, because `feed_from` borrows this history again.
            drop(history);
            self.move_to(self.group.feed_from(self.next));
        }
    }

    /// Resolves when [`read`](Self::read) may have an item.
    pub fn readable(&self) -> impl Future<Output = ()> + Send + use<> {
        let next = self.next;
        let periodic_seen = self.periodic_seen;
        self.feed.want(next);
        let mut changes = self.feed.history().subscribe();
        let notifications = self.progress_min.map(|_| self.feed.notifications());

        async move {
            let changed = changes.wait_for(|it| {
                it.next > next || it.periodic_count != periodic_seen || it.closed.is_some()
            });
            let notified = async { notifications?.changed().await.ok() };
            // These fail only if the cursor has left the feed.
            tokio::select! {
                _ = changed => {}
                Some(()) = notified => {}
            }
        }
    }

    /// Waits for the next events, and decodes them.
    pub async fn next_events(&mut self) -> Result<Vec<Event>, Error> {
        loop {
            match self.read(i64::MAX) {
                Some(Item::Events(_, events, _)) => {
                    return events.into_iter().map(decode).collect();
                }
                Some(Item::Closed(Closed::Compacted(..))) => {
                    return Err(EtcdError::Compacted.into());
                }
                Some(Item::Closed(Closed::Canceled(..))) => {
                    return Err(EtcdError::WatchCanceled.into());
                }
                Some(Item::Closed(Closed::Failed(error))) => return Err(error),
                Some(Item::Progress(_)) | None => self.readable().await,
            }
        }
    }

    fn move_to(&mut self, feed: Arc<Feed>) {
        self.feed.remove_reader();
        feed.add_reader();
        self.periodic_seen = feed.history().borrow().periodic_count;
        self.feed = feed;
    }
}

impl Drop for Cursor {
    fn drop(&mut self) {
        self.feed.remove_reader();
    }
}
