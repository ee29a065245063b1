//! Public keys, and the signatures of certificates and handshakes.

use std::ops::RangeInclusive;
use std::sync::LazyLock;

use rustls::SignatureScheme;
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::pki_types::{AlgorithmIdentifier, SignatureVerificationAlgorithm, alg_id};

use super::der::{INTEGER, OID, Reader, SEQUENCE, constructed, is_negative};

/// The RSA sizes that aws-lc-rs verifies. Go accepts 1024 bits and more.
const RSA_BITS: RangeInclusive<usize> = 2048..=8192;

/// The arc of PKCS #1 algorithms, 1.2.840.113549.1.1.
const PKCS1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1];
/// The arc of ECDSA signature algorithms, 1.2.840.10045.4.
const ECDSA_SIGNATURE: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4];
/// The arc of the SHA-2 hashes, 2.16.840.1.101.3.4.2.
const SHA2: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2];
/// 1.2.840.10045.2.1.
const EC_PUBLIC_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];
/// The parameters of a P-224 key, which Go parses but TLS does not use.
const P224: &[u8] = &[OID, 5, 0x2b, 0x81, 4, 0, 0x21];

static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
    LazyLock::new(|| aws_lc_rs::default_provider().signature_verification_algorithms);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Rsa { bits: usize },
    Ecdsa,
    Ed25519,
    Unsupported,
}

/// A certificate's public key.
pub struct PublicKey {
    /// The whole `SubjectPublicKeyInfo`.
    pub spki: Vec<u8>,
    algorithm: Vec<u8>,
    bytes: Vec<u8>,
    kind: Kind,
}

impl PublicKey {
    pub fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let spki = reader.element(SEQUENCE)?;
        let mut fields = Reader(spki).sequence()?;
        let algorithm = fields.content(SEQUENCE)?;
        let bytes = fields.aligned_bits()?;
        let kind = classify(algorithm, bytes)?;
        Some(Self {
            spki: spki.to_vec(),
            algorithm: algorithm.to_vec(),
            bytes: bytes.to_vec(),
            kind,
        })
    }

    /// Fails for an RSA key of a size that cannot be used.
    pub fn check_size(&self) -> Result<(), String> {
        let Kind::Rsa { bits } = self.kind else { return Ok(()) };
        if RSA_BITS.contains(&bits) {
            return Ok(());
        }
        let (min, max) = RSA_BITS.into_inner();
        let fault = if bits < min { "weak" } else { "large" };
        Err(format!("RSA key of {bits} bits is too {fault}: {min} to {max} bits are supported"))
    }

    /// Fails for a key whose signatures cannot be checked.
    pub fn check_usable(&self) -> Result<(), String> {
        if self.kind == Kind::Unsupported {
            return Err("unsupported public key algorithm".to_owned());
        }
        self.check_size()
    }

    /// Checks a certificate's signature. `algorithm` is the content of its `AlgorithmIdentifier`.
    pub fn verify_certificate(
        &self,
        algorithm: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), String> {
        self.check_usable()?;

        let oid = Reader(algorithm).oid().unwrap_or_default();
        // Parameters carry no meaning for PKCS #1 v1.5 and ECDSA, and producers disagree on them.
        let bare = Reader(algorithm).element(OID).unwrap_or_default();
        let algorithm = match (oid.strip_prefix(PKCS1), oid.strip_prefix(ECDSA_SIGNATURE)) {
            (Some([4]), _) => return Err("insecure algorithm MD5-RSA".to_owned()),
            (Some([5]), _) => return Err("insecure algorithm SHA1-RSA".to_owned()),
            (_, Some([1])) => return Err("insecure algorithm ECDSA-SHA1".to_owned()),
            // RSA-PSS.
            (Some([10]), _) => &*canonical_pss(algorithm).ok_or(
                "unsupported RSA-PSS parameters: the hash must be SHA-256, SHA-384 or SHA-512, \
                 with the same hash in MGF1 and a salt of its length",
            )?,
            // PKCS #1 v1.5 with SHA-256, SHA-384 or SHA-512, and the other ECDSA algorithms.
            (Some([11..=13]), _) | (_, Some(_)) => bare,
            _ => algorithm,
        };

        let candidates = ALGORITHMS.all.iter().filter(|it| *it.signature_alg_id() == *algorithm);
        self.verify(candidates, message, signature).map_err(str::to_owned)
    }

    /// The handshake signature schemes that [`verify_handshake`](Self::verify_handshake) accepts.
    pub fn handshake_schemes() -> Vec<SignatureScheme> {
        use SignatureScheme::{ML_DSA_44, ML_DSA_65, ML_DSA_87};
        let mut schemes = ALGORITHMS.supported_schemes();
        schemes.retain(|scheme| !matches!(scheme, ML_DSA_44 | ML_DSA_65 | ML_DSA_87));
        schemes
    }

    /// Checks a TLS 1.2 handshake signature, where a scheme does not fix the curve.
    pub fn verify_handshake(
        &self,
        scheme: SignatureScheme,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), &'static str> {
        let mapping = ALGORITHMS.mapping.iter().filter(|(known, _)| *known == scheme);
        self.verify(mapping.flat_map(|(_, algorithms)| *algorithms), message, signature)
    }

    fn verify(
        &self,
        mut candidates: impl Iterator<Item = &'static &'static dyn SignatureVerificationAlgorithm>,
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), &'static str> {
        candidates
            .find(|algorithm| *algorithm.public_key_alg_id() == *self.algorithm)
            .ok_or("signature algorithm is unsupported or does not match the key")?
            .verify_signature(&self.bytes, message, signature)
            .map_err(|_| "signature verification failure")
    }
}

