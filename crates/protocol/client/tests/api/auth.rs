//! Users, roles, token renewal and client certificates.

use std::path::Path;

use client::messages::PermissionType;
use client::{Client, EtcdError, Keys, StreamExt, Tls, TlsOptions, TlsPem};
use harness::Port;
use harness::pki::{Ca, Profile};

use crate::support::{assert_fails, cluster, connect, events, read, start, write};

harness::on_both_servers!(
    async users_and_roles,
    async invalid_tokens_are_renewed,
    async client_certificates,
);

pub async fn enable(client: &Client) {
    client.user_add("root", "secret").await.unwrap();
    client.role_add("root").await.unwrap();
    client.user_grant_role("root", "root").await.unwrap();
    client.auth_enable().await.unwrap();
}

async fn users_and_roles(program: &Path) {
    let (cluster, anonymous) = start(program, 1, &[]).await;
    let login = |name, password| connect(cluster.endpoints()).user(name, password);
    assert!(!anonymous.auth_status().await.unwrap().enabled);
    enable(&anonymous).await;
    assert_fails(anonymous.get("k").await, EtcdError::UserEmpty);
    let root = login("root", "secret").await.unwrap();
    assert!(root.auth_status().await.unwrap().enabled);

    root.user_add("ann", "old").await.unwrap();
    root.user_change_password("ann", "new").await.unwrap();
    root.role_add("app").await.unwrap();
    root.role_grant_permission("app", Keys::prefix("a/"), PermissionType::Readwrite).await.unwrap();
    root.role_grant_permission("app", "b", PermissionType::Read).await.unwrap();
    root.user_grant_role("ann", "app").await.unwrap();
    assert_eq!(root.user_list().await.unwrap().users, ["ann", "root"]);
    assert_eq!(root.role_list().await.unwrap().roles, ["app", "root"]);
    assert_eq!(root.user_get("ann").await.unwrap().roles, ["app"]);
    let granted = root.role_get("app").await.unwrap().perm;
    assert_eq!((&granted[0].key[..], &granted[0].range_end[..]), (&b"a/"[..], &b"a0"[..]));

    assert_fails(login("ann", "old").await, EtcdError::AuthFailed);
    let ann = login("ann", "new").await.unwrap();
    write(&ann, "a/1=1").await;
    ann.get("b").await.unwrap();
    assert_fails(ann.put("b", "").await, EtcdError::PermissionDenied);
    assert_fails(ann.watch("c").await, EtcdError::PermissionDenied);
    assert_fails(ann.defragment(&cluster.endpoints()[0]).await, EtcdError::PermissionDenied);
    root.role_revoke_permission("app", Keys::prefix("a/")).await.unwrap();
    assert_fails(ann.get("a/1").await, EtcdError::PermissionDenied);
    root.user_revoke_role("ann", "app").await.unwrap();
    assert_fails(ann.get("b").await, EtcdError::PermissionDenied);

    root.role_delete("app").await.unwrap();
    assert_fails(root.role_get("app").await, EtcdError::RoleNotFound);
    root.user_delete("ann").await.unwrap();
    assert_fails(root.user_get("ann").await, EtcdError::UserNotFound);
    root.auth_disable().await.unwrap();
    assert_eq!(read(anonymous.get("a/1")).await, "a/1=1");
}

async fn invalid_tokens_are_renewed(program: &Path) {
    let (mut cluster, anonymous) = start(program, 1, &[]).await;
    let endpoint = &cluster.endpoints()[0];
    let root = connect(cluster.endpoints()).user("root", "secret").await.unwrap();
    enable(&anonymous).await;
    // Setting a password invalidates the user's tokens.
    let invalidate = async || root.user_change_password("root", "secret").await.unwrap();
    invalidate().await;
    let mut watch = root.watch("k").await.unwrap();
    invalidate().await;
    write(&root, "k=1").await;
    assert_eq!(root.get("k").await.unwrap().kvs[0].version, 1);
    assert_eq!(events(&mut watch, 1).await, "+k=1");
    invalidate().await;
    root.defragment(endpoint).await.unwrap();
    invalidate().await;
    assert!(!root.snapshot(endpoint).await.unwrap().next().await.unwrap().unwrap().blob.is_empty());

    // The watch resumes with a token that has become invalid.
    let writer = connect(cluster.endpoints()).user("root", "secret");
    invalidate().await;
    cluster.member(0).kill().unwrap();
    cluster.member(0).start().unwrap();
    write(&writer.await.unwrap(), "k=2").await;
    assert_eq!(events(&mut watch, 1).await, "+k=2");
}

