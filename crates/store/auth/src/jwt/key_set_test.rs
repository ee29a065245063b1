//! Key files: which keys sign and verify, at the start and after a reload.

use std::time::Duration;

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use env::WallTime;
use simenv::SimDisk;

use super::*;
use crate::jwt::{Jwt, Method, SignError};
use crate::{Identity, TokenProvider};

const NOW: WallTime = WallTime(0);

fn pair(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap()
}

fn private(seed: u8) -> String {
    pem::encode(&pem::Pem::new("PRIVATE KEY", pair(seed).to_pkcs8v1().unwrap().as_ref()))
}

fn public_der(seed: u8) -> Vec<u8> {
    pair(seed).public_key().as_der().unwrap().as_ref().to_vec()
}

fn public(seeds: &[u8]) -> String {
    seeds.iter().map(|seed| pem::encode(&pem::Pem::new("PUBLIC KEY", public_der(*seed)))).collect()
}

/// The outline of a certificate: a serial number, four empty fields, the key and an extension.
fn certificate(seed: u8) -> String {
    let sequence = |content: &[u8]| [&[0x30, content.len() as u8], content].concat();
    let fields = [vec![2, 1, 1], sequence(&[]).repeat(4), public_der(seed), vec![0xa3, 0]];
    pem::encode(&pem::Pem::new("CERTIFICATE", sequence(&sequence(&fields.concat()))))
}

/// A disk with the files `/private` and `/public`.
fn files(private: &str, public: &str) -> SimDisk {
    let disk = SimDisk::new();
    disk.put_file("/private".as_ref(), private.as_bytes());
    disk.put_file("/public".as_ref(), public.as_bytes());
    disk
}

fn load(options: &str, disk: &SimDisk) -> Result<Arc<Jwt>, SpecError> {
    let spec = format!("jwt,sign-method=EdDSA,{options}");
    Ok(TokenProvider::new(&spec, Duration::ZERO, disk)?.jwt().unwrap())
}

fn token(seed: u8) -> String {
    let key = Key::private(Method::named("EdDSA").unwrap(), private(seed).as_bytes()).unwrap();
    Jwt::new(key, Duration::from_mins(5)).sign(NOW, &Identity::root(1), None).unwrap()
}

/// Which of the keys 1 to 3 sign tokens that `jwt` accepts.
fn accepted(jwt: &Jwt) -> Vec<u8> {
    (1..=3).filter(|seed| jwt.verify(NOW, &token(*seed)).is_ok()).collect()
}

#[test]
fn reload_takes_only_files_that_trust_the_signing_key() {
    let jwt =
        load("priv-key=/private,trusted-keys=/public", &files(&private(1), &public(&[1]))).unwrap();
    assert!(jwt.follows_files());

    // The keys in the two files, and the signing key and the accepted keys after the reload.
    let steps: [(u8, &[u8], u8, &[u8]); 6] = [
        (1, &[2, 1], 1, &[1, 2]),
        (3, &[2, 1], 1, &[1, 2]),
        (1, &[], 1, &[1, 2]),
        (1, &[1, 2, 3, 4, 5, 6, 7, 8, 9], 1, &[1, 2]),
        (2, &[2, 1], 2, &[1, 2]),
        (2, &[2], 2, &[2]),
    ];
    for (own, trusted, signer, expected) in steps {
        jwt.reload(&files(&private(own), &public(trusted)));
        assert_eq!(jwt.sign(NOW, &Identity::root(1), None), Ok(token(signer)));
        assert_eq!(accepted(&jwt), expected);

        let mut fingerprints = jwt.trusted_keys();
        fingerprints.dedup();
        assert_eq!(fingerprints.len(), expected.len());
    }
}

#[test]
fn public_key_or_certificate_only_verifies() {
    for file in [public(&[2]), certificate(2)] {
        let jwt = load("pub-key=/public", &files("", &file)).unwrap();
        assert_eq!(accepted(&jwt), [2]);
        assert_eq!(jwt.sign(NOW, &Identity::root(1), None), Err(SignError::VerifyOnly));
        assert!(!jwt.follows_files());
    }
}

#[test]
fn unusable_keys_are_refused_without_quoting_them() {
    let key = private(1);
    let material = key.lines().nth(1).unwrap();
    for (file, reason) in [
        (key.clone(), "keys don't match"),
        (key.replace("PRIVATE", "ENCRYPTED PRIVATE"), "the key is encrypted"),
        (key.replace("END PRIVATE", &format!("END {material}")), "not in PEM format"),
        (public(&[1]), "needs an Ed25519 private key"),
    ] {
        let loaded = load("priv-key=/private,pub-key=/public", &files(&file, &public(&[2])));
        let error = loaded.err().unwrap().to_string();
        assert!(error.contains(reason), "{error}");
        assert!(!error.contains(material), "{error}");
    }
}
