//! Auto-TLS: a self-signed certificate in the files and the form that Go etcd uses.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::signature::{ECDSA_P521_SHA512_ASN1_SIGNING, EcdsaKeyPair};
use env::{Clock, Disk, Monotonic, OpenMode};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};
use time::OffsetDateTime;
use types::locked;

use crate::x509::format_time;
use crate::{Context, Error, Options, pem_file, reload};

const YEAR_SECONDS: u64 = 365 * 24 * 60 * 60;
/// 9999-12-31T23:59:59Z, the latest time that a certificate can state.
const NOT_AFTER_MAX: u64 = 253_402_300_799;
/// The least time between two attempts to renew a certificate in use.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
const CERT_FILE: &str = "cert.pem";
const KEY_FILE: &str = "key.pem";

/// Returns options for `cert.pem` and `key.pem` in `dir`, and creates both unless both exist.
///
/// A new certificate is for `hosts` (names or addresses, without ports) and valid for `years`.
/// An existing one is replaced once it has expired, and no sooner: clients may have pinned it.
///
/// # Errors
/// If `years` is 0, a host is not ASCII, or the files cannot be written.
pub fn self_signed(
    disk: &dyn Disk,
    clock: &dyn Clock,
    dir: &Path,
    hosts: &[String],
    years: u64,
) -> Result<Options, Error> {
    let options = self_signed_options(dir, years)?;
    let cert_file = dir.join(CERT_FILE);
    let key_file = dir.join(KEY_FILE);

    if !exists(disk, &cert_file)? || !exists(disk, &key_file)? {
        create(disk, clock, dir, hosts, years)?;
    } else if let Ok((leaf, _)) = pem_file::chain(&reload::read(disk, &cert_file)?)
        && leaf.not_after() < clock.wall().unix_seconds() as i64
    {
        tracing::warn!(
            path = %cert_file.display(),
            "not-after" = format_time(leaf.not_after()),
            "renewing the expired self-signed certificate"
        );
        // The expired certificate still serves peers, which do not verify it.
        if let Err(error) = create(disk, clock, dir, hosts, years) {
            warn_of_failure(&error);
        }
    }
    Ok(options)
}

/// The result of [`self_signed`], without reading or creating the files.
///
/// # Errors
/// If `years` is 0.
pub fn self_signed_options(dir: &Path, years: u64) -> Result<Options, Error> {
    if years == 0 {
        return Err(Error::Options(
            "selfSignedCertValidity is invalid,it should be greater than 0".into(),
        ));
    }
    Ok(Options {
        cert_file: Some(dir.join(CERT_FILE)),
        key_file: Some(dir.join(KEY_FILE)),
        insecure_skip_verify: true,
        ..Options::default()
    })
}

impl Context {
    /// Replaces the certificate whenever it expires. The certificate must come from
    /// [`self_signed`], which explains the arguments.
    pub fn renew_on_expiry(&self, dir: PathBuf, hosts: Vec<String>, years: u64) {
        // Locked during an attempt, so that concurrent handshakes wait for the new pair.
        let attempted_at = Mutex::new(None::<Monotonic>);
        let renew = move |Self { disk, clock, .. }: &Self| {
            let mut attempted_at = locked(&attempted_at);
            if attempted_at.is_some_and(|last| clock.now().since(last) < RETRY_INTERVAL) {
                return;
            }
            *attempted_at = Some(clock.now());
            if let Err(error) = self_signed(&**disk, &**clock, &dir, &hosts, years) {
                warn_of_failure(&error);
            }
        };
        self.renewal.get_or_init(|| Box::new(renew));
    }
}

fn warn_of_failure(error: &Error) {
    tracing::warn!(%error, "failed to renew the self-signed certificate");
}

fn exists(disk: &dyn Disk, path: &Path) -> Result<bool, Error> {
    disk.exists(path).map_err(Error::io("stat", path))
}

