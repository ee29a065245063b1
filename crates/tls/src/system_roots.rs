//! The operating system's trusted certificates, found where Go looks for them on Linux.

use std::collections::BTreeSet;
use std::path::PathBuf;

use env::Disk;

use crate::x509::Certificate;
use crate::{pem_file, reload};

/// The first of these that can be read is used, unless `SSL_CERT_FILE` names another.
const BUNDLES: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
/// Every file in these is used, unless `SSL_CERT_DIR` lists other directories.
const DIRECTORIES: [&str; 2] = ["/etc/ssl/certs", "/etc/pki/tls/certs"];

/// Skips whatever cannot be read or parsed.
pub fn load(disk: &dyn Disk) -> Vec<Certificate> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let bundles = match variable("SSL_CERT_FILE") {
        Some(path) => vec![PathBuf::from(path)],
        None => BUNDLES.map(PathBuf::from).to_vec(),
    };
    let directories = match variable("SSL_CERT_DIR") {
        Some(list) => std::env::split_paths(&list).collect(),
        None => DIRECTORIES.map(PathBuf::from).to_vec(),
    };
    let read = |path: PathBuf| reload::read(disk, &path).ok();
    let listed = directories.iter().flat_map(|directory| {
        disk.list(directory).unwrap_or_default().into_iter().map(|it| directory.join(it.name))
    });
    let mut unique = BTreeSet::new();
    for file in bundles.into_iter().find_map(read).into_iter().chain(listed.filter_map(read)) {
        let blocks = pem_file::blocks(&file).unwrap_or_default().into_iter();
        unique.extend(blocks.filter(|block| block.label == b"CERTIFICATE").map(|block| block.der));
    }
    unique.iter().filter_map(|der| Certificate::parse(der).ok()).collect()
}
