//! The turns of the watch hub, and the streams of those who watch.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use env::Monotonic;
use mvcc::ReadView;
use proto::twin::WatchResponse;
use tokio::sync::{Semaphore, mpsc};
use watch::{Action, Create, Event, Hub, Limits, StreamId};

use crate::handle::Node;
use crate::shared::Shared;

/// How soon changed numbers of streams and watches are told: counting them looks at every stream.
const COUNTS_INTERVAL: Duration = Duration::from_millis(200);

/// Messages of one stream that may wait for the hub.
const WAITING_MAX: u32 = 1024;

/// Where the responses of each stream go.
#[derive(Default)]
pub(crate) struct Streams {
    next: u64,
    open: HashMap<StreamId, Open>,
}

/// The hub's end of a stream.
struct Open {
    responses: mpsc::Sender<WatchResponse>,
    /// For messages that are to wait for the hub.
    places: Arc<Semaphore>,
}

impl Drop for Open {
    /// Whoever waits for a place waits no longer.
    fn drop(&mut self) {
        self.places.close();
    }
}

/// A client's stream of watches. Dropping it ends them.
pub struct WatchStream {
    shared: Arc<Shared>,
    id: StreamId,
    responses: mpsc::Receiver<WatchResponse>,
    /// The weight of what was taken and not told to the hub yet.
    taken: usize,
}

/// The sending side of a stream, which may be used beside the receiving one. Who sends faster than the
/// hub takes it has to wait.
#[derive(Clone)]
pub struct WatchRequests {
    shared: Arc<Shared>,
    id: StreamId,
    places: Arc<Semaphore>,
}

impl Node {
    /// Opens a stream.
    #[must_use]
    pub fn open_watch(&self) -> (WatchRequests, WatchStream) {
        let shared = Arc::clone(&self.0);
        let (sender, responses) = mpsc::channel(shared.limits.watch.stream_responses);
        let places = Arc::new(Semaphore::new(WAITING_MAX as usize));
        let id = {
            let mut streams = shared.streams.lock().unwrap_or_else(PoisonError::into_inner);
            let id = StreamId(streams.next);
            streams.next += 1;
            streams.open.insert(id, Open { responses: sender, places: Arc::clone(&places) });
            id
        };
        shared.watch.complete(Event::Open(id));
        let requests = WatchRequests { shared: Arc::clone(&shared), id, places };
        (requests, WatchStream { shared, id, responses, taken: 0 })
    }
}

impl WatchRequests {
    /// Begins a watch.
    pub async fn create(&self, create: Create) {
        self.tell(Event::Create(self.id, create)).await;
    }

    /// Answers a watch that may not be, in its place among the others.
    pub async fn refuse(&self, reason: String) {
        self.tell(Event::Refuse(self.id, reason)).await;
    }

    /// Ends a watch.
    pub async fn cancel(&self, watch_id: i64) {
        self.tell(Event::Cancel(self.id, watch_id)).await;
    }

    /// Asks how far the stream has been served.
    pub async fn progress(&self) {
        self.tell(Event::Progress(self.id)).await;
    }

    async fn tell(&self, event: Event<ReadView>) {
        let (_, places) = places(&event).expect("it is a client's");
        // An error means that the stream has ended.
        let Ok(taken) = self.places.acquire_many(places).await else { return };
        taken.forget();
        self.shared.watch.complete(event);
    }
}

impl WatchStream {
    /// The next response, its header with the revision alone; `None` when the member stops.
    pub async fn next(&mut self) -> Option<WatchResponse> {
        let response = self.responses.recv().await?;
        self.shared.metrics.watches.taken(response.events.len());
        self.taken += watch::weight(&response);
        // The hub refills what is reported in one step: larger reports make larger responses.
        if self.taken >= self.shared.limits.watch.stream_bytes / 2 || self.responses.is_empty() {
            let taken = std::mem::take(&mut self.taken);
            self.shared.watch.complete(Event::Drained(self.id, taken));
        }
        Some(response)
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        let mut streams = self.shared.streams.lock().unwrap_or_else(PoisonError::into_inner);
        streams.open.remove(&self.id);
        drop(streams);
        while let Ok(response) = self.responses.try_recv() {
            self.shared.metrics.watches.dropped(response.events.len());
        }
        self.shared.watch.complete(Event::Close(self.id));
    }
}

/// The hub's turns.
pub(crate) struct WatchTurns {
    hub: Hub<ReadView>,
    /// Of the last view that came.
    compacted: i64,
    events: Vec<Event<ReadView>>,
    counting: Counting,
}

impl WatchTurns {
    pub(crate) fn new(shared: &Shared) -> Self {
        let of_requests = shared.settings.request_bytes_max.saturating_add(512 << 10);
        let limits = &shared.limits.watch;
        let limits = Limits {
            stream_bytes_max: limits.stream_bytes,
            total_bytes_max: limits.total_bytes,
            stream_bytes_min: limits.stream_bytes_min,
            events_max: limits.events,
            read_bytes_max: limits.read_bytes,
            fragment_bytes_max: of_requests.min(limits.fragment_bytes),
        };
        let first = shared.view().read.clone();
        let compacted = first.compact_revision();
        let (hub, events) = (Hub::new(first, limits), Vec::new());
        Self { hub, compacted, events, counting: Counting::default() }
    }

