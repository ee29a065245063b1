//! Claims, headers and limits. RSA and ECDSA keys are tested with real
//! servers, in the `authorization` tests of `e2e`.

use std::time::Duration;

use super::*;

const HEADER: &[u8] = br#"{"alg":"HS256"}"#;

fn at(seconds: u64) -> WallTime {
    WallTime(seconds * 1_000_000_000)
}

fn jwt(method: &str, secret: &str) -> Jwt {
    let key = Key::private(Method::named(method).unwrap(), secret.as_bytes()).unwrap();
    Jwt::new(key, Duration::from_secs(60))
}

fn alice() -> Identity {
    Identity { user: "al\"ice".to_owned(), revision: 7 }
}

#[test]
fn token_is_valid_until_its_expiry() {
    let jwt = jwt("HS256", "secret");
    let token = jwt.sign(at(1000), &alice(), None).unwrap();
    assert_eq!(jwt.verify(WallTime(at(1060).0 - 1), &token), Ok(alice()));
    assert_eq!(jwt.verify(at(1060), &token), Err(VerifyError::Expired));
}

#[test]
fn other_keys_methods_and_modified_tokens_are_rejected() {
    let verifier = jwt("HS256", "secret");
    for signer in [jwt("HS256", "secret\n"), jwt("HS384", "secret")] {
        let token = signer.sign(at(0), &alice(), None).unwrap();
        assert_eq!(verifier.verify(at(0), &token), Err(VerifyError::Signature));
    }
    let token = verifier.sign(at(0), &alice(), None).unwrap();
    assert_eq!(verifier.verify(at(0), &token), Ok(alice()));
    for position in 0..token.len() {
        let mut modified = token.clone().into_bytes();
        modified[position] = if modified[position] == b'A' { b'B' } else { b'A' };
        assert!(verifier.verify(at(0), std::str::from_utf8(&modified).unwrap()).is_err());
        assert!(verifier.verify(at(0), &token[..position]).is_err());
    }
}

#[test]
fn header_must_name_the_configured_method() {
    let jwt = jwt("HS256", "secret");
    let claims = br#"{"exp":9,"revision":1,"username":"root"}"#;
    for header in [r#"{"alg":"none"}"#, r#"{"alg":"hs256"}"#, r#"{"alg":1}"#, "{}"] {
        let token = jwt.sign_raw(header.as_bytes(), claims).unwrap();
        assert_eq!(jwt.verify(at(0), &token), Err(VerifyError::Method), "{header}");
        let unsigned = &token[..=token.rfind('.').unwrap()];
        assert_eq!(jwt.verify(at(0), unsigned), Err(VerifyError::Signature), "{header}");
    }
}

#[test]
fn claims_are_checked() {
    use VerifyError::{Claim, Expired, Malformed, NotValidYet};
    let jwt = jwt("HS256", "secret");
    for (claims, expected) in [
        (r#"{"exp":101,"revision":3,"username":"a","aud":["x"]}"#, Ok(3)),
        (r#"{"exp":1e3,"revision":3.9,"username":"a","nbf":100,"iat":160}"#, Ok(3)),
        (r#"{"exp":100.9,"revision":3,"username":"a"}"#, Err(Expired)),
        (r#"{"exp":0,"revision":3,"username":"a"}"#, Err(Expired)),
        (r#"{"exp":999,"revision":3,"username":"a","nbf":101}"#, Err(NotValidYet)),
        (r#"{"exp":999,"revision":3,"username":"a","iat":900}"#, Ok(3)),
        (r#"{"revision":3,"username":"a"}"#, Err(Claim("exp"))),
        (r#"{"exp":"999","revision":3,"username":"a"}"#, Err(Claim("exp"))),
        (r#"{"exp":999,"username":"a"}"#, Err(Claim("revision"))),
        (r#"{"exp":999,"revision":-1,"username":"a"}"#, Err(Claim("revision"))),
        (r#"{"exp":999,"revision":3,"username":null}"#, Err(Claim("username"))),
        ("[]", Err(Malformed)),
        (&format!("{{\"a\":{}", "[".repeat(5000)), Err(Malformed)),
    ] {
        let token = jwt.sign_raw(HEADER, claims.as_bytes()).unwrap();
        let revision = jwt.verify(at(100), &token).map(|identity| identity.revision);
        assert_eq!(revision, expected, "{claims}");
    }
}

#[test]
fn oversized_tokens_are_neither_issued_nor_accepted() {
    let jwt = jwt("HS256", "secret");
    let user = "u".repeat(TOKEN_BYTES_MAX);
    let claims = format!(r#"{{"exp":9,"revision":1,"username":"{user}"}}"#);
    let token = jwt.sign_raw(HEADER, claims.as_bytes()).unwrap();
    assert_eq!(jwt.verify(at(0), &token), Err(VerifyError::TooLarge));
    assert_eq!(jwt.sign(at(0), &Identity { user, revision: 1 }, None), Err(SignError::TooLarge));
}

#[test]
fn signature_is_verified_before_any_json_is_parsed() {
    let token = jwt("HS256", "other").sign_raw(b"{", b"{").unwrap();
    assert_eq!(jwt("HS256", "secret").verify(at(0), &token), Err(VerifyError::Signature));
}
