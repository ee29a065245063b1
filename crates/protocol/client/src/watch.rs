//! A watch that survives reconnects.
//!
//! Each watch has a stream of its own. When the stream breaks, the watch resumes on the next
//! connection from the revision after the last one that it returned.
//!
//! Invariants: `next_revision` is greater than the revision of every returned event and at most one
//! more than the revision that the server reported as sent, so no event is lost or duplicated. All
//! events of a revision arrive in one response, because fragmentation is never requested.

use std::sync::Arc;
use std::time::Duration;

use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use tokio::sync::mpsc::{Sender, channel};
use tokio::time::{Instant, timeout_at};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};

use crate::client::{Client, renewals_max};
use crate::error::Error;
use crate::grpc::etcdserverpb::watch_client::WatchClient;
use crate::pool::{Generation, Slot};

/// Capacity of the request queue, which holds the create request and progress requests.
const REQUESTS_MAX: usize = 16;

/// The idle time after which a watch that tracks its progress requests it. The time doubles, up to
/// the maximum, while the server does not respond; Go's gRPC proxy logs an error instead. The
/// minimum is below the three election timeouts after which a member without a leader closes the
/// stream, so the watch then knows its latest revision.
const IDLE_TIME_MIN: Duration = Duration::from_secs(2);
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);

/// The watch ID in the response to a progress request.
const PROGRESS_WATCH_ID: i64 = -1;

/// A single watch. Dropping it cancels the watch.
#[derive(Debug)]
pub struct Watch {
    client: Arc<Client>,
    request: WatchCreateRequest,
    /// The revision to resume from; 0 until the server has reported where the watch starts.
    next_revision: i64,
    stream: Option<OpenStream>,
    /// The server has canceled the watch.
    canceled: bool,
    /// Token renewals since the last response. Reconnects do not count, since a restarted cluster
    /// can need many of them before it rejects the old token.
    renewals: u32,
    /// The idle time before the next progress request; `None` unless progress is tracked.
    idle_time: Option<Duration>,
    /// The caller's progress requests that have no response yet.
    progress_requests: usize,
}

#[derive(Debug)]
struct OpenStream {
    requests: Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    generation: Generation,
    /// When to request progress, and the idle time that ends then. It outlasts a canceled call.
    idle: Option<(Instant, Duration)>,
    /// A progress request that the caller did not make has no response yet.
    is_tracking: bool,
    _slot: Slot,
}

impl OpenStream {
    /// Waits for a response, and requests progress after `idle_time` without one.
    async fn message(
        &mut self,
        idle_time: Option<Duration>,
    ) -> Result<Option<WatchResponse>, Status> {
        let Some(first) = idle_time else { return self.responses.message().await };
        let after = |time| (Instant::now() + time, time);
        loop {
            let (due, idle_time) = *self.idle.get_or_insert_with(|| after(first));
            if let Ok(result) = timeout_at(due, self.responses.message()).await {
                self.idle = None;
                if matches!(&result, Ok(Some(response)) if is_requested_progress(response)) {
                    self.is_tracking = false;
                }
                return result;
            }

            // If the stream has broken, the next read detects it.
            let _ = self.requests.try_send(progress_request());
            self.is_tracking = true;
            self.idle = Some(after((idle_time * 2).min(IDLE_TIME_MAX)));
        }
    }
}

fn progress_request() -> WatchRequest {
    WatchRequest { request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})) }
}

fn is_requested_progress(response: &WatchResponse) -> bool {
    response.watch_id == PROGRESS_WATCH_ID && !response.canceled && response.events.is_empty()
}

impl Watch {
    /// Creates a watch from `request`; start revision 0 means "from now on". Nothing is sent before
    /// the first call of [`next`](Self::next) or [`request_progress`](Self::request_progress).
    #[must_use]
    pub fn new(client: Arc<Client>, request: WatchCreateRequest) -> Self {
        let mut request = WatchCreateRequest { fragment: false, ..request };
        client.namespace.prefix_watch(&mut request);
        let next_revision = request.start_revision;
        Self {
            client,
            request,
            next_revision,
            stream: None,
            canceled: false,
            renewals: 0,
            idle_time: None,
            progress_requests: 0,
        }
    }

    /// Requests progress every 2 s while the watch is idle, without returning the responses.
    /// Otherwise a watch resumes after its last event, which fails once that is compacted.
    #[must_use]
    pub fn tracking_progress(self) -> Self {
        Self { idle_time: Some(IDLE_TIME_MIN), ..self }
    }

    /// Returns the next response: events, a progress notification or the cancellation (`canceled`),
    /// after which it returns `None`. The response to the create request is not returned. This
    /// method is cancel safe.
    ///
    /// # Errors
    /// If the server rejects the stream.
    pub async fn next(&mut self) -> Result<Option<WatchResponse>, Error> {
        loop {
            match self.receive().await? {
                Some(response) if response.created && !response.canceled => {}
                Some(response) if is_requested_progress(&response) => {
                    if let Some(others) = self.progress_requests.checked_sub(1) {
                        self.progress_requests = others;
                        return Ok(Some(response));
                    }
                }
                other => return Ok(other),
            }
        }
    }

