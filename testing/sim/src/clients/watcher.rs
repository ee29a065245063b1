//! Watch clients, which resume after a broken stream until they have received every event.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use checker::{Call, Member, RecordedResponse, Watch};
use env::{Rng as _, SeededRng};
use proto::error::Error as EtcdError;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchResponse};

use crate::clients::kubernetes::WATCH_ONLY;
use crate::clients::login;
use crate::clients::session::Session;
use crate::clients::stream::Stream;
use crate::clients::watch_access::WatchAccess;
use crate::servers::ServerHandle;

/// The interval between progress requests.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(900);
/// How long a progress request may prompt notifications, if the watch thread also stalls.
const PROGRESS_EFFECT: Duration = Duration::from_millis(500);
/// The delay between attempts to reach the member.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The retry delay for a guest, which may have to wait until it is granted permission.
const GUEST_RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Before each read, the stream is reopened with a probability of one in this many.
const REOPENED: u64 = 40;

/// One in this many streams has a second, identical watch, so that the two compete for its buffer.
const TWINS: u64 = 3;

/// Upper bound on the start revision of watches that start in the future.
const FUTURE_MAX: u64 = 1500;

/// The members that a watcher connects to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WatchTarget {
    /// Only this member.
    Member(usize),
    /// Any member, with failover. Revisions that this watcher has seen may be compacted.
    Any,
}

/// Why reading a stream stopped.
#[derive(PartialEq, Eq)]
enum StreamEnd {
    /// All events have arrived.
    Finished,
    /// The stream broke or was closed.
    Broken,
    /// The member cancelled the watch.
    Canceled { compact_revision: i64 },
}

/// The result of reading a stream with a timeout.
enum Received {
    Response(WatchResponse),
    Nothing,
    /// The stream is closed.
    Ended,
}

/// A throwaway watch that is created on the stream before the real one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum EdgeCase {
    /// Has a negative start revision.
    Negative,
    /// The stream's first watch, which is cancelled immediately.
    First,
}

fn edge_case(rng: &mut SeededRng) -> Option<EdgeCase> {
    match rng.below(12) {
        0 => Some(EdgeCase::Negative),
        1 => Some(EdgeCase::First),
        _ => None,
    }
}

/// A request to watch every change.
pub(super) fn everything(first_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        start_revision: first_revision,
        ..WatchCreateRequest::default()
    }
}

/// A random watch request.
pub(super) fn random_request(first_revision: i64, rng: &mut SeededRng) -> WatchCreateRequest {
    let (key, range_end) = match rng.below(4) {
        0 => ("\0", "\0"),
        1 => ("registry/", "registry0"),
        2 => ("k/003", ""),
        _ => ("k/", "k/010"),
    };
    let filters = match rng.below(6) {
        0 => vec![FilterType::Noput.into()],
        1 => vec![FilterType::Nodelete.into()],
        _ => Vec::new(),
    };
    WatchCreateRequest {
        key: Bytes::from_static(key.as_bytes()),
        range_end: Bytes::from_static(range_end.as_bytes()),
        start_revision: match rng.below(6) {
            0 | 1 => 0,
            // The cluster may reach this revision late or never.
            2 => first_revision + rng.below(FUTURE_MAX) as i64,
            _ => first_revision,
        },
        filters,
        prev_kv: rng.below(3) == 0,
        progress_notify: rng.below(2) == 0,
        fragment: rng.below(4) == 0,
        ..WatchCreateRequest::default()
    }
}

async fn begin_edge_case(edge_case: Option<EdgeCase>, stream: &mut Stream) {
    let request = WatchCreateRequest {
        key: Bytes::from_static(b"nobody writes this"),
        start_revision: if edge_case == Some(EdgeCase::Negative) { -3 } else { 0 },
        ..WatchCreateRequest::default()
    };
    if edge_case.is_some() {
        stream.create(&request).await;
    }
    if edge_case == Some(EdgeCase::First) {
        stream.cancel(0).await;
    }
}

/// A range call that needs the same permissions as the watch.
fn equivalent_range(request: &WatchCreateRequest) -> Call {
    let (key, range_end) = (request.key.clone(), request.range_end.clone());
    Call::Range(RangeRequest { key, range_end, ..RangeRequest::default() })
}

