//! A CA, and the certificates that it signs. Every certificate has a new P-256 key.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use go_format::PemDefect;
use offline::error::{Result, failure};
use proto::self_check::CaName;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName,
    DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber,
};
use serde::{Deserialize, Serialize};
use time::OffsetDateTime;

use super::files;

const DAY_SECONDS: u64 = 24 * 3600;
const CA_DAYS: u64 = 3653;
/// Lets a machine whose clock lags accept a new certificate.
const BACKDATING: Duration = Duration::from_secs(3600);

/// A CA, whose certificate and key are files in the CA folder.
#[derive(Clone, Serialize, Deserialize)]
pub struct Authority {
    /// `client` or `peer`.
    pub side: String,
    /// 1 at first; each rotation adds 1.
    pub generation: u32,
    /// The start of the public key, in hexadecimal. It tells apart the CAs of different clusters.
    pub id: String,
    /// Seconds since 1970.
    pub not_after: i64,
}

/// What a certificate identifies.
pub enum Subject<'a> {
    User(&'a str),
    /// A user that logs in with a password. The JSON gateway refuses a common name, so it has none.
    PasswordUser(&'a str),
    /// A member's name and hosts. The certificate has no common name, and so is no user's.
    Member(&'a str, &'a [String]),
}

/// A P-256 key, which is also what the JWT method ES256 needs.
pub fn new_key() -> Result<KeyPair> {
    Ok(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)
}

fn fingerprint(key: &KeyPair) -> String {
    key.public_key_raw().iter().skip(1).take(6).map(|byte| format!("{byte:02x}")).collect()
}

fn parse_serial(hex: &str) -> Option<SerialNumber> {
    let byte = |start: usize| u8::from_str_radix(hex.get(start..start + 2)?, 16).ok();
    (0..hex.len()).step_by(2).map(byte).collect::<Option<Vec<u8>>>().map(SerialNumber::from)
}

fn params(
    hosts: &[String],
    (name_type, name): (DnType, &str),
    days: u64,
) -> Result<CertificateParams> {
    let mut params = CertificateParams::new(hosts)?;
    let now = OffsetDateTime::now_utc();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(name_type, name);
    params.not_before = now - BACKDATING;
    params.not_after = now + Duration::from_secs(days * DAY_SECONDS);
    Ok(params)
}

impl Authority {
    /// Generates a CA and writes its files into `dir`.
    pub fn create(dir: &Path, side: &str, generation: u32) -> Result<Self> {
        let key = new_key()?;
        let mut ca = Self { side: side.into(), generation, id: fingerprint(&key), not_after: 0 };
        let params = ca.params()?;
        ca.not_after = params.not_after.unix_timestamp();
        let certificate = params.self_signed(&key)?.pem();
        files::write(dir, &[(ca.file("crt"), certificate), (ca.file("key"), key.serialize_pem())])?;
        Ok(ca)
    }

    fn file(&self, extension: &str) -> String {
        format!("{}-{}.{extension}", self.side, self.generation)
    }

    fn params(&self) -> Result<CertificateParams> {
        let name =
            CaName { side: &self.side, generation: self.generation, id: &self.id }.to_string();
        let mut params = params(&[], (DnType::CommonName, &name), CA_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(params)
    }

    /// The CA's certificate, as PEM.
    pub fn certificate(&self, dir: &Path) -> Result<String> {
        files::read_pem(&dir.join(self.file("crt")), "holds no usable certificate", |text| {
            let is_certificate = pem::parse(text).is_ok_and(|block| block.tag() == "CERTIFICATE");
            // The text goes into the members' bundles, whose parser is stricter.
            let is_usable = is_certificate && PemDefect::find(text.as_bytes()).is_none();
            is_usable.then(|| format!("{}\n", text.trim_end()))
        })
    }

    fn issuer(&self, dir: &Path) -> Result<Issuer<'static, KeyPair>> {
        let own = files::read_pem(&dir.join(self.file("key")), "is not this CA's key", |text| {
            KeyPair::from_pem(text).ok().filter(|key| fingerprint(key) == self.id)
        })?;
        Ok(Issuer::new(self.params()?, own))
    }

    /// Returns a revocation list as PEM. `revoked` has the time of each serial number's revocation.
    pub fn sign_list(
        &self,
        dir: &Path,
        number: u64,
        revoked: &BTreeMap<String, i64>,
    ) -> Result<String> {
        let entry = |(serial, time): (&String, &i64)| {
            let invalid = || failure(format!("the revocation of {serial:?} is malformed"));
            Ok(RevokedCertParams {
                serial_number: parse_serial(serial).ok_or_else(invalid)?,
                revocation_time: OffsetDateTime::from_unix_timestamp(*time)
                    .map_err(|_| invalid())?,
                reason_code: None,
                invalidity_date: None,
            })
        };

        let now = OffsetDateTime::now_utc();
        let params = CertificateRevocationListParams {
            this_update: now - BACKDATING,
            next_update: now + Duration::from_secs(CA_DAYS * DAY_SECONDS),
            crl_number: number.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.iter().map(entry).collect::<Result<_>>()?,
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(params.signed_by(&self.issuer(dir)?)?.pem()?)
    }

    /// Returns the names and contents of `<stem>.crt` and `<stem>.key`.
    pub fn issue(
        &self,
        dir: &Path,
        stem: &str,
        subject: &Subject<'_>,
        days: u64,
    ) -> Result<[(String, String); 2]> {
        // A certificate must not outlast its CA.
        let left = self.not_after.saturating_sub(OffsetDateTime::now_utc().unix_timestamp());
        let left = u64::try_from(left).unwrap_or(0);
        if !(1..=left / DAY_SECONDS).contains(&days) {
            return Err(failure(format!(
                "cannot issue a certificate for {days} days: --days must be at least 1, and the {} \
                 CA expires in {}",
                self.side,
                display::duration(Duration::from_secs(left))
            )));
        }

        let mut params = match *subject {
            Subject::User(name) => params(&[], (DnType::CommonName, name), days)?,
            Subject::PasswordUser(name) => {
                params(&[], (DnType::OrganizationalUnitName, name), days)?
            }
            Subject::Member(name, hosts) => {
                let mut params = params(hosts, (DnType::OrganizationalUnitName, name), days)?;
                params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
                params
            }
        };
        // A member is also a client, when it dials its peers.
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;

        let key = new_key()?;
        let certificate = params.signed_by(&key, &self.issuer(dir)?)?.pem();
        Ok([(format!("{stem}.crt"), certificate), (format!("{stem}.key"), key.serialize_pem())])
    }
}
