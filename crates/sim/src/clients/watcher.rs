//! Watch clients, which resume after a broken stream until they have received every event.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use checker::{Call, Member, Watch, WatchAnswer};
use env::{Rng as _, SeededRng};
use proto::error::Error as Known;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::{RangeRequest, WatchCreateRequest, WatchResponse};

use crate::clients::login;
use crate::clients::session::Session;
use crate::clients::stream::Stream;
use crate::servers::Served;

/// The interval between progress requests.
const PROGRESS_PAUSE: Duration = Duration::from_millis(900);
/// The delay between attempts to reach the member.
const TRY_PAUSE: Duration = Duration::from_millis(100);
/// The retry delay for a guest, which may have to wait until it is granted permission.
const GUEST_PAUSE: Duration = Duration::from_secs(2);
/// Before each read, the stream is reopened with a probability of one in this many.
const REOPENED: u64 = 40;

/// One in this many streams has a second, identical watch, so that the two compete for its buffer.
const TWINS: u64 = 3;

/// Upper bound on the start revision of watches that start in the future.
const FUTURE_MAX: u64 = 1500;

/// The members that a watcher connects to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Place {
    /// Only this member.
    Member(usize),
    /// Any member, with failover. Revisions that this watcher has seen may be compacted.
    Any,
}

/// Why reading a stream stopped.
#[derive(PartialEq, Eq)]
enum End {
    /// All events have arrived.
    Finished,
    /// The stream broke or was closed.
    Broken,
    /// The member cancelled the watch.
    Canceled { compact_revision: i64 },
}

/// The result of reading a stream with a timeout.
enum Heard {
    Response(WatchResponse),
    Nothing,
    /// The stream is closed.
    Ended,
}

/// A throwaway watch that is created on the stream before the real one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Trial {
    /// Has a negative start revision.
    Negative,
    /// The stream's first watch, which is cancelled immediately.
    First,
}

fn trial(rng: &mut SeededRng) -> Option<Trial> {
    match rng.below(12) {
        0 => Some(Trial::Negative),
        1 => Some(Trial::First),
        _ => None,
    }
}

/// A request to watch every change.
pub(super) fn everything() -> WatchCreateRequest {
    WatchCreateRequest {
        key: Bytes::from_static(b"\0"),
        range_end: Bytes::from_static(b"\0"),
        start_revision: 2,
        ..WatchCreateRequest::default()
    }
}

/// A random watch request.
pub(super) fn something(rng: &mut SeededRng) -> WatchCreateRequest {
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
            2 => 2 + rng.below(FUTURE_MAX) as i64,
            _ => 2,
        },
        filters,
        prev_kv: rng.below(3) == 0,
        progress_notify: rng.below(2) == 0,
        fragment: rng.below(4) == 0,
        ..WatchCreateRequest::default()
    }
}

async fn begin_trial(trial: Option<Trial>, stream: &mut Stream) {
    let request = WatchCreateRequest {
        key: Bytes::from_static(b"nobody writes this"),
        start_revision: if trial == Some(Trial::Negative) { -3 } else { 0 },
        ..WatchCreateRequest::default()
    };
    if trial.is_some() {
        stream.create(&request).await;
    }
    if trial == Some(Trial::First) {
        stream.cancel(0).await;
    }
}

/// A range call that needs the same permissions as the watch.
fn reading(request: &WatchCreateRequest) -> Call {
    let (key, range_end) = (request.key.clone(), request.range_end.clone());
    Call::Range(RangeRequest { key, range_end, ..RangeRequest::default() })
}

struct Watcher {
    session: Session,
    place: Place,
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
}