struct Watcher {
    session: Session,
    watch_target: WatchTarget,
    request: WatchCreateRequest,
    watches: Vec<Watch>,
    /// The second watch of each stream that had one. The last may still be active.
    twins: Vec<Watch>,
    /// The id of the main watch on the current stream.
    watch_id: i64,
    /// All earlier revisions have been received.
    next: i64,
    /// Like `next`, for the stream's second watch while that is active.
    twin_next: Option<i64>,
    /// The time of the last progress request.
    requested_at: Duration,
}

pub(super) async fn run(session: Session, watch_target: WatchTarget, request: WatchCreateRequest) {
    let next = request.start_revision;
    let record = std::sync::Arc::clone(&session.record);
    let (watches, twins) = (Vec::new(), Vec::new());
    let (watch_id, twin_next) = (0, None);
    let mut watcher = Watcher {
        session,
        watch_target,
        request,
        watches,
        twins,
        watch_id,
        next,
        twin_next,
        requested_at: Duration::ZERO,
    };
    record.watching.fetch_add(1, Ordering::Relaxed);
    watcher.watch().await;
    let mut seen = record.seen();
    let offset = seen.watches.len();
    seen.watches.extend(watcher.watches.into_iter().map(|watch| {
        let follows = watch.follows.map(|before| before + offset);
        Watch { follows, ..watch }
    }));
    seen.watches.append(&mut watcher.twins);
    drop(seen);
    record.watching.fetch_sub(1, Ordering::Relaxed);
}

impl Watcher {
    async fn watch(&mut self) {
        while !self.is_complete() {
            let Some(handle) = self.member() else {
                // At the end all members run, so this one has been removed.
                if self.writes_stopped() {
                    return;
                }
                self.session.record.sleep(RETRY_INTERVAL).await;
                continue;
            };
            match self.read(&handle).await {
                StreamEnd::Finished => return,
                // A guest may never regain permission to see the remaining events.
                StreamEnd::Broken if self.session.is_guest() && self.writes_stopped() => return,
                StreamEnd::Broken => {
                    self.session.pick_random_member();
                    let is_guest = self.session.is_guest();
                    self.session
                        .pause(if is_guest { GUEST_RETRY_INTERVAL } else { RETRY_INTERVAL })
                        .await;
                }
                StreamEnd::Canceled { compact_revision } => {
                    self.next = self.next.max(compact_revision)
                }
            }
        }
    }

    fn member(&mut self) -> Option<ServerHandle> {
        let servers = &self.session.record.servers;
        match self.watch_target {
            WatchTarget::Member(number) => servers.get(number),
            WatchTarget::Any => {
                let all = servers.all();
                let chosen = self.session.rng.below(all.len().max(1) as u64) as usize;
                all.get(chosen).cloned()
            }
        }
    }

    /// Whether clients have stopped writing.
    fn writes_stopped(&self) -> bool {
        self.session.record.target.load(Ordering::Relaxed) > 0
    }

    fn is_complete(&self) -> bool {
        self.is_past_target(self.next)
    }

    /// Whether a watch at revision `next` has received all events of the run.
    fn is_past_target(&self, next: i64) -> bool {
        let target = self.session.record.target.load(Ordering::Relaxed);
        target > 0 && next > target
    }

