//! Growth from one member to three, and a replacement: under load, with TLS and authentication.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::{Client, Keys, Tls, TlsOptions, User};
use e2e::clusters::stopped;
use harness::pki::{Ca, Issued, Profile};
use harness::poll::{self, DEADLINE};
use harness::{Cluster, Port, oxetcd, reference};

use super::{add_flags, assert_refused, join_the_first, log_text, spawn, voters, wait_for_log};

const PASSWORD: &str = "hunter2";
const NAMES: [&str; 3] = ["m1", "m2", "m3"];

struct Fixture {
    cluster: Cluster,
    ca: Ca,
    /// A client certificate whose name is no user.
    guest: Issued,
    _metrics: Vec<Port>,
}

impl Fixture {
    /// Three stopped members that verify all certificates. The first one runs `first`.
    fn new(first: PathBuf) -> Self {
        let joiner = oxetcd().unwrap().join("etcd");
        let mut cluster = stopped(vec![first, joiner.clone(), joiner], &["--bcrypt-cost=4"]);
        join_the_first(&mut cluster, "https");
        let ca = Ca::new(cluster.folder(), "ca").unwrap();
        let own = ca.issue("member", &Profile::loopback("member")).unwrap();
        let metrics: Vec<Port> = NAMES.iter().map(|_| Port::take().unwrap()).collect();
        for (position, port) in metrics.iter().enumerate() {
            let member = cluster.member(position);
            let (client, peer) = (member.address.client, member.address.peer);
            let mut flags = vec![
                format!("--listen-client-urls=https://{client}"),
                format!("--advertise-client-urls=https://{client}"),
                format!("--listen-peer-urls=https://{peer}"),
                format!("--initial-advertise-peer-urls=https://{peer}"),
                format!("--listen-metrics-urls={}", port.url()),
            ];
            for side in ["", "peer-"] {
                flags.push(format!("--{side}cert-file={}", own.cert_file.display()));
                flags.push(format!("--{side}key-file={}", own.key_file.display()));
                flags.push(format!("--{side}trusted-ca-file={}", ca.cert_file.display()));
                flags.push(format!("--{side}client-cert-auth"));
            }
            add_flags(member, &flags);
        }
        let guest = ca.issue("guest", &Profile::client("guest")).unwrap();
        Self { cluster, ca, guest, _metrics: metrics }
    }

    fn certificate_flags(&self, issued: &Issued) -> Vec<String> {
        vec![
            format!("--join-cacert={}", self.ca.cert_file.display()),
            format!("--join-cert={}", issued.cert_file.display()),
            format!("--join-key={}", issued.key_file.display()),
        ]
    }

    fn password_flags(&self, password: &str) -> Vec<String> {
        let file = self.cluster.folder().join(format!("password-{}", password.len()));
        std::fs::write(&file, format!("{password}\n")).unwrap();
        let user = ["--join-user=root".into(), format!("--join-password-file={}", file.display())];
        [self.certificate_flags(&self.guest), user.to_vec()].concat()
    }

    async fn client(&self, position: usize) -> Client {
        let tls = Tls::load(TlsOptions {
            cert_file: Some(self.guest.cert_file.clone()),
            key_file: Some(self.guest.key_file.clone()),
            trusted_ca_file: Some(self.ca.cert_file.clone()),
            ..TlsOptions::default()
        });
        let config = client::Config {
            endpoints: vec![format!("https://{}", self.cluster.endpoints()[position])],
            options: e2e::dial_options(),
            user: Some(User { name: "root".to_owned(), password: PASSWORD.to_owned() }),
        };
        config.connect().tls(tls.unwrap()).sticky().await.unwrap().with_timeout(DEADLINE)
    }

    /// Starts the first member, and enables authentication.
    async fn start(&mut self) -> Client {
        self.cluster.member(0).start().unwrap();
        let client = self.client(0).await;
        client.user_add("root", PASSWORD).await.unwrap();
        client.role_add("root").await.unwrap();
        client.user_grant_role("root", "root").await.unwrap();
        client.auth_enable().await.unwrap();
        self.client(0).await
    }
}

/// Puts a new key after another until `stop` is set, and returns the acknowledged ones.
async fn write(client: Client, writer: usize, stop: Arc<AtomicBool>) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for number in (0..).take_while(|_| !stop.load(Ordering::Relaxed)) {
        let key = format!("key/{writer}/{number}");
        acknowledged.extend(client.put(&key, "value").await.ok().map(|_| key));
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    acknowledged
}

