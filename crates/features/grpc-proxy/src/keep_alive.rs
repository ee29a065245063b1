//! Coalesces the keep-alives of one lease, except those with a JWT.
//!
//! Invariant: a request shares only a renewal that is sent after it arrived, with the same token.
//! Its response is therefore as current, and as well authorized, as one of its own.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use proto::error::Error as EtcdError;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use service::{Caller, Error, Method};
use tokio::sync::oneshot;
use types::locked;

use crate::stream_renewals::{StreamRenewals, jwt_stream};
use crate::upstream::Upstream;

/// The pause between two renewals of a lease, during which requests gather.
const RENEWAL_GAP: Duration = Duration::from_millis(20);
/// The pause after a renewal that found no leader.
const ELECTION_PAUSE: Duration = Duration::from_millis(100);
/// Keeps a stalled member from holding up all later renewals of a lease.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(10);

type Renewed = Result<LeaseKeepAliveResponse, Error>;

#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    lease: i64,
    token: Option<String>,
    requires_leader: bool,
}

pub struct KeepAlives {
    upstream: Arc<Upstream>,
    /// The requests that wait for the next renewal. A key is present while its task runs.
    waiting: Mutex<HashMap<Key, Vec<oneshot::Sender<Renewed>>>>,
    streams: StreamRenewals,
}

impl KeepAlives {
    pub fn new(upstream: Arc<Upstream>) -> Arc<Self> {
        Arc::new(Self { upstream, waiting: Mutex::default(), streams: StreamRenewals::default() })
    }

    /// Renews a lease, through an election if need be: Go's client gives its leases up on
    /// `no leader`. The caller's stream is aborted if the cluster stays without a leader.
    pub async fn renew(self: &Arc<Self>, caller: &Caller, lease: i64) -> Renewed {
        loop {
            match self.renew_once(caller, lease).await {
                Err(error) if caller.requires_leader && error == EtcdError::NoLeader.into() => {
                    tokio::time::sleep(ELECTION_PAUSE).await;
                }
                renewed => return renewed,
            }
        }
    }

    async fn renew_once(self: &Arc<Self>, caller: &Caller, lease: i64) -> Renewed {
        if let Some(login) = jwt_stream(caller) {
            let request = LeaseKeepAliveRequest { id: lease };
            return in_time(self.streams.renew(&self.upstream, (caller, login), request)).await;
        }

        let key =
            Key { lease, token: caller.token.clone(), requires_leader: caller.requires_leader };
        let (sender, response) = oneshot::channel();
        locked(&self.waiting)
            .entry(key)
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

async fn in_time(renewal: impl Future<Output = Renewed>) -> Renewed {
    let renewed = tokio::time::timeout(RENEWAL_TIMEOUT, renewal).await;
    renewed.unwrap_or_else(|_| Err(EtcdError::Timeout.into()))
}
