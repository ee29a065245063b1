//! Signing methods and their keys, on aws-lc-rs.
//!
//! ECDSA nonces and PSS salts come from aws-lc's own generator, which `env::Rng` cannot replace.
//! They reach only the client's token, never the replicated state.

use aws_lc_rs::signature::{
    self as lc, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair as _, ParsedPublicKey,
    RsaKeyPair, RsaParameters, RsaSignatureEncoding,
};
use aws_lc_rs::{digest, hmac, rsa};

use crate::jwt::SignError;
use crate::jwt::key_file::{certificate_key, pem_contents};

/// The RSA key sizes that aws-lc-rs signs and verifies with.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2048..=8192;

/// A value of the `sign-method` option.
#[derive(Clone, Copy)]
pub struct Method {
    name: &'static str,
    algorithm: Algorithm,
    /// The hash function that RSA and ECDSA signatures are made over.
    digest: &'static digest::Algorithm,
}

#[derive(Clone, Copy)]
enum Algorithm {
    Hmac(hmac::Algorithm),
    Rsa(&'static RsaSignatureEncoding, &'static RsaParameters),
    /// With the description of a key on the required curve, for errors.
    Ecdsa(&'static EcdsaSigningAlgorithm, &'static str),
    Ed25519,
}

/// The key of one signing method. Without its private part it only verifies.
pub struct Key {
    method: Method,
    material: Material,
}

enum Material {
    Secret(Box<hmac::Key>),
    Pair(ParsedPublicKey, Option<PrivateKey>),
}

enum PrivateKey {
    Rsa(RsaKeyPair, &'static RsaSignatureEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// Why the contents of a key file cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyError {
    /// The file has no bytes.
    #[error("the file is empty")]
    Empty,
    /// The file has no PEM block, or a malformed one.
    #[error("the file is not in PEM format")]
    NotPem,
    /// Like [`Self::NotPem`], for a known reason.
    #[error("the file is not in PEM format: {0}")]
    HiddenPem(go_format::PemDefect),
    /// The key needs a passphrase.
    #[error("the key is encrypted")]
    Encrypted,
    /// The RSA modulus is too small or too large.
    #[error("an RSA key must have 2048 to 8192 bits")]
    RsaSize,
    /// Not a private key of the type that the method needs.
    #[error("sign-method {} needs {} private key", .0.name, .0.key_type())]
    NotPrivateKey(Method),
    /// Not a public key or certificate of the type that the method needs.
    #[error("sign-method {} needs {} public key or certificate", .0.name, .0.key_type())]
    NotPublicKey(Method),
}

impl Method {
    /// Every method that Go etcd supports.
    pub const ALL: [Self; 13] = {
        use Algorithm::{Ecdsa, Ed25519, Hmac, Rsa};
        const fn sha256(name: &'static str, algorithm: Algorithm) -> Method {
            Method { name, algorithm, digest: &digest::SHA256 }
        }
        const fn sha384(name: &'static str, algorithm: Algorithm) -> Method {
            Method { name, algorithm, digest: &digest::SHA384 }
        }
        const fn sha512(name: &'static str, algorithm: Algorithm) -> Method {
            Method { name, algorithm, digest: &digest::SHA512 }
        }
        [
            sha256("HS256", Hmac(hmac::HMAC_SHA256)),
            sha384("HS384", Hmac(hmac::HMAC_SHA384)),
            sha512("HS512", Hmac(hmac::HMAC_SHA512)),
            sha256("RS256", Rsa(&lc::RSA_PKCS1_SHA256, &lc::RSA_PKCS1_2048_8192_SHA256)),
            sha384("RS384", Rsa(&lc::RSA_PKCS1_SHA384, &lc::RSA_PKCS1_2048_8192_SHA384)),
            sha512("RS512", Rsa(&lc::RSA_PKCS1_SHA512, &lc::RSA_PKCS1_2048_8192_SHA512)),
            sha256("PS256", Rsa(&lc::RSA_PSS_SHA256, &lc::RSA_PSS_2048_8192_SHA256)),
            sha384("PS384", Rsa(&lc::RSA_PSS_SHA384, &lc::RSA_PSS_2048_8192_SHA384)),
            sha512("PS512", Rsa(&lc::RSA_PSS_SHA512, &lc::RSA_PSS_2048_8192_SHA512)),
            sha256("ES256", Ecdsa(&lc::ECDSA_P256_SHA256_FIXED_SIGNING, "an ECDSA P-256")),
            sha384("ES384", Ecdsa(&lc::ECDSA_P384_SHA384_FIXED_SIGNING, "an ECDSA P-384")),
            sha512("ES512", Ecdsa(&lc::ECDSA_P521_SHA512_FIXED_SIGNING, "an ECDSA P-521")),
            sha512("EdDSA", Ed25519),
        ]
    };