async fn grow_and_replace(first: PathBuf) {
    let mut fixture = Fixture::new(first);
    let client = fixture.start().await;
    let stop = Arc::new(AtomicBool::new(false));
    let start_writer = |writer| tokio::spawn(write(client.clone(), writer, Arc::clone(&stop)));
    let writers: Vec<_> = (0..4).map(start_writer).collect();
    poll::until_async("the load has begun", async || {
        client.get(Keys::prefix("key/")).await.unwrap().count > 100
    })
    .await;

    let root = fixture.ca.issue("root", &Profile::client("root")).unwrap();
    let flags = [fixture.password_flags(PASSWORD), fixture.certificate_flags(&root)];
    for (position, flags) in (1..).zip(flags) {
        add_flags(fixture.cluster.member(position), &flags);
        spawn(fixture.cluster.member(position));
    }
    let before = voters(&client, &NAMES, None).await;

    let wiped = fixture.cluster.member(1);
    wiped.kill().unwrap();
    wiped.wipe().unwrap();
    wiped.spawn().unwrap();
    let after = voters(&client, &NAMES, Some(before["m2"])).await;
    assert_eq!((after["m1"], after["m3"]), (before["m1"], before["m3"]));

    // With its data, a member just restarts.
    fixture.cluster.member(2).kill().unwrap();
    fixture.cluster.member(2).start().unwrap();
    assert_eq!(voters(&client, &NAMES, None).await, after);

    stop.store(true, Ordering::Relaxed);
    let mut acknowledged = Vec::new();
    for writer in writers {
        acknowledged.extend(writer.await.unwrap());
    }
    println!("{} acknowledged writes", acknowledged.len());
    for position in 0..NAMES.len() {
        let client = fixture.client(position).await;
        let stored = poll::until_async("a read", async || client.get(Keys::prefix("key/")).await);
        let stored = stored.await.kvs;
        let is_lost =
            |key: &&String| stored.binary_search_by_key(&key.as_bytes(), |kv| &kv.key).is_err();
        assert_eq!(acknowledged.iter().find(is_lost), None);
        assert!(!log_text(fixture.cluster.member(position)).contains(PASSWORD));
    }
}

#[test]
fn one_member_becomes_three_and_a_wiped_one_is_replaced() {
    e2e::runtime().block_on(Box::pin(grow_and_replace(oxetcd().unwrap().join("etcd"))));
}

#[test]
fn a_go_member_is_joined_in_the_same_way() {
    e2e::runtime().block_on(Box::pin(grow_and_replace(reference().unwrap().program("etcd"))));
}

#[test]
fn a_joiner_without_the_right_credentials_changes_nothing() {
    for first in [oxetcd().unwrap().join("etcd"), reference().unwrap().program("etcd")] {
        e2e::runtime().block_on(Box::pin(refuse_credentials(Fixture::new(first))));
    }
}

async fn refuse_credentials(mut fixture: Fixture) {
    let client = fixture.start().await;
    let (right, wrong) = (fixture.password_flags(PASSWORD), fixture.password_flags("no"));
    let guest = fixture.certificate_flags(&fixture.guest);
    let foreign = Ca::new(fixture.cluster.folder(), "foreign").unwrap().cert_file;
    let joiner = fixture.cluster.member(1);
    assert_refused(joiner, &wrong, "authentication failed");
    assert_refused(joiner, &guest, "joining needs a user with the root role");
    let missing = [&right[..], &["--join-password-file=/nonexistent".to_owned()]].concat();
    assert_refused(joiner, &missing, "read --join-password-file /nonexistent");

    // A failed handshake can be the other side's fault, so the joiner waits.
    add_flags(joiner, &right);
    for (flag, text) in
        [("peer-trusted-ca-file", "the --peer-* flags"), ("join-cacert", "handshake failed")]
    {
        add_flags(joiner, &[format!("--{flag}={}", foreign.display())]);
        spawn(joiner);
        wait_for_log(joiner, text);
        assert_eq!(joiner.terminate().unwrap().code, 128 + 15);
    }
    assert_eq!(client.member_list().await.unwrap().members.len(), 1);
}
