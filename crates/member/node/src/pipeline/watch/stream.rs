//! Watch streams: the bounded channels between the hub and each client.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::task::{self, Poll, Waker, ready};
use std::time::Duration;

use activity::Source;
use bytes::Bytes;
use mvcc::ReadView;
use proto::error::Error;
use proto::raw::WatchResponse;
use service::{Caller, ConnectionId, Share};
use tokio::sync::Semaphore;
use types::locked;
use watch::{Action, Create, Event, Hub, Probes, StreamId};

use super::feed::ViewFeed;
use super::lag::{LagReport, LagRequests};
use super::outbox::Outbox;
use crate::metrics::Sent;
use crate::pipeline::Queues;
use crate::state::Context;

/// How many requests of one stream may be queued for the hub.
const WAITING_MAX: u32 = 1024;

/// The open watch streams: the link between the hub and its clients.
pub(crate) struct WatchStreams {
    context: Arc<Context>,
    queues: Arc<Queues>,
    feed: ViewFeed,
    table: Mutex<Table>,
    lag_requests: LagRequests,
    probes: Arc<Probes>,
}

/// The open streams by ID.
#[derive(Default)]
struct Table {
    next: u64,
    open: BTreeMap<StreamId, Open>,
}

/// The hub's side of a stream.
struct Open {
    outbox: Arc<Outbox>,
    /// Limits the stream's requests in the hub's queue.
    permits: Arc<Semaphore>,
    /// The client, for reports of lagging watchers.
    source: Option<Arc<Source>>,
}

impl Drop for Open {
    /// Wakes the reader, and the senders that wait for a permit.
    fn drop(&mut self) {
        self.outbox.close();
        self.permits.close();
    }
}

impl WatchStreams {
    pub(crate) fn new(context: &Arc<Context>, queues: &Arc<Queues>) -> Self {
        Self {
            context: Arc::clone(context),
            queues: Arc::clone(queues),
            feed: ViewFeed::new(queues),
            table: Mutex::default(),
            lag_requests: LagRequests::default(),
            probes: Arc::default(),
        }
    }

    pub(crate) const fn feed(&self) -> &ViewFeed {
        &self.feed
    }

    pub(super) fn probes(&self) -> Arc<Probes> {
        Arc::clone(&self.probes)
    }

    pub(crate) fn record_probe(&self, connection: ConnectionId, key: Bytes, revision: i64) {
        if self.probes.record(connection.0, key, revision) {
            self.queues.watch().push(Event::Wake);
        }
    }

    /// Opens a stream and returns its two sides.
    pub(crate) fn open(self: &Arc<Self>) -> (WatchRequests, WatchStream) {
        let outbox = Arc::<Outbox>::default();
        let permits = Arc::new(Semaphore::new(WAITING_MAX as usize));
        let id = {
            let mut table = locked(&self.table);
            let id = StreamId(table.next);
            table.next += 1;
            let open =
                Open { outbox: Arc::clone(&outbox), permits: Arc::clone(&permits), source: None };
            table.open.insert(id, open);
            id
        };

        self.feed.open(id);

        let requests = WatchRequests { queues: Arc::clone(&self.queues), id, permits };
        let stream = WatchStream {
            streams: Arc::clone(self),
            id,
            outbox,
            batch: VecDeque::new(),
            waited: Duration::ZERO,
            taken_bytes: 0,
            taken_events: 0,
            unsent: None,
        };
        (requests, stream)
    }

    /// The watch thread's report of the watchers. A stopped thread never responds, so the caller
    /// needs a timeout.
    pub(crate) async fn lag_report(&self) -> Option<LagReport> {
        let report = self.lag_requests.register();
        self.queues.watch().push(Event::Wake);
        report.await.ok()
    }

    /// Responds to the callers of [`lag_report`](Self::lag_report).
    pub(super) fn report_lag(&self, hub: &Hub<ReadView>) {
        let source_of = |stream| locked(&self.table).open.get(&stream)?.source.clone();
        self.lag_requests.respond(hub, source_of);
    }

    /// Closes all streams, so that their readers get `None`.
    pub(super) fn close_all(&self) {
        locked(&self.table).open.clear();
    }

    pub(super) fn release_permits(&self, stream: StreamId, permits: u32) {
        let table = locked(&self.table);
        if let Some(open) = table.open.get(&stream) {
            open.permits.add_permits(permits as usize);
        }
    }

