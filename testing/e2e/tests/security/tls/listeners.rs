//! The server's TLS flags and listeners.

use harness::Port;
use harness::pki::{Ca, KeyType, Profile};
use harness::poll::{self, DEADLINE};
use rustls::crypto::aws_lc_rs::cipher_suite;
use tls::Version;

use super::openssl_made::self_sign;
use super::support::member::{Member, go_etcd, https, oxetcd, start_cluster, wait_for_log};
use super::support::raw::{self, RawClient};
use super::support::{Pki, VERSIONS, assert_contains, read_pem};

pub const PUT: &str = r#"{"key":"aw==","value":"dg=="}"#;

/// Adds a metrics listener with TLS.
fn with_secure_metrics(member: Member, port: &Port) -> Member {
    let urls = format!("--listen-metrics-urls={},{}", member.metrics.url(), https(port));
    member.flag(urls)
}

#[test]
fn bad_file_stops_the_start_with_its_name_and_the_reason() {
    let pki = Pki::new();
    self_sign(&pki, "weak", "rsa:1024");
    pki.openssl("pkey -in server.key -out locked.key -aes128 -passout pass:secret");
    std::fs::create_dir(pki.path("folder")).unwrap();
    for (flag, file, reason) in [
        ("cert-file", "absent", "no such file or directory"),
        ("peer-key-file", "folder", "is a directory"),
        ("key-file", "client.key", "private key does not match public key"),
        ("key-file", "locked.key", "encrypted"),
        ("peer-cert-file", "weak.crt", "1024 bits is too weak"),
        ("peer-trusted-ca-file", "client.key", "x509: malformed"),
        ("client-crl-file", "ca.crt", "malformed crl"),
    ] {
        let member = Member::secured(&pki, &format!("{flag}-{file}"), oxetcd());
        let member = member.file(flag, &pki.path(file));
        let mut server = member.spawn();
        assert_ne!(server.wait(DEADLINE).unwrap().expect(flag).code, 0);
        let log = server.log();
        let path = pki.path(file).display().to_string();
        assert!(log.lines().any(|line| line.contains(reason) && line.contains(&path)), "{log}");
        let keys = pki.read("server.key") + &pki.read("client.key");
        assert!(keys.lines().filter(|line| line.len() > 40).all(|line| !log.contains(line)));
    }
}

#[tokio::test]
async fn alpn_follows_the_listener() {
    let (pki, metrics) = (Pki::new(), Port::take().unwrap());
    let member = with_secure_metrics(Member::new(&pki), &metrics);
    let _server = member.start();
    for (port, preferred) in [(&member.client, "h2"), (&metrics, "h2"), (&member.peer, "http/1.1")]
    {
        let client = RawClient { alpn: vec!["h2", "http/1.1"], ..RawClient::of(&pki.client) };
        let stream = client.dial(port.number()).await.unwrap();
        assert_eq!(stream.get_ref().1.alpn_protocol(), Some(preferred.as_bytes()));
        for alpn in [vec![], vec!["http/1.1"]] {
            assert!(RawClient { alpn, ..client.clone() }.is_served(port.number()).await);
        }
    }
    assert_eq!(member.etcdctl(&pki, "client", "put k v").out(), "OK\n");
}

#[tokio::test]
async fn address_is_checked_on_peer_and_metrics_listeners_unless_skipped() {
    let (pki, metrics) = (Pki::new(), Port::take().unwrap());
    let elsewhere = pki.ca.issue("far", &Profile::new("far").hosts(&["127.0.0.2"])).unwrap();
    let elsewhere = RawClient::of(&elsewhere);
    let member = with_secure_metrics(Member::new(&pki), &metrics);
    let server = member.start();
    assert!(elsewhere.is_served(member.port()).await);
    for port in [member.peer.number(), metrics.number()] {
        assert!(!elsewhere.is_served(port).await);
        assert!(RawClient::of(&pki.server).is_served(port).await);
    }
    wait_for_log(&server, "x509: certificate is valid for 127.0.0.2, not 127.0.0.1").await;
    server.kill().unwrap();
    let member = member.flag("--peer-skip-client-san-verification");
    let _server = member.start();
    assert!(elsewhere.is_served(member.peer.number()).await);
    assert!(!elsewhere.is_served(metrics.number()).await);
}

#[tokio::test]
async fn allow_list_revocation_version_and_suite_flags_act() {
    let (pki, http_only) = (Pki::new(), Port::take().unwrap());
    let revoked = pki.ca.issue("revoked", &Profile::loopback("server")).unwrap();
    let crl = pki.ca.revoke("list", &[&revoked]).unwrap();
    let member = Member::new(&pki)
        .file("client-crl-file", &crl)
        .file("peer-crl-file", &crl)
        .flag(format!("--listen-client-http-urls={}", https(&http_only)))
        .flag("--peer-cert-allowed-cn=server")
        .flag("--client-cert-allowed-hostname=localhost")
        .flag("--tls-max-version=TLS1.2")
        .flag("--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_RSA_WITH_RC4_128_SHA");
    let server = member.start();
    let tls12 = |issued| RawClient { version: Version::Tls12, ..RawClient::of(issued) };
    let mut other_suite = tls12(&pki.server);
    other_suite.provider.cipher_suites =
        vec![cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384];
    for port in [http_only.number(), member.peer.number()] {
        assert!(tls12(&pki.server).is_served(port).await);
        for refused in
            [tls12(&revoked), tls12(&pki.client), RawClient::of(&pki.server), other_suite.clone()]
        {
            assert!(!refused.is_served(port).await);
        }
    }
    // The gRPC-only listener enforces the list too.
    let _stream = tls12(&revoked).dial(member.port()).await;
    let count = || server.log().matches(" revoked\"").count();
    poll::until_async("three revocations", async || count() == 3).await;
}

