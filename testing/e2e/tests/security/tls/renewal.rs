//! Renewal, CA rotation and revocation on a cluster under load, without a restart.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use harness::pki::{Ca, Issued, Profile};
use harness::poll;
use tls::{Connector, Options, Protocol};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use super::listeners::PUT;
use super::support::member::{Member, oxetcd, start_cluster};
use super::support::raw::{RawClient, request};
use super::support::{Pki, load, read_pem};

/// Writers that panic on the first failed request.
struct Load {
    writers: Vec<(JoinHandle<()>, Arc<AtomicUsize>)>,
    is_stopped: Arc<AtomicBool>,
}

impl Load {
    /// For each port, one writer keeps its first connection and one reconnects for every write.
    fn start(options: &Options, ports: &[u16]) -> Self {
        let connector = Connector::new(&load(options), Protocol::Http1);
        let is_stopped = Arc::new(AtomicBool::new(false));
        let spawn = |port: u16, reconnects: bool| {
            let (connector, is_stopped) = (connector.clone(), is_stopped.clone());
            let count = Arc::new(AtomicUsize::new(0));
            let writes = count.clone();
            let task = tokio::spawn(async move {
                while !is_stopped.load(Ordering::Relaxed) {
                    let socket = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
                    socket.set_nodelay(true).unwrap();
                    let mut stream = connector.connect("127.0.0.1", socket).await.unwrap();
                    loop {
                        let response = request(&mut stream, "/v3/kv/put", PUT).await.unwrap();
                        assert_eq!(response.status, 200, "{response:?}");
                        writes.fetch_add(1, Ordering::Relaxed);
                        e2e::write_pause().await;
                        if reconnects || is_stopped.load(Ordering::Relaxed) {
                            break;
                        }
                    }
                }
            });
            (task, count)
        };
        let writers =
            ports.iter().flat_map(|&port| [spawn(port, false), spawn(port, true)]).collect();
        Self { writers, is_stopped }
    }

    /// Waits until every writer has completed writes that began after this call.
    async fn wait_for_progress(&self) {
        for (task, count) in &self.writers {
            let target = count.load(Ordering::Relaxed) + 5;
            poll::until_async("writes", async || {
                assert!(!task.is_finished(), "a write failed");
                count.load(Ordering::Relaxed) >= target
            })
            .await;
        }
    }

    async fn stop(self) -> usize {
        self.is_stopped.store(true, Ordering::Relaxed);
        let mut total = 0;
        for (task, count) in self.writers {
            task.await.unwrap();
            total += count.load(Ordering::Relaxed);
        }
        total
    }
}

fn ports(members: &[Member]) -> impl Iterator<Item = u16> {
    members.iter().flat_map(|member| [member.port(), member.peer.number()])
}

async fn assert_presented(members: &[Member], client: &RawClient, server: &Issued) {
    let expected = read_pem(&server.cert_file).remove(0);
    for port in ports(members) {
        let stream = client.dial(port).await.unwrap();
        assert_eq!(*stream.get_ref().1.peer_certificates().unwrap()[0], *expected);
    }
}

async fn assert_served(members: &[Member], client: &RawClient, expected: bool) {
    for port in ports(members) {
        assert_eq!(client.is_served(port).await, expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewal_rotation_and_revocation_take_effect_under_load() {
    let pki = Pki::new();
    let crl = pki.ca.revoke("list", &[]).unwrap();
    let mut members = ["a", "b", "c"].map(|name| {
        let member = Member::secured(&pki, name, oxetcd()).flag("--client-cert-auth");
        member.file("client-crl-file", &crl).file("peer-crl-file", &crl).flag(e2e::STABLE_LEADER)
    });
    let mut servers = start_cluster(&mut members);
    let old_client = RawClient::of(&pki.client);
    let load = Load::start(&pki.options("client"), &members.each_ref().map(Member::port));
    load.wait_for_progress().await;

    let renewed = pki.ca.issue("server", &Profile::loopback("renewed")).unwrap();
    assert_presented(&members, &old_client, &renewed).await;
    load.wait_for_progress().await;

    // Rotation: trust both CAs, reissue everything, then drop the old CA.
    let next = Ca::new(pki.folder.path(), "next").unwrap();
    let bob = next.issue("bob", &Profile::client("bob")).unwrap();
    assert_served(&members, &RawClient::of(&bob), false).await;
    pki.write("ca.crt", pki.read("ca.crt") + &pki.read("next.crt"));
    assert_served(&members, &RawClient::of(&bob), true).await;
    load.wait_for_progress().await;
    let rotated = next.issue("server", &Profile::loopback("rotated")).unwrap();
    let new_client = RawClient::of(&next.issue("client", &Profile::client("alice")).unwrap());
    assert_presented(&members, &old_client, &rotated).await;
    load.wait_for_progress().await;
    pki.write("ca.crt", pki.read("next.crt"));
    assert_served(&members, &old_client, false).await;
    load.wait_for_progress().await;

    next.revoke("list", &[&bob]).unwrap();
    assert_served(&members, &RawClient::of(&bob), false).await;
    assert_served(&members, &new_client, true).await;
    load.wait_for_progress().await;
    println!("{} writes, none failed", load.stop().await);

    // A restarted member knows only the new CA, so the others must use their new files as peers.
    servers.pop().unwrap().terminate().unwrap();
    let _restarted = members[2].start();
    assert_eq!(members[2].etcdctl(&pki, "client", "put k v").out(), "OK\n");
}