    /// Queues the hub's responses, one batch per stream, and closes the streams that it has ended.
    pub(super) fn deliver(&self, actions: Vec<Action>) {
        if actions.is_empty() {
            return;
        }

        // Unlike in Go, a `sleep` that has begun here keeps blocking all watches after the fail
        // point is deleted.
        env::fail_point!("beforeSendWatchResponse");

        let mut batches: BTreeMap<StreamId, Vec<WatchResponse>> = BTreeMap::new();
        let mut ended = Vec::new();
        for action in actions {
            match action {
                Action::Send(stream, response) => batches.entry(stream).or_default().push(response),
                Action::End(stream, reason) => ended.push((stream, reason)),
            }
        }

        let now = self.context.now();
        let responses_max = self.context.limits().watch.stream_responses;
        let mut readers = Vec::new();
        let mut table = locked(&self.table);
        for (stream, mut batch) in batches {
            let Some(Open { outbox, .. }) = table.open.get(&stream) else { continue };
            let room = responses_max.saturating_sub(outbox.len());
            let overflows = batch.len() > room;
            batch.truncate(room);
            self.context.metrics().watches.queued(count_events(&batch));
            readers.extend(outbox.push(batch, now));
            if overflows {
                // The reader lets control messages pile up. Close the stream so that it notices.
                table.open.remove(&stream);
            }
        }

        // Streams end after their responses are queued, so that the readers still get those.
        for (stream, reason) in ended {
            if let Some(open) = table.open.remove(&stream) {
                open.outbox.set_end_reason(reason);
            }
        }

        // A woken reader may drop its stream, which locks the table.
        drop(table);
        lend::scope(|| self.context.wake_each(readers, Waker::wake));
    }
}

fn count_events<'a>(responses: impl IntoIterator<Item = &'a WatchResponse>) -> usize {
    responses.into_iter().map(|response| response.events.len()).sum()
}

/// The receiving side of a watch stream. Dropping it cancels the stream's watchers.
pub struct WatchStream {
    streams: Arc<WatchStreams>,
    id: StreamId,
    outbox: Arc<Outbox>,
    /// The rest of the last batch from the outbox.
    batch: VecDeque<WatchResponse>,
    /// How long that batch was queued.
    waited: Duration,
    /// The weight of the responses received but not yet reported to the hub.
    taken_bytes: usize,
    /// The events received but not yet counted in the metrics.
    taken_events: usize,
    /// Covers the responses up to the last one received.
    unsent: Option<Unsent>,
}

/// The weight of responses that count against their stream's room until this is dropped.
struct Unsent {
    queues: Arc<Queues>,
    stream: StreamId,
    bytes: usize,
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.queues.watch().push_report(Event::Drained(self.stream, self.bytes));
    }
}

/// The sending side of a watch stream, usable concurrently with the receiving side. Sending waits
/// while the hub is backlogged.
#[derive(Clone)]
pub struct WatchRequests {
    queues: Arc<Queues>,
    id: StreamId,
    permits: Arc<Semaphore>,
}

impl WatchRequests {
    /// Names the stream's user, which is empty if it is anonymous. From now on, a watcher gets
    /// events only while that user may read its range.
    pub fn set_user(&self, user: &str) {
        self.queues.watch().push_no_wake(Event::User(self.id, user.to_owned()));
    }

    /// Creates a watcher.
    pub async fn create(&self, create: Create) {
        self.send(Event::Create(self.id, create)).await;
    }

    /// Rejects a create request, in order with the stream's other responses.
    pub async fn refuse(&self, reason: String) {
        self.send(Event::Refuse(self.id, reason)).await;
    }

    /// Cancels a watcher.
    pub async fn cancel(&self, watch_id: i64) {
        self.send(Event::Cancel(self.id, watch_id)).await;
    }

    /// Requests a progress notification.
    pub async fn progress(&self) {
        self.send(Event::Progress(self.id)).await;
    }

    async fn send(&self, event: Event<ReadView>) {
        let (_, permits) = permits_of(&event).expect("the event is a client request");
        // An error means that the stream is closed.
        let Ok(taken) = self.permits.acquire_many(permits).await else { return };
        // The watch thread returns the permits once it has handled the request.
        taken.forget();
        self.queues.watch().push(event);
    }
}