#[tokio::test]
async fn unixs_listener_requires_a_certificate() {
    let pki = Pki::new();
    let (member, socket) = (Member::new(&pki), pki.path("socket"));
    let urls =
        format!("--listen-client-urls={},unixs://{}", https(&member.client), socket.display());
    let member = member.flag(urls);
    let _server = member.start();
    for (client, is_served) in [(RawClient::of(&pki.client), true), (RawClient::anonymous(), false)]
    {
        let stream = tokio::net::UnixStream::connect(&socket).await.unwrap();
        let mut stream = raw::start(client.config(), stream).await.unwrap();
        assert_eq!(raw::request(&mut stream, "/version", "").await.is_ok(), is_served);
    }
}

#[tokio::test]
async fn system_roots_vouch_for_clients_without_a_ca_file() {
    let pki = Pki::new();
    let issue = |folder: &str| {
        let ca = Ca::new(&pki.path(folder), folder).unwrap();
        let client = ca.issue("client", &Profile::client("bob")).unwrap();
        let raw = RawClient::of(&client);
        std::fs::remove_file(client.cert_file).unwrap();
        raw
    };
    let (in_directory, unknown) = (issue("listed"), issue("unlisted"));
    let mut member = Member::new(&pki).flag("--trusted-ca-file=").flag("--client-cert-auth");
    member.options.variables = vec![
        ("SSL_CERT_FILE".into(), pki.ca.cert_file.display().to_string()),
        (
            "SSL_CERT_DIR".into(),
            format!("{}:{}", pki.path("absent").display(), pki.path("listed").display()),
        ),
    ];
    let server = member.start();
    assert!(RawClient::of(&pki.client).is_served(member.port()).await);
    assert!(in_directory.is_served(member.port()).await);
    assert!(!unknown.is_served(member.port()).await);
    assert!(!RawClient::anonymous().is_served(member.port()).await);
    assert_contains(&server.log(), "issued by a system root is accepted");
}

#[tokio::test]
async fn auto_tls_members_pair_with_go_and_reuse_its_files() {
    let pki = Pki::new();
    let auto = |name, program| {
        Member::bare(&pki, name, program).flag("--auto-tls").flag("--peer-auto-tls")
    };
    let mut members = [auto("a", go_etcd()), auto("b", oxetcd())];
    let mut servers = start_cluster(&mut members);
    let files = || {
        ["a/fixtures/client", "a/fixtures/peer", "b/fixtures/client", "b/fixtures/peer"]
            .map(|dir| read_pem(&pki.path(&format!("{dir}/cert.pem"))).remove(0))
    };
    let before = files();
    servers.drain(..).for_each(|server| _ = server.terminate().unwrap());
    (members[0].options.program, members[1].options.program) = (oxetcd(), go_etcd());
    let _servers = start_cluster(&mut members);
    assert_eq!(files(), before);
    for (member, expected) in members.iter().zip([&before[0], &before[2]]) {
        let mut stream = RawClient::anonymous().dial(member.port()).await.unwrap();
        assert_eq!(*stream.get_ref().1.peer_certificates().unwrap()[0], **expected);
        let put =
            async || raw::request(&mut stream, "/v3/kv/put", PUT).await.unwrap().status == 200;
        poll::until_async("a put succeeds", put).await;
    }
}

#[test]
fn p521_peers_authenticate_each_other_with_go_in_both_versions() {
    for version in VERSIONS {
        let pki = Pki::new();
        pki.issue("server", &Profile::loopback("server").key(KeyType::P521));
        let flag = match version {
            Version::Tls12 => "--tls-max-version=TLS1.2",
            Version::Tls13 => "--tls-min-version=TLS1.3",
        };
        let oxetcd_member = Member::secured(&pki, "b", oxetcd()).flag(flag);
        let mut members = [Member::secured(&pki, "a", go_etcd()), oxetcd_member];
        let servers = start_cluster(&mut members);
        poll::until("a put succeeds", || {
            members[1].etcdctl(&pki, "server", "put k v").out() == "OK\n"
        });
        for server in &servers {
            assert!(!server.log().contains("\"error\":\"tls:"), "{}", server.log());
        }
    }
}

#[test]
fn expiry_of_leaf_and_ca_is_a_metric_and_a_warning() {
    let pki = Pki::new();
    pki.issue("server", &Profile::loopback("server").valid_days(-300, 10));
    let member = Member::new(&pki);
    let server = member.start();
    let (metrics, now) =
        (member.metrics(), time::OffsetDateTime::now_utc().unix_timestamp() as f64);
    for (file, days) in [("server.crt", 10.0), ("ca.crt", 3650.0)] {
        let name = "oxetcd_tls_certificate_expiry_timestamp_seconds";
        let series = format!("{name}{{file=\"{}\"", pki.path(file).display());
        let lines: Vec<_> = metrics.lines().filter(|line| line.starts_with(&series)).collect();
        let [line] = lines.try_into().unwrap();
        let expiry: f64 = line.rsplit(' ').next().unwrap().parse().unwrap();
        assert_eq!(((expiry - now) / 86_400.0).round(), days, "{line}");
    }
    poll::until("a warning", || server.log().contains("certificate expires soon"));
}
