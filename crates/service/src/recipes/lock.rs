//! `v3lockpb.Lock`.

use concurrency::lock;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::DeleteRangeRequest;
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};

use super::store::{CallerStore, DequeueGuard};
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
    let (entry, mut header) = lock::enqueue(&store, request.name, lease).await?;
    if header.is_none() {
        let guard = DequeueGuard::new(&store, &entry);
        header = Some(lock::wait(&store, &entry).await?.ok_or(EtcdError::MutexSessionExpired)?);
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
    let response = service.delete_range(caller, delete).await.map_err(Error::into_unknown)?;
    Ok(UnlockResponse { header: response.header })
}