impl WatchStream {
    /// Names the stream's client, for its connection's limit and for reports of lagging watchers.
    pub fn set_caller(&self, caller: &Caller) {
        if let Some(open) = locked(&self.streams.table).open.get_mut(&self.id) {
            open.source.clone_from(&caller.source);
        }
        if let Some(connection) = caller.connection {
            self.streams.queues.watch().push_no_wake(Event::Connection(self.id, connection.0));
        }
    }

    /// Why the stream has lost its last watcher, if that has ended the stream.
    #[must_use]
    pub fn end_reason(&self) -> Option<Error> {
        self.outbox.end_reason()
    }

    /// See [`service::Replies::take_share`].
    pub fn take_share(&mut self) -> Option<Share> {
        self.unsent.take().map(Share::new)
    }

    /// The next response, with only the revision set in its header; `None` once the stream ends.
    pub async fn next(&mut self) -> Option<WatchResponse> {
        let response = std::future::poll_fn(|context| self.poll_next(context)).await?;
        // This caller takes no share, so it is released now instead of at the next poll.
        self.unsent = None;
        Some(response)
    }

    /// Polls for the [next](Self::next) response.
    pub fn poll_next(&mut self, context: &task::Context<'_>) -> Poll<Option<WatchResponse>> {
        // Releases the previous response's share, unless the transport has taken it.
        self.unsent = None;

        if self.batch.is_empty()
            && let Some(batch) = ready!(self.outbox.poll_take(context))
        {
            self.waited = self.streams.context.now().since(batch.since);
            self.batch = batch.responses;
        }

        // Weighing visits all events, so only a borrowed poll does it here.
        if lend::is_borrowed()
            && let Some(next) = self.batch.front()
        {
            ready!(lend::poll_spend(context, watch::weight(next)));
        }

        let response = self.batch.pop_front();
        if let Some(response) = &response {
            self.account(response);
        }
        Poll::Ready(response)
    }

    /// Reports a received response to the metrics and the hub, together with others if possible.
    fn account(&mut self, response: &WatchResponse) {
        let WatchStreams { context, queues, .. } = &*self.streams;
        let metrics = &context.metrics().watches;
        let limits = &context.limits().watch;

        metrics.sent(kind_of(response), self.waited);
        self.taken_bytes += watch::weight(response);
        self.taken_events += response.events.len();

        let ends_batch = self.batch.is_empty();
        if ends_batch {
            // Frees the batch's buffer, which an idle stream would otherwise keep.
            self.batch = VecDeque::new();
        } else if self.taken_bytes < limits.stream_bytes / 2 {
            // The hub refills what is reported in one step, so larger reports yield larger
            // responses.
            return;
        }

        metrics.taken(std::mem::take(&mut self.taken_events));

        // A small remainder leaves the hub most of the stream's room, and is not worth a wake-up.
        let is_small_remainder = ends_batch && self.taken_bytes < limits.stream_bytes_min / 4;
        if !is_small_remainder {
            let bytes = std::mem::take(&mut self.taken_bytes);
            self.unsent = Some(Unsent { queues: Arc::clone(queues), stream: self.id, bytes });
        }
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        locked(&self.streams.table).open.remove(&self.id);

        // Unread events must leave the gauge of pending events. The outbox is closed, so the poll
        // takes all that is left.
        let mut unread = count_events(&self.batch);
        let context = task::Context::from_waker(Waker::noop());
        if let Poll::Ready(Some(batch)) = self.outbox.poll_take(&context) {
            unread += count_events(&batch.responses);
        }
        let metrics = &self.streams.context.metrics().watches;
        metrics.taken(self.taken_events);
        metrics.dropped(unread);

        self.streams.feed.close(self.id);
    }
}

fn kind_of(response: &WatchResponse) -> Sent {
    match response.events.len() {
        0 if response.created || response.canceled => Sent::Control,
        0 => Sent::Progress,
        events => Sent::Events(events),
    }
}

/// The stream of a client request, and how many permits the request holds while it is queued.
/// `None` for other events.
pub(super) const fn permits_of(event: &Event<ReadView>) -> Option<(StreamId, u32)> {
    match event {
        Event::Create(stream, _) | Event::Refuse(stream, _) | Event::Cancel(stream, _) => {
            Some((*stream, 1))
        }
        // The hub visits all of the stream's watchers for this, so allow only one at a time.
        Event::Progress(stream) => Some((*stream, WAITING_MAX)),
        _ => None,
    }
}
