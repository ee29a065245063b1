//! Carries the deadlines of idle leases across a planned change of the leader, so that frequent
//! hand-overs do not keep an abandoned lease alive.
//!
//! Invariant: a new leader first starts every lease afresh, so any failure here only prolongs
//! leases.

use std::time::Duration;

use peer_api::{DeadlinesRequest, DeadlinesResponse, IdleLease, routes};
use proto::outage::Outage;
use types::{Index, LeaseId, MemberId, Term};

use super::LeaseService;

/// The election timeouts that an inherited lease has at least, for a renewal that was held up.
const GRACE: u32 = 2;
/// The most leases in a response, which keeps it below 24 MB.
const LEASES_MAX: usize = 1_000_000;

impl LeaseService {
    /// Fetches the previous leader's deadlines each time that this member becomes the leader.
    pub(crate) async fn inherit_deadlines(self) {
        let me = self.context.member_id();
        let mut leadership = self.state.watch_leadership();
        let mut previous = None;
        loop {
            let leader = leadership.borrow_and_update().leader;
            if leader != me && leader != MemberId(0) {
                previous = Some(leader);
            } else if leader == me
                && let Some(predecessor) = previous
            {
                previous = None;
                self.state.while_led_by(me, self.inherit_from(predecessor)).await;
            }

            // Cannot fail: `self.state` owns the sender.
            let _ = leadership.changed().await;
        }
    }

    async fn inherit_from(&self, previous: MemberId) -> Option<()> {
        // The deadlines exist only once the first entry of this term is applied.
        let term = self.state.raft_status().term;
        let mut applied = self.state.watch_applied();
        while self.deadlines.lock().term() != Some(term) {
            applied.changed().await.ok()?;
        }

        let (index, member) = {
            let view = self.state.view();
            if view.leases.is_empty() {
                return None;
            }
            (view.index.get(), view.cluster.member(previous)?.clone())
        };

        let request = DeadlinesRequest { term: term.get(), index };
        let settings = self.context.settings();
        let client = self.context.peer_client(settings.peer_timeout());
        let leases = client.query(routes::DEADLINES, &member, &request).await.ok()?.leases;

        let now = self.context.now();
        for lease in &leases {
            let left = Duration::from_millis(lease.millis).max(GRACE * settings.election);
            self.deadlines.lock().inherit(now, term, LeaseId(lease.id), left);
        }
        tracing::info!(leases = leases.len(), "previous-leader-member-id" = %previous,
            "kept the deadlines of the leases that the previous leader had not renewed");
        Some(())
    }

    /// Returns the idle leases to the new leader, once this member has applied the request's index.
    pub(crate) async fn hand_over_deadlines(&self, request: DeadlinesRequest) -> DeadlinesResponse {
        let applied = self.state.wait_applied(Index(request.index));
        let applied = self.context.timeout(self.context.settings().election, applied);
        let may_have_leases = self.deadlines.lock().is_handing_over();
        let is_trusted = !self
            .context
            .outages()
            .all()
            .any(|it| matches!(it, Outage::Diverged | Outage::NoMajority));
        if !may_have_leases || !is_trusted || !matches!(applied.await, Ok(Ok(()))) {
            return DeadlinesResponse::default();
        }

        let idle = self.deadlines.lock().hand_over(self.context.now(), Term(request.term));
        let idle = idle.into_iter().take(LEASES_MAX);
        let leases =
            idle.map(|(id, left)| IdleLease { id: id.get(), millis: left.as_millis() as u64 + 1 });
        DeadlinesResponse { leases: leases.collect() }
    }
}
