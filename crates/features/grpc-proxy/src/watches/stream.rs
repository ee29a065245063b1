//! The watchers of one client stream, served by one task so that its responses have an order.
//!
//! Invariants: a watcher is created only after a member has authorized its range for the stream's
//! token, also if it joins an open feed. A progress response follows all events up to its revision
//! and precedes all later ones.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{AbortHandle, Abortable, BoxFuture, abortable, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use proto::error::{Code, Error as EtcdError};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{RangeRequest, ResponseHeader, WatchCreateRequest, WatchRequest};
use proto::raw::WatchResponse;
use service::{Caller, Error, Method, Replies, Requests};
use tokio::sync::mpsc;

use super::NO_WATCH_ID;
use super::cursor::{Cursor, Item, Watches};
use super::history::Closed;
use crate::call_log::CallLog;
use crate::session::bounded;
use crate::upstream::{is_auth_refusal, requiring_leader};

/// The size at which a response is fragmented, if the client allows it: a member's default.
const FRAGMENT_BYTES: usize = 2 << 20;
/// A larger response waits until the stream's queue is empty, which bounds the queue in bytes.
const QUEUED_RESPONSE_BYTES_MAX: usize = 64 << 10;
/// How long a stream holds back events for a progress request before it ignores the request.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(2);

/// Opens a watch stream.
pub fn open(
    watches: &Arc<Watches>,
    caller: &Caller,
    log: CallLog,
) -> (Requests<WatchRequest>, Replies<WatchResponse>) {
    let (requests, incoming) = service::requests();
    let (sender, replies) = service::replies();
    let mut stream = Stream {
        watches: Arc::clone(watches),
        caller: caller.clone(),
        log,
        sender: sender.clone(),
        watchers: HashMap::new(),
        readable: FuturesUnordered::new(),
        next_id: 0,
        latest: ResponseHeader::default(),
    };

    tokio::spawn(async move {
        let error = tokio::select! {
            Err(error) = stream.run(incoming) => error,
            () = sender.closed() => return,
        };

        // The watchers leave their feeds now, because the send below may wait for the client.
        drop(stream);
        log.response(Method::Watch, Some(&error));
        // The caller may have disconnected.
        let _ = sender.send(Err(error)).await;
    });
    (requests, replies)
}

struct Watcher {
    cursor: Cursor,
    start_revision: i64,
    fragment: bool,
    /// Cancels the watcher's future in [`Stream::readable`].
    waiting: Option<AbortHandle>,
}

impl Drop for Watcher {
    fn drop(&mut self) {
        if let Some(waiting) = &self.waiting {
            waiting.abort();
        }
    }
}

struct Stream {
    watches: Arc<Watches>,
    caller: Caller,
    log: CallLog,
    sender: mpsc::Sender<Result<WatchResponse, Error>>,
    watchers: HashMap<i64, Watcher>,
    /// Yields the ID of each watcher that may have something to send.
    readable: FuturesUnordered<Abortable<BoxFuture<'static, i64>>>,
    /// The next candidate for an automatic watch ID.
    next_id: i64,
    /// The header with the highest revision that the client may resume a watcher after.
    latest: ResponseHeader,
}

impl Stream {
    /// Serves the stream until it fails.
    async fn run(&mut self, mut incoming: mpsc::Receiver<WatchRequest>) -> Result<(), Error> {
        loop {
            tokio::select! {
                Some(request) = incoming.recv() => self.handle(request).await?,
                Some(readable) = self.readable.next() => {
                    if let Ok(id) = readable {
                        self.send_next(id, i64::MAX).await?;
                        self.wait_for(id);
                    }
                }
                else => return Ok(()),
            }
        }
    }