    /// Looks a method up by its case-sensitive name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|method| method.name == name)
    }

    /// The name in the option and in a token's `alg` header.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.name
    }

    /// True if the key is a shared secret and there is no public key.
    #[must_use]
    pub const fn is_hmac(self) -> bool {
        matches!(self.algorithm, Algorithm::Hmac(_))
    }

    const fn key_type(self) -> &'static str {
        match self.algorithm {
            Algorithm::Hmac(_) => "a secret, not a",
            Algorithm::Rsa(..) => "an RSA",
            Algorithm::Ecdsa(_, key_type) => key_type,
            Algorithm::Ed25519 => "an Ed25519",
        }
    }

    /// Parses a `SubjectPublicKeyInfo`, or the bare key inside of one.
    fn parse_public(self, der: &[u8]) -> Result<ParsedPublicKey, KeyError> {
        let wrong = KeyError::NotPublicKey(self);
        let parsed = match self.algorithm {
            Algorithm::Hmac(_) => return Err(wrong),
            Algorithm::Rsa(_, parameters) => {
                let key = rsa::PublicKey::from_der(der).map_err(|_| wrong)?;
                let modulus = key.modulus().big_endian_without_leading_zero();
                let leading_zero_bits =
                    modulus.first().map_or(0, |byte| byte.leading_zeros() as usize);
                if !RSA_BITS.contains(&(modulus.len() * 8 - leading_zero_bits)) {
                    return Err(KeyError::RsaSize);
                }
                ParsedPublicKey::new(parameters, key)
            }
            Algorithm::Ecdsa(algorithm, _) => ParsedPublicKey::new(&**algorithm, der),
            Algorithm::Ed25519 => ParsedPublicKey::new(&lc::ED25519, der),
        };
        parsed.map_err(|_| wrong)
    }
}

impl PartialEq for Method {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Method {}

impl std::fmt::Debug for Method {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.name)
    }
}

impl Key {
    /// Parses the contents of a `priv-key` file: PEM with a PKCS#1, PKCS#8 or SEC1 key. For an HMAC
    /// method every byte is part of the secret, a trailing newline too.
    ///
    /// # Errors
    /// [`KeyError`].
    pub fn private(method: Method, file: &[u8]) -> Result<Self, KeyError> {
        if file.is_empty() {
            return Err(KeyError::Empty);
        }

        let wrong = KeyError::NotPrivateKey(method);
        let private = match method.algorithm {
            Algorithm::Hmac(algorithm) => {
                let material = Material::Secret(Box::new(hmac::Key::new(algorithm, file)));
                return Ok(Self { method, material });
            }
            Algorithm::Rsa(encoding, _) => {
                let pair = parse_rsa_private(&pem_contents(file)?, wrong)?;
                PrivateKey::Rsa(pair, encoding)
            }
            Algorithm::Ecdsa(algorithm, _) => {
                let pair = EcdsaKeyPair::from_private_key_der(algorithm, &pem_contents(file)?);
                PrivateKey::Ecdsa(pair.map_err(|_| wrong)?)
            }
            Algorithm::Ed25519 => {
                let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&pem_contents(file)?);
                PrivateKey::Ed25519(pair.map_err(|_| wrong)?)
            }
        };

