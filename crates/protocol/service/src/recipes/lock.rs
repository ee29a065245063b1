//! `v3lockpb.Lock`.

use concurrency::lock;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::DeleteRangeRequest;
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};

use super::store::{CallerStore, DequeueGuard, uninterrupted};
use crate::{Caller, Error, Service};

/// Waits for the lock. It is held until its key is deleted or its lease expires.
///
/// # Errors
/// `mutex: session is expired` if the lease expired during the wait, or the error of a request.
pub async fn lock<S: Service + Clone>(
    service: &S,
    caller: &Caller,
    request: LockRequest,
) -> Result<LockResponse, Error> {
    let store = CallerStore::new(service, caller);
    let lease = store.session_lease(request.lease).await?;

    let own_store = store.clone();
    let enqueued = uninterrupted(async move {
        let (entry, header) = lock::enqueue(&own_store, request.name, lease).await?;
        // A header means that the lock was free, so there is no wait to cancel.
        let guard = header.is_none().then(|| DequeueGuard::new(&own_store, &entry));
        Ok((entry, header, guard))
    });
    let (entry, mut header, guard) = store.while_served(request.lease, enqueued).await?;

    if let Some(guard) = guard {
        let held = store.while_served(request.lease, lock::wait(&store, &entry)).await?;
        header = Some(held.ok_or(EtcdError::MutexSessionExpired)?);
        guard.disarm();
    }
    Ok(LockResponse { header, key: entry.key })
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
    let delete = DeleteRangeRequest { key: request.key, ..DeleteRangeRequest::default() };
    let reply = service.delete_range(caller, delete).await.map_err(Error::into_unknown)?;
    let response = reply.into_whole().await.map_err(Error::into_unknown)?;
    Ok(UnlockResponse { header: response.header })
}
