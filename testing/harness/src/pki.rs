//! Certificate authorities, certificates and revocation lists for tests, written as files.
//!
//! ```no_run
//! # use harness::pki::{Ca, Profile};
//! # fn main() -> anyhow::Result<()> {
//! let folder = harness::Folder::new("pki")?;
//! let ca = Ca::new(folder.path(), "ca")?;
//! let server = ca.issue("server", &Profile::loopback("node1"))?;
//! let client = ca.issue("client", &Profile::client("root"))?;
//! ca.revoke("revoked", &[&client])?;
//! # Ok(()) }
//! ```
//!
//! Files are replaced by rename, so issuing under the same name again renews a certificate.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::signature::{self, EcdsaKeyPair, Ed25519KeyPair};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams,
};
use time::{Duration, OffsetDateTime};

/// A key's algorithm, and the encoding of its file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum KeyType {
    /// ECDSA P-256 as SEC1.
    #[default]
    P256,
    /// ECDSA P-384 as PKCS #8.
    P384,
    /// ECDSA P-521 as PKCS #8.
    P521,
    /// Ed25519 as PKCS #8.
    Ed25519,
    /// RSA 2048 as PKCS #1, as kubeadm writes it.
    Rsa2048,
}

/// The extended key usage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Usage {
    /// Server and client authentication.
    #[default]
    Both,
    /// Server authentication only.
    Server,
    /// Client authentication only.
    Client,
    /// `anyExtendedKeyUsage`.
    Any,
    /// No such extension.
    Unrestricted,
}

/// The contents of a certificate.
#[derive(Clone, Debug)]
pub struct Profile {
    /// Empty for a subject without a common name.
    pub common_name: String,
    /// DNS names and IP addresses.
    pub hosts: Vec<String>,
    /// Ignored for a CA.
    pub usage: Usage,
    /// The key to generate.
    pub key: KeyType,
    /// The start and the end of validity, in days from now; negative is in the past.
    pub valid_days: (i64, i64),
}

/// A certificate and its key on disk.
#[derive(Clone, Debug)]
pub struct Issued {
    /// `<name>.crt`: the certificate, followed by the intermediates that issued it.
    pub cert_file: PathBuf,
    /// `<name>.key`.
    pub key_file: PathBuf,
    /// The serial number, big-endian.
    pub serial: Vec<u8>,
}

/// A certificate authority that writes into one folder.
pub struct Ca {
    /// `<name>.crt`: this CA's certificate alone.
    pub cert_file: PathBuf,
    folder: PathBuf,
    issuer: Issuer<'static, KeyPair>,
    /// The PEM of the intermediates from this CA up to, but without, the root.
    intermediates: String,
}

impl Profile {
    /// Both usages, no hosts, P-256, valid from yesterday for a year.
    #[must_use]
    pub fn new(common_name: &str) -> Self {
        Self {
            common_name: common_name.to_owned(),
            hosts: Vec::new(),
            usage: Usage::Both,
            key: KeyType::P256,
            valid_days: (-1, 365),
        }
    }

    /// A server or peer on `localhost`, `127.0.0.1` and `::1`, with both usages.
    #[must_use]
    pub fn loopback(common_name: &str) -> Self {
        Self::new(common_name).hosts(&["localhost", "127.0.0.1", "::1"])
    }

    /// A client: client usage and no hosts.
    #[must_use]
    pub fn client(common_name: &str) -> Self {
        Self::new(common_name).usage(Usage::Client)
    }

    /// Replaces the DNS names and IP addresses.
    #[must_use]
    pub fn hosts(self, hosts: &[&str]) -> Self {
        Self { hosts: hosts.iter().map(|&host| host.to_owned()).collect(), ..self }
    }

    /// Replaces the extended key usage.
    #[must_use]
    pub fn usage(self, usage: Usage) -> Self {
        Self { usage, ..self }
    }

    /// Replaces the key type.
    #[must_use]
    pub fn key(self, key: KeyType) -> Self {
        Self { key, ..self }
    }

    /// Replaces the validity, in days from now.
    #[must_use]
    pub fn valid_days(self, from: i64, until: i64) -> Self {
        Self { valid_days: (from, until), ..self }
    }

    fn params(&self) -> Result<CertificateParams> {
        use ExtendedKeyUsagePurpose::{Any, ClientAuth, ServerAuth};
        let mut params = CertificateParams::new(self.hosts.clone())?;
        params.distinguished_name = DistinguishedName::new();
        match self.common_name.as_str() {
            "" => params.distinguished_name.push(DnType::OrganizationName, "tests"),
            name => params.distinguished_name.push(DnType::CommonName, name),
        }
        let mut serial = vec![1; 16];
        aws_lc_rs::rand::fill(&mut serial[1..])?;
        params.serial_number = Some(serial.into());
        params.not_before = in_days(self.valid_days.0);
        params.not_after = in_days(self.valid_days.1);
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.key_usages =
            vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
        params.extended_key_usages = match self.usage {
            Usage::Both => vec![ServerAuth, ClientAuth],
            Usage::Server => vec![ServerAuth],
            Usage::Client => vec![ClientAuth],
            Usage::Any => vec![Any],
            Usage::Unrestricted => Vec::new(),
        };
        Ok(params)
    }

    fn ca_params(&self) -> Result<CertificateParams> {
        use KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign};
        let mut params = self.params()?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![DigitalSignature, KeyCertSign, CrlSign];
        params.extended_key_usages.clear();
        Ok(params)
    }
}

