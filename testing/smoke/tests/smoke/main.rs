//! The quick tier's checks of the whole product. They need no root, download or other program.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod cluster;
mod seeds;

/// Fails if aws-lc stops honouring the variable in `.cargo/config.toml`.
#[test]
fn tls_is_seeded_by_the_operating_system() {
    assert!(aws_lc_rs::try_fips_cpu_jitter_entropy().is_err());
}
