//! Tracks whether any member has a leader, for the streams of callers that require one.

use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::error::Code;
use proto::etcdserverpb::{MemberListRequest, MemberListResponse};
use service::Method;
use tokio::sync::watch;

use crate::session::bounded;
use crate::upstream::{ANONYMOUS, Upstream, requiring_leader};

const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How long probes must keep failing to mean that there is no leader. An election takes less time.
const LOST_AFTER: Duration = Duration::from_secs(3);

pub struct LeaderMonitor {
    has_leader: watch::Sender<bool>,
}

impl LeaderMonitor {
    pub fn start(upstream: Arc<Upstream>) -> Self {
        let has_leader = watch::Sender::new(true);
        tokio::spawn(probe(upstream, has_leader.clone()));
        Self { has_leader }
    }

    pub fn has_leader(&self) -> bool {
        *self.has_leader.borrow()
    }

    /// Resolves when there is no leader.
    pub async fn lost(&self) {
        // This cannot fail while `self` has a sender.
        let _ = self.has_leader.subscribe().wait_for(|has_leader| !has_leader).await;
    }
}

/// Probes only while a stream depends on the result, or the leader is lost.
async fn probe(upstream: Arc<Upstream>, has_leader: watch::Sender<bool>) {
    let caller = requiring_leader(ANONYMOUS);
    let request = MemberListRequest::default();
    let mut failing_since: Option<Instant> = None;
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;
        if failing_since.is_none() && has_leader.receiver_count() == 0 {
            continue;
        }

        let result: Result<MemberListResponse, _> =
            bounded(upstream.call(Method::MemberList, &caller, &request)).await;
        // A member checks for a leader before it checks permissions.
        let has_failed = result.is_err_and(|error| error.code == Code::Unavailable);
        if has_failed {
            failing_since.get_or_insert_with(Instant::now);
        } else {
            failing_since = None;
        }

        let exists = failing_since.is_none_or(|since| since.elapsed() < LOST_AFTER);
        has_leader.send_if_modified(|current| {
            let has_changed = *current != exists;
            *current = exists;
            has_changed
        });
    }
}
