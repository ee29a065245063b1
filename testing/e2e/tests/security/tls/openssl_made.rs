//! Certificates and keys as the `openssl` program makes them.

use harness::pki::{KeyType, Profile};
use tls::Options;

use super::support::raw::RawClient;
use super::support::{
    Pki, acceptor, assert_connects, assert_contains, connect_from, connector, handshake, read_pem,
    try_load,
};

const P256: &str = "ec -pkeyopt ec_paramgen_curve:P-256";

/// Writes the self-signed `<name>.crt`, which has `CA:TRUE`, and its key.
pub fn self_sign(pki: &Pki, name: &str, key: &str) {
    pki.openssl(&format!(
        "req -x509 -nodes -days 90 -newkey {key} -subj /CN={name} -keyout {name}.key \
         -out {name}.crt -addext subjectAltName=DNS:localhost"
    ));
}

/// Writes `leaf.crt` without extensions (version 1 up to OpenSSL 3.1), issued by `root.crt`.
fn sign_leaf(pki: &Pki, key: &str, how: &str) -> Options {
    pki.openssl(&format!(
        "req -new -nodes -newkey {key} -subj /CN=leaf -keyout leaf.key -out leaf.csr"
    ));
    pki.openssl(&format!(
        "x509 -req -in leaf.csr -CA root.crt -CAkey root.key -set_serial 5 -out leaf.crt {how}"
    ));
    pki.options("leaf")
}

/// A client that shows `leaf.crt`, whose own key rustls cannot load.
fn show_leaf(pki: &Pki) -> RawClient {
    RawClient { chain: read_pem(&pki.path("leaf.crt")), ..RawClient::of(&pki.client) }
}

#[tokio::test]
async fn one_self_signed_file_serves_as_certificate_and_ca() {
    let pki = Pki::new();
    self_sign(&pki, "self", "rsa:2048");
    let options = pki.trusting("self", "self");
    assert_connects(&options, &options).await;
    let outcome = connect_from(&acceptor(&options), &connector(&options), "other", None).await;
    outcome.assert_client_error("x509: certificate is valid for localhost, not other");
}

#[tokio::test]
async fn client_certificate_without_extensions_loads_and_names_its_user() {
    let pki = Pki::new();
    self_sign(&pki, "root", P256);
    let (server, client) = (pki.trusting("server", "root"), sign_leaf(&pki, P256, "-sha256"));
    assert_connects(&server, &client).await;
    assert_eq!(handshake(&server, &client).await.assert_accepted().unwrap().common_name(), "leaf");
}

#[tokio::test]
async fn p256_signature_with_sha512_is_accepted() {
    let pki = Pki::new();
    self_sign(&pki, "root", P256);
    assert_connects(&pki.trusting("server", "root"), &sign_leaf(&pki, P256, "-sha512")).await;
}

#[tokio::test]
async fn pss_signature_by_an_ordinary_rsa_key_is_accepted() {
    let pki = Pki::new();
    self_sign(&pki, "root", "rsa:2048");
    let client =
        sign_leaf(&pki, P256, "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest");
    assert_connects(&pki.trusting("server", "root"), &client).await;
}

#[tokio::test]
#[ignore = "long run"]
async fn rsa_keys_above_4096_bits_sign_and_verify() {
    let pki = Pki::new();
    // More primes and a smaller leaf key only shorten key generation.
    self_sign(&pki, "root", "rsa:8192 -pkeyopt rsa_keygen_primes:5");
    assert_connects(&pki.trusting("server", "root"), &sign_leaf(&pki, "rsa:4224", "-sha256")).await;
}

#[tokio::test]
async fn sha1_and_md5_signatures_are_refused() {
    let pki = Pki::new();
    self_sign(&pki, "root", "rsa:2048");
    for (digest, name) in [("-sha1", "SHA1-RSA"), ("-md5", "MD5-RSA")] {
        let outcome =
            handshake(&pki.trusting("server", "root"), &sign_leaf(&pki, P256, digest)).await;
        outcome.assert_server_error(&format!("insecure algorithm {name}"));
    }
}

#[tokio::test]
async fn rsa_pss_keys_are_refused() {
    let pki = Pki::new();
    self_sign(&pki, "root", P256);
    let options = sign_leaf(&pki, "rsa-pss -pkeyopt rsa_keygen_bits:2048", "-sha256");
    assert_contains(&try_load(&options).unwrap_err(), "unsupported public key algorithm");
    let outcome = show_leaf(&pki).present(&acceptor(&pki.trusting("server", "root"))).await;
    outcome.assert_server_error("unsupported public key algorithm");
}

#[tokio::test]
async fn rsa_below_2048_bits_is_refused_with_its_size() {
    let pki = Pki::new();
    self_sign(&pki, "root", P256);
    let own = try_load(&sign_leaf(&pki, "rsa:1024", "-sha256")).unwrap_err();
    let trusted = try_load(&pki.trusting("server", "leaf")).unwrap_err();
    for error in [own, trusted] {
        assert_contains(&error, "RSA key of 1024 bits is too weak");
        assert_contains(&error, "leaf.crt");
    }
    let outcome = show_leaf(&pki).present(&acceptor(&pki.trusting("server", "root"))).await;
    outcome.assert_server_error("RSA key of 1024 bits is too weak");
}

#[tokio::test]
async fn keys_load_in_every_encoding_under_any_label() {
    let pki = Pki::new();
    for key in [KeyType::Rsa2048, KeyType::P256, KeyType::P384, KeyType::P521, KeyType::Ed25519] {
        let options = pki.issue("both", &Profile::loopback("both").key(key));
        assert_connects(&options, &options).await;
        let conversions: &[&str] =
            if key == KeyType::Ed25519 { &[""] } else { &["", " -traditional"] };
        for conversion in conversions {
            pki.openssl(&format!("pkey -in both.key -out converted.key{conversion}"));
            let der = read_pem(&pki.path("converted.key")).remove(0);
            for label in ["PRIVATE KEY", "RSA PRIVATE KEY", "ED25519 PRIVATE KEY"] {
                let key_file =
                    Some(pki.write("labelled.key", harness::pki::encode_pem(label, &der)));
                let client = Options { key_file, ..options.clone() };
                handshake(&pki.options("server"), &client).await.assert_accepted();
            }
        }
    }
}

#[tokio::test]
async fn ec_parameters_before_the_key_are_skipped() {
    let pki = Pki::new();
    pki.openssl("ecparam -name prime256v1 -out parameters.pem");
    pki.write("client.key", pki.read("parameters.pem") + &pki.read("client.key"));
    assert_connects(&pki.options("server"), &pki.options("client")).await;
}

#[test]
fn encrypted_keys_are_refused_as_encrypted() {
    let pki = Pki::new();
    for form in ["", " -traditional"] {
        pki.openssl(&format!(
            "pkey -in client.key -out locked.key -aes128 -passout pass:secret{form}"
        ));
        let key_file = Some(pki.path("locked.key"));
        let error = try_load(&Options { key_file, ..pki.options("client") }).unwrap_err();
        assert!(
            error.starts_with("tls: failed to parse private key: the key is encrypted"),
            "{error}"
        );
        assert_contains(&error, "locked.key");
    }
}
