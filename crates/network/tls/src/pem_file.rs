//! Decodes the content of certificate, key, CA and CRL files.
//!
//! Errors never quote a file, which may hold a private key.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use base64::Engine;
use go_format::PemDefect;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::SigningKey;
use rustls_native_certs::load_certs_from_paths;

use crate::x509::{Certificate, RevocationList};

pub struct Block<'a> {
    pub label: &'a [u8],
    pub der: Vec<u8>,
    /// The block has OpenSSL's legacy encryption header.
    is_encrypted: bool,
}

/// The PEM blocks of a file. As in Go, other text and blocks that do not decode are skipped.
/// A file that ends inside a block is an error, since it is probably still being written.
pub fn blocks(file: &[u8]) -> Result<Vec<Block<'_>>, String> {
    let mut blocks = Vec::new();
    let mut open: Option<Block<'_>> = None;
    for line in file.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii_end) {
        let label = |marker: &[u8]| line.strip_prefix(marker)?.strip_suffix(b"-----");
        if let Some(label) = label(b"-----BEGIN ") {
            open = Some(Block { label, der: Vec::new(), is_encrypted: false });
        } else if let Some(label) = label(b"-----END ") {
            let Some(block) = open.take().filter(|block| block.label == label) else { continue };
            let decoded = base64::engine::general_purpose::STANDARD.decode(&block.der);
            blocks.extend(decoded.ok().map(|der| Block { der, ..block }));
        } else if let Some(block) = &mut open {
            // Headers precede the data. `der` holds Base64 text until the block ends.
            if block.der.is_empty() && line.contains(&b':') {
                block.is_encrypted |= line.ends_with(b"ENCRYPTED");
            } else {
                block.der.extend(line.iter().filter(|byte| !byte.is_ascii_whitespace()));
            }
        }
    }

    match open {
        Some(_) => Err(PemDefect::explain("tls: PEM data ends in the middle of a block", file)),
        None => Ok(blocks),
    }
}

/// Describes the data that [`blocks`] skips, other than text and blocks that are commented out.
pub fn skipped(file: &[u8]) -> Option<String> {
    if let Some(defect) = PemDefect::find(file) {
        return Some(defect.to_string());
    }

    let text = String::from_utf8_lossy(file);
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let count = |marker| lines.clone().map(|line| line.matches(marker).count()).sum::<usize>();
    let is_malformed = count("--BEGIN ").max(count("--END ")) > blocks(file).ok()?.len();
    is_malformed.then(|| "a PEM block is malformed".to_owned())
}

/// Go's error for a file that lacks the wanted block, and what may hide that block.
fn not_found(error: &str, file: &[u8]) -> String {
    skipped(file).map_or_else(|| error.to_owned(), |cause| format!("{error}: {cause}"))
}

/// Describes what [`chain`] leaves out of a file, other than a key and its parameters.
pub fn unused_in_chain(file: &[u8]) -> Option<String> {
    let is_known = |it: &Block<'_>| {
        it.label == b"CERTIFICATE" || it.label.ends_with(b"PARAMETERS") || is_key(it)
    };
    let has_other = !blocks(file).ok()?.iter().all(is_known);
    skipped(file)
        .or_else(|| has_other.then(|| "a PEM block is not labelled CERTIFICATE".to_owned()))
}

/// Describes what [`private_key`] leaves out of a file, other than certificates and parameters.
pub fn unused_in_key(file: &[u8]) -> Option<String> {
    let keys = blocks(file).ok()?.into_iter().filter(is_key).count();
    skipped(file).or_else(|| (keys > 1).then(|| "only the first private key is used".to_owned()))
}

/// The system's usable roots. As in Go, `SSL_CERT_FILE` replaces only the bundle and `SSL_CERT_DIR`
/// only the directories. With `load_native_certs`, either would replace both.
pub fn system_roots() -> Vec<Certificate> {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let usual = openssl_probe::probe();
    let bundle = variable("SSL_CERT_FILE").map(PathBuf::from).or(usual.cert_file);
    let listed = variable("SSL_CERT_DIR").map(|list| std::env::split_paths(&list).collect());
    let mut roots = load_certs_from_paths(bundle.filter(|it| !it.is_dir()).as_deref(), None).certs;
    for directory in listed.unwrap_or(usual.cert_dir) {
        roots.extend(load_certs_from_paths(None, Some(&directory)).certs);
    }

    let unique: BTreeSet<&[u8]> = roots.iter().map(AsRef::as_ref).collect();
    unique.into_iter().filter_map(|der| Certificate::parse(der).ok()).collect()
}

