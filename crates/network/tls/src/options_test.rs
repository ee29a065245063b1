//! Settings that a program passes to the library, without the checks of the server's flags.

use std::sync::Arc;

use crate::{Context, Options, Pem, Version};

#[track_caller]
fn assert_refused(cause: &str, change: fn(&mut Options)) {
    let mut options = Options::default();
    change(&mut options);
    let loaded = Context::load(options, Arc::new(env::RealDisk), Arc::new(env::RealClock::new()));
    let error = loaded.unwrap_err().to_string();
    assert!(error.contains(cause), "{error}");
}

#[test]
fn contradictory_and_incomplete_options_are_refused() {
    assert_refused("mutually exclusive", |options| {
        options.allowed_common_names.push("name".to_owned());
        options.allowed_hostnames.push("host".to_owned());
    });
    assert_refused("greater than max version", |options| {
        options.min_version = Some(Version::Tls13);
        options.max_version = Some(Version::Tls12);
    });
    assert_refused("unexpected TLS cipher", |options| options.cipher_suites.push("x".to_owned()));
    assert_refused("ClientKeyFile", |options| options.client_cert_file = Some("a.crt".into()));
}

#[test]
fn debug_output_has_no_private_key() {
    let pem = Pem::default().identity("chain", "key");
    assert_eq!(format!("{pem:?}"), "Pem { .. }");
}