/// The provider's encoding of an RSA-PSS algorithm, which has several (RFC 4055, 2.1 and 3.1).
/// `None` for parameters that Go does not support either.
fn canonical_pss(algorithm: &[u8]) -> Option<AlgorithmIdentifier> {
    let mut algorithm = Reader(algorithm);
    algorithm.oid()?;
    let mut fields = algorithm.sequence()?;

    // The fields are the hash, the mask function, the salt length and the trailer.
    let mut field = |number| fields.optional(constructed(number));
    let hash = hash_oid(field(0)?)?;
    let mut mask = field(1)?.sequence()?;
    let is_mgf1 = mask.oid()?.strip_prefix(PKCS1) == Some(&[8]);
    let salt_len = field(2)?.unsigned(INTEGER)?;
    let has_default_trailer = matches!(field(3)?.0, [] | [INTEGER, 1, 1]);
    if !is_mgf1 || hash_oid(mask)? != hash || !has_default_trailer || !fields.is_empty() {
        return None;
    }

    match (hash.strip_prefix(SHA2)?, salt_len) {
        ([1], 32) => Some(alg_id::RSA_PSS_SHA256),
        ([2], 48) => Some(alg_id::RSA_PSS_SHA384),
        ([3], 64) => Some(alg_id::RSA_PSS_SHA512),
        _ => None,
    }
}

/// Reads a hash's `AlgorithmIdentifier`, whose parameters are absent or NULL.
fn hash_oid(mut reader: Reader<'_>) -> Option<&[u8]> {
    let mut fields = reader.sequence()?;
    fields.oid().filter(|_| matches!(fields.0, [] | [5, 0]))
}

fn classify(algorithm: &[u8], key: &[u8]) -> Option<Kind> {
    let uncompressed_point =
        |len: usize| (key.len() == 1 + 2 * len && key.first() == Some(&4)).then_some(Kind::Ecdsa);
    let mut parameters = Reader(algorithm);
    let oid = parameters.oid()?;
    if *algorithm == *alg_id::RSA_ENCRYPTION {
        rsa_bits(key).map(|bits| Kind::Rsa { bits })
    } else if *algorithm == *alg_id::ECDSA_P256 {
        uncompressed_point(32)
    } else if *algorithm == *alg_id::ECDSA_P384 {
        uncompressed_point(48)
    } else if *algorithm == *alg_id::ECDSA_P521 {
        uncompressed_point(66)
    } else if *algorithm == *alg_id::ED25519 {
        (key.len() == 32).then_some(Kind::Ed25519)
    } else {
        // A known algorithm gets here only with other parameters than the ones above.
        let has_bad_parameters = oid.strip_prefix(PKCS1) == Some(&[1])
            || (oid == EC_PUBLIC_KEY && parameters.0 != P224)
            || algorithm.starts_with(&alg_id::ED25519);
        (!has_bad_parameters).then_some(Kind::Unsupported)
    }
}

fn rsa_bits(key: &[u8]) -> Option<usize> {
    let mut fields = Reader(key).sequence()?;
    let modulus = fields.integer(INTEGER).filter(|modulus| !is_negative(modulus))?;
    fields.unsigned(INTEGER).filter(|&exponent| exponent > 0)?;
    let bits = modulus.len() * 8 - modulus.first()?.leading_zeros() as usize;
    (bits > 0).then_some(bits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pss_parameters_select_their_hash() {
        for algorithm in [alg_id::RSA_PSS_SHA256, alg_id::RSA_PSS_SHA384, alg_id::RSA_PSS_SHA512] {
            assert_eq!(canonical_pss(&algorithm), Some(algorithm));
        }
    }
}
