//! Errors about keys, leases and alarms.

use client::grpc::etcdserverpb::kv_client::KvClient;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, DeleteRangeRequest, LeaseGrantRequest,
    LeaseRevokeRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, StatusRequest,
    TxnRequest,
};
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Endpoint;
use tonic::{Request, Response, Status};

use super::Calls;

fn range() -> RangeRequest {
    RangeRequest { key: "k".into(), ..RangeRequest::default() }
}

fn put(key: &'static str) -> PutRequest {
    PutRequest { key: key.into(), ..PutRequest::default() }
}

fn txn(ops: impl IntoIterator<Item = Op>) -> TxnRequest {
    let success = ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
    TxnRequest { success, ..TxnRequest::default() }
}

pub async fn ranges_and_writes(calls: &mut Calls) {
    let mut kv = calls.api.kv.clone();
    for _ in 0..3 {
        calls.api.put(b"k", b"v").await.unwrap();
    }
    let empty = kv.range(RangeRequest::default()).await;
    calls.fails("a range without a key", EtcdError::EmptyKey, empty);
    calls.fails("a put without a key", EtcdError::EmptyKey, kv.put(put("")).await);
    let delete = DeleteRangeRequest::default();
    calls.fails("a delete without a key", EtcdError::EmptyKey, kv.delete_range(delete).await);
    let keep = PutRequest { ignore_value: true, ..put("absent") };
    calls.fails("the value of no key", EtcdError::KeyNotFound, kv.put(keep).await);
    let both = PutRequest { ignore_value: true, value: "v".into(), ..put("k") };
    calls.fails("two values", EtcdError::ValueProvided, kv.put(both).await);
    let both = PutRequest { ignore_lease: true, lease: 7, ..put("k") };
    calls.fails("two leases", EtcdError::LeaseProvided, kv.put(both).await);
    let leased = PutRequest { lease: 7, ..put("k") };
    calls.fails("a put with no such lease", EtcdError::LeaseNotFound, kv.put(leased).await);
    let large = PutRequest { value: vec![b'v'; 100_000].into(), ..put("k") };
    calls.fails("a large put", EtcdError::RequestTooLarge, kv.put(large).await);

    let many = txn((0..129).map(|_| Op::RequestRange(range())));
    calls.fails("129 operations", EtcdError::TooManyOps, kv.txn(many).await);
    let twice = txn([Op::RequestPut(put("k")), Op::RequestPut(put("k"))]);
    calls.fails("a key put twice", EtcdError::DuplicateKey, kv.txn(twice).await);
    let nothing = TxnRequest { success: vec![RequestOp::default()], ..TxnRequest::default() };
    calls.fails("no operation", EtcdError::KeyNotFound, kv.txn(nothing).await);

    let future = RangeRequest { revision: 1000, ..range() };
    calls.fails("a range at a future revision", EtcdError::FutureRev, kv.range(future).await);
    let compaction = CompactionRequest { revision: 3, physical: false };
    kv.compact(compaction).await.unwrap();
    calls.fails("a compaction again", EtcdError::Compacted, kv.compact(compaction).await);
    let future = CompactionRequest { revision: 1000, physical: false };
    calls.fails(
        "a compaction at a future revision",
        EtcdError::FutureRev,
        kv.compact(future).await,
    );
    let past = RangeRequest { revision: 2, ..range() };
    calls.fails("a range at a compacted revision", EtcdError::Compacted, kv.range(past).await);

    let sort = RangeRequest { sort_order: 9, ..range() };
    calls.fails_later("an unknown order", EtcdError::InvalidSortOption, kv.range(sort).await);
    // 3.5 crashes on this request.
    if calls.minor > 5 {
        let bad = with_bad_version(calls).await;
        calls.fails_later("a version that is no text", EtcdError::InvalidClientApiVersion, bad);
    }
    let sorted = RangeRequest {
        sort_order: SortOrder::Descend.into(),
        sort_target: SortTarget::Mod.into(),
        ..range()
    };
    let sorted = kv.range_stream(sorted).await;
    calls.fails_later("a stream in another order", EtcdError::RangeStreamSortOrder, sorted);
    let filtered = kv.range_stream(RangeRequest { min_mod_revision: 1, ..range() }).await;
    calls.fails_later("a stream with filters", EtcdError::RangeStreamRevisionFilter, filtered);
}

/// Sends a non-UTF-8 `client-api-version` on a connection that does not set that header itself.
async fn with_bad_version(calls: &Calls) -> Result<Response<RangeResponse>, Status> {
    let endpoint = Endpoint::from_shared(format!("http://{}", calls.endpoint)).unwrap();
    let mut kv = KvClient::new(endpoint.connect().await.unwrap());
    let mut request = Request::new(range());
    let version = AsciiMetadataValue::try_from(&b"\xff"[..]).unwrap();
    request.metadata_mut().insert("client-api-version", version);
    kv.range(request).await
}

pub async fn leases(calls: &mut Calls) {
    let mut lease = calls.api.lease.clone();
    let revoke = LeaseRevokeRequest { id: 7 };
    calls.fails(
        "revoke an unknown lease",
        EtcdError::LeaseNotFound,
        lease.lease_revoke(revoke).await,
    );
    let grant = LeaseGrantRequest { id: 5, ttl: 100 };
    lease.lease_grant(grant).await.unwrap();
    calls.fails("a lease again", EtcdError::LeaseExist, lease.lease_grant(grant).await);
    let endless = LeaseGrantRequest { id: 6, ttl: 9_000_000_001 };
    calls.fails("an endless lease", EtcdError::LeaseTtlTooLarge, lease.lease_grant(endless).await);
}

pub async fn alarms(calls: &mut Calls) {
    let mut maintenance = calls.api.maintenance.clone();
    let status = maintenance.status(StatusRequest {}).await.unwrap().into_inner();
    let member_id = status.header.unwrap().member_id;
    for (alarm, error) in
        [(AlarmType::Nospace, EtcdError::NoSpace), (AlarmType::Corrupt, EtcdError::Corrupt)]
    {
        let set = |action: AlarmAction| AlarmRequest {
            action: action.into(),
            member_id,
            alarm: alarm.into(),
        };
        maintenance.alarm(set(AlarmAction::Activate)).await.unwrap();
        let refused = calls.api.kv.clone().put(put("k")).await;
        calls.fails("a put while there is an alarm", error, refused);
        let refused =
            calls.api.lease.clone().lease_grant(LeaseGrantRequest { id: 0, ttl: 100 }).await;
        calls.fails("a lease while there is an alarm", error, refused);
        maintenance.alarm(set(AlarmAction::Deactivate)).await.unwrap();
    }
}
