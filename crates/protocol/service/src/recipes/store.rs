//! A service and a caller as a [`Store`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use concurrency::{QueueEntry, Store};
use prost::Message;
use proto::error::{Code, Error as EtcdError};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    LeaseGrantRequest, RangeRequest, RangeResponse, TxnRequest, TxnResponse, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use proto::raw;

use crate::{Caller, Error, Outage, Replies, Reply, Requests, Service};

/// The TTL, in seconds, of the lease granted to a session that has none (`defaultSessionTTL`).
const SESSION_TTL: i64 = 60;
/// How often a range is repeated after a change of the auth revision.
const RANGE_RETRIES: usize = 3;

/// Sends requests to a service on behalf of one caller.
#[derive(Clone)]
pub(super) struct CallerStore<S> {
    service: S,
    caller: Caller,
    /// The client may repeat the call on another member, where it relies on the same key.
    has_moved: Arc<AtomicBool>,
}

impl<S: Service + Clone> CallerStore<S> {
    pub(super) fn new(service: &S, caller: &Caller) -> Self {
        Self { service: service.clone(), caller: caller.for_stream(), has_moved: Arc::default() }
    }

    /// Runs a step of a waiter until the member stops or goes out of service. In the second case a
    /// waiter that named its `lease` keeps its position, and gets an error that clients repeat.
    pub(super) async fn while_served<T>(
        &self,
        lease: i64,
        step: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        // The step may own a guard, so it is dropped last.
        let mut step = Box::pin(step);
        let anyone = Caller::default();
        let result = tokio::select! {
            biased;
            result = &mut step => result,
            error = self.service.stream_aborted(&anyone) => Err(error.into_unknown()),
        };

        result.map_err(|error| match Outage::from_text(&error.message) {
            Some(outage) if lease != 0 => {
                self.has_moved.store(true, Ordering::SeqCst);
                outage.into()
            }
            _ => error,
        })
    }

    /// Returns the session's lease: `lease`, or a new one if that is 0.
    pub(super) async fn session_lease(&self, lease: i64) -> Result<i64, Error> {
        if lease != 0 {
            return Ok(lease);
        }
        let request = LeaseGrantRequest { ttl: SESSION_TTL, id: 0 };
        let response = self.service.lease_grant(&self.caller, request).await;
        Ok(response.map_err(Error::into_unknown)?.id)
    }
}

impl<S: Service> Store for CallerStore<S> {
    type Error = Error;
    type Watch = (Requests<WatchRequest>, Replies<raw::WatchResponse>);

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        // A read fails if any user or role changes while it runs, which must not end a long wait.
        for _ in 0..RANGE_RETRIES {
            match self.service.range(&self.caller, request.clone()).await {
                Err(error) if error == EtcdError::AuthOldRevision.into() => {}
                reply => return decode_reply(reply).await,
            }
        }
        decode_reply(self.service.range(&self.caller, request).await).await
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, Error> {
        decode_reply(self.service.txn(&self.caller, request).await).await
    }

    async fn watch(&self, request: WatchCreateRequest) -> Result<Self::Watch, Error> {
        let (requests, replies) =
            self.service.watch(&self.caller).await.map_err(Error::into_unknown)?;
        let request_union = Some(RequestUnion::CreateRequest(request));
        requests.send(WatchRequest { request_union }).await;
        Ok((requests, replies))
    }

    async fn next_response(&self, watch: &mut Self::Watch) -> Result<Option<WatchResponse>, Error> {
        let canceled = || Error::from(EtcdError::WatchCanceled).into_unknown();
        let (_, replies) = watch;
        let reply = replies.next().await.ok_or_else(canceled)?;
        let response: WatchResponse = decode(reply)?;

        if response.compact_revision != 0 {
            return Ok(None);
        }
        if !response.canceled {
            return Ok(Some(response));
        }

        if let Some(refusal) = crate::cancel_reason::exhausted_limit(&response.cancel_reason) {
            return Err(refusal);
        }
        match EtcdError::from_text(&response.cancel_reason) {
            Some(reason) => Err(Error::from(reason).into_unknown()),
            None => Err(canceled()),
        }
    }
}

/// Like [`decode`], for a response that may come in chunks.
async fn decode_reply<M: Message + Default>(
    reply: Result<Reply<impl Message + Default>, Error>,
) -> Result<M, Error> {
    decode(reply.map_err(recipe_error)?.into_whole().await)
}

/// Converts a raw response, whose key-values are still encoded, to the generated message.
fn decode<M: Message + Default>(response: Result<impl Message, Error>) -> Result<M, Error> {
    let encoded = response.map_err(recipe_error)?.encode_to_vec();
    M::decode(&encoded[..]).map_err(|_| Error::from(EtcdError::Corrupt).into_unknown())
}

/// Drops the code of an error, except that of a limit that is not among etcd's errors, such as a
/// prefix quota. Clients recognize such a refusal by its code.
fn recipe_error(error: Error) -> Error {
    let is_limit =
        error.code == Code::ResourceExhausted && EtcdError::from_text(&error.message).is_none();
    if is_limit { error } else { error.into_unknown() }
}

/// Runs `work` to its end even if the call is canceled, and then drops the result. Entering a queue
/// needs this: the key can be written before the call sees the response and can arm its guard.
pub(super) async fn uninterrupted<T: Send + 'static>(
    work: impl Future<Output = Result<T, Error>> + Send + 'static,
) -> Result<T, Error> {
    tokio::spawn(work).await.unwrap_or_else(|error| match error.try_into_panic() {
        Ok(panic) => std::panic::resume_unwind(panic),
        Err(_) => Err(Error::from(EtcdError::Stopped).into_unknown()),
    })
}

/// Removes a waiter's key when it is dropped, so that a canceled call leaves the queue.
pub(super) struct DequeueGuard<S: Service>(Option<(CallerStore<S>, QueueEntry)>);

impl<S: Service + Clone> DequeueGuard<S> {
    pub(super) fn new(store: &CallerStore<S>, entry: &QueueEntry) -> Self {
        Self(Some((store.clone(), entry.clone())))
    }

    /// Leaves the key in place.
    pub(super) fn disarm(mut self) {
        self.0 = None;
    }
}

impl<S: Service> Drop for DequeueGuard<S> {
    fn drop(&mut self) {
        let Some((store, entry)) = self.0.take() else { return };
        if store.has_moved.load(Ordering::SeqCst) {
            return;
        }
        tokio::spawn(async move {
            // If this fails, the key is deleted when its lease expires.
            let _ = entry.remove(&store).await;
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn canceled_call_finishes_its_work_and_drops_the_result() {
        let (respond, response) = oneshot::channel();
        let (guard, dropped) = oneshot::channel::<()>();
        let (finish, finished) = oneshot::channel();
        let call = uninterrupted(async move {
            finish.send(response.await).unwrap();
            Ok(guard)
        });
        tokio::select! {
            biased;
            _ = call => panic!("the work has no response yet"),
            () = std::future::ready(()) => {}
        }
        respond.send(7).unwrap();
        assert_eq!(finished.await, Ok(Ok(7)));
        assert!(dropped.await.is_err());
    }
}
