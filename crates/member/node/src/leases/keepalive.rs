//! Lease renewal and time-to-live requests. The leader serves them, and followers forward them to
//! it. They bypass the raft log, except to clear a checkpoint.
//!
//! Invariant: the leader responds only after a quorum has confirmed its leadership in a round that
//! began after the request arrived. Any later leader is then elected after the request, and gives
//! each lease its full TTL from its election.

use std::time::Duration;

use apply::View;
use bytes::Bytes;
use env::Monotonic;
use lease::{Error, Renewal};
use peer_api::{LeaseError, PeerError};
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::InternalRaftRequest;
use types::{LeaseId, MemberId};

use super::LeaseService;

/// The delay before a request is forwarded to the leader again.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// An authorization check against the view in which a request would be served.
pub type Check<'a> = &'a (dyn Fn(&View) -> Result<(), Status> + Sync);

/// Where a request to the leader comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Requester {
    /// A client of the leader.
    Client,
    /// A follower, forwarding for one of its clients.
    Member,
}

/// The outcome of a request forwarded to the leader.
enum Forwarded<T> {
    /// The leader's response.
    Response(T),
    /// The leader has no such lease.
    NotFound,
    /// The request must be retried.
    Retry,
}

impl<T> Forwarded<T> {
    fn of(result: Result<T, PeerError>) -> Self {
        match result {
            Ok(result) => Self::Response(result),
            Err(error) if error.is_not_found() => Self::NotFound,
            Err(error) => {
                log_failed_forwarding(&error);
                Self::Retry
            }
        }
    }
}

fn log_failed_forwarding(error: &dyn std::fmt::Display) {
    tracing::warn!(%error, "failed to forward a lease request to the leader");
}

impl LeaseService {
    /// Renews a lease on the leader and returns its TTL in seconds. `check` runs before each
    /// attempt.
    ///
    /// # Errors
    /// If `check` fails, the lease does not exist or there is no leader, or on timeout.
    pub async fn renew(&self, id: LeaseId, check: Check<'_>) -> Result<i64, Status> {
        let attempts = async {
            loop {
                if self.state.raft_status().is_leader {
                    match self.renew_as_leader(id, Requester::Client, check).await {
                        Err(LeaseError::NotPrimary) => {}
                        result => return Ok(result?),
                    }
                }

                self.state.wait_for_leader().await;
                check(&self.state.view())?;
                let leader = self.state.raft_status().leader;
                for url in self.state.leader_urls() {
                    let client = self.context.peer_client(self.context.settings().request_timeout);
                    let forwarded = client.renew_lease(&url, id);
                    match self.forward_renewal(leader, forwarded).await {
                        Forwarded::Response(ttl) => return Ok(ttl),
                        Forwarded::NotFound => return Err(EtcdError::LeaseNotFound.into()),
                        Forwarded::Retry => {}
                    }
                }

                // A new leader ends the pause at once.
                self.state.while_led_by(leader, self.context.sleep(RETRY_INTERVAL)).await;
            }
        };
        self.raft.with_request_timeout(attempts).await.inspect_err(|error| self.log_timeout(error))
    }

    /// A request's timeout cancels its forwarding, which then has no error of its own to log.
    fn log_timeout(&self, error: &Status) {
        if *error == EtcdError::Timeout.into() && !self.state.raft_status().is_leader {
            log_failed_forwarding(&EtcdError::Timeout.text());
        }
    }

    /// Renews many leases on the leader, with one confirmation of its leadership. Returns the TTL
    /// of each, or `None` where the caller must use [`renew`](Self::renew): on a follower, and for
    /// a lease that is not permitted, unknown, expired or checkpointed.
    pub async fn renew_batch(
        &self,
        ids: &[LeaseId],
        is_permitted: impl Fn(&View, LeaseId) -> bool,
    ) -> Vec<Option<i64>> {
        let none = || vec![None; ids.len()];
        if !self.state.raft_status().is_leader {
            return none();
        }

        let extend = || -> Vec<Option<i64>> {
            let view = self.state.view();
            let now = self.context.now();
            let renew = |id| {
                if !is_permitted(&view, id) {
                    return None;
                }
                match self.deadlines.lock().renew(now, id) {
                    Ok(Renewal::Renewed { ttl }) => Some(ttl),
                    _ => None,
                }
            };
            ids.iter().copied().map(renew).collect()
        };
        if !self.raft.is_view_linearizable() {
            // As in `renew_as_leader`, no lease may expire during the wait.
            extend();
        }

        let validity = self.context.settings().election;
        let confirming = self.confirm_leading(self.raft.linearize());
        let Ok(Ok(began)) = self.context.timeout(validity, confirming).await else { return none() };

        // A later leader adds only an election timeout to each lease, so an older confirmation does
        // not cover these renewals.
        let ttls = extend();
        if self.context.now().since(began) > validity {
            return none();
        }

        for _ in ttls.iter().flatten() {
            self.context.metrics().leases.renewed();
        }
        ttls
    }

