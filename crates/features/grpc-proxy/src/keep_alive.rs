//! Forwards the keep-alives of a client stream in batches, and coalesces those of one lease, except
//! with a JWT. A lease's first request goes out at once. Those that follow it closely share the next
//! renewal.
//!
//! Invariant: a request shares only a renewal that is sent after it arrived, with the same token.
//! Its response is therefore as current, and as well authorized, as one of its own.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use service::{Caller, Error, Method};
use tokio::sync::oneshot;
use types::locked;

use crate::stream_renewals::{Responses, StreamRenewals, in_time, jwt_stream};
use crate::upstream::Upstream;

/// The pause between two renewals of a lease, during which requests gather.
const RENEWAL_GAP: Duration = Duration::from_millis(20);
/// The least time for a batch of several renewals, during which the client's next ones gather.
/// Otherwise a near member keeps up with a burst, and each request costs a round trip of its own.
const BURST_GAP: Duration = Duration::from_millis(2);
/// The pause after a renewal that found no leader.
const ELECTION_PAUSE: Duration = Duration::from_millis(100);
/// After this time, the rest of a batch is also renewed one by one. It is half the shortest TTL
/// with the default election timeout.
const SLOW_BATCH: Duration = Duration::from_secs(1);

type Renewed = Result<LeaseKeepAliveResponse, Error>;

#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    lease: i64,
    token: Option<String>,
    requires_leader: bool,
}

impl Key {
    fn of(caller: &Caller, lease: i64) -> Self {
        Self { lease, token: caller.token.clone(), requires_leader: caller.requires_leader }
    }
}

pub struct KeepAlives {
    upstream: Arc<Upstream>,
    /// The requests that wait for the next renewal. A key is present while it is taken or its
    /// task runs.
    waiting: Mutex<HashMap<Key, Vec<oneshot::Sender<Renewed>>>>,
    streams: StreamRenewals,
}

impl KeepAlives {
    pub fn new(upstream: Arc<Upstream>) -> Arc<Self> {
        Arc::new(Self { upstream, waiting: Mutex::default(), streams: StreamRenewals::default() })
    }

    /// Renews a batch of leases. The results are in request order, and may stop after an error.
    pub async fn renew(self: &Arc<Self>, caller: &Caller, leases: &[i64]) -> Vec<Renewed> {
        spaced(leases.len(), self.forward(caller, leases)).await
    }

    async fn forward(self: &Arc<Self>, caller: &Caller, leases: &[i64]) -> Vec<Renewed> {
        if jwt_stream(caller).is_some() {
            let responses = Responses::default();
            let renew = || self.streams.renew(&self.upstream, caller, leases, &responses);
            let error = through_election(caller, renew).await.err();
            return results(&responses).into_iter().chain(error.map(Err)).collect();
        }

        let is_taken = self.take(caller, leases);
        let select = |taken: bool| -> Vec<i64> {
            let leases = leases.iter().zip(&is_taken);
            leases.filter(|(_, is_taken)| **is_taken == taken).map(|(id, _)| *id).collect()
        };
        let own = select(true);
        let shared = select(false);
        let (own, shared) =
            tokio::join!(self.renew_batch(caller, &own), self.renew_each(caller, &shared));

        let mut own = own.into_iter();
        let mut shared = shared.into_iter();
        let next = |is_taken| if is_taken { own.next() } else { shared.next() };
        is_taken.into_iter().map_while(next).collect()
    }

    /// Whether the caller may renew each lease at once, because no other renewal of it is recent.
    /// Further requests for those leases then gather for [`RENEWAL_GAP`].
    fn take(self: &Arc<Self>, caller: &Caller, leases: &[i64]) -> Vec<bool> {
        let mut taken = Vec::new();
        let mut waiting = locked(&self.waiting);
        let take = |lease: &i64| {
            let Entry::Vacant(entry) = waiting.entry(Key::of(caller, *lease)) else { return false };
            taken.push(*lease);
            entry.insert(Vec::new());
            true
        };
        let is_taken = leases.iter().map(take).collect();
        drop(waiting);

        if !taken.is_empty() {
            tokio::spawn(Arc::clone(self).release(caller.clone(), taken));
        }
        is_taken
    }

    /// Releases `leases` after the gap. It does not wait for their batch, in which one
    /// client's slow lease would hold up other clients.
    async fn release(self: Arc<Self>, caller: Caller, leases: Vec<i64>) {
        tokio::time::sleep(RENEWAL_GAP).await;

        let mut waiting = locked(&self.waiting);
        for key in leases.into_iter().map(|lease| Key::of(&caller, lease)) {
            if waiting.get(&key).is_some_and(Vec::is_empty) {
                waiting.remove(&key);
            } else {
                tokio::spawn(Arc::clone(&self).run(key, caller.clone()));
            }
        }
    }

    /// Renews leases on one upstream stream. If that fails or is slow, renews the rest one by one:
    /// Go members serve a stream's requests in turn, so one slow lease could let the others expire.
    async fn renew_batch(self: &Arc<Self>, caller: &Caller, leases: &[i64]) -> Vec<Renewed> {
        if leases.is_empty() {
            return Vec::new();
        }

        let responses = Responses::default();
        let batch = self.streams.renew(&self.upstream, caller, leases, &responses);
        let renew_rest = |done: usize| self.renew_each(caller, &leases[done..]);
        with_fallback(Box::pin(batch), &responses, SLOW_BATCH, renew_rest).await
    }

