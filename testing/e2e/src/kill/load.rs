//! The load of a round: writers, leases, compactions, defragmentations, and a watch on all keys.
//! Each task stops at its first error, which is expected only once the server is gone.

use super::receipts::{Changes, Lease, Progress, Receipts};
use crate::Api;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    CompactionRequest, DefragmentRequest, DeleteRangeRequest, LeaseGrantRequest,
    LeaseKeepAliveRequest, LeaseRevokeRequest, PutRequest, RequestOp, ResponseHeader, TxnRequest,
    WatchCreateRequest, WatchRequest, request_op,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::JoinSet;
use tonic::{Request, Status};

/// The number of concurrent writers.
const WRITERS: u64 = 4;

/// The number of keys per writer.
const KEYS: u64 = 23;

/// The number of revisions that a compaction keeps.
const KEPT_REVISIONS: i64 = 60;

/// Every n-th value is large, to fill WAL segments and database pages.
const LONG_VALUE_EVERY: u64 = 29;
const LONG_VALUE_BYTES: usize = 150_000;

/// The number of leases alive at a time.
const KEPT_LEASES: usize = 20;

/// In seconds; long enough that no lease expires.
pub const TTL: i64 = 100_000;

/// Starts all tasks.
pub fn start(api: &Api, receipts: &Arc<Receipts>, seed: u64) -> JoinSet<Status> {
    let mut tasks = JoinSet::new();
    let mut spawn = |task: fn(Api, Arc<Receipts>, u64) -> Task, argument| {
        let running = task(api.clone(), Arc::clone(receipts), argument);
        tasks.spawn(async move {
            let Err(status) = running.await;
            status
        });
    };
    for number in 0..WRITERS {
        spawn(
            |api, receipts, iteration| Box::pin(write(api, receipts, iteration)),
            seed * WRITERS + number,
        );
    }
    spawn(|api, receipts, _| Box::pin(leases(api, receipts)), 0);
    spawn(|api, receipts, _| Box::pin(compact(api, receipts)), 0);
    spawn(|api, receipts, _| Box::pin(defragment(api, receipts)), 0);
    spawn(|api, receipts, _| Box::pin(observe(api, receipts)), 0);
    tasks
}

type Endless = Result<std::convert::Infallible, Status>;
type Task = std::pin::Pin<Box<dyn Future<Output = Endless> + Send>>;

fn put(key: &[u8], value: &[u8], lease: i64) -> PutRequest {
    PutRequest {
        key: key.to_vec().into(),
        value: value.to_vec().into(),
        lease,
        ..PutRequest::default()
    }
}

fn revision(header: Option<ResponseHeader>) -> i64 {
    header.unwrap_or_default().revision
}

/// A unique value.
fn value(receipts: &Receipts) -> Vec<u8> {
    let number = receipts.number();
    let mut value = format!("value {number}").into_bytes();
    if number.is_multiple_of(LONG_VALUE_EVERY) {
        value.resize(LONG_VALUE_BYTES, b'.');
    }
    value
}

/// Sends single puts, transactions of three puts, and deletes, on the writer's own keys.
async fn write(api: Api, receipts: Arc<Receipts>, seed: u64) -> Endless {
    let mut kv = api.kv.clone();
    let mut iteration = seed;
    loop {
        iteration += 1;
        let key =
            |offset| format!("w{}/{}", seed % WRITERS, (iteration + offset) % KEYS).into_bytes();
        if iteration.is_multiple_of(11) {
            let sent = receipts.record_sent(Changes::from([(key(0), None)]));
            let delete = DeleteRangeRequest { key: key(0).into(), ..DeleteRangeRequest::default() };
            let response = kv.delete_range(delete).await?.into_inner();
            if response.deleted == 0 {
                receipts.changed_nothing(sent);
            } else {
                receipts.acknowledged(sent, revision(response.header));
            }
            continue;
        }
        let keys = if iteration.is_multiple_of(5) { 3 } else { 1 };
        let puts: BTreeMap<_, _> = (0..keys).map(|at| (key(at), value(&receipts))).collect();
        let sent = receipts.record_sent(
            puts.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect(),
        );
        let mut puts: Vec<_> = puts.iter().map(|(key, value)| put(key, value, 0)).collect();
        let header = if puts.len() == 1 {
            kv.put(puts.remove(0)).await?.into_inner().header
        } else {
            let op = |put| RequestOp { request: Some(request_op::Request::RequestPut(put)) };
            let success = puts.into_iter().map(op).collect();
            kv.txn(TxnRequest { success, ..TxnRequest::default() }).await?.into_inner().header
        };
        receipts.acknowledged(sent, revision(header));
    }
}

