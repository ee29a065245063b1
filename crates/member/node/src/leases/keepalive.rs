//! Lease renewal and time-to-live requests. The leader serves them, and followers forward them to
//! it. They bypass the raft log, except to clear a checkpoint.
//!
//! Suppose that `a` leads, and a client holds a lock through a lease with a TTL of 10 s. Then `a`
//! is cut off or paused, and `b` and `c` elect `b`. If `a` renewed the lease from its own memory,
//! it would promise the client another 10 s. But `b` hears of no renewal, so it expires the lease,
//! and gives the lock to a second client while the first still relies on it.
//!
//! # The rule
//!
//! The promise of a successful renewal is this: the lease does not expire until one TTL after the
//! client *sent* the request, whichever member leads.
//!
//! To keep it, the leader responds only after a *confirmation*: proof that a quorum was still in
//! its term after the request arrived at the member that the client called. There are two kinds:
//!
//! - A quorum acknowledges a round of heartbeats that began after the request arrived.
//! - A follower reads its term after its client's request has arrived, and forwards both. That is
//!   enough if it is the leader's term, and the two are a quorum (`docs/dev/formats/peer.md`).
//!
//! Here `a` gets no confirmation, so it promises nothing. The client retries, or gives up its lock
//! in time. A refusal is confirmed too, and waits until all committed entries are applied.
//! Otherwise a new leader could report a lease as missing whose grant it has not applied yet.
//!
//! # Why that suffices
//!
//! The present leader *extends* the lease: it sets the deadline to one TTL from now. A later leader
//! needs the vote of a member of the confirming quorum, so it is elected after the request arrived.
//! It gives each lease its TTL plus an election timeout, counted from when it takes over. Both
//! deadlines are at least one TTL after the request.
//!
//! A later leader gives less in two cases. After a planned hand-over, it keeps the old deadlines,
//! but only of leases that were not renewed in the last term. And it uses a lease's *checkpoint* in
//! place of the TTL. That is a remaining time, which a leader with the feature gate
//! `LeaseCheckpoint` writes to the log for long leases. So a renewal first clears the checkpoint
//! through raft, and waits until that is applied. A checkpoint counts from when it is proposed, so
//! one that is not applied yet is cleared too.
//!
//! # Clients that count from the response
//!
//! Such a client relies on more than the promise: on one TTL from the extension, which comes just
//! before the response. The next leader's extra election timeout provides that, if the extension
//! follows the confirmation within an election timeout. `is_recent` checks this, and after a longer
//! delay the leadership is confirmed once more.
//!
//! # Limits
//!
//! - That second confirmation is dated at its end, and accepted however long it took. If `a` is
//!   paused just after its peers have acknowledged it, `b` may be elected during the pause, and `a`
//!   still responds. The promise holds, but a client that counts from the response overestimates
//!   its lease by up to that pause. A response that is slow to reach the client has the same
//!   effect.
//! - A new checkpoint can be proposed while the clearing of an earlier one is under way. Once the
//!   clearing is applied, the lease seems to have no checkpoint until the new one is applied too. A
//!   renewal between the two succeeds, and leaves the new checkpoint in place. If the leader
//!   changes before the next renewal, the promise can fail by up to the time that the clearing
//!   took.
//! - The clocks of the members and the client must run at the same rate.

use std::time::Duration;

use apply::View;
use bytes::Bytes;
use env::Monotonic;
use lease::Renewal;
use peer_api::{LeaseError, PeerError, RenewalRequest, RenewalResponse, TimeToLiveRequest};
use proto::error::{Error as EtcdError, Status};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::InternalRaftRequest;
use types::{LeaseId, MemberId, Term};

use super::LeaseService;

/// The delay before a request is forwarded to the leader again.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The fail points in `renew_as_leader`, at which tests hold up a renewal. `renew_at_once` would
/// bypass them, so it declines every renewal while one of them is armed.
const FAIL_POINTS: [&str; 2] = ["beforeCheckpointInLeaseRenew", "beforeServeHTTPLeaseRenew"];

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

