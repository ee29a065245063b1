//! Host names, allow lists, and a client's address against its certificate.

use harness::pki::{Ca, Profile, Usage};
use tls::{Acceptor, ListenerKind, Options};

use super::support::forge::{ALT_NAMES, Chain, sequence, tlv};
use super::support::{
    Outcome, Pki, VERSIONS, acceptor, connect_from, connector, handshake, load, only, take_log,
};

/// Dials `host` at a server whose certificate has the common name `localhost` and `hosts`.
async fn dial(hosts: &[&str], host: &str) -> Outcome {
    let pki = Pki::new();
    let server = pki.issue("named", &Profile::new("localhost").hosts(hosts));
    connect_from(&acceptor(&server), &connector(&pki.options("client")), host, None).await
}

/// Connects from `address` with a certificate for `hosts`.
async fn call_from(kind: ListenerKind, hosts: &[&str], address: &str) -> Outcome {
    let pki = Pki::new();
    let client = connector(&pki.issue("caller", &Profile::new("caller").hosts(hosts)));
    let acceptor = Acceptor::new(&load(&pki.options("server")), kind).unwrap();
    connect_from(&acceptor, &client, "localhost", Some(address.parse().unwrap())).await
}

#[tokio::test]
async fn wildcard_over_a_single_label_matches() {
    dial(&["*.etcd"], "node.etcd").await.assert_accepted();
    dial(&["*.etcd"], "a.b.etcd").await.assert_client_error("valid for *.etcd, not a.b.etcd");
}

#[tokio::test]
async fn hosts_that_are_not_dns_names_match_exactly_and_send_no_server_name() {
    for host in ["node.1", "node-", "localhost:2379"] {
        dial(&[host], host).await.assert_accepted();
        dial(&["other"], host).await.assert_client_error("x509: certificate is valid for other");
        assert_eq!(take_log().pop().unwrap().fields["server-name"], "");
    }
    dial(&["other"], "node").await.assert_client_error("x509: certificate is valid for other");
    assert_eq!(take_log().pop().unwrap().fields["server-name"], "node");
}

#[tokio::test]
async fn ipv4_and_ipv6_names_match() {
    dial(&["127.0.0.1"], "127.0.0.1").await.assert_accepted();
    dial(&["::1"], "0:0::1").await.assert_accepted();
    dial(&["127.0.0.1"], "::1").await.assert_client_error("valid for 127.0.0.1, not ::1");
}

#[tokio::test]
async fn common_name_is_no_host_name() {
    dial(&[], "localhost").await.assert_client_error("relies on legacy Common Name field");
}

#[tokio::test]
async fn address_written_as_a_dns_name_does_not_match() {
    let pki = Pki::new();
    let mut chain = Chain::new(0);
    chain.leaf().set(ALT_NAMES, false, sequence(&[tlv(0x82, b"127.0.0.1"), tlv(0x82, b"node")]));
    let (client, trusted) = chain.build();
    pki.write("root.crt", trusted);
    let outcome = client.present(&acceptor(&pki.trusting("server", "root"))).await;
    let certificate = outcome.assert_accepted().unwrap();
    assert!(certificate.is_valid_for("node") && !certificate.is_valid_for("127.0.0.1"));
}

#[tokio::test]
async fn dial_refuses_an_untrusted_expired_or_client_only_server() {
    let pki = Pki::new();
    Ca::new(pki.folder.path(), "other")
        .unwrap()
        .issue("stranger", &Profile::loopback("s"))
        .unwrap();
    pki.issue("expired", &Profile::loopback("s").valid_days(-9, -1));
    pki.issue("client-only", &Profile::loopback("s").usage(Usage::Client));
    for (name, why) in [
        ("stranger", "certificate signed by unknown authority"),
        ("expired", "certificate has expired or is not yet valid"),
        ("client-only", "certificate specifies an incompatible key usage"),
    ] {
        handshake(&pki.options(name), &pki.options("client"))
            .await
            .assert_client_error(&format!("tls: failed to verify certificate: x509: {why}"))
            .assert_server_error("remote error: tls: bad certificate");
    }
}