async fn client_certificates(program: &Path) {
    let mut cluster = cluster(program, 1, &["--client-cert-auth"]);
    let ca = Ca::new(cluster.folder(), "ca").unwrap();
    let server = ca.issue("server", &Profile::loopback("server")).unwrap();
    let (url, metrics) = (format!("https://{}", cluster.endpoints()[0]), Port::take().unwrap());
    cluster.member(0).options.arguments.extend([
        format!("--listen-client-urls={url}"),
        format!("--advertise-client-urls={url}"),
        format!("--listen-metrics-urls={}", metrics.url()),
        format!("--cert-file={}", server.cert_file.display()),
        format!("--key-file={}", server.key_file.display()),
        format!("--trusted-ca-file={}", ca.cert_file.display()),
    ]);
    cluster.start().unwrap();
    let login = |name| {
        let issued = ca.issue(name, &Profile::client(name)).unwrap();
        let options = TlsOptions {
            cert_file: Some(issued.cert_file),
            key_file: Some(issued.key_file),
            trusted_ca_file: Some(ca.cert_file.clone()),
            ..TlsOptions::default()
        };
        connect(cluster.endpoints()).tls(Tls::load(options).unwrap())
    };
    let root = login("root").await.unwrap();
    enable(&root).await;
    root.user_add_without_password("bot").await.unwrap();
    root.status(&url).await.unwrap();
    let bot = login("bot").await.unwrap();
    assert_fails(bot.put("k", "").await, EtcdError::PermissionDenied);
    root.user_grant_role("bot", "root").await.unwrap();
    bot.put("k", "").await.unwrap();
    assert_fails(login("bot").user("bot", "").await, EtcdError::NoPasswordUser);

    // The same user, with certificates from memory.
    let issued = ca.issue("memory", &Profile::client("bot")).unwrap();
    let bytes = |path: &Path| std::fs::read(path).unwrap();
    let from_memory = |trusted: &Ca, key: &Path| {
        let pem = TlsPem::default().trusted_ca(bytes(&trusted.cert_file));
        Tls::from_pem(pem.identity(bytes(&issued.cert_file), bytes(key)), TlsOptions::default())
    };
    let tls = from_memory(&ca, &issued.key_file).unwrap();
    write(&connect(cluster.endpoints()).tls(tls).await.unwrap(), "k=1").await;
    let error = from_memory(&ca, &server.key_file).unwrap_err().to_string();
    assert!(error.contains("does not match public key of <certificate>"), "{error}");
    let other = Ca::new(cluster.folder(), "other").unwrap();
    let tls = from_memory(&other, &issued.key_file).unwrap();
    let refused = Box::pin(client::connect_tls(&url, &crate::support::options(), &tls)).await;
    let error = refused.unwrap_err().to_string();
    assert!(error.contains("unknown authority"), "{error}");

    // Without TLS settings, an `https` endpoint is verified against the system's roots.
    let refused = Box::pin(client::connect(&url, &crate::support::options())).await;
    let error = refused.unwrap_err().to_string();
    assert!(error.contains("unknown authority"), "{error}");
}

#[tokio::test]
async fn debug_output_has_no_secrets() {
    use proto::etcdserverpb as pb;

    let secret = || "hunter2".to_owned();
    let options = client::Options { token: Some(secret()), ..Default::default() };
    // Without a user, this client connects only on first use.
    let config = client::Config { endpoints: vec!["unix:unused".to_owned()], options, user: None };
    let client = config.connect().sticky().await.unwrap();
    let values: [&dyn std::fmt::Debug; 9] = [
        &client,
        &client.get("k"),
        &client::Client::connect(["unix:unused"]).user("root", &secret()),
        &pb::AuthenticateRequest { password: secret(), ..Default::default() },
        &pb::AuthenticateResponse { token: secret(), header: None },
        &pb::AuthUserAddRequest { password: secret(), ..Default::default() },
        &pb::AuthUserChangePasswordRequest { hashed_password: secret(), ..Default::default() },
        &pb::InternalAuthenticateRequest { simple_token: secret(), ..Default::default() },
        &proto::authpb::User { password: secret().into(), ..Default::default() },
    ];
    let text = format!("{values:?}");
    assert!(text.contains("root") && !text.contains(&secret()), "{text}");
}
