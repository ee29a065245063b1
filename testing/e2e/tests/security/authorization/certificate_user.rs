//! The client library with a user from a client certificate.

use client::grpc::etcdserverpb::kv_client::KvClient;
use client::{Client, Config, Safety, Tls};
use harness::Folder;
use harness::pki::{Ca, Profile};
use proto::etcdserverpb::PutRequest;

use super::grpc;
use super::running::{self, Running, https, port};

#[tokio::test]
async fn writes_that_race_with_auth_changes_are_applied_once() {
    let folder = Folder::new("certificate-user").unwrap();
    let ca = Ca::new(folder.path(), "ca").unwrap();
    let root = ca.issue("root", &Profile::client("root")).unwrap();
    let (plain, secure) = (port(), port());
    let mut flags = running::client_tls_flags(&ca);
    flags.push(format!("--listen-client-urls={},{}", plain.url(), https(&secure)));
    let member = Running::spawn(running::oxetcd(), &flags, plain, port()).ready();
    running::enable_auth(&member.channel().await).await;
    let config =
        Config { endpoints: vec![https(&secure)], options: e2e::dial_options(), user: None };
    let tls = Tls::load(running::tls_options(&ca.cert_file, &root)).unwrap();
    let client = Client::with_tls(config, tls).await.unwrap();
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
