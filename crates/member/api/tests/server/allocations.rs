//! Bounds the memory that a put allocates, from the API to the database file. The member has no
//! threads, so all of its allocations are counted.

use std::sync::Arc;

use api::Server;
use apply::Quota;
use bytes::Bytes;
use data_dir::Paths;
use env::{RealClock, RealDisk};
use futures_util::future::join_all;
use node::Env;
use node::stepped::SteppedNode;
use peer_api::Alone;
use proto::etcdserverpb::PutRequest;
use service::Service;

use crate::fixture::{anonymous, options, settings};
use crate::stepping::run_to_completion;

const CLIENTS: u64 = 100;
const PUTS_PER_CLIENT: u64 = 20;
const PUTS: u64 = CLIENTS * PUTS_PER_CLIENT;

/// The most allocations for a put, including its share of those for each batch.
const ALLOCATIONS_MAX: u64 = 18;
/// The most bytes allocated for a put of 256 bytes, including the future of its call.
const BYTES_MAX: u64 = 7500;

fn put_of(client: u64) -> PutRequest {
    let value = Bytes::from_static(&[7; 256]);
    PutRequest { key: format!("{client:016}").into(), value, ..PutRequest::default() }
}

/// Overwrites the client's own key, with one request in flight.
async fn put_repeatedly(server: Server, client: u64) {
    let caller = anonymous();
    let request = put_of(client);
    for _ in 0..PUTS_PER_CLIENT {
        server.put(&caller, request.clone()).await.unwrap();
    }
}

#[test]
fn put_stays_within_its_allocations() {
    let data_dir = std::env::temp_dir().join(format!("oxetcd-api-{}-alloc", std::process::id()));
    let _ = std::fs::remove_dir_all(&data_dir);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    let _entered = runtime.enter();
    let world = Env::new(Arc::new(RealDisk), Arc::new(RealClock::new()), Arc::new(Alone));
    let options = options(Paths::new(&data_dir, None), Quota::Bytes(2 << 30));
    let registry = telemetry::Registry::new();
    let starting = Box::pin(SteppedNode::start(&world, &registry, &options));
    let mut member = runtime.block_on(starting).unwrap();
    let server = Server::new(member.node(), settings());

    // A first put waits for the election.
    let first = server.clone();
    let first = tokio::spawn(async move { first.put(&anonymous(), put_of(0)).await });
    runtime.block_on(run_to_completion(&mut member, first)).unwrap();

    let used = allocation_counter::measure(|| {
        let clients = (0..CLIENTS).map(|client| put_repeatedly(server.clone(), client));
        runtime.block_on(run_to_completion(&mut member, tokio::spawn(join_all(clients))));
        // This commits the remaining records.
        member.stop().unwrap();
    });
    std::fs::remove_dir_all(&data_dir).unwrap();

    assert!(used.count_total <= PUTS * ALLOCATIONS_MAX, "{PUTS} puts: {used:?}");
    assert!(used.bytes_total <= PUTS * BYTES_MAX, "{PUTS} puts: {used:?}");
}
