//! Watch streams: the bounded channels between the hub and each client.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use mvcc::ReadView;
use proto::raw::WatchResponse;
use tokio::sync::{Semaphore, mpsc};
use watch::{Action, Create, Event, StreamId};

use crate::pipeline::Queues;
use crate::state::Context;
use crate::sync::locked;

/// How many requests of one stream may be queued for the hub.
const WAITING_MAX: u32 = 1024;

/// The open watch streams: the link between the hub and its clients.
pub(crate) struct WatchStreams {
    context: Arc<Context>,
    queues: Arc<Queues>,
    table: Mutex<Table>,
}

/// The open streams by ID.
#[derive(Default)]
struct Table {
    next: u64,
    open: HashMap<StreamId, Open>,
}

/// The hub's side of a stream.
struct Open {
    responses: mpsc::Sender<WatchResponse>,
    /// Limits the stream's requests in the hub's queue.
    permits: Arc<Semaphore>,
}

impl Drop for Open {
    /// Wakes the senders that wait for a permit.
    fn drop(&mut self) {
        self.permits.close();
    }
}

impl WatchStreams {
    pub(crate) fn new(context: &Arc<Context>, queues: &Arc<Queues>) -> Self {
        Self { context: Arc::clone(context), queues: Arc::clone(queues), table: Mutex::default() }
    }

    /// Opens a stream and returns its two sides.
    pub(crate) fn open(self: &Arc<Self>) -> (WatchRequests, WatchStream) {
        let (sender, responses) = mpsc::channel(self.context.limits().watch.stream_responses);
        let permits = Arc::new(Semaphore::new(WAITING_MAX as usize));
        let id = {
            let mut table = locked(&self.table);
            let id = StreamId(table.next);
            table.next += 1;
            table.open.insert(id, Open { responses: sender, permits: Arc::clone(&permits) });
            id
        };
        self.queues.watch().push(Event::Open(id));
        let requests = WatchRequests { queues: Arc::clone(&self.queues), id, permits };
        (requests, WatchStream { streams: Arc::clone(self), id, responses, taken: 0 })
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

    pub(super) fn deliver(&self, actions: Vec<Action>) {
        if actions.is_empty() {
            return;
        }
        env::fail_point!("beforeSendWatchResponse");
        let mut table = locked(&self.table);
        for Action::Send(stream, response) in actions {
            let events = response.events.len();
            let sent = table.open.get(&stream).map(|open| open.responses.try_send(response));
            if matches!(sent, Some(Ok(()))) {
                self.context.metrics().watches.queued(events);
            }
            if sent.is_some_and(|sent| sent.is_err()) {
                // The reader is gone, or lets control messages pile up. Close the stream so that it
                // notices.
                table.open.remove(&stream);
            }
        }
    }
}

/// The receiving side of a watch stream. Dropping it cancels the stream's watchers.
pub struct WatchStream {
    streams: Arc<WatchStreams>,
    id: StreamId,
    responses: mpsc::Receiver<WatchResponse>,
    /// The weight of the responses received but not yet reported to the hub.
    taken: usize,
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
        taken.forget();
        self.queues.watch().push(event);
    }
}

impl WatchStream {
    /// The next response, with only the revision set in its header; `None` once the member stops.
    pub async fn next(&mut self) -> Option<WatchResponse> {
        let response = self.responses.recv().await?;
        self.streams.context.metrics().watches.taken(response.events.len());
        self.taken += watch::weight(&response);
        // The hub refills what is reported in one step, so larger reports yield larger responses.
        if self.taken >= self.streams.context.limits().watch.stream_bytes / 2
            || self.responses.is_empty()
        {
            let taken = std::mem::take(&mut self.taken);
            self.streams.queues.watch().push(Event::Drained(self.id, taken));
        }
        Some(response)
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        locked(&self.streams.table).open.remove(&self.id);
        while let Ok(response) = self.responses.try_recv() {
            self.streams.context.metrics().watches.dropped(response.events.len());
        }
        self.streams.queues.watch().push(Event::Close(self.id));
    }
}

/// How many permits a client request holds while it is queued; `None` for other events.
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
