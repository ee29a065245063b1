//! What the member's clients do, for `etcdctl top`, the console and the audit log.

use std::sync::Arc;
use std::time::Duration;

use activity::Activity;
use proto::oxetcd::v1::ActivityDetailsResponse;
use service::{Caller, Remote};

use super::Node;

/// How long a report waits for the watch thread before it leaves the watchers out.
const WATCHERS_TIMEOUT: Duration = Duration::from_secs(1);

impl Node {
    /// Where the transports count their requests.
    #[must_use]
    pub fn activity(&self) -> &Arc<Activity> {
        self.0.context.activity()
    }

    /// Sleeps until the clock's next multiple of `interval`, which shares other jobs' wake-up.
    pub async fn tick(&self, interval: Duration) {
        self.0.context.tick(interval).await;
    }

    /// `None` without `--audit-log`.
    #[must_use]
    #[inline]
    pub fn audit_log(&self) -> Option<&Arc<audit::Log>> {
        self.0.context.audit().get()
    }

    /// Records calls in `log` from now on. Only the first log counts.
    pub fn audit_to(&self, log: &Arc<audit::Log>) {
        self.0.context.audit().get_or_init(|| Arc::clone(log));
    }

    /// A caller without credentials on this connection, for a request outside the v3 API.
    #[must_use]
    pub fn caller_at(&self, remote: &Remote) -> Caller {
        let source = remote.source(self.activity());
        Caller {
            connection: Some(remote.connection()),
            source: Some(source),
            ..Caller::within(remote)
        }
    }

    /// The recent traffic, the slow requests and the watchers, without a header. `limit` is
    /// that of an `ActivityRequest`.
    pub async fn activity_report(&self, limit: u32) -> ActivityDetailsResponse {
        let watchers = self.0.context.timeout(WATCHERS_TIMEOUT, self.0.streams.lag_report()).await;
        let mut watchers = watchers.ok().flatten().unwrap_or_default();
        watchers.worst.truncate(activity::row_limit(limit));
        watchers.clients.truncate(activity::row_limit(limit));

        // Adding up full sketches takes milliseconds.
        let activity = Arc::clone(self.activity());
        let mut details = self.blocking(move || activity.report(limit)).await.unwrap_or_default();

        details.watch_clients = watchers.clients;
        let summary = details.activity.get_or_insert_default();
        summary.lagging_watchers = watchers.worst;
        summary.watcher_count = watchers.watchers as u64;
        summary.lagging_watcher_count = watchers.lagging as u64;
        details
    }
}