impl Ca {
    /// A P-256 root with the common name `name`, valid for ten years.
    ///
    /// # Errors
    /// If a key cannot be generated or a file cannot be written, like all functions in this module.
    pub fn new(folder: &Path, name: &str) -> Result<Self> {
        Self::with(folder, name, &Profile::new(name).valid_days(-1, 3650))
    }

    /// A root by `profile`, in `<name>.crt`.
    pub fn with(folder: &Path, name: &str, profile: &Profile) -> Result<Self> {
        fs::create_dir_all(folder)?;
        let (params, key) = (profile.ca_params()?, generate(profile.key)?);
        let cert_file = folder.join(format!("{name}.crt"));
        replace(&cert_file, params.self_signed(&key)?.pem())?;
        let issuer = Issuer::new(params, key);
        Ok(Self { cert_file, folder: folder.to_owned(), issuer, intermediates: String::new() })
    }

    /// A CA below this one, in `<name>.crt`.
    pub fn intermediate(&self, name: &str, profile: &Profile) -> Result<Self> {
        let (params, key) = (profile.ca_params()?, generate(profile.key)?);
        let pem = params.signed_by(&key, &self.issuer)?.pem();
        let cert_file = self.folder.join(format!("{name}.crt"));
        replace(&cert_file, &pem)?;
        let (issuer, intermediates) = (Issuer::new(params, key), pem + &self.intermediates);
        Ok(Self { cert_file, folder: self.folder.clone(), issuer, intermediates })
    }

    /// Issues a certificate into `<name>.crt` and `<name>.key`.
    pub fn issue(&self, name: &str, profile: &Profile) -> Result<Issued> {
        let (params, key) = (profile.params()?, generate(profile.key)?);
        let issued = Issued {
            cert_file: self.folder.join(format!("{name}.crt")),
            key_file: self.folder.join(format!("{name}.key")),
            serial: params.serial_number.as_ref().context("no serial number")?.to_bytes(),
        };
        let chain = params.signed_by(&key, &self.issuer)?.pem() + &self.intermediates;
        replace(&issued.key_file, key_pem(profile.key, &key)?)?;
        replace(&issued.cert_file, chain)?;
        Ok(issued)
    }

    /// Writes `<name>.crl`, a DER list of version 2 whose next update is due in a week.
    pub fn revoke(&self, name: &str, revoked: &[&Issued]) -> Result<PathBuf> {
        self.revoke_until(name, revoked, 7)
    }

    /// As [`revoke`](Self::revoke), with the next update due in `days`; negative is outdated.
    pub fn revoke_until(&self, name: &str, revoked: &[&Issued], days: i64) -> Result<PathBuf> {
        let this_update = in_days(days.min(0) - 1);
        let entry = |issued: &&Issued| RevokedCertParams {
            serial_number: issued.serial.clone().into(),
            revocation_time: this_update,
            reason_code: None,
            invalidity_date: None,
        };
        let params = CertificateRevocationListParams {
            this_update,
            next_update: in_days(days),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.iter().map(entry).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let path = self.folder.join(format!("{name}.crl"));
        replace(&path, params.signed_by(&self.issuer)?.der())?;
        Ok(path)
    }
}

/// Writes a file by rename, so that a reader sees the old or the new content.
pub fn replace(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    let temporary = path.with_added_extension("new");
    fs::write(&temporary, content).with_context(|| format!("write {}", temporary.display()))?;
    Ok(fs::rename(&temporary, path)?)
}

/// Encodes one PEM block.
#[must_use]
pub fn encode_pem(label: &str, der: &[u8]) -> String {
    let unix = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new(label, der), unix)
}

/// Generates a key.
pub fn generate(key: KeyType) -> Result<KeyPair> {
    Ok(KeyPair::generate_for(match key {
        KeyType::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
        KeyType::P384 => &rcgen::PKCS_ECDSA_P384_SHA384,
        KeyType::P521 => &rcgen::PKCS_ECDSA_P521_SHA512,
        KeyType::Ed25519 => &rcgen::PKCS_ED25519,
        KeyType::Rsa2048 => &rcgen::PKCS_RSA_SHA256,
    })?)
}

fn key_pem(kind: KeyType, key: &KeyPair) -> Result<String> {
    /// The PKCS #8 fields around an RSA 2048 key have a fixed length.
    const RSA_WRAPPER_BYTES: usize = 26;
    let pkcs8 = key.serialized_der();
    Ok(match kind {
        KeyType::P256 => {
            let pair = EcdsaKeyPair::from_pkcs8(&signature::ECDSA_P256_SHA256_ASN1_SIGNING, pkcs8)?;
            encode_pem("EC PRIVATE KEY", pair.private_key().as_der()?.as_ref())
        }
        KeyType::Rsa2048 => encode_pem("RSA PRIVATE KEY", &pkcs8[RSA_WRAPPER_BYTES..]),
        // rcgen writes version 2 of PKCS #8, which OpenSSL 3.0 cannot read.
        KeyType::Ed25519 => {
            encode_pem("PRIVATE KEY", Ed25519KeyPair::from_pkcs8(pkcs8)?.to_pkcs8v1()?.as_ref())
        }
        KeyType::P384 | KeyType::P521 => key.serialize_pem(),
    })
}

fn in_days(days: i64) -> OffsetDateTime {
    OffsetDateTime::now_utc() + Duration::days(days)
}
