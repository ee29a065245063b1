//! Drives the watch hub: feeds it views and client requests, and delivers its responses to the
//! streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use backend::Sizes;
use bytes::Bytes;
use env::Monotonic;
use mvcc::ReadView;
use proto::raw::WatchResponse;
use service::unsent::{SHARED_BYTES_MIN, deduplicate};
use watch::{Action, Event, Hub, Limits};

use super::stream::{WatchStreams, permits_of};
use crate::pipeline::{Owners, Queues};
use crate::state::{Context, PublishedState, needs_held_pages};
use crate::sync::WakeOn;

/// The delay before the gauges of lagging watchers are updated. Counting visits every stream.
const GAUGES_INTERVAL: Duration = Duration::from_millis(200);
/// The longest time between steps while writes wait for a stream. A stalled client causes no step,
/// but its credit must run out, and a small one well within [`flow::WATCH_LAG_MIN`].
const CREDITS_INTERVAL: Duration = Duration::from_millis(10);

/// How long new views wait after a step that sent `responses` to synced watchers.
///
/// A response costs much more than a further event in it. So while many watchers follow frequent
/// writes, the writes of a few milliseconds share their responses. A write after a longer gap is
/// sent at once. Without the pause, the benchmark `watch-1` takes twice the CPU time.
fn pause_after(responses: usize) -> Duration {
    const RESPONSES_MIN: usize = 100;
    const MICROS_PER_RESPONSE: u64 = 8;
    const PAUSE_MAX: Duration = Duration::from_millis(10);
    if responses < RESPONSES_MIN {
        return Duration::ZERO;
    }
    Duration::from_micros(MICROS_PER_RESPONSE * responses as u64).min(PAUSE_MAX)
}

/// Connects the watch hub to its queue and the streams.
pub(crate) struct WatchDriver {
    hub: Hub<ReadView>,
    /// The compact revision of the last view received.
    compacted: i64,
    events: Vec<Event<ReadView>>,
    /// When the gauges are next updated; `None` while nothing has changed.
    gauges_due: Option<Monotonic>,
    /// Until this time, new views and drained streams do not wake the thread. Client requests do.
    paused_until: Monotonic,
    /// When the hub's credits were last updated, and when the last step finished.
    credits_updated: Monotonic,
    step_finished: Monotonic,
    /// By how many revisions the slowest watcher lagged the hub at the last update of the gauges.
    worst_lag: u64,
    sizes: Sizes,
    queued_bytes: Arc<AtomicUsize>,
    context: Arc<Context>,
    state: Arc<PublishedState>,
    queues: Arc<Queues>,
    streams: Arc<WatchStreams>,
}

impl WatchDriver {
    /// Creates the hub at the currently published view.
    pub(crate) fn new(owners: &Owners) -> Self {
        // Go fragments a response at the request limit plus its gRPC overhead of 512 KiB.
        let of_requests = owners.context.settings().request_bytes_max.saturating_add(512 << 10);
        let limits = &owners.context.limits().watch;
        let limits = Limits {
            stream_bytes_max: limits.stream_bytes,
            total_bytes_max: limits.total_bytes,
            stream_bytes_min: limits.stream_bytes_min,
            events_max: limits.events,
            read_bytes_max: limits.read_bytes,
            fragment_bytes_max: of_requests.min(limits.fragment_bytes),
        };

        let first = owners.state.view().read.clone();
        Self {
            compacted: first.compact_revision(),
            hub: Hub::new(first, limits).with_probes(owners.streams.probes()),
            events: Vec::new(),
            gauges_due: None,
            paused_until: Monotonic::default(),
            credits_updated: Monotonic::default(),
            step_finished: Monotonic::default(),
            worst_lag: 0,
            sizes: owners.state.sizes().clone(),
            queued_bytes: owners.context.memory().gauge(flow::Budget::WatchEvents),
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            queues: Arc::clone(&owners.queues),
            streams: Arc::clone(&owners.streams),
        }
    }

    /// How long until the next step is due if no event arrives; `None` for indefinitely.
    pub(crate) fn wait(&self) -> Option<Duration> {
        if self.hub.needs_catch_up() {
            return Some(Duration::ZERO);
        }
        let requests_due = self.hub.standing_requests_due();
        let credits_due = self.hub.owes_events().then(|| self.credits_updated + CREDITS_INTERVAL);
        let due = [self.gauges_due, requests_due, credits_due].into_iter().flatten().min()?;
        Some(due.since(self.context.now()))
    }