    /// Opens one stream and reads it until it stops.
    async fn read(&mut self, handle: &ServerHandle) -> StreamEnd {
        let request = WatchCreateRequest { start_revision: self.next, ..self.request.clone() };
        let begin = self.session.record.now();
        let mut caller = self.session.caller();
        caller.requires_leader = self.session.rng.below(2) == 0;
        let Ok(mut stream) = Stream::open(handle, caller).await else {
            self.session.count(|tally| tally.streams_refused += 1);
            return StreamEnd::Broken;
        };
        let equivalent_range = equivalent_range(&request);
        let access = self.session.access(handle, &equivalent_range);
        let watch_access = WatchAccess::new(&self.session, handle, equivalent_range.clone());
        let edge_case = edge_case(&mut self.session.rng);
        begin_edge_case(edge_case, &mut stream).await;
        let exposed = handle.node.view().read.revision();
        stream.create(&request).await;
        // The progress notification must come after the events that are still pending.
        if self.session.rng.below(4) == 0 {
            self.request_progress(&mut stream).await;
        }
        if self.end_edge_case(edge_case, &mut stream).await.is_none() {
            return StreamEnd::Broken;
        }
        let Received::Response(created) = self.receive(&mut stream).await else {
            return StreamEnd::Broken;
        };
        let created_revision = created.header.as_ref().map(|header| header.revision);
        self.check_created(created_revision, exposed);
        let is_denied = login::is_denial(&created.cancel_reason);
        if stream.is_api() && (is_denied || !created.canceled) {
            self.session.check_access(handle, &equivalent_range, access, is_denied);
        }
        if login::needs_login(&created.cancel_reason) {
            self.session.count(|tally| tally.watches_denied += 1);
            self.session.log_in(handle).await;
        } else if self.next == 0 {
            self.next = created_revision.unwrap_or_default() + 1;
        }
        let follows = self.watches.len().checked_sub(1);
        let watch = Watch {
            client: self.session.client,
            member: Member(handle.number as u32),
            begin,
            request,
            created_revision,
            responses: Vec::new(),
            live: false,
            follows,
        };
        self.watch_id = created.watch_id;
        self.twin_next = None;
        self.watches.push(watch.clone());
        if created.canceled {
            return self.record_response(created);
        }
        if self.session.rng.below(TWINS) == 0 {
            stream.create(&watch.request).await;
            let begin = self.session.record.now();
            self.twin_next = Some(watch.request.start_revision);
            self.twins.push(Watch { begin, created_revision: None, follows: None, ..watch });
        }
        self.read_responses(handle, &mut stream, watch_access).await
    }

    /// Checks that a watch is not created below a revision that the member had already exposed,
    /// which the client may have seen.
    fn check_created(&self, created: Option<i64>, exposed: i64) {
        if created.is_none_or(|created| created < exposed) {
            let message =
                format!("a watch is created at {created:?}, below served revision {exposed}");
            self.session
                .record
                .kernel
                .after(Duration::ZERO, move |sim| sim.oracles.report(message));
        }
    }

    /// Checks that the throwaway watch is cancelled. Responses arrive in request order. `None` if
    /// they do not arrive.
    async fn end_edge_case(
        &mut self,
        edge_case: Option<EdgeCase>,
        stream: &mut Stream,
    ) -> Option<()> {
        let Some(edge_case) = edge_case else { return Some(()) };
        let Received::Response(mut response) = self.receive(stream).await else { return None };
        // A client without permission gets the cancellation immediately.
        if edge_case == EdgeCase::First && !response.canceled {
            let Received::Response(next) = self.receive(stream).await else { return None };
            response = next;
        }
        if !response.canceled {
            let message = format!("{edge_case:?}: the watch was not cancelled: {response:?}");
            self.session
                .record
                .kernel
                .after(Duration::ZERO, move |sim| sim.oracles.report(message));
        }
        Some(())
    }

    async fn read_responses(
        &mut self,
        handle: &ServerHandle,
        stream: &mut Stream,
        mut access: WatchAccess,
    ) -> StreamEnd {
        loop {
            if self.is_complete() && self.twin_next.is_none_or(|next| self.is_past_target(next)) {
                // The watches stayed open to the end and delivered everything.
                let raw = self.twins.last_mut().filter(|_| self.twin_next.is_some());
                self.watches.last_mut().into_iter().chain(raw).for_each(|watch| watch.live = true);
                return StreamEnd::Finished;
            }
            let is_lost = !self.session.record.servers.is_running(handle);
            let stays_paused = access.is_denied() && self.writes_stopped();
            if is_lost || stays_paused || self.session.rng.below(REOPENED) == 0 {
                return StreamEnd::Broken;
            }
            let received = self.receive(stream).await;
            if stream.is_api() {
                access.update(&self.session, handle);
            }
            if let Received::Response(response) = &received {
                access.check(&self.session, handle, response);
                self.check_notification(handle, response);
                if !response.events.is_empty() && self.is_watch_only() {
                    self.request_progress(stream).await;
                }
            }
            match received {
                Received::Ended => return StreamEnd::Broken,
                Received::Nothing => self.request_progress(stream).await,
                Received::Response(response) if self.is_of_twin(&response) => {
                    self.record_twin_response(response)
                }
                Received::Response(response) => match self.record_response(response) {
                    StreamEnd::Finished => {}
                    end => return end,
                },
            }
        }
    }

    async fn request_progress(&mut self, stream: &mut Stream) {
        self.requested_at = self.session.record.now().0;
        stream.progress().await;
    }