/// Grants a lease, attaches two keys, renews it, and revokes the oldest leases beyond the limit.
async fn leases(api: Api, receipts: Arc<Receipts>) -> Endless {
    let (mut kv, mut lease) = (api.kv.clone(), api.lease.clone());
    let mut alive = std::mem::take(&mut receipts.state().alive);
    loop {
        let id = i64::try_from(receipts.number()).expect("a small number");
        receipts.lease(id, Lease::Unknown);
        lease.lease_grant(LeaseGrantRequest { ttl: TTL, id }).await?;
        receipts.lease(id, Lease::Granted);
        let keys = ["a", "b"].map(|name| format!("leased/{id}/{name}").into_bytes());
        for key in &keys {
            let value = value(&receipts);
            let sent = receipts.record_sent(Changes::from([(key.clone(), Some(value.clone()))]));
            let response = kv.put(put(key, &value, id)).await?.into_inner();
            receipts.acknowledged(sent, revision(response.header));
        }
        renew(&api, &receipts, id).await?;
        alive.push_back((id, keys.to_vec()));
        while alive.len() > KEPT_LEASES
            && let Some((id, keys)) = alive.pop_front()
        {
            receipts.lease(id, Lease::Revoking);
            let has_keys = !keys.is_empty();
            let sent = receipts.record_sent(keys.into_iter().map(|key| (key, None)).collect());
            let response = lease.lease_revoke(LeaseRevokeRequest { id }).await?.into_inner();
            receipts.lease(id, Lease::Revoked);
            if has_keys {
                receipts.acknowledged(sent, revision(response.header));
            } else {
                receipts.changed_nothing(sent);
            }
        }
    }
}

async fn renew(api: &Api, receipts: &Receipts, id: i64) -> Result<(), Status> {
    let request = tokio_stream::iter([LeaseKeepAliveRequest { id }]);
    let mut responses = api.lease.clone().lease_keep_alive(request).await?.into_inner();
    let response = responses.message().await?;
    let response = response.ok_or_else(|| Status::unavailable("no response to a keep-alive"))?;
    if response.ttl != TTL {
        return Err(Status::internal(format!("lease {id} was renewed for {} s", response.ttl)));
    }
    receipts.progress.send_modify(|progress| progress.keepalives += 1);
    Ok(())
}

fn dead() -> Status {
    Status::unavailable("the server is dead")
}

/// Compacts only revisions that the watch has delivered, so that no unchecked history is lost.
async fn compact(api: Api, receipts: Arc<Receipts>) -> Endless {
    let mut progress = receipts.progress.subscribe();
    let mut kv = api.kv.clone();
    let mut physical = false;
    loop {
        let revision = receipts.seen_revision() - KEPT_REVISIONS;
        if revision <= receipts.state().compacted {
            // Wait for more writes.
            if progress.changed().await.is_err() || progress.borrow().killed {
                return Err(dead());
            }
            continue;
        }
        physical = !physical;
        receipts.progress.send_modify(|progress| progress.compactions_sent += 1);
        kv.compact(CompactionRequest { revision, physical }).await?;
        receipts.state().compacted = revision;
        receipts.progress.send_modify(|progress| progress.compactions += 1);
    }
}

async fn defragment(api: Api, receipts: Arc<Receipts>) -> Endless {
    let mut progress = receipts.progress.subscribe();
    let mut maintenance = api.maintenance.clone();
    loop {
        // Let some writes complete between defragmentations.
        let before = receipts.progress.borrow().writes;
        let enough = |progress: &Progress| progress.killed || progress.writes > before + 25;
        if progress.wait_for(enough).await.is_ok_and(|progress| progress.killed) {
            return Err(dead());
        }
        receipts.progress.send_modify(|progress| progress.defragmentations_sent += 1);
        maintenance.defragment(DefragmentRequest {}).await?;
        receipts.progress.send_modify(|progress| progress.defragmentations += 1);
    }
}

async fn observe(api: Api, receipts: Arc<Receipts>) -> Endless {
    let create = WatchCreateRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        start_revision: receipts.seen_revision() + 1,
        ..WatchCreateRequest::default()
    };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let (requests, receiver) = tokio::sync::mpsc::channel(1);
    requests.send(create).await.map_err(|_| Status::internal("the channel is new"))?;
    let receiver = tokio_stream::wrappers::ReceiverStream::new(receiver);
    let mut responses = api.watch.clone().watch(Request::new(receiver)).await?.into_inner();
    loop {
        let Some(response) = responses.message().await? else {
            return Err(Status::unavailable("the watch ended"));
        };
        if response.canceled {
            return Err(Status::internal(format!("the watch was canceled: {response:?}")));
        }
        receipts.record_events(response.events);
    }
}
