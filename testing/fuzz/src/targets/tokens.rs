//! JSON Web Tokens: the token, the text of `--auth-token`, and the key files.

use std::path::Path;
use std::time::Duration;

use auth::jwt::{Jwt, Key, Method, SignError};
use auth::{Identity, TokenProvider};
use env::WallTime;
use serde_json::Value;
use simenv::SimDisk;

use crate::features::Features;
use crate::target::Target;

pub(super) const TARGETS: &[Target] = &[
    Target::new("jwt-token", token, token_seeds, 3000).with_words(TOKEN_WORDS),
    Target::new("jwt-options", options, option_seeds, 2000).with_words(OPTION_WORDS),
    Target::new("jwt-key", key_file, key_seeds, 500).with_words(KEY_WORDS),
];

const TOKEN_WORDS: &[&str] = &[
    "\"alg\":",
    "\"none\"",
    "\"exp\":",
    "\"nbf\":",
    "\"iat\":",
    "\"revision\":",
    "\"username\":",
    "null",
    "1e400",
    "-1",
    "0.5",
    "\\ud800",
    "[",
    "{",
    ".",
    "=",
    "\n",
];
const OPTION_WORDS: &[&str] = &[
    ",sign-method=",
    ",ttl=",
    ",pub-key=",
    ",priv-key=",
    "HS512",
    "RS256",
    "ES256",
    "EdDSA",
    "none",
    "/ec",
    "/ed",
    "/ed.pub",
    "/rsa.pub",
    "ns",
    "\u{b5}s",
    "ms",
    "h",
    ".",
    "-",
];
const KEY_WORDS: &[&str] = &[
    "-----BEGIN ",
    "-----END ",
    "EC PARAMETERS-----\n",
    "ENCRYPTED PRIVATE KEY-----\n",
    "DEK-Info: AES-128-CBC,00\n\n",
    "\r\n",
    "=",
];

const NOW_SECONDS: u64 = 1000;
const NOW: WallTime = WallTime(NOW_SECONDS * 1_000_000_000);
const TTL: Duration = Duration::from_secs(60);

fn alice() -> Identity {
    Identity { user: "alice".to_owned(), revision: 3 }
}

fn hs256(secret: &[u8]) -> Jwt {
    let method = Method::named("HS256").expect("a known method");
    Jwt::new(Key::private(method, secret).expect("any bytes are a secret"), TTL)
}

/// Tries the input as a token, and then signs it as header and claims, separated by a newline, to
/// reach the code after the signature check.
fn token(input: &[u8]) -> u64 {
    let mut features = Features::default();
    let jwt = hs256(b"verifier");
    let forged = jwt.verify(NOW, &String::from_utf8_lossy(input));
    features.outcome(Err(forged.expect_err("no seed is signed with this secret")));

    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let (header, claims) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    let verified = jwt.verify(NOW, &jwt.sign_raw(header, claims).expect("HMAC cannot fail"));
    if let Ok(identity) = &verified {
        let json = |bytes| serde_json::from_slice::<Value>(bytes).expect("it was accepted");
        let (header, claims) = (json(header), json(claims));
        assert_eq!(header["alg"], "HS256");
        assert_eq!(claims["username"], identity.user);
        assert!(claims["exp"].as_f64().is_some_and(|expiry| expiry > NOW_SECONDS as f64));
        if let Ok(issued) = jwt.sign(NOW, identity, None) {
            assert_eq!(jwt.verify(NOW, &issued).as_ref(), Ok(identity));
        }
    }
    features.outcome(verified.map(|identity| identity.user.len()));
    features.number()
}

fn token_seeds() -> Vec<Vec<u8>> {
    let claims = r#"{"exp":2000,"nbf":900,"iat":900,"revision":7,"username":"root"}"#;
    vec![
        hs256(b"another issuer").sign(NOW, &alice(), None).expect("HMAC cannot fail").into_bytes(),
        format!("{{\"alg\":\"HS256\",\"typ\":\"JWT\"}}\n{claims}").into_bytes(),
    ]
}

