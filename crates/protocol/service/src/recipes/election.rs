//! `v3electionpb.Election`.

use concurrency::{QueueEntry, election, lock};
use proto::error::Error as EtcdError;
use proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};

use super::store::{CallerStore, DequeueGuard, uninterrupted};
use crate::{Caller, Error, Replies, Service};

/// Waits until the caller is the leader.
///
/// # Errors
/// `election: not leader` if the key was deleted during the wait, or the error of a request.
pub async fn campaign<S: Service + Clone>(
    service: &S,
    caller: &Caller,
    request: CampaignRequest,
) -> Result<CampaignResponse, Error> {
    let store = CallerStore::new(service, caller);
    let lease = store.session_lease(request.lease).await?;

    let own_store = store.clone();
    let enqueued = uninterrupted(async move {
        let enqueued = election::enqueue(&own_store, request.name, lease, request.value).await?;
        let (entry, header) = enqueued.ok_or(EtcdError::ElectionNotLeader)?;
        Ok((DequeueGuard::new(&own_store, &entry), entry, header))
    });
    let (guard, entry, header) = store.while_served(request.lease, enqueued).await?;

    let waited = store.while_served(request.lease, lock::wait(&store, &entry)).await;
    // As in Go, only a canceled call gives up its position. A stopping member cancels its calls.
    if waited != Err(Error::from(EtcdError::Stopped).into_unknown()) {
        guard.disarm();
    }
    waited?.ok_or(EtcdError::ElectionNotLeader)?;

    let QueueEntry { name, key, revision, lease } = entry;
    let leader = LeaderKey { name, key, rev: revision, lease };
    Ok(CampaignResponse { header: Some(header), leader: Some(leader) })
}

/// Changes the leader's value.
///
/// # Errors
/// `election: not leader`, `"leader" field must be provided`, or the error of a request.
pub async fn proclaim<S: Service + Clone>(
    service: &S,
    caller: &Caller,
    request: ProclaimRequest,
) -> Result<ProclaimResponse, Error> {
    let store = CallerStore::new(service, caller);
    let entry = resume(&store, request.leader).await?;
    let header = election::proclaim(&store, &entry, request.value).await?;
    Ok(ProclaimResponse { header: Some(header.ok_or(EtcdError::ElectionNotLeader)?) })
}

/// Gives up leadership. It is not an error if the caller is not the leader.
///
/// # Errors
/// `"leader" field must be provided`, or the error of a request.
pub async fn resign<S: Service + Clone>(
    service: &S,
    caller: &Caller,
    request: ResignRequest,
) -> Result<ResignResponse, Error> {
    let store = CallerStore::new(service, caller);
    let entry = resume(&store, request.leader).await?;
    Ok(ResignResponse { header: Some(entry.remove(&store).await?) })
}

/// Returns the current leader.
///
/// # Errors
/// `election: no leader`, or the error of the range.
pub async fn leader<S: Service + Clone>(
    service: &S,
    caller: &Caller,
    request: LeaderRequest,
) -> Result<LeaderResponse, Error> {
    let (header, kv) = election::leader(&CallerStore::new(service, caller), &request.name).await?;
    Ok(LeaderResponse { header: Some(header), kv: Some(kv.ok_or(EtcdError::ElectionNoLeader)?) })
}

/// Streams the current leader and every later leader and value. As in Go, a failed request closes
/// the stream without an error.
///
/// # Errors
/// None.
pub async fn observe<S: Service + Clone>(
    service: &S,
    caller: &Caller,
    request: LeaderRequest,
) -> Result<Replies<LeaderResponse>, Error> {
    let (sender, replies) = crate::replies();
    let store = CallerStore::new(service, caller);

    tokio::spawn(async move {
        let mut observer = election::Observer::new(request.name);
        let forward = async {
            while let Ok((header, kv)) = observer.next(&store).await {
                let response = LeaderResponse { header: Some(header), kv: Some(kv) };
                if sender.send(Ok(response)).await.is_err() {
                    break;
                }
            }
        };

        // A quiet election sends nothing, so a failed send alone would not show that the client has
        // left.
        tokio::select! {
            biased;
            () = forward => {}
            () = sender.closed() => {}
        }
    });
    Ok(replies)
}

/// The queue entry that a request names, like clientv3's `ResumeElection`.
async fn resume<S: Service + Clone>(
    store: &CallerStore<S>,
    leader: Option<LeaderKey>,
) -> Result<QueueEntry, Error> {
    let LeaderKey { name, key, rev, lease } = leader.ok_or(EtcdError::ElectionMissingLeaderKey)?;
    Ok(QueueEntry { name, key, revision: rev, lease: store.session_lease(lease).await? })
}
