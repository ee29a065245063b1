//! One upstream watch, which resumes on another member when its own fails.
//!
//! A feed reads from its member only while a reader waits for more. The fastest reader therefore
//! sets the speed, and an unread feed closes its watch until a reader returns.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use proto::error::{Code, Error as EtcdError};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    ResponseHeader, WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use service::cancel_reason::exhausted_limit;
use service::{Caller, Error, Method};
use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::sleep;

use super::NO_WATCH_ID;
use super::history::{AGE_MAX, Closed, History};
use crate::kv::Keyspace;
use crate::metrics::Metrics;
use crate::upstream::{self, encode, is_auth_refusal};

/// The pause before a broken watch is opened again.
const RESUME_DELAY: Duration = Duration::from_millis(200);
/// The additional delay while its user lacks the permission.
const DENIED_DELAY: Duration = Duration::from_secs(1);
/// How long a watch stays open unread. The streams of a connection take turns at the memory of a busy
/// member, so it would block the other feeds.
const UNREAD_MAX: Duration = Duration::from_secs(1);
/// A member ignores progress requests while the watch catches up, so they are repeated.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);

/// What the feeds of one group have in common.
pub struct Source {
    pub keyspace: Arc<Keyspace>,
    pub metrics: Metrics,
    /// Requires a leader, so that a partitioned member closes the watch instead of going silent.
    pub caller: Caller,
    /// Has the namespace's prefix.
    pub request: WatchCreateRequest,
}

/// Dropping a feed cancels its watch.
pub struct Feed {
    shared: Arc<Shared>,
    task: AbortHandle,
}

/// The state that a feed shares with its task.
struct Shared {
    source: Arc<Source>,
    history: watch::Sender<History>,
    /// Signals every progress notification. `history` signals only a few of them.
    notifications: watch::Sender<()>,
    /// The highest revision that a reader has waited for.
    wanted: watch::Sender<i64>,
    progress_wanted: Notify,
    readers: AtomicU64,
}

impl Feed {
    pub fn open(source: Arc<Source>, revision: i64) -> Self {
        let shared = Arc::new(Shared {
            source,
            history: watch::Sender::new(History::starting_at(revision)),
            notifications: watch::Sender::new(()),
            wanted: watch::Sender::new(revision),
            progress_wanted: Notify::new(),
            readers: AtomicU64::new(0),
        });
        Self { task: tokio::spawn(Arc::clone(&shared).run()).abort_handle(), shared }
    }

    pub fn history(&self) -> &watch::Sender<History> {
        &self.shared.history
    }

    /// Signals each later progress notification, once the history has it.
    pub fn notifications(&self) -> watch::Receiver<()> {
        self.shared.notifications.subscribe()
    }

    /// Makes the feed read until it has passed `revision`.
    pub fn want(&self, revision: i64) {
        self.shared.want(revision);
    }

    pub fn add_reader(&self) {
        if self.shared.readers.fetch_add(1, Ordering::Relaxed) > 0 {
            self.shared.source.metrics.watchers_coalescing.inc();
        }
    }

    pub fn remove_reader(&self) {
        if self.shared.readers.fetch_sub(1, Ordering::Relaxed) > 1 {
            self.shared.source.metrics.watchers_coalescing.dec();
        }
    }