    /// Renews leases concurrently, each together with the other requests for it.
    async fn renew_each(self: &Arc<Self>, caller: &Caller, leases: &[i64]) -> Vec<Renewed> {
        let renew = |&lease| through_election(caller, move || self.renew_shared(caller, lease));
        join_all(leases.iter().map(renew)).await
    }

    async fn renew_shared(self: &Arc<Self>, caller: &Caller, lease: i64) -> Renewed {
        let (sender, response) = oneshot::channel();
        locked(&self.waiting)
            .entry(Key::of(caller, lease))
            .or_insert_with_key(|key| {
                tokio::spawn(Arc::clone(self).run(key.clone(), caller.clone()));
                Vec::new()
            })
            .push(sender);
        response.await.unwrap_or_else(|_| Err(EtcdError::Stopped.into()))
    }

    /// Renews one lease for as long as requests wait for it.
    async fn run(self: Arc<Self>, key: Key, caller: Caller) {
        while let Some(batch) = self.take_batch(&key) {
            let request = LeaseKeepAliveRequest { id: key.lease };
            let renewal = self.upstream.call(Method::LeaseKeepAlive, &caller, &request);
            let renewed = in_time(renewal).await;
            for sender in batch {
                // The caller may have disconnected.
                let _ = sender.send(renewed.clone());
            }
            tokio::time::sleep(RENEWAL_GAP).await;
        }
    }

    /// The waiting requests. If there is none, removes the key.
    fn take_batch(&self, key: &Key) -> Option<Vec<oneshot::Sender<Renewed>>> {
        let mut waiting = locked(&self.waiting);
        let mut batch = std::mem::take(waiting.get_mut(key)?);
        batch.retain(|sender| !sender.is_closed());
        if batch.is_empty() {
            waiting.remove(key);
            return None;
        }
        Some(batch)
    }
}

/// Makes a `batch` of `count` renewals last for [`BURST_GAP`]. A client that sends only one may wait
/// for its response before the next, so that one is not delayed.
async fn spaced<T>(count: usize, batch: impl Future<Output = T>) -> T {
    if count <= 1 {
        return batch.await;
    }
    tokio::join!(batch, tokio::time::sleep(BURST_GAP)).0
}

/// The results of a `batch`, which fills `responses`. Once it has failed or has run for `delay`,
/// calls `renew_rest` with the number of responses so far.
async fn with_fallback<F: Future<Output = Vec<Renewed>>>(
    mut batch: impl Future<Output = Result<(), Error>> + Unpin,
    responses: &Responses,
    delay: Duration,
    renew_rest: impl FnOnce(usize) -> F,
) -> Vec<Renewed> {
    let is_running = match tokio::time::timeout(delay, &mut batch).await {
        Ok(Ok(())) => return results(responses),
        Ok(Err(_)) => false,
        Err(_) => true,
    };

    // A slow batch continues, since over a slow link it may still finish first.
    let mut renewed = results(responses);
    tokio::select! {
        biased;
        Ok(()) = batch, if is_running => results(responses),
        rest = renew_rest(renewed.len()) => {
            renewed.extend(rest);
            renewed
        }
    }
}

/// Repeats a renewal through an election: Go's client gives its leases up on `no leader`. The
/// caller's stream is aborted if the cluster stays without a leader.
async fn through_election<T, F>(caller: &Caller, renew: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<T, Error>>,
{
    loop {
        match renew().await {
            Err(error) if caller.requires_leader && error == EtcdError::NoLeader.into() => {
                tokio::time::sleep(ELECTION_PAUSE).await;
            }
            renewed => return renewed,
        }
    }
}

fn results(responses: &Responses) -> Vec<Renewed> {
    locked(responses).iter().copied().map(Ok).collect()
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt;
    use harness::poll::DEADLINE;

    use super::*;

    const SHORT: Duration = Duration::from_millis(1);

    fn response(id: i64) -> LeaseKeepAliveResponse {
        LeaseKeepAliveResponse { id, ..LeaseKeepAliveResponse::default() }
    }

    async fn assert_renews_three(renewal: impl Future<Output = Vec<Renewed>>) {
        let renewed = tokio::time::timeout(DEADLINE, renewal).await.unwrap();
        assert_eq!(renewed, [0, 1, 2].map(|id| Ok(response(id))));
    }

    #[tokio::test]
    async fn leases_after_a_stalled_or_failed_one_are_renewed_without_the_batch() {
        let responses = Responses::new(vec![response(0)]);
        let rest = |done| ready((done as i64..3).map(|id| Ok(response(id))).collect());
        assert_renews_three(with_fallback(pending(), &responses, SHORT, rest)).await;

        let failed = ready(Err(EtcdError::Stopped.into()));
        assert_renews_three(with_fallback(failed, &responses, 2 * DEADLINE, rest)).await;
    }

    #[tokio::test]
    async fn only_a_batch_of_several_renewals_waits_for_the_next_ones() {
        assert_eq!(spaced(1, ready(7)).now_or_never(), Some(7));

        let start = tokio::time::Instant::now();
        assert_eq!(spaced(2, ready(7)).await, 7);
        assert!(start.elapsed() >= BURST_GAP);
    }

    #[tokio::test]
    async fn slow_batch_need_not_wait_for_its_fallback() {
        let responses = Responses::default();
        let (fall_back, has_fallen_back) = oneshot::channel();
        let batch = Box::pin(async {
            has_fallen_back.await.unwrap();
            locked(&responses).extend([0, 1, 2].map(response));
            Ok(())
        });
        let rest = |_| {
            fall_back.send(()).unwrap();
            pending()
        };
        assert_renews_three(with_fallback(batch, &responses, SHORT, rest)).await;
    }
}