/// The leader's response to a client's request.
enum Response<T> {
    /// This member is the leader.
    Local(T),
    /// Another member is the leader, and may have applied more entries.
    Forwarded(T),
    /// The leader has no such lease.
    NotFound,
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
        let serve = || self.renew_as_leader(id, Requester::Client, check);
        let forward = |url| self.forward_renewal(url, id);

        let renewed = self.raft.with_request_timeout(self.call_leader(check, serve, forward)).await;
        match renewed.inspect_err(|error| self.log_timeout(error))? {
            Response::Local(ttl) | Response::Forwarded(ttl) => Ok(ttl),
            Response::NotFound => Err(EtcdError::LeaseNotFound.into()),
        }
    }

    /// Makes one attempt to renew a lease at the leader's `url`. Returns the TTL in seconds.
    async fn forward_renewal(&self, url: String, id: LeaseId) -> Result<i64, PeerError> {
        // The semaphore is never closed.
        let _permit = self.renewals.acquire().await;
        let client = self.context.peer_client(self.context.settings().request_timeout);
        let plain = RenewalRequest { id: id.get(), ..RenewalRequest::default() };

        // The clock is read first, so that the term is no older than this time.
        let confirmed = self.context.now();
        let term = self.state.raft_status().term.get();
        let request = RenewalRequest { follower: self.context.member_id().get(), term, ..plain };
        let response = client.renew_lease(&url, request).await?;
        if !response.is_confirmed_by_follower || self.is_recent(confirmed, self.context.now()) {
            return Ok(response.ttl);
        }

        // The follower's term is too old a confirmation by now. Without a term in the request, the
        // leader confirms with heartbeats and checks their age itself, so there is no second check
        // here.
        Ok(client.renew_lease(&url, plain).await?.ttl)
    }

    /// Whether a confirmation at `confirmed` covers an extension up to `now`.
    ///
    /// The next leader may have been elected just after `confirmed`, and adds only an election
    /// timeout to each lease. After a longer delay, its deadline could precede the one that is set
    /// now.
    fn is_recent(&self, confirmed: Monotonic, now: Monotonic) -> bool {
        now.since(confirmed) <= self.context.settings().election
    }

    /// Repeats a request until a leader responds: with `serve` on the leader, and otherwise with
    /// `forward` to each of the leader's URLs. The leader does not know the client, so `check` runs
    /// before a request is forwarded.
    async fn call_leader<T, Served, Forwarded>(
        &self,
        check: Check<'_>,
        serve: impl Fn() -> Served,
        forward: impl Fn(String) -> Forwarded,
    ) -> Result<Response<T>, Status>
    where
        Served: Future<Output = Result<T, LeaseError>>,
        Forwarded: Future<Output = Result<T, PeerError>>,
    {
        loop {
            if self.state.raft_status().is_leader {
                match serve().await {
                    Ok(response) => return Ok(Response::Local(response)),
                    Err(LeaseError::NotFound) => return Ok(Response::NotFound),
                    Err(LeaseError::Status(error)) => return Err(error),
                    Err(LeaseError::NotPrimary) => {}
                }
            }

            self.state.wait_for_leader().await;
            check(&self.state.view())?;
            let leader = self.state.raft_status().leader;
            for url in self.state.leader_urls() {
                // Requests that are stuck on an old leader would hold all slots for renewals.
                match self.state.while_led_by(leader, forward(url)).await {
                    Some(Ok(response)) => return Ok(Response::Forwarded(response)),
                    Some(Err(error)) if error.is_not_found() => return Ok(Response::NotFound),
                    Some(Err(error)) => log_failed_forwarding(&error),
                    None => {}
                }
            }

            // A new leader ends the pause at once.
            self.state.while_led_by(leader, self.context.sleep(RETRY_INTERVAL)).await;
        }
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

        let extend = |now| -> Option<Vec<Option<i64>>> {
            if lend::is_borrowed() {
                return None;
            }

            let view = self.state.view();
            let renew = |id| {
                if !is_permitted(&view, id) {
                    return None;
                }
                match self.deadlines.lock().renew(now, id) {
                    Ok(Renewal::Renewed { ttl }) => Some(ttl),
                    _ => None,
                }
            };
            Some(ids.iter().copied().map(renew).collect())
        };
        let renewing = async {
            let mut confirmed = None;
            // This confirmation does not wait, so the first pass over the leases can be spared.
            if self.raft.is_view_linearizable() {
                self.confirm_renewal(&mut confirmed).await?;
            }
            self.extend_confirmed(&mut confirmed, extend, |_| true).await
        };

        // The single renewals that follow have the whole request timeout.
        let timeout = self.context.settings().election;
        let Ok(Ok(ttls)) = self.context.timeout(timeout, renewing).await else { return none() };
        for _ in ttls.iter().flatten() {
            self.context.metrics().leases.renewed();
        }
        ttls
    }

    /// Renews a lease as the leader, if the request's follower confirms the leadership. It never
    /// waits, and leaves all other cases to [`renew_as_leader`](Self::renew_as_leader).
    ///
    /// The lease clock, by which leases age, stops while renewals wait for heartbeats in vain (see
    /// `clock`). A success here must not restart it, and so is not counted in `confirmations`: the
    /// leader's own clients may still be waiting.
    pub(crate) fn renew_at_once(&self, request: RenewalRequest) -> Option<RenewalResponse> {
        let RenewalRequest { id, follower, term } = request;
        if env::fail::is_any_armed(&FAIL_POINTS)
            || !self.raft.is_view_confirmed_by(MemberId(follower), Term(term))
        {
            return None;
        }

        let renewal = self.deadlines.try_lock()?.renew(self.context.now(), LeaseId(id));
        // The deadlines begin with the term's first commit, so this bug must bypass them too.
        env::planted!(
            "renewal-before-first-commit",
            renewal = renewal.or_else(|error| {
                let lease = self.state.view().leases.lookup(LeaseId(id)).ok_or(error);
                lease.map(|lease| Renewal::Renewed { ttl: lease.ttl })
            })
        );
        let Ok(Renewal::Renewed { ttl }) = renewal else { return None };

        self.context.metrics().leases.renewed();
        Some(RenewalResponse { id, ttl, is_confirmed_by_follower: true })
    }

    /// Renews a lease as the leader, with a round of heartbeats.
    pub(crate) async fn renew_as_leader(
        &self,
        id: LeaseId,
        requester: Requester,
        check: Check<'_>,
    ) -> Result<i64, LeaseError> {
        if requester == Requester::Member {
            env::fail_point!("beforeServeHTTPLeaseRenew");
        }
        env::fail_point!("beforeCheckpointInLeaseRenew");

        let extend = |now| -> Option<Result<Renewal, LeaseError>> {
            if let Err(refusal) = check(&self.state.view()) {
                return Some(Err(LeaseError::Status(refusal)));
            }
            Some(self.deadlines.lock_unless_borrowed()?.renew(now, id).map_err(LeaseError::from))
        };
        // A refusal is confirmed too: the lease or the permission may not be applied here yet.
        let is_response = |renewal: &Result<Renewal, LeaseError>| {
            env::planted!("renewal-before-grant", {
                if matches!(renewal, Err(LeaseError::NotFound)) {
                    return false;
                }
            });
            matches!(
                renewal,
                Ok(Renewal::Renewed { .. }) | Err(LeaseError::NotFound | LeaseError::Status(_))
            )
        };

        let mut confirmed = None;
        loop {
            match self.extend_confirmed(&mut confirmed, extend, is_response).await?? {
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

    /// The rule of a renewal that waits: extend, confirm the leadership, and extend again. The first
    /// extension keeps a lease from expiring during the wait, and only the last one counts.
    ///
    /// `confirmed` is the time of the request's latest confirmation. A result for which
    /// `is_response` is false does not reach the client, and is returned without one.
    ///
    /// This may run in a *borrowed poll*: another thread, which may have heartbeats to send, polls
    /// the connection to save a wake-up (see [`lend`]). That thread must not be held up. So
    /// `extend` returns `None` there if it could take long, and is called again on the connection's
    /// runtime.
    async fn extend_confirmed<T>(
        &self,
        confirmed: &mut Option<Monotonic>,
        extend: impl Fn(Monotonic) -> Option<T>,
        is_response: impl Fn(&T) -> bool,
    ) -> Result<T, LeaseError> {
        loop {
            let now = self.context.now();
            let Some(extended) = extend(now) else {
                lend::leave().await;
                continue;
            };

            let is_confirmed = confirmed.is_some_and(|time| self.is_recent(time, now));
            if is_confirmed || !is_response(&extended) {
                return Ok(extended);
            }
            self.confirm_renewal(confirmed).await?;
        }
    }

    /// Confirms the leadership, and records the time in `confirmed`. Only a request's first
    /// confirmation waits for the entries committed before it to be applied, since that wait may
    /// outlast the confirmation.
    async fn confirm_renewal(&self, confirmed: &mut Option<Monotonic>) -> Result<(), LeaseError> {
        if confirmed.is_none() {
            *confirmed = Some(self.confirm_leading(self.raft.linearize()).await?);
        } else {
            self.confirm_leading(self.raft.confirm_leader()).await?;
            // The leadership is certain only as of the start of this confirmation, but it is dated
            // at its end. Otherwise, with slow peers, each one would be too old, and no renewal
            // would succeed. The lease still lasts one TTL from the request.
            *confirmed = Some(self.context.now());
        }
        Ok(())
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
            // The lock on the deadlines may be held for long.
            lend::leave().await;
            while self.state.view().leases.lookup(id).is_some()
                && self.deadlines.lock().is_primary()
            {
                applied.changed().await.map_err(|_| EtcdError::Stopped)?;
                lend::leave().await;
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
        let serve = || async move {
            self.confirm_time_to_live().await?;
            env::fail_point!("beforeLookupWhenLeaseTimeToLive");
            self.look_up(&request, check)
        };
        let forward = |url: String| async move {
            let forwarded = TimeToLiveRequest {
                request: Some(request),
                follower: self.context.member_id().get(),
                term: self.state.raft_status().term.get(),
            };
            let client = self.context.peer_client(self.context.settings().request_timeout);
            client.lease_time_to_live(&url, forwarded).await
        };

        let attempts = async {
            match self.call_leader(check, serve, forward).await? {
                Response::Local(response) => Ok(Some(response)),
                Response::Forwarded(response) => {
                    // The keys and their permissions may both have changed since the check, so
                    // catch up with the leader.
                    if !response.keys.is_empty() && self.state.view().auth.is_enabled() {
                        self.raft.linearize().await?;
                    }
                    check(&self.state.view())?;
                    Ok(Some(response))
                }
                Response::NotFound => Ok(None),
            }
        };
        self.raft.with_request_timeout(attempts).await.inspect_err(|error| self.log_timeout(error))
    }

    /// Serves a time-to-live request that began while `follower` was in `term`. It extends nothing,
    /// so unlike a renewal's confirmation, that term may grow old.
    pub(crate) async fn time_to_live_for_follower(
        &self,
        request: &pb::LeaseTimeToLiveRequest,
        follower: MemberId,
        term: Term,
    ) -> Result<pb::LeaseTimeToLiveResponse, LeaseError> {
        if !self.raft.is_view_confirmed_by(follower, term) {
            self.confirm_time_to_live().await?;
        }
        env::fail_point!("beforeLookupWhenForwardLeaseTimeToLive");

        // The follower checks its client's permissions.
        self.look_up(request, &|_| Ok(()))
    }

    async fn confirm_time_to_live(&self) -> Result<(), LeaseError> {
        // A follower will refuse the request, but first applies its committed entries. The leader
        // relies on that: between two batches of expired leases, it sends each follower this
        // request to wait until that follower has caught up. On the leader, the linearizable read
        // below includes that wait.
        if !self.state.raft_status().is_leader {
            self.raft.applied_all().await.map_err(LeaseError::Status)?;
        }
        self.confirm_leading(self.raft.linearize()).await.map(drop)
    }

    /// Reads a lease on a leader that is confirmed.
    fn look_up(
        &self,
        request: &pb::LeaseTimeToLiveRequest,
        check: Check<'_>,
    ) -> Result<pb::LeaseTimeToLiveResponse, LeaseError> {
        let id = LeaseId(request.id);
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