    /// Forwards a renewal once a slot is free. Gives up when the leader changes, or requests stuck
    /// on the old leader would hold all slots.
    async fn forward_renewal<T>(
        &self,
        leader: MemberId,
        result: impl Future<Output = Result<T, PeerError>>,
    ) -> Forwarded<T> {
        let result = async {
            // The semaphore is never closed.
            let _permit = self.renewals.acquire().await;
            Forwarded::of(result.await)
        };
        self.state.while_led_by(leader, result).await.unwrap_or(Forwarded::Retry)
    }

    /// Renews a lease as the leader. The lease is renewed before leadership is confirmed, so that
    /// it cannot expire during the wait, and again afterwards. Only the second renewal counts.
    pub(crate) async fn renew_as_leader(
        &self,
        id: LeaseId,
        requester: Requester,
        check: Check<'_>,
    ) -> Result<i64, LeaseError> {
        let mut confirmed: Option<Monotonic> = None;
        loop {
            if requester == Requester::Member && confirmed.is_none() {
                env::fail_point!("beforeServeHTTPLeaseRenew");
            }
            match check(&self.state.view()) {
                // The client may rely on permissions that are not applied here yet.
                Err(_) if confirmed.is_none() => {
                    confirmed = Some(self.confirm_leading(self.raft.linearize()).await?);
                    continue;
                }
                checked => checked.map_err(LeaseError::Status)?,
            }

            if confirmed.is_none() {
                env::fail_point!("beforeCheckpointInLeaseRenew");
            }
            let now = self.context.now();
            let renewal = self.deadlines.lock().renew(now, id);

            // The next leader extends all leases by an election timeout on promotion, so a
            // confirmation within that time is still valid.
            let is_confirmed =
                confirmed.is_some_and(|began| now.since(began) <= self.context.settings().election);
            let is_final = matches!(renewal, Ok(Renewal::Renewed { .. }) | Err(Error::NotFound));
            env::planted!("renewal-before-grant", is_final = is_final && renewal.is_ok());
            if is_final && !is_confirmed {
                // Wait only once for the entries committed before the request to be applied. That
                // may outlast the confirmation, so later confirmations skip the wait.
                confirmed = Some(match confirmed {
                    None => self.confirm_leading(self.raft.linearize()).await?,
                    Some(_) => {
                        self.confirm_leading(self.raft.confirm_leader()).await?;
                        // However long it took: with slow peers, a third would be no faster.
                        self.context.now()
                    }
                });
                continue;
            }

            match renewal? {
                Renewal::Renewed { ttl } => {
                    self.context.metrics().leases.renewed();
                    return Ok(ttl);
                }
                // The lease's checkpointed remaining TTL must be cleared first.
                Renewal::CheckpointFirst => {
                    let cleared = self.while_leading(self.clear_checkpoint(id)).await?;
                    cleared.map_err(LeaseError::Status)?;
                }
                Renewal::RevokePending => {
                    self.lease_revoked(id).await.map_err(LeaseError::Status)?;
                }
            }
        }
    }

    /// Confirms that this member leads, and returns the time as of which that is certain. With a
    /// linearizable read as `confirming`, all entries committed by then are also applied: a new
    /// leader's log may hold grants and revocations that it does not yet know to be committed. A
    /// deposed leader (etcd #15247) either finds out, or gets no confirmation until it steps down.
    async fn confirm_leading(
        &self,
        confirming: impl Future<Output = Result<(), Status>>,
    ) -> Result<Monotonic, LeaseError> {
        let now = self.context.now();
        let before = self.state.raft_status();
        if !before.is_leader {
            return Err(LeaseError::NotPrimary);
        }

        let confirming = self.confirmations.track(confirming);
        self.while_leading(confirming).await?.map_err(|_| LeaseError::NotPrimary)?;
        // The read may have been confirmed by another leader, with this member as a follower.
        let after = self.state.raft_status();
        if after.is_leader && after.term == before.term {
            Ok(now)
        } else {
            Err(LeaseError::NotPrimary)
        }
    }

    /// Awaits `done` for as long as this member considers itself the leader.
    async fn while_leading<T>(&self, done: impl Future<Output = T>) -> Result<T, LeaseError> {
        self.state.while_led_by(self.context.member_id(), done).await.ok_or(LeaseError::NotPrimary)
    }

    async fn clear_checkpoint(&self, id: LeaseId) -> Result<(), Status> {
        let checkpoint = pb::LeaseCheckpoint { id: id.get(), remaining_ttl: 0 };
        let request = pb::LeaseCheckpointRequest { checkpoints: vec![checkpoint] };
        let request = InternalRaftRequest {
            lease_checkpoint: Some(request),
            ..InternalRaftRequest::default()
        };
        self.raft.propose_as_root(request).await?;
        Ok(())
    }