/// Writes a new pair in place of any old one.
fn create(
    disk: &dyn Disk,
    clock: &dyn Clock,
    dir: &Path,
    hosts: &[String],
    years: u64,
) -> Result<(), Error> {
    let now = clock.wall().unix_seconds();
    let not_after = now.saturating_add(years.saturating_mul(YEAR_SECONDS)).min(NOT_AFTER_MAX);
    let (certificate, key) = generate(hosts, now as i64, not_after as i64)
        .map_err(|error| Error::Options(format!("cannot generate x509 certificate: {error}")))?;
    tracing::warn!(
        "certificate-validity-bound-not-after" = format_time(not_after as i64),
        "automatically generate certificates"
    );

    disk.create_dir_all(dir).map_err(Error::io("mkdir", dir))?;
    let cert_file = dir.join(CERT_FILE);
    let key_file = dir.join(KEY_FILE);
    // Both are staged first, so that a full disk leaves the old pair.
    let staged = [
        ("key", stage(disk, &key_file, &key)?, &key_file),
        ("cert", stage(disk, &cert_file, &certificate)?, &cert_file),
    ];

    // The certificate is removed first and renamed last, so no crash leaves a mismatched pair.
    if exists(disk, &cert_file)? {
        let removed = disk.remove_file(&cert_file).and_then(|()| disk.sync_dir(dir));
        removed.map_err(Error::io("remove", &cert_file))?;
    }
    for (kind, temporary, path) in staged {
        let renamed = disk.rename(&temporary, path).and_then(|()| disk.sync_dir(dir));
        renamed.map_err(Error::io("write", path))?;
        tracing::info!(path = %path.display(), "created {kind} file");
    }
    Ok(())
}

/// A P-521 certificate and its SEC1 key, both as PEM. rcgen derives the serial from the new key.
fn generate(
    hosts: &[String],
    not_before: i64,
    not_after: i64,
) -> Result<(String, String), Box<dyn std::error::Error>> {
    let key = EcdsaKeyPair::generate(&ECDSA_P521_SHA512_ASN1_SIGNING)?;

    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "etcd");
    params.not_before = OffsetDateTime::from_unix_timestamp(not_before)?;
    params.not_after = OffsetDateTime::from_unix_timestamp(not_after)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyEncipherment,
        KeyUsagePurpose::CrlSign,
    ];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];

    let certificate = params.self_signed(&KeyPair::try_from(key.to_pkcs8v1()?.as_ref())?)?;
    let sec1 = pem::Pem::new("EC PRIVATE KEY", key.private_key().as_der()?.as_ref().to_vec());
    let unix = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    Ok((certificate.pem(), pem::encode_config(&sec1, unix)))
}

/// Writes and syncs a temporary file for `path`, with mode 0600, and returns its name.
fn stage(disk: &dyn Disk, path: &Path, text: &str) -> Result<PathBuf, Error> {
    let temporary = path.with_extension("pem.tmp");
    let steps = || {
        let file = disk.open(&temporary, OpenMode::Truncate)?;
        file.write_at(text.as_bytes(), 0)?;
        file.sync_all()
    };
    steps().map_err(Error::io("write", path))?;
    Ok(temporary)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use env::{RealClock, SeededRng};
    use simenv::SimDisk;

    use super::*;

    #[test]
    fn start_after_a_crash_at_any_point_has_a_matching_pair() {
        let dir = Path::new("/data/fixtures/peer");
        let clock = RealClock::new();
        let start = |disk: &SimDisk| self_signed(disk, &clock, dir, &[], 1).unwrap();
        let disk = SimDisk::new();
        let mut rng = SeededRng::new(1);
        start(&disk);
        // The second start replaces a certificate whose key is gone.
        disk.remove_file(&dir.join("key.pem")).unwrap();
        start(&disk);
        for crash in disk.crashes() {
            for image in [crash.nothing(), crash.everything(), crash.sampled(&mut rng)] {
                Context::load(start(&image), Arc::new(image), Arc::new(clock)).unwrap();
            }
        }
    }
}
