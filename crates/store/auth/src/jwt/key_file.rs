//! Reads the key files and unwraps their containers: PEM, and the certificate around a public key.

use std::io;
use std::path::Path;

use der::{AnyRef, Decode, Tag, TagNumber, Tagged};
use display::hidden_character;
use env::{Disk, OpenMode};

use crate::SpecError;
use crate::jwt::{Key, KeyError, Options};

/// The size limit of a key file.
const FILE_BYTES_MAX: usize = 1 << 20;
/// A shorter HMAC secret is logged, because a single token is enough to search for it offline.
const SECRET_BYTES_ADVISED: usize = 32;

/// The tag of a certificate's version, which version 1 omits.
const DER_VERSION: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(0) };

/// Loads the private key if there is one, and otherwise the public key.
pub(super) fn load(options: &Options, disk: &dyn Disk) -> Result<Key, SpecError> {
    let method = options.method;
    let load_one = |path: &Path, parse: fn(_, &[u8]) -> Result<Key, KeyError>| {
        let contents = read(disk, path)
            .map_err(|source| SpecError::Unreadable { path: path.to_owned(), source })?;
        let key = parse(method, &contents)
            .map_err(|source| SpecError::Key { path: path.to_owned(), source })?;

        if method.is_hmac() && contents.len() < SECRET_BYTES_ADVISED {
            tracing::warn!(path = %path.display(), "the JWT secret is shorter than 32 bytes");
        }
        if !method.is_hmac() {
            warn_of_unused(path, &contents, 1);
        } else if let Some(found) = str::from_utf8(&contents).ok().and_then(hidden_character) {
            tracing::warn!(path = %path.display(), found,
                "hidden characters in the file are part of the JWT secret");
        }
        Ok(key)
    };

    if method.is_hmac() && options.public_key_file.is_some() {
        tracing::warn!("the JWT option pub-key has no effect with sign-method {method:?}");
    }
    let public = options.public_key_file.as_deref().filter(|_| !method.is_hmac());

    match (options.private_key_file.as_deref(), public) {
        (None, None) => Err(SpecError::MissingKey(method)),
        (None, Some(public)) => load_one(public, Key::public),
        (Some(private), None) => load_one(private, Key::private),
        (Some(private), Some(public)) => {
            let key = load_one(private, Key::private)?;
            let is_pair = load_one(public, Key::public).map(|public| key.matches(&public));
            if options.trusted_keys_file.is_some() {
                // `trusted-keys` must hold the public half of the key, and is checked instead. A
                // rotation does not replace `pub-key`, so a mismatch must not fail the load.
                if !matches!(is_pair, Ok(true)) {
                    tracing::warn!(path = %public.display(),
                        "ignored the JWT option pub-key, which is not the public key of priv-key; \
                         remove it, since trusted-keys takes its place");
                }
            } else if !is_pair? {
                let private = private.to_owned();
                let public = public.to_owned();
                return Err(SpecError::KeyMismatch { private, public });
            }
            Ok(key)
        }
    }
}

/// Logs if a file has more keys, whole or not, than the `used` ones.
pub(super) fn warn_of_unused(path: &Path, file: &[u8], used: usize) {
    let text = String::from_utf8_lossy(file);
    // Each key has two such markers. A certificate may come with its chain.
    if text.matches(" KEY--").count().div_ceil(2) > used {
        tracing::warn!(path = %path.display(), "used-keys" = used,
            "ignored a further or incomplete key in a JWT key file");
    }
}

pub(super) fn read(disk: &dyn Disk, path: &Path) -> io::Result<Vec<u8>> {
    if let Some(contents) = disk.read_pipe(path, FILE_BYTES_MAX as u64)? {
        return Ok(contents);
    }

    let file = disk.open(path, OpenMode::Read)?;
    let mut contents = Vec::new();
    let mut chunk = [0; 4096];
    while contents.len() <= FILE_BYTES_MAX {
        match file.read_at(&mut chunk, contents.len() as u64)? {
            0 => return Ok(contents),
            length => contents.extend_from_slice(&chunk[..length]),
        }
    }
    Err(io::Error::other("the file is larger than 1 MiB"))
}

/// The blocks of a file. It may have none, unless a defect hides one.
pub(super) fn pem_blocks(file: &[u8]) -> Result<Vec<pem::Pem>, KeyError> {
    match (pem::parse_many(file), go_format::PemDefect::find(file)) {
        (Ok(blocks), defect) if !blocks.is_empty() || defect.is_none() => Ok(blocks),
        // The parser's own error can quote the file.
        (_, defect) => Err(defect.map_or(KeyError::NotPem, KeyError::HiddenPem)),
    }
}

/// Decodes the first PEM block, whatever its label, as Go does. Skips the parameters that
/// `openssl ecparam -genkey` writes before a key.
pub(super) fn pem_contents(file: &[u8]) -> Result<Vec<u8>, KeyError> {
    let block = pem_blocks(file)?.into_iter().find(|block| block.tag() != "EC PARAMETERS");
    let block = block.ok_or(KeyError::NotPem)?;

    if block.tag().starts_with("ENCRYPTED") || block.headers().get("DEK-Info").is_some() {
        return Err(KeyError::Encrypted);
    }
    Ok(block.into_contents())
}

/// Returns the `SubjectPublicKeyInfo` of a certificate (RFC 5280, 4.1), or `None` if `der` is not a
/// certificate.
pub(super) fn certificate_key(der: &[u8]) -> Option<&[u8]> {
    let (certificate, _) = split_element(der, Tag::Sequence)?;
    let (mut fields, _) = split_element(certificate, Tag::Sequence)?;
    if let Some((_, rest)) = split_element(fields, DER_VERSION) {
        fields = rest;
    }
    // Serial number, signature algorithm, issuer, validity, subject.
    for tag in [Tag::Integer, Tag::Sequence, Tag::Sequence, Tag::Sequence, Tag::Sequence] {
        (_, fields) = split_element(fields, tag)?;
    }
    let (_, rest) = split_element(fields, Tag::Sequence)?;
    fields.get(..fields.len() - rest.len())
}

/// Splits `der` into the contents of its first element, which must have `tag`, and what follows.
fn split_element(der: &[u8], tag: Tag) -> Option<(&[u8], &[u8])> {
    let (element, rest) = AnyRef::from_der_partial(der).ok()?;
    (element.tag() == tag).then_some((element.value(), rest))
}
