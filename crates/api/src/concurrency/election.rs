//! `v3electionpb.Election`: the leader is the owner of the oldest key under the election's name.

use bytes::Bytes;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::{RequestOp, ResponseHeader, TxnRequest, request_op::Request};
use proto::mvccpb::{KeyValue, event::EventType};
use proto::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use tokio::sync::mpsc;

use super::queue::{self, Watch};
use super::{prefix, session, session_key};
use crate::{Caller, Error, Replies, Service};

/// Waits until the caller is the leader.
///
/// # Errors
/// If one of the underlying requests fails.
pub async fn campaign<S: Service + Clone>(
    service: &S,
    caller: &Caller,
    request: CampaignRequest,
) -> Result<CampaignResponse, Error> {
    let lease = session(service, caller, request.lease).await?;
    let prefix = prefix(&request.name);
    let key = Bytes::from(session_key(&prefix, lease));
    let txn = TxnRequest {
        compare: vec![queue::created_at(&key, 0)],
        success: vec![queue::put_op(&key, request.value.clone(), lease)],
        failure: vec![queue::range_op(queue::get(&key))],
    };
    let response = service.txn(caller, txn).await.map_err(Error::into_unknown)?;
    let mut leader = LeaderKey {
        name: request.name,
        key,
        rev: queue::revision(response.header.as_ref()),
        lease,
    };
    if let Some(before) = queue::first_of_op(&response, 0).filter(|_| !response.succeeded) {
        leader.rev = before.create_revision;
        if before.value != request.value {
            announce(service, caller, &leader, request.value).await?;
        }
    }
    let candidacy = Candidacy {
        service: service.clone(),
        caller: caller.clone(),
        leader: Some(leader.clone()),
    };
    let waited = queue::wait_for_deletes(service, caller, &prefix, leader.rev - 1).await;
    candidacy.keep();
    waited.map_err(Error::into_unknown)?;
    Ok(CampaignResponse { header: response.header, leader: Some(leader) })
}

/// Changes the leader's value.
///
/// # Errors
/// `election: not leader`, `"leader" field must be provided`, or the transaction's error.
pub async fn proclaim<S: Service>(
    service: &S,
    caller: &Caller,
    request: ProclaimRequest,
) -> Result<ProclaimResponse, Error> {
    let mut leader = request.leader.ok_or(EtcdError::ElectionMissingLeaderKey)?;
    leader.lease = session(service, caller, leader.lease).await?;
    Ok(ProclaimResponse { header: announce(service, caller, &leader, request.value).await? })
}

/// Gives up leadership. Succeeds also if the caller is not the leader.
///
/// # Errors
/// `"leader" field must be provided`, or the transaction's error.
pub async fn resign<S: Service>(
    service: &S,
    caller: &Caller,
    request: ResignRequest,
) -> Result<ResignResponse, Error> {
    let leader = request.leader.ok_or(EtcdError::ElectionMissingLeaderKey)?;
    session(service, caller, leader.lease).await?;
    let response = service.txn(caller, resignation(&leader)).await.map_err(Error::into_unknown)?;
    Ok(ResignResponse { header: response.header })
}

/// Returns the current leader's key and value.
///
/// # Errors
/// `election: no leader`, or the range request's error.
pub async fn leader<S: Service>(
    service: &S,
    caller: &Caller,
    request: LeaderRequest,
) -> Result<LeaderResponse, Error> {
    let range = queue::first_created(&prefix(&request.name));
    let response = service.range(caller, range).await.map_err(Error::into_unknown)?;
    let kv = queue::first_of(&response).ok_or(EtcdError::ElectionNoLeader)?;
    Ok(LeaderResponse { header: response.header, kv: Some(kv) })
}

/// Streams the current leader and every later one. As in Go, a failure closes the stream without an
/// error.
///
/// # Errors
/// Never: opening the stream cannot fail.
pub async fn observe<S: Service + Clone>(
    service: &S,
    caller: &Caller,
    request: LeaderRequest,
) -> Result<Replies<LeaderResponse>, Error> {
    let (sender, replies) = crate::replies();
    let (service, caller) = (service.clone(), caller.clone());
    tokio::spawn(async move {
        let prefix = prefix(&request.name);
        let observed = observe_all(&service, &caller, &prefix, &sender);
        tokio::select! {
            biased;
            _ = observed => {}
            () = sender.closed() => {}
        }
    });
    Ok(replies)
}