pub(super) async fn run(session: Session, place: Place, request: WatchCreateRequest) {
    let next = request.start_revision;
    let record = std::sync::Arc::clone(&session.record);
    let (watches, twins) = (Vec::new(), Vec::new());
    let (watch_id, twin_next) = (0, None);
    let mut watcher =
        Watcher { session, place, request, watches, twins, watch_id, next, twin_next };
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
            let Some(served) = self.member() else {
                // At the end all members run, so this one has been removed.
                if self.is_over() {
                    return;
                }
                self.session.record.sleep(TRY_PAUSE).await;
                continue;
            };
            match self.read(&served).await {
                End::Finished => return,
                // A guest may never regain permission to see the remaining events.
                End::Broken if self.session.is_guest() && self.is_over() => return,
                End::Broken => {
                    self.session.wander();
                    let is_guest = self.session.is_guest();
                    self.session.pause(if is_guest { GUEST_PAUSE } else { TRY_PAUSE }).await;
                }
                End::Canceled { compact_revision } => self.next = self.next.max(compact_revision),
            }
        }
    }

    fn member(&mut self) -> Option<Served> {
        let servers = &self.session.record.servers;
        match self.place {
            Place::Member(number) => servers.get(number),
            Place::Any => {
                let all = servers.all();
                let chosen = self.session.rng.below(all.len().max(1) as u64) as usize;
                all.get(chosen).cloned()
            }
        }
    }

    /// Whether clients have stopped writing.
    fn is_over(&self) -> bool {
        self.session.record.target.load(Ordering::Relaxed) > 0
    }

    fn is_complete(&self) -> bool {
        self.is_all(self.next)
    }

    /// Whether a watch at revision `next` has received all events of the run.
    fn is_all(&self, next: i64) -> bool {
        let target = self.session.record.target.load(Ordering::Relaxed);
        target > 0 && next > target
    }

    /// Opens one stream and reads it until it stops.
    async fn read(&mut self, served: &Served) -> End {
        let request = WatchCreateRequest { start_revision: self.next, ..self.request.clone() };
        let begin = self.session.record.now();
        let mut caller = self.session.caller();
        caller.requires_leader = self.session.rng.below(2) == 0;
        let Ok(mut stream) = Stream::open(served, caller).await else {
            self.session.count(|tally| tally.streams_refused += 1);
            return End::Broken;
        };
        let reading = reading(&request);
        let rights = self.session.rights(served, &reading);
        let trial = trial(&mut self.session.rng);
        begin_trial(trial, &mut stream).await;
        let shown = served.node.view().read.revision();
        stream.create(&request).await;
        // The progress notification must come after the events that are still pending.
        if self.session.rng.below(4) == 0 {
            stream.progress().await;
        }
        if self.end_trial(trial, &mut stream).await.is_none() {
            return End::Broken;
        }
        let Heard::Response(created) = self.hear(&mut stream).await else { return End::Broken };
        let created_revision = created.header.as_ref().map(|header| header.revision);
        self.judge_created(created_revision, shown);
        let is_denied = login::is_denial(&created.cancel_reason);
        if stream.is_served() && (is_denied || !created.canceled) {
            self.session.judge(served, &reading, rights, is_denied);
        }
        if login::is_wanted(&created.cancel_reason) {
            self.session.count(|tally| tally.watches_denied += 1);
            self.session.log_in(served).await;
        } else if self.next == 0 {
            self.next = created_revision.unwrap_or_default() + 1;
        }
        let follows = self.watches.len().checked_sub(1);
        let watch = Watch {
            client: self.session.client,
            member: Member(served.number as u32),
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
            return self.take(created);
        }
        if self.session.rng.below(TWINS) == 0 {
            stream.create(&watch.request).await;
            let begin = self.session.record.now();
            self.twin_next = Some(watch.request.start_revision);
            self.twins.push(Watch { begin, created_revision: None, follows: None, ..watch });
        }
        self.read_on(served, &mut stream).await
    }

    /// Checks that a watch is not created below a revision that the member had already exposed,
    /// which the client may have seen.
    fn judge_created(&self, created: Option<i64>, shown: i64) {
        if created.is_none_or(|created| created < shown) {
            let what = format!("a watch is created at {created:?} behind an answer of {shown}");
            self.session.record.kernel.after(Duration::ZERO, move |sim| sim.oracles.speak(what));
        }
    }

    /// Checks that the throwaway watch is cancelled. Responses arrive in request order. `None` if
    /// they do not arrive.
    async fn end_trial(&mut self, trial: Option<Trial>, stream: &mut Stream) -> Option<()> {
        let Some(trial) = trial else { return Some(()) };
        let Heard::Response(mut answer) = self.hear(stream).await else { return None };
        // A client without permission gets the cancellation immediately.
        if trial == Trial::First && !answer.canceled {
            let Heard::Response(next) = self.hear(stream).await else { return None };
            answer = next;
        }
        if !answer.canceled {
            let what = format!("{trial:?}: a watch that is not to be goes on: {answer:?}");
            self.session.record.kernel.after(Duration::ZERO, move |sim| sim.oracles.speak(what));
        }
        Some(())
    }

    async fn read_on(&mut self, served: &Served, stream: &mut Stream) -> End {
        loop {
            if self.is_complete() && self.twin_next.is_none_or(|next| self.is_all(next)) {
                // The watches stayed open to the end and delivered everything.
                let twin = self.twins.last_mut().filter(|_| self.twin_next.is_some());
                self.watches.last_mut().into_iter().chain(twin).for_each(|watch| watch.live = true);
                return End::Finished;
            }
            let is_lost = !self.session.record.servers.is_there(served);
            if is_lost || self.session.rng.below(REOPENED) == 0 {
                return End::Broken;
            }
            match self.hear(stream).await {
                Heard::Ended => return End::Broken,
                Heard::Nothing => stream.progress().await,
                Heard::Response(response) if self.is_of_twin(&response) => self.take_twin(response),
                Heard::Response(response) => match self.take(response) {
                    End::Finished => {}
                    end => return end,
                },
            }
        }
    }

    /// Reads the next response, with a timeout.
    async fn hear(&mut self, stream: &mut Stream) -> Heard {
        let wait = PROGRESS_PAUSE + Duration::from_millis(self.session.rng.below(50));
        match env::timeout(&*self.session.record.tasks, wait, stream.next()).await {
            Err(_) => Heard::Nothing,
            Ok(Ok(response)) => Heard::Response(response),
            Ok(Err(status)) => {
                let is_leaderless = status == Known::NoLeader.into();
                self.session.count(|tally| tally.streams_cut += u64::from(is_leaderless));
                Heard::Ended
            }
        }
    }

    /// Whether a response is for the second watch. A negative id addresses the whole stream.
    fn is_of_twin(&self, response: &WatchResponse) -> bool {
        response.watch_id != self.watch_id && response.watch_id >= 0
    }

    /// Records a response of the second watch, which can be cancelled while the stream continues.
    fn take_twin(&mut self, response: WatchResponse) {
        let Some(twin) = self.twins.last_mut() else { return };
        if response.created {
            twin.created_revision = response.header.as_ref().map(|header| header.revision);
            // Without a start revision, the watch starts after the created revision.
            let begin = twin.created_revision.map_or(0, |revision| revision + 1);
            self.twin_next = self.twin_next.map(|next| if next == 0 { begin } else { next });
        }
        if response.canceled {
            self.twin_next = None;
        }
        if !response.created || response.canceled {
            let answer = WatchAnswer::of(self.session.record.now(), response);
            self.twin_next = self.twin_next.map(|next| next.max(answer.next().unwrap_or(next)));
            twin.responses.push(answer);
        }
    }

    /// Records a response. Here `Finished` means that the stream continues.
    fn take(&mut self, response: WatchResponse) -> End {
        let record = &self.session.record;
        let at = record.now();
        let revision = response.header.as_ref().map_or(0, |header| header.revision);
        record.kernel.count([
            40 + u64::from(self.session.client),
            revision as u64,
            at.0.as_nanos() as u64,
        ]);
        let answer_id = response.watch_id;
        let answer = WatchAnswer::of(at, response);
        if let Some(next) = answer.next() {
            self.next = self.next.max(next);
            // A stream-wide notification applies to both watches, if both had been created.
            let has_twin = self.twins.last().is_some_and(|twin| twin.created_revision.is_some());
            let is_of_all = answer_id < 0 && has_twin;
            self.twin_next =
                self.twin_next.map(|twin| if is_of_all { twin.max(next) } else { twin });
        }
        if self.place == Place::Any && self.request == everything() {
            record.recorded.store(self.next - 1, Ordering::Relaxed);
        }
        let end = match (answer.canceled, answer.compact_revision) {
            (true, compact_revision @ 1..) => End::Canceled { compact_revision },
            (true, _) => End::Broken,
            (false, _) => End::Finished,
        };
        if let Some(watch) = self.watches.last_mut() {
            watch.responses.push(answer);
        }
        end
    }
}