    /// Waits until the lease is revoked or this member loses leadership.
    async fn lease_revoked(&self, id: LeaseId) -> Result<(), Status> {
        let mut applied = self.state.watch_applied();
        let gone = async {
            while self.state.view().leases.lookup(id).is_some()
                && self.deadlines.lock().is_primary()
            {
                applied.changed().await.map_err(|_| EtcdError::Stopped)?;
            }
            Ok(())
        };
        let waited = self.context.timeout(self.context.settings().request_timeout, gone).await;
        Ok(waited.unwrap_or(Err(EtcdError::Timeout))?)
    }

    /// Fetches a lease's remaining TTL, and its keys if requested, from the leader. Returns `None`
    /// if the lease does not exist. The response has no header. On the leader, `check` runs against
    /// the view that the keys are read from; on a follower, before and after forwarding.
    ///
    /// # Errors
    /// If `check` fails or there is no leader, or on timeout.
    pub async fn time_to_live(
        &self,
        request: pb::LeaseTimeToLiveRequest,
        check: Check<'_>,
    ) -> Result<Option<pb::LeaseTimeToLiveResponse>, Status> {
        let attempts = async {
            loop {
                if self.state.raft_status().is_leader {
                    match self.time_to_live_as_leader(&request, Requester::Client, check).await {
                        Err(LeaseError::NotPrimary) => {}
                        Err(LeaseError::NotFound) => return Ok(None),
                        result => return Ok(Some(result?)),
                    }
                }

                self.state.wait_for_leader().await;
                check(&self.state.view())?;
                let leader = self.state.raft_status().leader;
                for url in self.state.leader_urls() {
                    let client = self.context.peer_client(self.context.settings().request_timeout);
                    let forwarded = client.lease_time_to_live(&url, request);
                    let forwarded = self.state.while_led_by(leader, forwarded).await;
                    match forwarded.map_or(Forwarded::Retry, Forwarded::of) {
                        Forwarded::Response(result) => {
                            // The keys and their permissions may both have changed since the check,
                            // so catch up with the leader.
                            if !result.keys.is_empty() && self.state.view().auth.is_enabled() {
                                self.raft.linearize().await?;
                            }
                            check(&self.state.view())?;
                            return Ok(Some(result));
                        }
                        Forwarded::NotFound => return Ok(None),
                        Forwarded::Retry => {}
                    }
                }

                self.state.while_led_by(leader, self.context.sleep(RETRY_INTERVAL)).await;
            }
        };
        self.raft.with_request_timeout(attempts).await.inspect_err(|error| self.log_timeout(error))
    }

    /// Serves a time-to-live request as the leader.
    pub(crate) async fn time_to_live_as_leader(
        &self,
        request: &pb::LeaseTimeToLiveRequest,
        requester: Requester,
        check: Check<'_>,
    ) -> Result<pb::LeaseTimeToLiveResponse, LeaseError> {
        let id = LeaseId(request.id);
        // Lease expiry paces itself by a follower's wait. The leader waits below, and for longer.
        if !self.state.raft_status().is_leader {
            self.raft.applied_all().await.map_err(LeaseError::Status)?;
        }
        self.confirm_leading(self.raft.linearize()).await?;

        match requester {
            Requester::Client => env::fail_point!("beforeLookupWhenLeaseTimeToLive"),
            Requester::Member => env::fail_point!("beforeLookupWhenForwardLeaseTimeToLive"),
        }
        let remaining = {
            let now = self.context.now();
            self.deadlines.lock().remaining(now, id)?
        };

        // The permissions and the keys must come from the same view.
        let view = self.state.view();
        check(&view).map_err(LeaseError::Status)?;
        let lease = view.leases.lookup(id).ok_or(LeaseError::NotFound)?;
        let mut keys = Vec::new();
        if request.keys {
            keys.extend(view.leases.keys(id).map(|key| Bytes::copy_from_slice(key)));
        }
        Ok(pb::LeaseTimeToLiveResponse {
            header: None,
            id: request.id,
            ttl: reported_ttl(remaining, lease.ttl),
            granted_ttl: lease.ttl,
            keys,
        })
    }

    /// All leases, ordered by expiry on the leader and by ID on a follower.
    #[must_use]
    pub fn by_expiry(&self) -> Vec<LeaseId> {
        let deadlines = self.deadlines.lock();
        if deadlines.is_primary() {
            return deadlines.by_expiry();
        }

        // Listing the view's leases needs no lock.
        drop(deadlines);
        self.state.view().leases.iter().map(|lease| lease.id).collect()
    }
}

/// Whole seconds, rounded down. In Go some time has always passed since a new leader extended a
/// lease, so the default extension of one second never shows. Here the lease clock may have been
/// stopped.
fn reported_ttl(remaining: Duration, granted: i64) -> i64 {
    let seconds = remaining.as_secs() as i64;
    let shows_whole_extension = seconds > granted && remaining.subsec_nanos() == 0;
    if shows_whole_extension { seconds - 1 } else { seconds }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopped_clock_does_not_show_the_extension_of_one_second() {
        let reported = |millis| reported_ttl(Duration::from_millis(millis), 10);
        assert_eq!(
            [0, 9_999, 10_000, 10_999, 11_000, 14_500].map(reported),
            [0, 9, 10, 10, 10, 14]
        );
    }
}