/// The leaf of a certificate file, and the whole chain as it is sent.
pub fn chain(file: &[u8]) -> Result<(Certificate, Vec<CertificateDer<'static>>), String> {
    let (certificates, others): (Vec<_>, Vec<_>) =
        blocks(file)?.into_iter().partition(|block| block.label == b"CERTIFICATE");
    let Some(first) = certificates.first() else {
        let error = match others.first() {
            None => "tls: failed to find any PEM data in certificate input",
            Some(block) if is_key(block) => {
                "tls: failed to find certificate PEM data in certificate input, but did find a \
                 private key; PEM inputs may have been switched"
            }
            Some(_) => "tls: failed to find \"CERTIFICATE\" PEM block in certificate input",
        };
        return Err(not_found(error, file));
    };

    let leaf = Certificate::parse(&first.der).map_err(|error| error.to_string())?;
    leaf.key().check_usable().map_err(|why| format!("tls: {why}"))?;
    Ok((leaf, certificates.into_iter().map(|block| block.der.into()).collect()))
}

/// The first block whose label ends in `PRIVATE KEY`, in any encoding, whatever the label says.
pub fn private_key(file: &[u8]) -> Result<Arc<dyn SigningKey>, String> {
    let blocks = blocks(file)?;
    let Some(block) = blocks.iter().find(|block| is_key(block)) else {
        let error = match blocks.first().map(|block| block.label) {
            None => "tls: failed to find any PEM data in key input",
            Some(b"CERTIFICATE") => {
                "tls: found a certificate rather than a key in the PEM for the private key"
            }
            Some(_) => {
                "tls: failed to find PEM block with type ending in \"PRIVATE KEY\" in key input"
            }
        };
        return Err(not_found(error, file));
    };

    let der = block.der.as_slice();
    [
        PrivateKeyDer::Pkcs1(der.into()),
        PrivateKeyDer::Pkcs8(der.into()),
        PrivateKeyDer::Sec1(der.into()),
    ]
    .iter()
    .find_map(|key| any_supported_type(key).ok())
    .ok_or_else(|| {
        let why = match block.is_encrypted || block.label.starts_with(b"ENCRYPTED") {
            true => "the key is encrypted",
            false => "not RSA of 2048 to 8192 bits, ECDSA P-256, P-384, P-521 or Ed25519",
        };
        format!("tls: failed to parse private key: {why}")
    })
}

/// The certificates of a CA file, and the reason for each one that is unusable.
///
/// As in Go etcd, every block must be a certificate. At least one must parse, and not have an RSA
/// key of an unusable size. One with an unusable key verifies nothing, but is returned so that a
/// refused handshake can name it.
pub fn roots(file: &[u8]) -> Result<(Vec<Certificate>, Vec<String>), String> {
    let mut roots = Vec::new();
    let mut unusable = Vec::new();
    for (block, number) in blocks(file)?.iter().zip(1..) {
        match Certificate::parse(&block.der) {
            Ok(root) => {
                let fault = root.key().check_usable().err();
                unusable.extend(fault.map(|why| format!("tls: {why}: {:?}", root.subject())));
                roots.push(root);
            }
            // Go's parser has become stricter over time, so older members ran with such bundles.
            Err(error) if block.label == b"CERTIFICATE" && Certificate::is_complete(&block.der) => {
                unusable.push(format!("{error} in certificate {number}"));
            }
            Err(error) => return Err(error.to_string()),
        }
    }

    if roots.iter().all(|root| root.key().check_size().is_err()) {
        let empty = || not_found("tls: failed to find any PEM data in CA input", file);
        return Err(unusable.into_iter().next().unwrap_or_else(empty));
    }
    Ok((roots, unusable))
}

/// A CRL file: DER, or any number of PEM blocks.
pub fn revocation_list(file: &[u8]) -> Result<RevocationList, String> {
    let mut list = RevocationList::default();
    let Err(not_der) = list.add(file) else { return Ok(list) };

    // Skipping a list would lift its revocations, so byte order marks and indentation hide none.
    let text = String::from_utf8_lossy(file).replace('\u{feff}', "");
    let text = String::from_iter(text.lines().flat_map(|line| [line.trim_start(), "\n"]));
    let blocks = blocks(text.as_bytes())?;
    let starts = text.lines().filter(|line| line.starts_with("-----BEGIN ")).count();
    if blocks.is_empty() || blocks.len() != starts {
        // A list may be binary.
        return Err(match PemDefect::find(text.as_bytes()) {
            None | Some(PemDefect::Binary) => not_der.to_string(),
            Some(defect) => format!("{not_der}: {defect}"),
        });
    }

    // Go and released versions start with such a file.
    if let Some(reason) = skipped(text.as_bytes()) {
        tracing::error!(reason, "ignored a part of a CRL file, and any revocations in that part");
    }
    let mut list = RevocationList::default();
    for block in blocks {
        list.add(&block.der).map_err(|error| error.to_string())?;
    }
    Ok(list)
}

fn is_key(block: &Block<'_>) -> bool {
    block.label == b"PRIVATE KEY" || block.label.ends_with(b" PRIVATE KEY")
}