    /// How long there is nothing to do if nothing comes; `None` for as long as nothing comes.
    pub(crate) fn wait(&self, shared: &Shared) -> Option<Duration> {
        if self.hub.is_behind() { Some(Duration::ZERO) } else { self.counting.wait(shared) }
    }

    /// Feeds the hub and delivers what it says, waiting for at most so long for something to come.
    ///
    /// # Errors
    /// When the history cannot be read: final.
    pub(crate) fn turn(
        &mut self,
        shared: &Shared,
        wait: Option<Duration>,
    ) -> Result<(), mvcc::Error> {
        let was_behind = self.hub.is_behind();
        shared.watch.drain(&mut self.events, wait);
        keep_needed_views(&mut self.events, &mut self.compacted);
        self.counting.changed(shared, was_behind || !self.events.is_empty());
        for event in self.events.drain(..) {
            let places = places(&event);
            deliver(shared, self.hub.handle(event)?);
            if let Some((stream, places)) = places {
                give_back(shared, stream, places);
            }
        }
        if self.hub.is_behind() {
            deliver(shared, self.hub.catch_up()?);
        }
        self.counting.tell_if_due(shared, &self.hub);
        Ok(())
    }

    /// Ends the streams.
    pub(crate) fn end(shared: &Shared) {
        shared.streams.lock().unwrap_or_else(PoisonError::into_inner).open.clear();
    }
}

/// When the numbers of streams and watches are told next; never while nothing has changed.
#[derive(Default)]
struct Counting {
    due: Option<Monotonic>,
}

impl Counting {
    /// How long there is nothing to tell; `None` for as long as nothing changes.
    fn wait(&self, shared: &Shared) -> Option<Duration> {
        self.due.map(|due| due.since(shared.clock.now()))
    }

    fn changed(&mut self, shared: &Shared, changed: bool) {
        if changed && self.due.is_none() {
            self.due = Some(shared.clock.now() + COUNTS_INTERVAL);
        }
    }

    fn tell_if_due(&mut self, shared: &Shared, hub: &Hub<ReadView>) {
        if self.due.is_some_and(|due| due <= shared.clock.now()) {
            self.due = None;
            let (watchers, behind) = hub.counts();
            shared.metrics.watches.counts(hub.streams(), watchers, behind);
        }
    }
}

/// The places that a client's message takes while it waits for the hub; `None` for what comes from
/// elsewhere.
const fn places(event: &Event<ReadView>) -> Option<(StreamId, u32)> {
    match event {
        Event::Create(stream, _) | Event::Refuse(stream, _) | Event::Cancel(stream, _) => {
            Some((*stream, 1))
        }
        // The hub looks at all watches of the stream for it: one at a time.
        Event::Progress(stream) => Some((*stream, WAITING_MAX)),
        _ => None,
    }
}

fn give_back(shared: &Shared, stream: StreamId, places: u32) {
    let streams = shared.streams.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(open) = streams.open.get(&stream) {
        open.places.add_permits(places as usize);
    }
}

/// Of several views that wait the last is worth reading, as it shows all, and the first with each
/// compact revision, as it still has what that compaction removes. So is the last before a client's
/// message: the client may know of what it shows, and the answer tells a revision.
fn keep_needed_views(events: &mut Vec<Event<ReadView>>, compacted: &mut i64) {
    let mut is_outdated = false;
    let mut outdated = Vec::new();
    for event in events.iter().rev() {
        if let Event::View(_) = event {
            outdated.push(std::mem::replace(&mut is_outdated, true));
        } else if places(event).is_some() {
            is_outdated = false;
        }
    }
    events.retain(|event| {
        if let Event::Replaced(view) = event {
            *compacted = view.compact_revision();
        }
        let Event::View(view) = event else { return true };
        let is_first = *compacted != view.compact_revision();
        *compacted = view.compact_revision();
        outdated.pop() == Some(false) || is_first
    });
}

fn deliver(shared: &Shared, actions: Vec<Action>) {
    if actions.is_empty() {
        return;
    }
    env::fail_point!("beforeSendWatchResponse");
    let mut streams = shared.streams.lock().unwrap_or_else(PoisonError::into_inner);
    for Action::Send(stream, response) in actions {
        let events = response.events.len();
        let sent = streams.open.get(&stream).map(|open| open.responses.try_send(response));
        if matches!(sent, Some(Ok(()))) {
            shared.metrics.watches.queued(events);
        }
        if sent.is_some_and(|sent| sent.is_err()) {
            // Its reader is gone, or lets control messages pile up: an end it can see.
            streams.open.remove(&stream);
        }
    }
}