/// Tries the input as the value of `--auth-token`, and as its `ttl`, which must agree with the
/// duration parser of the other flags.
fn options(input: &[u8]) -> u64 {
    let mut features = Features::default();
    let disk = SimDisk::new();
    for (path, der) in keys() {
        disk.put_file(Path::new(path), &pem_file(&der));
    }
    let text = String::from_utf8_lossy(input);
    let provider = TokenProvider::new(&text, TTL, &disk);
    features.outcome(provider.map(|provider| usize::from(provider.jwt().is_some())));

    if !text.is_empty() && !text.contains([',', '=']) {
        let spec = format!("jwt,sign-method=HS256,priv-key=/ec,ttl={text}");
        let jwt = TokenProvider::new(&spec, TTL, &disk).ok().and_then(|provider| provider.jwt());
        let expected = go_format::parse_duration(&text);
        assert!(jwt.is_some() || expected.is_err());
        if let (Some(jwt), Ok(ttl)) = (jwt, &expected) {
            let token = jwt.sign(WallTime(0), &alice(), None).expect("HMAC cannot fail");
            let (ttl, margin) = (ttl.0.max(0).unsigned_abs(), 2_000_000_000);
            assert!(jwt.verify(WallTime(ttl + margin), &token).is_err());
            assert!(ttl < margin || jwt.verify(WallTime(ttl - margin), &token).is_ok());
        }
        features.outcome(expected.map(|ttl| ttl.0.unsigned_abs() as usize));
    }
    features.number()
}

fn option_seeds() -> Vec<Vec<u8>> {
    [
        "jwt,sign-method=EdDSA,priv-key=/ed,pub-key=/ed.pub,ttl=1h30m",
        "jwt,sign-method=ES256,priv-key=/ec,other=1",
        "jwt,sign-method=PS256,pub-key=/certificate",
        "simple",
        "1h2m3.5s",
    ]
    .map(|text| text.as_bytes().to_vec())
    .to_vec()
}

/// Tries the input as a key file, and as the DER inside of one, with a method of each key type.
fn key_file(input: &[u8]) -> u64 {
    let mut features = Features::default();
    let file = if input.starts_with(b"-") { input.to_vec() } else { pem_file(input) };
    for name in ["RS256", "ES256", "ES512", "EdDSA"] {
        let method = Method::named(name).expect("a known method");
        features.outcome(Key::public(method, &file).map(|key| {
            assert_eq!(Jwt::new(key, TTL).sign(NOW, &alice(), None), Err(SignError::VerifyOnly));
            0
        }));
        features.outcome(Key::private(method, &file).map(|key| {
            let jwt = Jwt::new(key, TTL);
            let token = jwt.sign(NOW, &alice(), None).expect("a key that loads can sign");
            assert_eq!(jwt.verify(NOW, &token), Ok(alice()));
            1
        }));
    }
    features.number()
}

fn key_seeds() -> Vec<Vec<u8>> {
    keys().into_iter().flat_map(|(_, der)| [pem_file(&der), der]).collect()
}

fn pem_file(der: &[u8]) -> Vec<u8> {
    pem::encode(&pem::Pem::new("KEY", der)).into_bytes()
}

/// Keys in DER, built from constants so that a run can be repeated from its seed.
fn keys() -> [(&'static str, Vec<u8>); 6] {
    let sequence = |parts: &[&[u8]]| element(0x30, &parts.concat());
    let public_key = |algorithm: &[u8], key: &[u8]| {
        sequence(&[algorithm, &element(0x03, &[&[0], key].concat())])
    };
    let ed25519 = sequence(&[b"\x06\x03\x2b\x65\x70"]);
    let rsa = sequence(&[b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01\x05\x00"]);
    let p256 = element(0xa0, b"\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07");
    let scalar = element(0x04, &[7; 32]);
    let rsa_key = sequence(&[&element(0x02, &[0x55; 257]), b"\x02\x03\x01\x00\x01"]);
    let version_and_serial = b"\xa0\x03\x02\x01\x02\x02\x01\x01";
    let empty_fields = b"\x30\x00\x30\x00\x30\x00\x30\x00";
    let certified = sequence(&[version_and_serial, empty_fields, &public_key(&rsa, &rsa_key)]);
    [
        ("/ec", sequence(&[b"\x02\x01\x01", &scalar, &p256])),
        ("/ed", sequence(&[b"\x02\x01\x00", &ed25519, &element(0x04, &scalar)])),
        ("/ed.pub", public_key(&ed25519, &[9; 32])),
        ("/rsa.pub", public_key(&rsa, &rsa_key)),
        ("/certificate", sequence(&[&certified, &rsa, b"\x03\x01\x00"])),
        ("/pkcs1.pub", rsa_key),
    ]
}

fn element(tag: u8, contents: &[u8]) -> Vec<u8> {
    let head = match u16::try_from(contents.len()).expect("the keys are short").to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&head, contents].concat()
}
