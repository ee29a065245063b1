//! Watch clients, which resume after a broken stream until they have received every event.

use crate::api::Api;
use crate::shared::Shared;
use checker::{Member, RecordedResponse, Watch};
use env::{Rng as _, SeededRng};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::Sender;
use tonic::Streaming;

const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

/// How long to wait for the create response before trying another stream.
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval between progress requests.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(700);

const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The members that a watcher connects to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchTarget {
    /// Only this member.
    Member(Member),
    /// Any member, with failover to the next. Revisions that this watcher has seen may be
    /// compacted.
    Any,
}

/// A watch that resumes across streams.
pub struct Watcher {
    shared: Arc<Shared>,
    client: u32,
    watch_target: WatchTarget,
    request: WatchCreateRequest,
    rng: SeededRng,
    cursor: usize,
    /// One record per stream. Each resumes the previous one.
    watches: Vec<Watch>,
    /// All earlier revisions have been received.
    next: i64,
    /// Closes and reopens the stream at this interval.
    reopen: Option<Duration>,
    /// How long to wait for the last events.
    deadline: Duration,
}

/// Why reading a stream stopped.
#[derive(PartialEq, Eq)]
enum StreamEnd {
    /// All events have arrived, or the wait for them timed out.
    Finished,
    /// The stream broke or was closed.
    Broken,
    /// The member cancelled the watch.
    Canceled { compact_revision: i64 },
}

impl Watcher {
    pub fn new(
        shared: Arc<Shared>,
        client: u32,
        watch_target: WatchTarget,
        request: WatchCreateRequest,
        rng: SeededRng,
    ) -> Self {
        let (next, deadline) = (request.start_revision, Duration::from_secs(30));
        Self {
            shared,
            client,
            watch_target,
            request,
            rng,
            cursor: client as usize,
            watches: Vec::new(),
            next,
            reopen: None,
            deadline,
        }
    }

    /// Closes and reopens the stream at the given interval.
    #[must_use]
    pub const fn reopened_every(mut self, time: Duration) -> Self {
        self.reopen = Some(time);
        self
    }

