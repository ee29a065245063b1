//! Sends a batch of keep-alives on one upstream stream, so that the member renews them together,
//! and keeps the stream for the next batch where that is safe.
//!
//! A member goes on serving a stream whose token has become invalid. A JWT needs that: it is
//! outdated by any change of users or roles, and a new stream would be refused. A simple token
//! expires at each member that does not see it, so its batches open streams at the members in turn.
//!
//! Invariants: a stream with a token serves one client stream, so an outdated token renews nothing
//! else; a stream serves one batch at a time, so no client waits for another; a stream is kept only
//! after all its responses.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use client::RelayStream;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use service::{Caller, Error, Method, StreamLogin};
use types::locked;

use crate::upstream::{Upstream, encode, is_auth_refusal, next};

/// How often it is checked whether a client stream has closed.
const CLOSE_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Keeps a stalled member from holding up all later renewals of a lease.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(10);
/// The most idle streams of one [`Owner`].
const IDLE_MAX: usize = 64;

/// Identifies a client stream, and lives as long as it.
type Login = Arc<OnceLock<StreamLogin>>;
/// The responses of a batch so far, in request order. Others can read them while the batch runs.
pub type Responses = Mutex<Vec<LeaseKeepAliveResponse>>;

/// The callers that may use an upstream stream.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Owner {
    /// All callers without a token.
    Anonymous { requires_leader: bool },
    /// A client stream with a JWT, by the address of its [`Login`].
    Stream(usize),
}

/// The upstream streams without a request in flight.
#[derive(Default)]
pub struct StreamRenewals(Arc<Mutex<HashMap<Owner, Vec<RelayStream>>>>);

/// The caller's stream, if its token has the two dots of a JWT. A simple token has one.
pub fn jwt_stream(caller: &Caller) -> Option<&Login> {
    let is_jwt = caller.token.as_ref().is_some_and(|token| token.matches('.').count() == 2);
    caller.stream_login.as_ref().filter(|_| is_jwt)
}

impl StreamRenewals {
    /// Renews those of `leases` that have no response yet. Opens another stream if the one that was
    /// kept has broken, or its member is silent.
    pub async fn renew(
        &self,
        upstream: &Upstream,
        caller: &Caller,
        leases: &[i64],
        responses: &Responses,
    ) -> Result<(), Error> {
        let owner = self.owner(caller);
        let idle = owner.and_then(|owner| locked(&self.0).get_mut(&owner)?.pop());
        if let Some(mut stream) = idle {
            let member = stream.member();
            let on_kept_stream = async {
                exchange(&mut stream, leases, 0, responses).await?;
                self.keep(owner, stream);
                Ok(())
            };
            let elsewhere = async {
                // The kept stream may still add responses, which must not be mixed with these.
                let own = Responses::new(locked(responses).clone());
                Box::pin(self.renew_on_new_stream(upstream, caller, leases, &own)).await?;
                locked(responses).clone_from(&locked(&own));
                Ok(())
            };
            match member.hedge(on_kept_stream, elsewhere).await {
                Ok(()) => return Ok(()),
                Err(error) if is_auth_refusal(&error) => return Err(error),
                Err(_) => {}
            }
        }
        self.renew_on_new_stream(upstream, caller, leases, responses).await
    }

    async fn renew_on_new_stream(
        &self,
        upstream: &Upstream,
        caller: &Caller,
        leases: &[i64],
        responses: &Responses,
    ) -> Result<(), Error> {
        let Some(&id) = leases.get(locked(responses).len()) else { return Ok(()) };
        let first = LeaseKeepAliveRequest { id };
        let mut stream = in_time(upstream.duplex(Method::LeaseKeepAlive, caller, &first)).await?;
        exchange(&mut stream, leases, 1, responses).await?;
        self.keep(self.owner(caller), stream);
        Ok(())
    }

    /// `None` if the caller's streams are not kept. A new client stream gets a task that closes its
    /// upstream stream after it.
    fn owner(&self, caller: &Caller) -> Option<Owner> {
        if caller.token.is_none() {
            return Some(Owner::Anonymous { requires_leader: caller.requires_leader });
        }

        let login = jwt_stream(caller)?;
        let owner = Owner::Stream(Arc::as_ptr(login).addr());
        locked(&self.0).entry(owner).or_insert_with(|| {
            let idle = Arc::clone(&self.0);
            // The weak reference keeps the address from being reused.
            let login = Arc::downgrade(login);
            tokio::spawn(async move {
                while login.strong_count() > 0 {
                    tokio::time::sleep(CLOSE_POLL_INTERVAL).await;
                }
                locked(&idle).remove(&owner);
            });
            Vec::new()
        });
        Some(owner)
    }

    fn keep(&self, owner: Option<Owner>, stream: RelayStream) {
        let Some(owner) = owner else { return };
        let mut idle = locked(&self.0);
        let streams = idle.entry(owner).or_default();
        if streams.len() < IDLE_MAX {
            streams.push(stream);
        }
    }
}

/// Renews those of `leases` that have no response yet. The first `in_flight` of them have been sent.
async fn exchange(
    stream: &mut RelayStream,
    leases: &[i64],
    in_flight: usize,
    responses: &Responses,
) -> Result<(), Error> {
    let leases = &leases[locked(responses).len()..];
    let mut sent = in_flight;
    for received in 0..leases.len() {
        // A request beyond this might find the stream's queue full, and be dropped.
        let window_end = leases.len().min(received + RelayStream::REQUESTS_MAX);
        for &id in &leases[sent..window_end] {
            stream.try_send(encode(&LeaseKeepAliveRequest { id }));
        }
        sent = window_end;

        let response = in_time(next(stream)).await?.ok_or(EtcdError::Stopped)?;
        locked(responses).push(response);
    }
    Ok(())
}

/// Fails a step of a renewal if a member stalls on it.
pub async fn in_time<T>(step: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let result = tokio::time::timeout(RENEWAL_TIMEOUT, step).await;
    result.unwrap_or_else(|_| Err(EtcdError::Timeout.into()))
}
