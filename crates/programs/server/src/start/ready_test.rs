//! When a server counts as ready, and what ends the waits for that and for its stop.

use std::net::TcpListener;

use harness::http_get;
use harness::poll::{until, until_async};
use tokio::sync::{oneshot, watch};

use super::{Arc, Cluster, Outage, SetOnce};
use crate::Server;
use crate::fixture_test::{Asleep, Fixture};
use crate::start::steps::serve_when_ready;

#[tokio::test]
async fn server_is_ready_only_once_a_quorum_can_commit() {
    let mut members = [Fixture::new(), Fixture::new()];
    let [a, b] = members.each_ref().map(|member| member.peer_port.url());
    for (member, name) in members.iter_mut().zip(["a", "b"]) {
        member.edit(&format!("name={name} initial-cluster=a={a},b={b} heartbeat-interval=20"));
    }
    let readyz = || http_get(members[0].client_port.number(), "/readyz").map(|reply| reply.status);

    // The listener responds only after its grace period, in which the member had time to run.
    let mut first = Server::start(members[0].config()).unwrap();
    assert_eq!(until("the listener responds", readyz), 503);
    let ready = Asleep::new(first.ready());

    let mut second = Server::start(members[1].config()).unwrap();
    ready.finish().await.unwrap();
    until_async("a put", async || members[0].client().await.put("key", "value").await).await;
    first.abort();
    second.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_is_ready_only_after_its_start_and_the_confirmation_of_its_data() {
    let cluster = Cluster::start(1).await;
    let node = cluster.instances[0].member.node();

    for (is_confirmed_first, is_closed) in [(true, false), (false, false), (false, true)] {
        node.outages().set(Outage::NotReady, true);
        node.outages().set(Outage::Unconfirmed, true);
        let (finish_start, started) = oneshot::channel::<()>();
        let (close, closed) = watch::channel(false);
        let ready = Arc::new(SetOnce::new());
        let started = async { _ = started.await };
        let serve = serve_when_ready(node.clone(), started, async {}, ready.clone(), closed);
        let mut serving = Asleep::new(serve);

        if is_confirmed_first {
            node.outages().set(Outage::Unconfirmed, false);
            assert!(serving.output().is_none() && !ready.initialized());
            assert!(node.outages().has(Outage::NotReady));
            drop(finish_start);
        } else {
            drop(finish_start);
            assert!(serving.output().is_none() && !ready.initialized());
            if is_closed {
                close.send_replace(true);
            } else {
                node.outages().set(Outage::Unconfirmed, false);
            }
        }

        serving.finish().await;
        assert_eq!(ready.initialized(), !is_closed);
        assert_eq!(node.outages().current().is_none(), !is_closed);
    }
    cluster.stop().await;
}

#[tokio::test]
async fn dropped_handle_stops_an_idle_member_and_an_idle_proxy() {
    for role in ["", "proxy='on'"] {
        let mut fixture = Fixture::new();
        fixture.edit(role);
        let server = fixture.start().await.unwrap();
        let mut status = server.status.clone();
        let stopped = Asleep::new(async move { status.wait_for(|_| false).await.is_err() });

        drop(server);
        assert!(stopped.finish().await);
        until("the port is free", || {
            TcpListener::bind(("127.0.0.1", fixture.client_port.number()))
        });
    }
}