type Observers = mpsc::Sender<Result<LeaderResponse, Error>>;

async fn observe_all<S: Service>(
    service: &S,
    caller: &Caller,
    prefix: &[u8],
    observers: &Observers,
) -> Result<(), Error> {
    loop {
        let response = service.range(caller, queue::first_created(prefix)).await?;
        let (header, kv) = match queue::first_of(&response) {
            Some(kv) => (response.header, kv),
            None => first_put(service, caller, prefix, response.header).await?,
        };
        let (key, from) = (kv.key.clone(), queue::revision(header.as_ref()) + 1);
        if !notify(observers, header, kv).await {
            return Ok(());
        }
        let mut watch = Watch::start(service, caller, key, Bytes::new(), from).await?;
        'leads: loop {
            let (revision, events) = watch.next().await?;
            for event in events {
                if event.r#type() == EventType::Delete {
                    break 'leads;
                }
                let header = header.map(|header| ResponseHeader { revision, ..header });
                if !notify(observers, header, event.kv.unwrap_or_default()).await {
                    return Ok(());
                }
            }
        }
    }
}

async fn notify(observers: &Observers, header: Option<ResponseHeader>, kv: KeyValue) -> bool {
    observers.send(Ok(LeaderResponse { header, kv: Some(kv) })).await.is_ok()
}

/// Waits for the first put under the prefix.
async fn first_put<S: Service>(
    service: &S,
    caller: &Caller,
    prefix: &[u8],
    header: Option<ResponseHeader>,
) -> Result<(Option<ResponseHeader>, KeyValue), Error> {
    let from = queue::revision(header.as_ref());
    let (key, end) = (Bytes::copy_from_slice(prefix), queue::prefix_end(prefix));
    let mut watch = Watch::start(service, caller, key, end, from).await?;
    loop {
        let puts = watch.next().await?.1.into_iter();
        let put = puts.filter(|event| event.r#type() == EventType::Put).find_map(|event| event.kv);
        if let Some(kv) = put {
            let header =
                header.map(|header| ResponseHeader { revision: kv.mod_revision, ..header });
            return Ok((header, kv));
        }
    }
}

async fn announce<S: Service>(
    service: &S,
    caller: &Caller,
    leader: &LeaderKey,
    value: Bytes,
) -> Result<Option<ResponseHeader>, Error> {
    let txn = TxnRequest {
        compare: vec![queue::created_at(&leader.key, leader.rev)],
        success: vec![queue::put_op(&leader.key, value, leader.lease)],
        failure: Vec::new(),
    };
    let response = service.txn(caller, txn).await.map_err(Error::into_unknown)?;
    if response.succeeded { Ok(response.header) } else { Err(EtcdError::ElectionNotLeader.into()) }
}

fn resignation(leader: &LeaderKey) -> TxnRequest {
    let delete = Request::RequestDeleteRange(queue::delete(&leader.key));
    TxnRequest {
        compare: vec![queue::created_at(&leader.key, leader.rev)],
        success: vec![RequestOp { request: Some(delete) }],
        failure: Vec::new(),
    }
}

/// A waiting candidate. Dropping it, as a canceled call does, resigns.
struct Candidacy<S: Service + Clone> {
    service: S,
    caller: Caller,
    leader: Option<LeaderKey>,
}

impl<S: Service + Clone> Candidacy<S> {
    fn keep(mut self) {
        self.leader = None;
    }
}

impl<S: Service + Clone> Drop for Candidacy<S> {
    fn drop(&mut self) {
        let Some(leader) = self.leader.take() else { return };
        let (service, caller) = (self.service.clone(), self.caller.clone());
        tokio::spawn(async move {
            // If this fails, the key is deleted when its lease expires.
            let _ = service.txn(&caller, resignation(&leader)).await;
        });
    }
}
