//! Elections: the head of the queue is the leader, and its value is the proclamation.

use std::collections::VecDeque;

use bytes::Bytes;
use proto::etcdserverpb::{RangeRequest, ResponseHeader, WatchCreateRequest};
use proto::mvccpb::{Event, KeyValue, event::EventType};

use crate::queue::{first_created, first_kv};
use crate::{QueueEntry, Store};

/// Adds a candidate to an election; it leads once [`QueueEntry::wait_for_predecessors`] returns. A
/// session that is already a candidate keeps its position and gets the new value. Returns `None` if
/// its key was deleted before the value was set.
///
/// # Errors
/// If a transaction fails.
pub async fn enqueue<S: Store>(
    store: &S,
    name: Bytes,
    lease: i64,
    value: Bytes,
) -> Result<Option<(QueueEntry, ResponseHeader)>, S::Error> {
    let (entry, response) = QueueEntry::create(store, name, lease, value.clone(), None).await?;
    let is_outdated = first_kv(&response, 0).is_some_and(|existing| existing.value != value);
    if is_outdated {
        let proclaimed = proclaim(store, &entry, value).await?;
        if proclaimed.is_none() {
            return Ok(None);
        }
    }
    Ok(Some((entry, response.header.unwrap_or_default())))
}

/// Changes a candidate's value. Returns `None` if its key no longer exists.
///
/// # Errors
/// If the transaction fails.
pub async fn proclaim<S: Store>(
    store: &S,
    entry: &QueueEntry,
    value: Bytes,
) -> Result<Option<ResponseHeader>, S::Error> {
    let response = entry.if_unchanged(store, entry.put(value)).await?;
    Ok(response.succeeded.then(|| response.header.unwrap_or_default()))
}

/// Returns the key of the current leader, if there is one.
///
/// # Errors
/// If the range fails.
pub async fn leader<S: Store>(
    store: &S,
    name: &[u8],
) -> Result<(ResponseHeader, Option<KeyValue>), S::Error> {
    let response = store.range(first_created(name)).await?;
    Ok((response.header.unwrap_or_default(), response.kvs.into_iter().next()))
}

/// Returns the leader at `revision`, so that a lagging observer skips none. If that fails, as it
/// does after a compaction, returns the current leader.
async fn leader_at<S: Store>(
    store: &S,
    name: &[u8],
    revision: i64,
) -> Result<(ResponseHeader, Option<KeyValue>), S::Error> {
    let Ok(response) = store.range(RangeRequest { revision, ..first_created(name) }).await else {
        return leader(store, name).await;
    };
    let header = ResponseHeader { revision, ..response.header.unwrap_or_default() };
    Ok((header, response.kvs.into_iter().next()))
}

/// Follows the leaders of an election and their values. `W` is the store's watch type.
#[derive(Debug)]
pub struct Observer<W> {
    name: Bytes,
    state: State<W>,
    /// The unprocessed events of the last watch response, and its header.
    events: VecDeque<Event>,
    header: ResponseHeader,
}

#[derive(Debug)]
enum State<W> {
    /// The leader has to be read.
    Unknown,
    /// The leader's key was deleted at this revision, and its successor has to be read.
    Deleted(i64),
    /// There is no leader, and the prefix is watched: the first key that is created leads.
    NoLeader(W),
    /// The leader's key is watched until it is deleted.
    Leader(W),
}

impl<W: Send> Observer<W> {
    /// Creates an observer of the election `name`. It sends no request before [`next`](Self::next).
    #[must_use]
    pub fn new(name: Bytes) -> Self {
        let events = VecDeque::new();
        let header = ResponseHeader::default();
        Self { name, state: State::Unknown, events, header }
    }

    /// Returns the current leader, and on later calls waits for the next leader or value.
    ///
    /// # Errors
    /// If a range or a watch fails.
    pub async fn next<S: Store<Watch = W>>(
        &mut self,
        store: &S,
    ) -> Result<(ResponseHeader, KeyValue), S::Error> {
        loop {
            let (watch, has_leader) = match &mut self.state {
                State::Unknown | State::Deleted(_) => match self.read_leader(store).await? {
                    Some(leader) => return Ok(leader),
                    None => continue,
                },
                State::NoLeader(watch) => (watch, false),
                State::Leader(watch) => (watch, true),
            };

            let Some(event) = self.events.pop_front() else {
                match store.next_response(watch).await? {
                    Some(response) => {
                        self.header = response.header.unwrap_or_default();
                        self.events = response.events.into();
                    }
                    // The watch was compacted, so events may be missing.
                    None => self.set_state(State::Unknown),
                }
                continue;
            };

            match (event.r#type(), event.kv.unwrap_or_default()) {
                (EventType::Put, kv) if has_leader => return Ok((self.header, kv)),
                // The first key in an empty election leads.
                (EventType::Put, kv) => {
                    let header = ResponseHeader { revision: kv.mod_revision, ..self.header };
                    return self.follow(store, header, kv).await;
                }
                (EventType::Delete, kv) if has_leader => {
                    self.set_state(State::Deleted(kv.mod_revision))
                }
                // The watch starts at the revision of the read, which may have deleted a key.
                (EventType::Delete, _) => {}
            }
        }
    }

    /// Reads the leader and watches its key. Without a leader, watches the prefix.
    async fn read_leader<S: Store<Watch = W>>(
        &mut self,
        store: &S,
    ) -> Result<Option<(ResponseHeader, KeyValue)>, S::Error> {
        let (header, leader) = match self.state {
            State::Deleted(revision) => leader_at(store, &self.name, revision).await?,
            _ => leader(store, &self.name).await?,
        };
        if let Some(kv) = leader {
            return self.follow(store, header, kv).await.map(Some);
        }

        let RangeRequest { key, range_end, .. } = first_created(&self.name);
        let start_revision = header.revision;
        let request = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        self.set_state(State::NoLeader(store.watch(request).await?));
        Ok(None)
    }

    async fn follow<S: Store<Watch = W>>(
        &mut self,
        store: &S,
        header: ResponseHeader,
        kv: KeyValue,
    ) -> Result<(ResponseHeader, KeyValue), S::Error> {
        let key = kv.key.clone();
        let start_revision = header.revision + 1;
        let request = WatchCreateRequest { key, start_revision, ..Default::default() };
        self.set_state(State::Leader(store.watch(request).await?));
        Ok((header, kv))
    }

    fn set_state(&mut self, state: State<W>) {
        self.state = state;
        self.events.clear();
    }
}