        let public = method.parse_public(private.public_key())?;
        Ok(Self { method, material: Material::Pair(public, Some(private)) })
    }

    /// Parses the contents of a `pub-key` file: PEM with a public key (PKIX, or PKCS#1 for RSA) or
    /// a certificate, of which only the key matters.
    ///
    /// # Errors
    /// [`KeyError`].
    pub fn public(method: Method, file: &[u8]) -> Result<Self, KeyError> {
        if file.is_empty() {
            return Err(KeyError::Empty);
        }
        let der = pem_contents(file)?;
        let public = method.parse_public(certificate_key(&der).unwrap_or(&der))?;
        Ok(Self { method, material: Material::Pair(public, None) })
    }

    pub(super) const fn method(&self) -> Method {
        self.method
    }

    /// The token setting of a member that has this key, and tokens that last for `ttl`.
    pub(super) fn describe(&self, ttl: &str) -> String {
        let can_sign = !matches!(self.material, Material::Pair(_, None));
        let method = self.method.name;
        let fingerprint = &self.fingerprint();
        proto::self_check::JwtSetting { method, can_sign, fingerprint, ttl }.to_string()
    }

    /// The fingerprint of a secret is derived from one signature, so it reveals less than a token.
    pub(super) fn fingerprint(&self) -> String {
        let hash = |bytes: &[u8]| digest::digest(&digest::SHA256, bytes);
        let hash = match &self.material {
            Material::Secret(secret) => hash(hmac::sign(secret, b"fingerprint").as_ref()),
            Material::Pair(_, Some(private)) => hash(private.public_key()),
            Material::Pair(public, None) => hash(public.as_ref()),
        };
        let first_bytes = hash.as_ref().first_chunk().copied().unwrap_or_default();
        format!("{:08x}", u32::from_be_bytes(first_bytes))
    }

    /// True if `public` verifies what this key signs.
    pub(super) fn matches(&self, public: &Self) -> bool {
        const PROBE: &[u8] = b"key pair check";
        self.sign(PROBE).is_ok_and(|signature| public.verify(PROBE, &signature))
    }

    pub(super) const fn can_sign(&self) -> bool {
        !matches!(self.material, Material::Pair(_, None))
    }

    pub(super) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, SignError> {
        match &self.material {
            Material::Secret(secret) => Ok(hmac::sign(secret, message).as_ref().to_vec()),
            Material::Pair(_, Some(private)) => {
                private.sign(self.method, message).ok_or(SignError::Crypto)
            }
            Material::Pair(_, None) => Err(SignError::VerifyOnly),
        }
    }

    pub(super) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match &self.material {
            Material::Secret(secret) => hmac::verify(secret, message, signature).is_ok(),
            Material::Pair(public, _) => public.verify_sig(message, signature).is_ok(),
        }
    }
}

impl PrivateKey {
    fn public_key(&self) -> &[u8] {
        match self {
            Self::Rsa(pair, _) => pair.public_key().as_ref(),
            Self::Ecdsa(pair) => pair.public_key().as_ref(),
            Self::Ed25519(pair) => pair.public_key().as_ref(),
        }
    }

    fn sign(&self, method: Method, message: &[u8]) -> Option<Vec<u8>> {
        let digest = digest::digest(method.digest, message);
        match self {
            Self::Rsa(pair, encoding) => {
                let mut signature = vec![0; pair.public_modulus_len()];
                pair.sign_digest(*encoding, &digest, &mut signature).ok()?;
                Some(signature)
            }
            Self::Ecdsa(pair) => Some(pair.sign_digest(&digest).ok()?.as_ref().to_vec()),
            Self::Ed25519(pair) => Some(pair.try_sign(message).ok()?.as_ref().to_vec()),
        }
    }
}

fn parse_rsa_private(der: &[u8], wrong: KeyError) -> Result<RsaKeyPair, KeyError> {
    let mut error = wrong;
    for parse in [RsaKeyPair::from_der, RsaKeyPair::from_pkcs8] {
        match parse(der).map_err(|rejected| rejected.description_()) {
            Ok(pair) => return Ok(pair),
            Err("TooSmall" | "TooLarge") => error = KeyError::RsaSize,
            Err(_) => {}
        }
    }
    Err(error)
}