    /// Requests progress until a response has at least `revision_min`. The history then has all
    /// events up to the returned header's revision. The caller must set a timeout.
    ///
    /// An unrequested notification does not count, because it may predate the client's last write.
    pub async fn progress(&self, revision_min: i64) -> ResponseHeader {
        let mut changes = self.history().subscribe();
        let mut notifications = self.notifications();
        let seen = changes.borrow().requested_count;
        let mut requests = tokio::time::interval(PROGRESS_INTERVAL);

        loop {
            let (count, header, next) = {
                let history = changes.borrow_and_update();
                (history.requested_count, history.progress, history.next)
            };
            if count > seen && header.revision >= revision_min {
                return header;
            }

            self.want(next);
            tokio::select! {
                _ = requests.tick() => self.shared.progress_wanted.notify_one(),
                _ = changes.changed() => {}
                _ = notifications.changed() => {}
            }
        }
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    async fn run(self: Arc<Self>) {
        let closed = tokio::select! {
            closed = self.follow() => closed,
            never = self.drop_expired() => match never {},
        };
        self.history.send_modify(|history| history.closed = Some(closed));
    }

    async fn drop_expired(&self) -> Infallible {
        loop {
            sleep(AGE_MAX / 2).await;
            // A reader that waits has already read these events, so no reader is woken.
            self.history.send_if_modified(|history| {
                history.drop_expired(Instant::now());
                false
            });
        }
    }

    /// Watches, on one member after another, until the watch cannot be resumed.
    async fn follow(&self) -> Closed {
        let mut start_min = 1;
        let mut denied_since = None;
        loop {
            // A member reports no progress for a watch that starts after its current revision, so
            // the watch starts one revision early unless that one is compacted.
            let start = (self.next_revision() - 1).max(start_min);
            match self.watch_from(start, &mut denied_since).await {
                Ok(Closed::Compacted(_, revision)) if revision <= self.next_revision() => {
                    start_min = revision;
                }
                Ok(closed) => return closed,
                Err(error) if is_auth_refusal(&error) => return refused(&error.message),
                Err(error) if is_permanent(&error) => return Closed::Failed(error),
                Err(error) => tracing::debug!(%error, "resuming an upstream watch"),
            }

            sleep(RESUME_DELAY).await;
            let next = self.next_revision();
            let _ = self.wanted.subscribe().wait_for(|wanted| *wanted >= next).await;
        }
    }

    /// Watches on one member. `denied_since` is the start of the current series of refusals for
    /// lack of permission.
    async fn watch_from(
        &self,
        start_revision: i64,
        denied_since: &mut Option<Instant>,
    ) -> Result<Closed, Error> {
        let Source { keyspace, caller, request, .. } = &*self.source;
        let create =
            WatchCreateRequest { start_revision, progress_notify: true, ..request.clone() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut stream = keyspace.upstream.duplex(Method::Watch, caller, &create).await?;

        let mut wanted = self.wanted.subscribe();
        loop {
            let next = self.next_revision();
            let is_wanted = *wanted.borrow_and_update() >= next;
            tokio::select! {
                response = upstream::next(&mut stream), if is_wanted => {
                    let response = response?.ok_or(EtcdError::Stopped)?;
                    if is_denied(&response) {
                        let since = *denied_since.get_or_insert_with(Instant::now);
                        return self.pause(&response, since).await;
                    }
                    *denied_since = None;
                    if let Some(closed) = self.receive(response) {
                        return Ok(closed);
                    }
                }
                _ = wanted.changed(), if !is_wanted => {}
                () = sleep(UNREAD_MAX), if !is_wanted => return Err(EtcdError::WatchCanceled.into()),
                () = self.progress_wanted.notified() => {
                    let progress = RequestUnion::ProgressRequest(WatchProgressRequest {});
                    stream.try_send(encode(&WatchRequest { request_union: Some(progress) }));
                }
            }
        }
    }

    /// Treats a watch that cannot be reopened as a member treats a running one, so that the clients'
    /// other watchers keep their streams. The error makes the feed try again.
    async fn pause(&self, refusal: &WatchResponse, since: Instant) -> Result<Closed, Error> {
        if since.elapsed() < ::watch::PAUSE_TIMEOUT {
            sleep(DENIED_DELAY).await;
            return Err(EtcdError::WatchCanceled.into());
        }
        let revision = self.next_revision() - 1;
        let header = ResponseHeader { revision, ..refusal.header.unwrap_or_default() };
        Ok(Closed::Canceled(header, EtcdError::PermissionDenied.text().to_owned()))
    }

    /// Adds a response to the history, unless it cancels the watch.
    fn receive(&self, mut response: WatchResponse) -> Option<Closed> {
        let header = response.header.unwrap_or_default();
        if response.compact_revision != 0 {
            return Some(Closed::Compacted(header, response.compact_revision));
        }
        // A limit concerns only this watch, and a reconnecting client would meet it again.
        let is_over_limit = exhausted_limit(&response.cancel_reason).is_some();
        if response.canceled && (!response.created || is_over_limit) {
            return Some(Closed::Canceled(header, response.cancel_reason));
        }
        if response.canceled {
            return Some(refused(&response.cancel_reason));
        }

        if !response.events.is_empty() {
            self.source.keyspace.namespace.strip_events(&mut response);
            let events = response
                .events
                .iter()
                .map(|event| (event.kv.as_ref().map_or(0, |kv| kv.mod_revision), encode(event)));
            let events = events.collect();
            let has_new_events = self
                .history
                .send_if_modified(|history| history.add(header, events, Instant::now()));
            if has_new_events {
                let others = self.readers.load(Ordering::Relaxed).saturating_sub(1);
                self.source.metrics.events_coalescing.add(others);
            }
        } else if !response.created {
            let is_periodic = response.watch_id != NO_WATCH_ID;
            self.add_progress(header, is_periodic, Instant::now());
        }
        None
    }

    fn add_progress(&self, header: ResponseHeader, is_periodic: bool, now: Instant) {
        let woke_all =
            self.history.send_if_modified(|history| history.add_progress(header, is_periodic, now));
        if !woke_all {
            // The readers that were not woken still wait for the next event.
            self.want(self.next_revision());
        }
        self.notifications.send_replace(());
    }

    fn want(&self, revision: i64) {
        self.wanted.send_if_modified(|wanted| {
            let is_higher = revision > *wanted;
            *wanted = revision.max(*wanted);
            is_higher
        });
    }

    fn next_revision(&self) -> i64 {
        self.history.borrow().next
    }
}

/// Whether a member refuses a watch for lack of permission. The protocol has only a text for that.
fn is_denied(response: &WatchResponse) -> bool {
    response.created && response.cancel_reason.ends_with(EtcdError::PermissionDenied.text())
}

/// A member refuses to resume a watch, usually because its token has expired since. To the clients
/// this is the failure of their member: they reconnect, and create their watches with a new token.
fn refused(reason: &str) -> Closed {
    let text = format!("grpc-proxy: the upstream watch cannot be resumed: {reason}");
    Closed::Failed(Error::new(Code::Unavailable, text))
}

/// Whether every member would fail the watch in the same way.
fn is_permanent(error: &Error) -> bool {
    matches!(error.code, Code::ResourceExhausted | Code::InvalidArgument | Code::Unimplemented)
}

#[cfg(test)]
#[path = "feed_test.rs"]
mod tests;