    /// As [`next`](Self::next), but also returns the responses that confirm creation.
    pub(crate) async fn receive(&mut self) -> Result<Option<WatchResponse>, Error> {
        let mut tries = 0;
        while !self.canceled {
            let idle_time = self.idle_time;
            let open = self.open(&mut tries).await?;
            let generation = open.generation.clone();

            match open.message(idle_time).await {
                Ok(Some(response)) if self.is_canceled_for_token(&response) => {
                    // The stream has no watcher, so it must not outlast a failed or canceled login.
                    self.stream = None;
                    self.client.authenticate().await?;
                    self.renewals += 1;
                }
                Ok(Some(mut response)) => {
                    self.renewals = 0;
                    self.advance(&response);
                    self.client.namespace.strip_events(&mut response);
                    return Ok(Some(response));
                }
                Ok(None) => self.reconnect(generation, &mut tries).await,
                Err(status) => {
                    let error = Error::from(status);
                    if self.client.needs_new_token(&error) {
                        self.client.authenticate().await?;
                    } else if !error.is_temporary() && !self.client.is_transient(&error) {
                        return Err(error);
                    }
                    self.reconnect(generation, &mut tries).await;
                    if self.client.lacks_required_leader(&error, tries) {
                        return Err(error);
                    }
                }
            }
        }
        Ok(None)
    }

    /// Requests a progress notification: the revision up to which all events have been sent.
    /// Cancel safe.
    ///
    /// # Errors
    /// As [`next`](Self::next).
    pub async fn request_progress(&mut self) -> Result<(), Error> {
        if self.canceled {
            return Ok(());
        }

        let mut tries = 0;
        let open = self.open(&mut tries).await?;
        // If the stream has broken, `next` detects it.
        let _ = open.requests.send(progress_request()).await;

        // The response to an earlier request must not take the place of this one's.
        let earlier = usize::from(open.is_tracking);
        open.is_tracking = false;
        self.progress_requests += 1 + earlier;
        Ok(())
    }

    /// Whether the server canceled the watch because of the token, and a new token may succeed.
    fn is_canceled_for_token(&self, response: &WatchResponse) -> bool {
        response.canceled && self.may_renew(&Error::from_canceled_watch(response))
    }

    fn may_renew(&self, error: &Error) -> bool {
        self.renewals < renewals_max(error) && self.client.needs_new_token(error)
    }

    /// Updates the resume revision.
    fn advance(&mut self, response: &WatchResponse) {
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        if response.canceled {
            self.canceled = true;
        } else if response.created {
            // Pin "from now on" to a revision, so that a reconnect resumes from here.
            if self.next_revision == 0 {
                self.next_revision = revision + 1;
            }
        } else if let Some(last) = response.events.last().and_then(|event| event.kv.as_ref()) {
            self.next_revision = last.mod_revision + 1;
        } else {
            self.next_revision = self.next_revision.max(revision + 1);
        }
    }

    async fn reconnect(&mut self, generation: Generation, tries: &mut u32) {
        self.stream = None;
        *tries += 1;
        self.client.fail_over(generation).await;
        self.client.backoff(*tries).await;
    }

    /// Returns the stream, opening one if necessary.
    async fn open(&mut self, tries: &mut u32) -> Result<&mut OpenStream, Error> {
        while self.stream.is_none() {
            let (channel, generation) = self.client.connected().await?;
            let create =
                WatchCreateRequest { start_revision: self.next_revision, ..self.request.clone() };

            let send = |channel| Self::create(channel, create.clone());
            match generation.open_stream(channel, send).await {
                Ok(((requests, responses), slot)) => {
                    self.stream = Some(OpenStream {
                        requests,
                        responses,
                        generation,
                        idle: None,
                        is_tracking: false,
                        _slot: slot,
                    });
                }
                Err(error) if self.may_renew(&error) => {
                    self.client.authenticate().await?;
                    self.renewals += 1;
                }
                Err(error) if error.is_interruption() || self.client.is_transient(&error) => {
                    self.reconnect(generation, tries).await;
                    if self.client.lacks_required_leader(&error, *tries) {
                        return Err(error);
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(self.stream.as_mut().expect("the loop ends with a stream"))
    }

    async fn create(
        connection: crate::Channel,
        create: WatchCreateRequest,
    ) -> Result<(Sender<WatchRequest>, Streaming<WatchResponse>), Error> {
        let (requests, receiver) = channel(REQUESTS_MAX);
        let create = RequestUnion::CreateRequest(create);
        let first = WatchRequest { request_union: Some(create) };
        requests.try_send(first).expect("a new channel has room");

        let mut request = Request::new(ReceiverStream::new(receiver));
        // Makes a member without a leader close the stream instead of leaving it open and silent.
        request.metadata_mut().insert("hasleader", "true".parse().expect("valid ASCII"));
        let mut client = WatchClient::new(connection).max_decoding_message_size(usize::MAX);
        let responses = client.watch(request).await?.into_inner();
        Ok((requests, responses))
    }
}
