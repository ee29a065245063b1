//! Certificates, chains and revocation lists under the rules of Go's `crypto/x509`.
//!
//! webpki differs from Go in both directions: it refuses version 1 certificates and leaves with
//! `CA:TRUE`, and it ignores a root's validity, basic constraints and key usage. So parsing and
//! path validation are done here; signatures are checked by rustls's provider.
//!
//! Invariant: a rule that is implemented only in part refuses the cases it does not cover.

mod certificate;
mod constraints;
mod crl;
mod der;
mod extensions;
#[cfg(test)]
mod fields_test;
mod hostname;
mod key;
mod name;
mod path;
mod policies;

pub use certificate::{Certificate, WeakCertificate};
pub use crl::RevocationList;
pub use der::format_time;
pub use key::PublicKey;
pub use path::{Invalid, Purpose, verify_chain};

/// A parse error; the text follows `x509: `.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("x509: {0}")]
pub struct Malformed(&'static str);

/// Formats a serial number in hexadecimal.
pub fn format_serial(serial: &[u8]) -> String {
    if serial.is_empty() {
        return "00".to_owned();
    }
    serial.iter().map(|byte| format!("{byte:02x}")).collect()
}
