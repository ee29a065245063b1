//! A member that is shutting down finishes the calls that it has accepted.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::connect;
use client::grpc::etcdserverpb::kv_client::KvClient;
use client::grpc::v3lockpb::lock_client::LockClient;
use harness::poll;
use proto::etcdserverpb::{LeaseGrantRequest, PutRequest};
use proto::v3lockpb::LockRequest;
use tonic::Status;

use super::cluster;
use e2e::clusters::wait_for_leader;
use e2e::{Api, dial_options, runtime};

const WRITERS_PER_MEMBER: usize = 50;

#[derive(Default)]
struct Outcomes {
    is_over: AtomicBool,
    /// By member.
    succeeded: [AtomicUsize; 3],
    failed: Mutex<Vec<(String, Status)>>,
}

/// Writes distinct keys through one member, and reconnects after each failure.
async fn write(endpoint: String, member: usize, writer: usize, outcomes: Arc<Outcomes>) {
    let mut keys = (0..).map(|number| format!("{member}/{writer}/{number}"));
    while !outcomes.is_over.load(Ordering::SeqCst) {
        let Ok(channel) = connect(&endpoint, &dial_options()).await else {
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let mut kv = KvClient::new(channel);
        for key in keys.by_ref().take_while(|_| !outcomes.is_over.load(Ordering::SeqCst)) {
            let put = PutRequest { key: key.clone().into(), ..PutRequest::default() };
            if let Err(status) = kv.put(put).await {
                outcomes.failed.lock().unwrap().push((key, status));
                break;
            }
            outcomes.succeeded[member].fetch_add(1, Ordering::SeqCst);
        }
    }
}

fn wait_for_writes_through_every_member(outcomes: &Outcomes) {
    for count in &outcomes.succeeded {
        let target = count.load(Ordering::SeqCst) + 4 * WRITERS_PER_MEMBER;
        poll::until("writes succeed", || count.load(Ordering::SeqCst) >= target);
    }
}

#[test]
fn a_rolling_restart_under_load_fails_no_accepted_write() {
    let (mut cluster, runtime) = (cluster(3), runtime());
    let outcomes = Arc::new(Outcomes::default());
    let mut writers = Vec::new();
    for (member, endpoint) in cluster.endpoints().into_iter().enumerate() {
        for writer in 0..WRITERS_PER_MEMBER {
            let writing = write(endpoint.clone(), member, writer, Arc::clone(&outcomes));
            writers.push(runtime.spawn(writing));
        }
    }
    // Both followers, then the leader.
    let first_leader = runtime.block_on(wait_for_leader(&cluster));
    for index in [1, 2, 3].map(|offset| (first_leader + offset) % 3) {
        wait_for_writes_through_every_member(&outcomes);
        assert_eq!(cluster.member(index).terminate().unwrap().code, 143);
        cluster.member(index).start().unwrap();
    }
    wait_for_writes_through_every_member(&outcomes);
    outcomes.is_over.store(true, Ordering::SeqCst);
    let stored: BTreeSet<_> = runtime.block_on(async {
        for writer in writers {
            writer.await.unwrap();
        }
        let api = Api::connect(&cluster.endpoints()[0], None).await;
        api.all_at(0).await.unwrap().kvs.into_iter().map(|kv| kv.key).collect()
    });
    // A write may fail only because its member was not there to accept it.
    for (key, status) in outcomes.failed.lock().unwrap().iter() {
        assert!(!status.message().starts_with("etcdserver:"), "{key}: {status}");
        assert!(!stored.contains(key.as_bytes()), "{key} was applied, yet failed: {status}");
    }
    let succeeded = outcomes.succeeded.iter().map(|count| count.load(Ordering::SeqCst));
    assert_eq!(stored.len(), succeeded.sum::<usize>());
}

#[test]
fn a_call_that_waits_for_a_lock_ends_when_the_shutdown_begins() {
    let (mut cluster, runtime) = (cluster(1), runtime());
    let (waiter, _api) = runtime.block_on(async {
        let endpoint = &cluster.endpoints()[0];
        let mut api = Api::connect(endpoint, None).await;
        let mut locks = LockClient::new(connect(endpoint, &dial_options()).await.unwrap());
        for id in [1, 2] {
            api.lease.lease_grant(LeaseGrantRequest { ttl: 600, id }).await.unwrap();
        }
        locks.lock(LockRequest { name: "lock".into(), lease: 1 }).await.unwrap();
        let request = LockRequest { name: "lock".into(), lease: 2 };
        let waiter = tokio::spawn(async move { locks.lock(request).await });
        let waits = async || api.all_at(0).await.unwrap().count == 2;
        poll::until_async("the second client waits", waits).await;
        (waiter, api)
    });
    cluster.member(0).terminate().unwrap();
    // At the end of the drain timeout it would get a transport error instead.
    let status = runtime.block_on(waiter).unwrap().unwrap_err();
    assert!(status.message().ends_with("etcdserver: server stopped"), "{status}");
}