    /// Feeds the hub and delivers its responses, blocking for at most `wait` if there are no
    /// events.
    ///
    /// # Errors
    /// If the history cannot be read. The error is fatal.
    pub(crate) fn step(&mut self, wait: Option<Duration>) -> Result<(), mvcc::Error> {
        // Wait for events. During a pause, views collect in the queue.
        let was_lagging = self.hub.needs_catch_up();
        let (wake_on, wait) = match self.paused_until.since(self.context.now()) {
            Duration::ZERO => (WakeOn::Anything, wait),
            pause => (WakeOn::Urgent, Some(wait.map_or(pause, |wait| wait.min(pause)))),
        };
        self.queues.watch().drain_for(wake_on, &mut self.events, wait);

        let started = self.context.now();
        let idle = if was_lagging { Duration::ZERO } else { started.since(self.step_finished) };
        if self.hub.watchers() > 0 {
            self.context.controller().on_watches_busy(started);
        }

        keep_needed_views(&mut self.events, &mut self.compacted);
        if (was_lagging || !self.events.is_empty()) && self.gauges_due.is_none() {
            self.gauges_due = Some(self.context.now() + GAUGES_INTERVAL);
        }

        // Events keep their order, so that permissions take effect before the writes after them. A
        // request's permits return only once it is handled, which bounds the queue.
        let mut responses = 0;
        let mut events = std::mem::take(&mut self.events);
        for event in events.drain(..) {
            if matches!(event, Event::Progress(_)) {
                self.hub.set_has_peers(self.state.view().cluster.members().count() > 1);
            }
            let permits = permits_of(&event);
            let is_view = matches!(event, Event::View(_));
            let actions = self.hub.handle(event)?;
            if is_view {
                responses += actions.len();
            }
            self.deliver(actions);
            if let Some((stream, permits)) = permits {
                self.streams.release_permits(stream, permits);
            }
        }
        // The drained buffer is kept for the next step.
        self.events = events;

        if responses > 0 {
            self.paused_until = self.context.now() + pause_after(responses);
        }

        // Probes and standing requests follow the views, whose revisions they wait for.
        let mut notifications = self.hub.respond_to_probes();
        notifications.extend(self.hub.respond_to_standing_requests(self.context.now()));
        self.streams.deliver(notifications);

        // Lagging watchers come last and get one step, so that they do not hold up synced ones.
        self.update_backpressure(started, idle);
        if self.hub.needs_catch_up() {
            self.catch_up()?;
        }

        // Earlier views are dropped after the catch-up, which may read compacted history in them.
        if needs_held_pages(&self.context, &self.sizes) {
            self.hub.drop_earlier_views();
        }

        // Report the resulting state to flow control, the metrics and operators.
        self.queued_bytes.store(self.hub.queued_bytes(), Ordering::Relaxed);
        self.step_finished = self.context.now();
        self.update_gauges();
        self.streams.report_lag(&self.hub);
        Ok(())
    }

    /// Closes all streams.
    pub(crate) fn close(&self) {
        self.streams.close_all();
    }

    fn deliver(&self, actions: Vec<Action>) {
        // A client that has its response finds its watcher counted.
        self.context.metrics().watches.counts(self.hub.streams(), self.hub.watchers());
        self.streams.deliver(actions);
    }

    /// Decides whether writes stay slowed after the events of a step, which has `started` after an
    /// `idle` time. This precedes the catch-up, so that writes do not wait for a replay's reads.
    fn update_backpressure(&mut self, started: Monotonic, idle: Duration) {
        let now = self.context.now();
        self.hub.update_credits(now, now.since(self.credits_updated).saturating_sub(idle));
        self.credits_updated = now;

        // The views that arrived during a long step are late already. Sending them first leaves the
        // hub some idle time, in which a slightly slower member catches up with this one's writes.
        let has_late_views = now.since(started) >= flow::WATCH_LAG_MIN
            && !self.hub.needs_catch_up()
            && !self.queues.watch().is_empty();
        if !has_late_views && !self.hub.owes_events() {
            self.context.controller().on_watches_caught_up();
        }
    }

    fn catch_up(&mut self) -> Result<(), mvcc::Error> {
        let mut actions = self.hub.catch_up()?;
        if self.hub.queued_bytes() / 2 >= self.context.limits().watch.total_bytes {
            actions.iter_mut().for_each(share_events);
        }
        self.deliver(actions);
        if !self.hub.owes_events() {
            self.context.controller().on_watches_caught_up();
        }
        Ok(())
    }

    fn update_gauges(&mut self) {
        let now = self.step_finished;
        let metrics = &self.context.metrics().watches;
        if self.gauges_due.is_some_and(|due| due <= now) {
            self.gauges_due = None;
            self.worst_lag = self.hub.lagging(1).first().map_or(0, |lag| lag.revisions);
            let (_, lagging) = self.hub.counts();
            metrics.lagging(lagging);
        }
        let synced = self.hub.synced_revision();
        metrics.reached(synced.map(|revision| revision.saturating_sub_unsigned(self.worst_lag)));
    }
}

/// Each catch-up step encodes its revisions anew. The copies would pile up in the outboxes of a
/// full hub while the connections' threads lag.
fn share_events(action: &mut Action) {
    let Action::Send(_, WatchResponse { events, .. }) = action else { return };
    if events.iter().map(Bytes::len).sum::<usize>() >= SHARED_BYTES_MIN {
        let mut shared = deduplicate(events.concat().into());
        for event in events {
            *event = shared.split_to(event.len());
        }
    }
}

/// Drops redundant views from a batch. Kept are the last view, which has everything; the first with
/// each compact revision, which still has the records that compaction removes; and the last before
/// a client request, because the client may already know that revision and the response reports
/// one. So is the last before new permissions, which may pause the watchers of its events.
fn keep_needed_views(events: &mut Vec<Event<ReadView>>, compacted: &mut i64) {
    // Walking backwards, a view is outdated if a later one follows before the next request.
    let mut is_outdated = false;
    let mut outdated = Vec::new();
    for event in events.iter().rev() {
        if let Event::View(_) = event {
            outdated.push(is_outdated);
            is_outdated = true;
        } else if permits_of(event).is_some() || matches!(event, Event::Permissions(_)) {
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
        let is_latest = outdated.pop() == Some(false);
        is_latest || is_first
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wide_fan_out_delays_the_next_views_and_only_briefly() {
        let pauses = [0, 99, 1000, 1_000_000].map(|responses| pause_after(responses).as_millis());
        assert_eq!(pauses, [0, 0, 8, 10]);
    }
}
