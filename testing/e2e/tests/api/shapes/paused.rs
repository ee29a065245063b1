//! Rust's h2 closes a connection on which many small DATA frames lie unread.

use client::grpc::etcdserverpb::lease_client::LeaseClient;
use e2e::gateway_client::wait_for_metric;
use e2e::{Api, Member, server_under_test};
use proto::etcdserverpb::LeaseKeepAliveRequest;

/// They fit into the stream's window, so the server sends all of them during the pause.
const RESPONSES: i32 = 50_000;

#[tokio::test(flavor = "multi_thread")]
async fn oxetcds_client_survives_a_pause_during_many_small_responses() {
    e2e::require_oxetcd("Go etcd sends a frame for each response");
    let member = Member::started("paused", server_under_test(), &[]);
    // Unlike the connections of a `Client`, this one has a small window, and so few frames fill h2's budget.
    let channel = client::connect(&member.endpoint(), &e2e::dial_options()).await.unwrap();
    let requests = tokio_stream::iter((0..RESPONSES).map(|_| LeaseKeepAliveRequest { id: 1 }));
    let mut lease = LeaseClient::new(channel.clone());
    let mut responses = lease.lease_keep_alive(requests).await.unwrap().into_inner();

    let sent = r#"grpc_server_msg_sent_total{grpc_method="LeaseKeepAlive""#;
    wait_for_metric(&member, sent, RESPONSES.into());
    // This response follows those frames on the connection.
    Api::on(channel).put(b"key", b"value").await.unwrap();

    let mut received = 0;
    while responses.message().await.unwrap().is_some() {
        received += 1;
    }
    assert_eq!(received, RESPONSES);
}
