//! Entry points for fuzz targets. Each returns the error that a user would see.

use crate::pem_file;
use crate::x509::{Certificate, Purpose, verify_chain};

/// Parses DER certificates and verifies the first as a client against the last as the only root.
pub fn chain(certificates: &[&[u8]], host: &str, now: i64) -> Result<(), String> {
    let parsed: Result<Vec<_>, _> =
        certificates.iter().map(|der| Certificate::parse(der)).collect();
    let parsed = parsed.map_err(|error| error.to_string())?;
    let [leaf, intermediates @ .., root] = parsed.as_slice() else {
        return Err("fewer than two certificates".to_owned());
    };
    let _ = (leaf.check_host(host), leaf.subject(), leaf.issuer());
    // A mutated CA never reaches its constraints through a valid signature.
    let _ = root.check_constraints_on(leaf);
    verify_chain(leaf, intermediates, std::slice::from_ref(root), Purpose::Client, now)
        .map_err(|error| error.to_string())
}

/// Parses `file` as a certificate file, a key file and a CA file.
pub fn pem(file: &[u8]) -> [Result<(), String>; 3] {
    [
        pem_file::chain(file).map(drop),
        pem_file::private_key(file).map(drop),
        pem_file::roots(file).map(drop),
    ]
}

/// Parses `file` as a revocation list; returns the number of revoked serials.
pub fn revocation_list(file: &[u8]) -> Result<usize, String> {
    pem_file::revocation_list(file).map(|list| list.serials.len())
}