    async fn handle(&mut self, request: WatchRequest) -> Result<(), Error> {
        self.log.request(Method::Watch, &request);
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(create).await,
            Some(RequestUnion::CancelRequest(cancel)) => {
                if self.watchers.remove(&cancel.watch_id).is_none() {
                    return Ok(());
                }
                let canceled = response(self.latest, cancel.watch_id);
                self.send(WatchResponse { canceled: true, ..canceled }).await
            }
            Some(RequestUnion::ProgressRequest(_)) => self.progress().await,
            None => Ok(()),
        }
    }

    async fn create(&mut self, mut request: WatchCreateRequest) -> Result<(), Error> {
        if request.key.is_empty() {
            request.key = Bytes::from_static(b"\0");
        }
        if request.start_revision < 0 {
            return self.refuse(EtcdError::Compacted.text()).await;
        }

        let header = match self.authorize(&request).await {
            Ok(header) => header,
            Err(error) if is_auth_refusal(&error) => return self.refuse(&error.to_string()).await,
            Err(error) => return Err(error),
        };
        self.advance(header);

        if !matches!(request.range_end[..], [] | [0]) && request.key >= request.range_end {
            return self.refuse(watch::EMPTY_RANGE).await;
        }
        let Some(id) = self.choose_id(request.watch_id) else {
            return self.refuse(watch::DUPLICATE_ID).await;
        };

        let WatchCreateRequest { fragment, .. } = request;
        let next_revision = header.revision + 1;
        let start_revision =
            if request.start_revision == 0 { next_revision } else { request.start_revision };
        let feed_start = start_revision.min(next_revision);
        let cursor = self.watches.subscribe(&self.caller, &request, start_revision, feed_start);
        let watcher = Watcher { cursor, start_revision, fragment, waiting: None };
        self.watchers.insert(id, watcher);
        self.wait_for(id);
        self.send(WatchResponse { created: true, ..response(header, id) }).await
    }

    /// Checks the caller's permission to read the range, and returns the current revision. That is
    /// linearizable while the cluster has a leader, so a new watcher gets no earlier write.
    async fn authorize(&mut self, request: &WatchCreateRequest) -> Result<ResponseHeader, Error> {
        let key = request.key.clone();
        let range_end = request.range_end.clone();
        let read = RangeRequest { key, range_end, ..RangeRequest::default() };
        let keyspace = &self.watches.keyspace;
        let strict = requiring_leader(&self.caller);
        match bounded(keyspace.authorize(&strict, read.clone())).await {
            Err(error) if error.code == Code::Unavailable => {
                let read = RangeRequest { serializable: true, ..read };
                bounded(keyspace.authorize(&self.caller, read)).await
            }
            result => result,
        }
    }

    /// The requested ID, or a free one for 0. `None` if it is in use.
    fn choose_id(&mut self, requested: i64) -> Option<i64> {
        if requested != 0 {
            return (!self.watchers.contains_key(&requested)).then_some(requested);
        }
        let id = (self.next_id..).find(|id| !self.watchers.contains_key(id))?;
        self.next_id = id + 1;
        Some(id)
    }

    async fn refuse(&mut self, reason: &str) -> Result<(), Error> {
        let cancel_reason = reason.to_owned();
        let refusal = response(self.latest, NO_WATCH_ID);
        self.send(WatchResponse { created: true, canceled: true, cancel_reason, ..refusal }).await
    }

    /// Reports a revision that all watchers have reached. As a member does, ignores the request if
    /// a watcher is catching up or starts in the future.
    async fn progress(&mut self) -> Result<(), Error> {
        // Request progress once from each feed, and take the lowest revision.
        let mut feeds: Vec<_> = self.watchers.values().map(|it| it.cursor.feed().clone()).collect();
        feeds.sort_by_key(Arc::as_ptr);
        feeds.dedup_by(|one, other| Arc::ptr_eq(one, other));
        let mut reports = Vec::new();
        for feed in &feeds {
            reports.push(feed.progress(self.latest.revision));
        }
        let headers = tokio::time::timeout(PROGRESS_TIMEOUT, join_all(reports)).await;
        let lowest = headers.unwrap_or_default().into_iter().min_by_key(|header| header.revision);

        // Cursors may leave these feeds during the sends below, and a feed without readers must
        // close.
        drop(feeds);
        let Some(header) = lowest else { return Ok(()) };

        // The response must follow all events up to that revision.
        for id in self.watchers.keys().copied().collect::<Vec<_>>() {
            while self.send_next(id, header.revision).await? {}
            self.wait_for(id);
        }

        let has_reached = |watcher: &Watcher| {
            watcher.cursor.has_passed(header.revision)
                && watcher.start_revision <= header.revision + 1
        };
        if self.latest.revision > header.revision || !self.watchers.values().all(has_reached) {
            return Ok(());
        }
        self.advance(header);
        self.send(response(header, NO_WATCH_ID)).await
    }

    /// Sends a watcher's next item up to `revision_max`. False if there is none.
    async fn send_next(&mut self, id: i64, revision_max: i64) -> Result<bool, Error> {
        let Some(watcher) = self.watchers.get_mut(&id) else { return Ok(false) };
        let Some(item) = watcher.cursor.read(revision_max) else { return Ok(false) };

        match item {
            Item::Events(header, events, revision) => {
                let bytes_max = if watcher.fragment { FRAGMENT_BYTES } else { usize::MAX };
                self.advance(ResponseHeader { revision, ..header });
                let whole = WatchResponse { events, ..response(header, id) };
                for fragment in watch::split_into_fragments(whole, bytes_max) {
                    self.send(fragment).await?;
                }
            }
            Item::Progress(header) => {
                self.advance(header);
                self.send(response(header, id)).await?;
            }
            Item::Closed(Closed::Compacted(header, compact_revision)) => {
                self.watchers.remove(&id);
                let canceled = response(header, id);
                self.send(WatchResponse { canceled: true, compact_revision, ..canceled }).await?;
            }
            Item::Closed(Closed::Canceled(header, cancel_reason)) => {
                self.watchers.remove(&id);
                let canceled = response(header, id);
                let end = Error::new(Code::Unavailable, cancel_reason.clone());
                self.send(WatchResponse { canceled: true, cancel_reason, ..canceled }).await?;
                // As a member does, because some clients ignore the cancellation.
                if self.watchers.is_empty() {
                    return Err(end);
                }
            }
            Item::Closed(Closed::Failed(error)) => return Err(error),
        }
        Ok(true)
    }

    /// Makes [`readable`](Self::readable) yield a watcher once it has more to send.
    fn wait_for(&mut self, id: i64) {
        let Some(watcher) = self.watchers.get_mut(&id) else { return };
        let (readable, waiting) = abortable(watcher.cursor.readable().map(move |()| id).boxed());
        if let Some(previous) = watcher.waiting.replace(waiting) {
            previous.abort();
        }
        self.readable.push(readable);
    }

    fn advance(&mut self, header: ResponseHeader) {
        if header.revision >= self.latest.revision {
            self.latest = header;
        }
    }

    async fn send(&mut self, response: WatchResponse) -> Result<(), Error> {
        self.log.response(Method::Watch, None);
        if watch::weight(&response) > QUEUED_RESPONSE_BYTES_MAX {
            // Reserving every slot waits until the queue is empty.
            drop(self.sender.reserve_many(self.sender.max_capacity()).await);
        }
        self.sender.send(Ok(response)).await.map_err(|_| EtcdError::WatchCanceled.into())
    }
}

fn response(header: ResponseHeader, watch_id: i64) -> WatchResponse {
    WatchResponse { header: Some(header), watch_id, ..WatchResponse::default() }
}