    fn is_watch_only(&self) -> bool {
        self.session.caller().connection == Some(WATCH_ONLY)
    }

    /// Checks that a single watcher's progress notification was requested, and is not below its start
    /// or its last event. The history checker allows that, because Go 3.5 disregards the start.
    fn check_notification(&self, handle: &ServerHandle, response: &WatchResponse) {
        let is_progress = response.events.is_empty() && !response.created && !response.canceled;
        if is_progress && response.watch_id >= 0 {
            if self.is_watch_only() {
                self.session.count(|tally| tally.notified_without_reads += 1);
            } else if self.session.record.now().0 > self.requested_at + PROGRESS_EFFECT {
                self.session.count(|tally| tally.watchers_notified += 1);
            }
            let next = if self.is_of_twin(response) { self.twin_next } else { Some(self.next) };
            let goes_back = response.header.map(|header| header.revision + 1) < next;
            if goes_back || !self.request.progress_notify {
                let message = format!("sent {response:?} to {:?} at {next:?}", self.request);
                self.session.report_violation(handle, &message);
            }
        }
    }

    /// Reads the next response, with a timeout.
    async fn receive(&mut self, stream: &mut Stream) -> Received {
        let wait = PROGRESS_INTERVAL + Duration::from_millis(self.session.rng.below(50));
        match env::timeout(&*self.session.record.tasks, wait, stream.next()).await {
            Err(_) => Received::Nothing,
            Ok(Ok(response)) => Received::Response(response),
            Ok(Err(status)) => {
                let is_leaderless = status == EtcdError::NoLeader.into();
                self.session.count(|tally| tally.streams_aborted += u64::from(is_leaderless));
                let is_revoked = login::needs_login(&status.message);
                self.session.count(|tally| tally.watches_revoked += u64::from(is_revoked));
                Received::Ended
            }
        }
    }

    /// Whether a response is for the second watch. A negative id addresses the whole stream.
    fn is_of_twin(&self, response: &WatchResponse) -> bool {
        response.watch_id != self.watch_id && response.watch_id >= 0
    }

    /// Records a response of the second watch, which can be cancelled while the stream continues.
    fn record_twin_response(&mut self, response: WatchResponse) {
        let Some(raw) = self.twins.last_mut() else { return };
        if response.created {
            raw.created_revision = response.header.as_ref().map(|header| header.revision);
            // Without a start revision, the watch starts after the created revision.
            let begin = raw.created_revision.map_or(0, |revision| revision + 1);
            self.twin_next = self.twin_next.map(|next| if next == 0 { begin } else { next });
        }
        if response.canceled {
            self.twin_next = None;
        }
        if !response.created || response.canceled {
            let observed = RecordedResponse::of(self.session.record.now(), response);
            self.twin_next = self.twin_next.map(|next| next.max(observed.next().unwrap_or(next)));
            raw.responses.push(observed);
        }
    }

    /// Records a response. Here `Finished` means that the stream continues.
    fn record_response(&mut self, response: WatchResponse) -> StreamEnd {
        let record = &self.session.record;
        let at = record.now();
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        record.kernel.hash_numbers([
            40 + u64::from(self.session.client),
            revision as u64,
            at.0.as_nanos() as u64,
        ]);
        let watch_id = response.watch_id;
        let observed = RecordedResponse::of(at, response);
        if let Some(next) = observed.next() {
            self.next = self.next.max(next);
            // A stream-wide notification applies to both watches, if both had been created.
            let has_twin = self.twins.last().is_some_and(|raw| raw.created_revision.is_some());
            let is_of_all = watch_id < 0 && has_twin;
            self.twin_next = self.twin_next.map(|raw| if is_of_all { raw.max(next) } else { raw });
        }
        if self.watch_target == WatchTarget::Any
            && self.request == everything(record.first_revision())
        {
            record.recorded.store(self.next - 1, Ordering::Relaxed);
        }
        let end = match (observed.canceled, observed.compact_revision) {
            (true, compact_revision @ 1..) => StreamEnd::Canceled { compact_revision },
            (true, _) => StreamEnd::Broken,
            (false, _) => StreamEnd::Finished,
        };
        if let Some(watch) = self.watches.last_mut() {
            watch.responses.push(observed);
        }
        end
    }
}
