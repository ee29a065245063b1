//! Users from client certificates.

use client::grpc::etcdserverpb::kv_client::KvClient;
use client::{Config, Safety, Tls};
use harness::Folder;
use harness::pki::{Ca, Profile};
use proto::etcdserverpb::PutRequest;

use super::grpc;
use super::running::{self, Running, https, port};

/// A member without auth, with a TLS port that takes users from the certificates of `ca`.
fn start(ca: &Ca) -> (Running, harness::Port) {
    let (plain, secure) = (port(), port());
    let mut flags = running::client_tls_flags(ca);
    flags.push(format!("--listen-client-urls={},{}", plain.url(), https(&secure)));
    (Running::spawn(running::oxetcd(), &flags, plain, port()).ready(), secure)
}

#[tokio::test]
async fn certificate_keeps_its_watch_and_leases_only_while_its_user_exists() {
    let folder = Folder::new("certificate-user").unwrap();
    let ca = Ca::new(folder.path(), "ca").unwrap();
    let (member, secure) = start(&ca);
    let connect = async |name: &str| {
        let certificate = ca.issue(name, &Profile::client(name)).unwrap();
        running::tls_channel(&secure, running::tls_options(&ca.cert_file, &certificate)).await
    };
    let (root, alice) = (connect("root").await, connect("alice").await);
    let open = async |call| {
        let mut stream = grpc::Stream::open(&alice, call, &[]).await?;
        stream.next().await.map(|_| stream)
    };
    let put = ("KV/Put", r#"{"key":"app/k"}"#);
    let mut watch = open(("Watch/Watch", r#"{"create_request":{"key":"app/k"}}"#)).await.unwrap();
    running::enable_auth(&member.channel().await).await;
    open(("Lease/LeaseGrant", r#"{"ID":1,"TTL":3600}"#)).await.unwrap();
    let mut renewals = open(("Lease/LeaseKeepAlive", r#"{"ID":1}"#)).await.unwrap();
    for call in [put, ("Auth/UserDelete", r#"{"name":"alice"}"#), put] {
        grpc::call(&root, call, &[]).await.unwrap();
    }
    watch.next().await.expect("the event before the deletion");
    let errors = [
        watch.next().await.err(),
        renewals.repeat().await.err(),
        open(("Lease/LeaseGrant", r#"{"TTL":60}"#)).await.err(),
        open(("Lease/LeaseRevoke", r#"{"ID":1}"#)).await.err(),
    ];
    assert_eq!(errors.map(Option::unwrap_or_default), ["etcdserver: permission denied"; 4]);
}

#[tokio::test]
async fn writes_that_race_with_auth_changes_are_applied_once() {
    let folder = Folder::new("certificate-user").unwrap();
    let ca = Ca::new(folder.path(), "ca").unwrap();
    let root = ca.issue("root", &Profile::client("root")).unwrap();
    let (member, secure) = start(&ca);
    running::enable_auth(&member.channel().await).await;
    let config =
        Config { endpoints: vec![https(&secure)], options: e2e::dial_options(), user: None };
    let tls = Tls::load(running::tls_options(&ca.cert_file, &root)).unwrap();
    let client = config.connect().tls(tls).sticky().await.unwrap();
    let channel = client.channel().await.unwrap();

    let mut revisions = Vec::new();
    for round in 0..50 {
        let role = format!(r#"{{"name":"role-{round}"}}"#);
        let put = client.call(Safety::Write, |channel| async move {
            KvClient::new(channel).put(PutRequest { key: "k".into(), ..Default::default() }).await
        });
        let (added, put) = tokio::join!(grpc::call(&channel, ("Auth/RoleAdd", &role), &[]), put);
        added.unwrap();
        revisions.push(put.unwrap().header.unwrap().revision);
    }
    assert!(revisions.windows(2).all(|pair| pair[1] == pair[0] + 1), "{revisions:?}");
}
