//! `v3lockpb.Lock`: the holder is the owner of the oldest key under the lock's name.

use bytes::Bytes;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::TxnRequest;
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};

use super::{prefix, queue, session, session_key};
use crate::{Caller, Error, Service};

/// Waits for the lock. Its key exists until it is deleted or its lease expires.
///
/// # Errors
/// If one of the underlying requests fails; `mutex: session is expired` if the lease expired during
/// the wait.
pub async fn lock<S: Service + Clone>(
    service: &S,
    caller: &Caller,
    request: LockRequest,
) -> Result<LockResponse, Error> {
    let lease = session(service, caller, request.lease).await?;
    let prefix = prefix(&request.name);
    let key = Bytes::from(session_key(&prefix, lease));
    let txn = TxnRequest {
        compare: vec![queue::created_at(&key, 0)],
        success: vec![
            queue::put_op(&key, Bytes::new(), lease),
            queue::range_op(queue::first_created(&prefix)),
        ],
        failure: vec![
            queue::range_op(queue::get(&key)),
            queue::range_op(queue::first_created(&prefix)),
        ],
    };
    let response = service.txn(caller, txn).await.map_err(Error::into_unknown)?;
    let own_revision = if response.succeeded {
        queue::revision(response.header.as_ref())
    } else {
        queue::first_of_op(&response, 0).map_or(0, |kv| kv.create_revision)
    };
    let owner = queue::first_of_op(&response, 1);
    if owner.is_none_or(|owner| owner.create_revision == own_revision) {
        return Ok(LockResponse { header: response.header, key });
    }
    let waiter =
        Waiter { service: service.clone(), caller: caller.clone(), key: Some(key.clone()) };
    queue::wait_for_deletes(service, caller, &prefix, own_revision - 1)
        .await
        .map_err(Error::into_unknown)?;
    // The lease, and with it the key, may have expired during the wait.
    let response = service.range(caller, queue::get(&key)).await.map_err(Error::into_unknown)?;
    waiter.keep();
    if response.kvs.is_empty() {
        return Err(EtcdError::MutexSessionExpired.into());
    }
    Ok(LockResponse { header: response.header, key })
}

/// Releases the lock.
///
/// # Errors
/// If the delete fails.
pub async fn unlock<S: Service>(
    service: &S,
    caller: &Caller,
    request: UnlockRequest,
) -> Result<UnlockResponse, Error> {
    let deleted = service.delete_range(caller, queue::delete(&request.key)).await;
    Ok(UnlockResponse { header: deleted.map_err(Error::into_unknown)?.header })
}

/// A waiter's key in the queue. Dropping it, as a canceled call does, deletes the key.
struct Waiter<S: Service + Clone> {
    service: S,
    caller: Caller,
    key: Option<Bytes>,
}

impl<S: Service + Clone> Waiter<S> {
    fn keep(mut self) {
        self.key = None;
    }
}

impl<S: Service + Clone> Drop for Waiter<S> {
    fn drop(&mut self) {
        let Some(key) = self.key.take() else { return };
        let (service, caller) = (self.service.clone(), self.caller.clone());
        tokio::spawn(async move {
            // If this fails, the key is deleted when its lease expires.
            let _ = service.delete_range(&caller, queue::delete(&key)).await;
        });
    }
}