    /// Watches until the workload's last revision has arrived, then submits the records.
    pub async fn run(mut self) {
        let mut target_since: Option<Instant> = None;
        loop {
            let late = target_since.is_some_and(|since| since.elapsed() > self.deadline);
            if self.is_complete() || late || self.is_gone() {
                break;
            }
            if self.shared.target.load(Ordering::Acquire) > 0 {
                target_since.get_or_insert_with(Instant::now);
            }
            let Some((member, api)) = self.connect().await else {
                tokio::time::sleep(RETRY_INTERVAL).await;
                continue;
            };
            match self.read(member, &api, &mut target_since).await {
                StreamEnd::Finished => break,
                StreamEnd::Broken => {
                    self.cursor += 1;
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                StreamEnd::Canceled { compact_revision } => {
                    self.next = self.next.max(compact_revision);
                }
            }
        }
        self.submit();
    }

    fn is_gone(&self) -> bool {
        matches!(self.watch_target, WatchTarget::Member(member) if self.shared.is_removed(member))
    }

    fn is_complete(&self) -> bool {
        let target = self.shared.target.load(Ordering::Acquire);
        target > 0 && self.next > target
    }

    async fn connect(&self) -> Option<(Member, Api)> {
        let (member, endpoint) = match self.watch_target {
            WatchTarget::Member(member) => (member, self.shared.endpoint(member)),
            WatchTarget::Any => {
                let members = self.shared.members();
                members[self.cursor % members.len()].clone()
            }
        };
        self.shared.connect(&endpoint, DIAL_TIMEOUT).await.ok().map(|api| (member, api))
    }

    /// Opens one stream and reads it until it stops.
    async fn read(&mut self, member: Member, api: &Api, since: &mut Option<Instant>) -> StreamEnd {
        let request = WatchCreateRequest { start_revision: self.next, ..self.request.clone() };
        let begin = self.shared.now();
        let Some((requests, mut responses, created)) = open(api, request.clone()).await else {
            return StreamEnd::Broken;
        };
        let created_revision = created.header.as_ref().map(|header| header.revision);
        if self.next == 0 {
            self.next = created_revision.unwrap_or_default() + 1;
        }
        let follows = self.watches.len().checked_sub(1);
        self.watches.push(Watch {
            client: self.client,
            member,
            begin,
            request,
            created_revision,
            responses: Vec::new(),
            live: false,
            follows,
        });
        let opened = Instant::now();
        let mut last_progress_request = Instant::now();
        if created.canceled {
            return self.record_response(created);
        }
        loop {
            if self.is_complete() {
                // The stream stayed open to the end and delivered everything.
                self.current().live = true;
                return StreamEnd::Finished;
            }
            if self.reopen.is_some_and(|time| opened.elapsed() > time) || self.is_gone() {
                return StreamEnd::Broken;
            }
            if self.shared.target.load(Ordering::Acquire) > 0 {
                let waiting = since.get_or_insert_with(Instant::now);
                if waiting.elapsed() > self.deadline {
                    // The stream is open but silent. The checker reports what is missing.
                    self.current().live = true;
                    return StreamEnd::Finished;
                }
            }
            if last_progress_request.elapsed() > PROGRESS_INTERVAL {
                last_progress_request = Instant::now();
                request_progress(&requests).await;
            }
            let wait = PROGRESS_INTERVAL / 2 + Duration::from_millis(self.rng.below(50));
            match tokio::time::timeout(wait, responses.message()).await {
                Err(_) => {}
                Ok(Ok(Some(response))) => match self.record_response(response) {
                    StreamEnd::Finished => {}
                    end => return end,
                },
                Ok(Ok(None) | Err(_)) => return StreamEnd::Broken,
            }
        }
    }

    fn current(&mut self) -> &mut Watch {
        self.watches.last_mut().expect("a stream that is read has a record")
    }

    /// Records a response. Here `Finished` means that the stream continues.
    fn record_response(&mut self, response: WatchResponse) -> StreamEnd {
        let at = self.shared.now();
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        self.shared.see(revision);
        let observed = RecordedResponse::of(at, response);
        if let Some(next) = observed.next() {
            self.next = self.next.max(next);
        }
        if self.watch_target == WatchTarget::Any {
            self.shared.recorded.store(self.next - 1, Ordering::Release);
        }
        let end = match (observed.canceled, observed.compact_revision) {
            (true, compact_revision @ 1..) => StreamEnd::Canceled { compact_revision },
            (true, _) => StreamEnd::Broken,
            (false, _) => StreamEnd::Finished,
        };
        self.current().responses.push(observed);
        end
    }

    fn submit(self) {
        let Self { shared, client, watches, next, .. } = self;
        shared.record(|record| {
            if watches.is_empty() {
                record.errors.push(format!("watch of client {client} from {next} never started"));
            }
            let offset = record.watches.len();
            record.watches.extend(watches.into_iter().map(|watch| {
                let follows = watch.follows.map(|before| before + offset);
                Watch { follows, ..watch }
            }));
        });
    }
}

/// Opens a stream with one watch, and waits for the create response.
async fn open(
    api: &Api,
    request: WatchCreateRequest,
) -> Option<(Sender<WatchRequest>, Streaming<WatchResponse>, WatchResponse)> {
    let (requests, receiver) = tokio::sync::mpsc::channel(4);
    let create = RequestUnion::CreateRequest(request);
    requests.try_send(WatchRequest { request_union: Some(create) }).ok()?;
    let stream = tokio_stream::wrappers::ReceiverStream::new(receiver);
    let mut request = tonic::Request::new(stream);
    // A member without a leader then closes the stream instead of leaving it open and silent.
    request.metadata_mut().insert("hasleader", "true".parse().expect("valid metadata"));
    let mut client = api.watch.clone();
    let creation = async {
        let mut responses = client.watch(request).await.ok()?.into_inner();
        let created = responses.message().await.ok()??;
        Some((requests, responses, created))
    };
    tokio::time::timeout(CREATE_TIMEOUT, creation).await.ok()?
}

async fn request_progress(requests: &Sender<WatchRequest>) {
    let union = RequestUnion::ProgressRequest(WatchProgressRequest {});
    // The reader notices a broken stream.
    let _ = requests.send(WatchRequest { request_union: Some(union) }).await;
}