#[tokio::test]
async fn refusal_is_logged_with_subject_issuer_and_rule() {
    let pki = Pki::new();
    let other = Ca::new(pki.folder.path(), "other").unwrap();
    other.issue("stranger", &Profile::loopback("mallory")).unwrap();
    let acceptor = Acceptor::new(&load(&pki.options("server")), ListenerKind::Peer).unwrap();
    let (client, remote) = (connector(&pki.options("stranger")), "127.0.0.1:7".parse().ok());
    let outcome = connect_from(&acceptor, &client, "localhost", remote).await;
    outcome.assert_client_error("remote error: tls: unknown certificate authority");
    let line = take_log().pop().unwrap();
    assert_eq!((&*line.level, &*line.message), ("warn", "rejected connection on peer endpoint"));
    assert_eq!(line.fields["subject"], "CN=mallory");
    assert_eq!(line.fields["issuer"], "CN=other");
    assert_eq!(line.fields["remote-addr"], "127.0.0.1:7");
    assert_eq!(line.fields["ip-addresses"], serde_json::json!(["127.0.0.1", "::1"]));
    outcome.assert_server_error("x509: certificate signed by unknown authority");
}

#[tokio::test]
async fn allow_lists_apply_to_clients_and_to_servers() {
    let pki = Pki::new();
    let (listed, unlisted) =
        (pki.options("server"), pki.issue("b", &Profile::new("b").hosts(&["localhost"])));
    let by_name =
        Options { allowed_common_names: vec!["a".into(), "server".into()], ..listed.clone() };
    let by_host = Options { allowed_hostnames: vec!["a".into(), "::1".into()], ..listed.clone() };
    for strict in [by_name, by_host].iter().flat_map(|it| VERSIONS.map(|version| only(version, it)))
    {
        handshake(&strict, &strict).await.assert_accepted();
        handshake(&strict, &unlisted)
            .await
            .assert_server_error("client certificate authentication failed")
            .assert_client_error("remote error: tls: bad certificate");
        handshake(&unlisted, &strict)
            .await
            .assert_client_error("client certificate authentication failed")
            .assert_server_error("remote error: tls: bad certificate");
        let unverified = Options { insecure_skip_verify: true, ..strict };
        handshake(&listed, &unverified).await.assert_client_error("authentication failed");
    }
}

#[tokio::test]
async fn peer_and_metrics_listeners_compare_the_address_with_the_certificate() {
    for kind in [ListenerKind::Peer, ListenerKind::Metrics] {
        call_from(kind, &[], "127.0.0.2:1").await.assert_accepted();
        call_from(kind, &["127.0.0.2"], "127.0.0.2:1").await.assert_accepted();
        call_from(kind, &["127.0.0.2"], "[::ffff:127.0.0.2]:1").await.assert_accepted();
        call_from(kind, &["127.0.0.2", "localhost"], "127.0.0.1:1").await.assert_accepted();
        call_from(kind, &["127.0.0.2"], "127.0.0.1:1")
            .await
            .assert_server_error("x509: certificate is valid for 127.0.0.2, not 127.0.0.1");
        // A wildcard is only compared with the reverse name, which the hosts file has.
        call_from(kind, &["*.etcd"], "127.0.0.1:1")
            .await
            .assert_server_error(r#"tls: "127.0.0.1" does not match any of DNSNames ["*.etcd"]"#);
    }
    call_from(ListenerKind::Client, &["127.0.0.2"], "127.0.0.1:1").await.assert_accepted();
}

#[tokio::test]
async fn address_is_not_compared_on_unix_sockets() {
    let pki = Pki::new();
    let client = connector(&pki.issue("caller", &Profile::new("caller").hosts(&["127.0.0.2"])));
    let acceptor = Acceptor::new(&load(&pki.options("server")), ListenerKind::Metrics).unwrap();
    connect_from(&acceptor, &client, "localhost", None).await.assert_accepted();
}

#[tokio::test]
async fn client_certificate_is_returned_only_if_it_was_verified() {
    let pki = Pki::new();
    let open = Options { trusted_ca_file: None, ..pki.options("server") };
    assert!(handshake(&open, &pki.options("client")).await.assert_accepted().is_none());
}

#[tokio::test]
async fn dials_prefer_the_separate_client_certificate() {
    let pki = Pki::new();
    let options = Options {
        client_cert_file: Some(pki.client.cert_file.clone()),
        client_key_file: Some(pki.client.key_file.clone()),
        ..pki.options("server")
    };
    assert_eq!(
        handshake(&options, &options).await.assert_accepted().unwrap().common_name(),
        "alice"
    );
}
