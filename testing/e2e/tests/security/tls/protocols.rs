//! Protocol versions, cipher suites, key exchanges, ALPN and session resumption.

use std::sync::Arc;

use rustls::crypto::aws_lc_rs::{cipher_suite, kx_group};
use rustls::sign::SingleCertAndKey;
use rustls::{CipherSuite, ClientConnection, HandshakeKind, NamedGroup, ServerConfig};
use tls::{Connector, Options, Protocol, Version};
use tokio::io::AsyncWriteExt;
use tokio_rustls::TlsAcceptor;

use super::support::raw::{RawClient, present};
use super::support::{
    Pki, VERSIONS, acceptor, assert_contains, connector, handshake, load, only, pipe, serve,
    take_log, try_load,
};

fn with_suites(pki: &Pki, names: &[&str]) -> Options {
    Options {
        cipher_suites: names.iter().map(|&name| name.into()).collect(),
        ..pki.options("server")
    }
}

#[tokio::test]
async fn version_limits_are_enforced() {
    let pki = Pki::new();
    let (server, client) = (pki.options("server"), pki.options("client"));
    for (server_version, client_version) in
        [(Version::Tls13, Version::Tls12), (Version::Tls12, Version::Tls13)]
    {
        let outcome =
            handshake(&only(server_version, &server), &only(client_version, &client)).await;
        assert!(outcome.server.is_err() && outcome.client.is_err(), "{outcome:?}");
        handshake(&only(server_version, &server), &client).await.assert_accepted();
    }
}

#[test]
fn cipher_suite_names_are_those_of_go() {
    for name in [
        "TLS_AES_128_GCM_SHA256",
        "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    ] {
        assert!(tls::is_cipher_suite(name), "{name}");
    }
    for name in ["", "TLS13_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_GCM"] {
        assert!(!tls::is_cipher_suite(name), "{name}");
    }
}

#[tokio::test]
async fn cipher_suites_limit_tls12_only_and_unsupported_ones_are_dropped() {
    let pki = Pki::new();
    let names = ["TLS_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305"];
    let acceptor = acceptor(&with_suites(&pki, &names));
    let [warning] = take_log().try_into().unwrap();
    assert_eq!(warning.fields["cipher-suites"], serde_json::json!([names[0]]));

    let mut client = RawClient { version: Version::Tls12, ..RawClient::of(&pki.client) };
    let stream = present(client.config(), &acceptor).await.1.unwrap();
    let suite = stream.get_ref().1.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(suite, CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256);
    client.provider.cipher_suites = vec![cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256];
    client.present(&acceptor).await.assert_server_error("no cipher suite supported by both");

    client.version = Version::Tls13;
    for suite in [
        cipher_suite::TLS13_AES_128_GCM_SHA256,
        cipher_suite::TLS13_AES_256_GCM_SHA384,
        cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
    ] {
        client.provider.cipher_suites = vec![suite];
        client.present(&acceptor).await.assert_accepted();
    }
}

#[tokio::test]
async fn load_fails_only_if_no_version_has_a_cipher_suite() {
    let pki = Pki::new();
    let options = with_suites(&pki, &["TLS_RSA_WITH_AES_128_CBC_SHA"]);
    handshake(&options, &pki.options("client")).await.assert_accepted();
    assert_contains(
        &try_load(&only(Version::Tls12, &options)).unwrap_err(),
        "none of the cipher suites",
    );
}

#[tokio::test]
async fn hybrid_key_exchange_is_preferred_and_classic_ones_work() {
    let pki = Pki::new();
    let acceptor = acceptor(&pki.options("server"));
    let (connector, (near, far)) = (connector(&pki.options("client")), pipe());
    let (stream, _) =
        tokio::join!(connector.connect("localhost", near), acceptor.accept(far, None));
    let group = stream.unwrap().get_ref().1.negotiated_key_exchange_group().unwrap();
    assert_eq!(group.name(), NamedGroup::X25519MLKEM768);
    for group in [kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1] {
        let mut client = RawClient::of(&pki.client);
        client.provider.kx_groups = vec![group];
        client.present(&acceptor).await.assert_accepted();
    }
}

#[tokio::test]
async fn dials_offer_h2_only_for_http2() {
    let pki = Pki::new();
    let (acceptor, context) = (acceptor(&pki.options("server")), load(&pki.options("client")));
    for (protocol, expected) in [(Protocol::Http1, None), (Protocol::Http2, Some(&b"h2"[..]))] {
        let (connector, (near, far)) = (Connector::new(&context, protocol), pipe());
        let (stream, _) =
            tokio::join!(connector.connect("localhost", near), acceptor.accept(far, None));
        assert_eq!(stream.unwrap().get_ref().1.alpn_protocol(), expected);
    }
}

#[tokio::test]
async fn sessions_are_never_resumed() {
    let pki = Pki::new();
    let acceptor = acceptor(&pki.options("server"));
    for version in VERSIONS {
        // The configuration holds rustls's default session cache.
        let config = RawClient { version, ..RawClient::of(&pki.client) }.config();
        for _ in 0..2 {
            let stream = present(Arc::clone(&config), &acceptor).await.1.unwrap();
            assert_ne!(stream.get_ref().1.handshake_kind().unwrap(), HandshakeKind::Resumed);
        }
    }
}

#[tokio::test]
async fn dial_without_verification_still_checks_the_handshake_signature() {
    let pki = Pki::new();
    let unverified = Options { insecure_skip_verify: true, ..Options::default() };
    let own = RawClient::of(&pki.server);
    let borrowed = RawClient { key: RawClient::of(&pki.client).key, ..own.clone() };
    let expected = [None, Some("tls: invalid signature by the server certificate".to_owned())];
    for (server, expected) in [own, borrowed].iter().zip(expected) {
        let config = ServerConfig::builder_with_provider(server.provider.clone().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(server.certified_key())));
        let acceptor = TlsAcceptor::from(Arc::new(config));
        for version in VERSIONS {
            let (connector, (near, far)) = (connector(&only(version, &unverified)), pipe());
            let (dial, _) = tokio::join!(connector.connect("other", near), acceptor.accept(far));
            assert_eq!(dial.err().map(|error| error.to_string()), expected);
        }
    }
}

#[tokio::test]
async fn server_name_that_is_no_dns_name_is_refused_with_its_cause_and_remedy() {
    let pki = Pki::new();
    let name = "localhost".try_into().unwrap();
    let mut hello = Vec::new();
    let mut client = ClientConnection::new(RawClient::anonymous().config(), name).unwrap();
    client.write_tls(&mut hello).unwrap();
    let at = hello.windows(9).position(|window| window == b"localhost").unwrap();
    hello[at + 8] = b'-';
    let (mut near, far) = pipe();
    near.write_all(&hello).await.unwrap();
    let error = serve(&acceptor(&pki.options("server")), far, None).await.unwrap_err();
    assert_eq!(
        error,
        "tls: client sent a server name that is not a valid DNS name; \
         set the client's TLS server name (SNI) to a host name without a port"
    );
}
