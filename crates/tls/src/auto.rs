//! Auto-TLS: a self-signed certificate in the files and the form that Go etcd uses.

use std::path::Path;

use aws_lc_rs::encoding::AsDer;
use aws_lc_rs::signature::{ECDSA_P521_SHA512_ASN1_SIGNING, EcdsaKeyPair};
use env::{Clock, Disk, OpenMode};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};
use time::OffsetDateTime;

use crate::x509::format_time;
use crate::{Error, Options};

const YEAR_SECONDS: u64 = 365 * 24 * 60 * 60;
/// 9999-12-31T23:59:59Z, the latest time that a certificate can state.
const NOT_AFTER_MAX: u64 = 253_402_300_799;

/// Returns options for `cert.pem` and `key.pem` in `dir`, and creates both unless both exist.
///
/// A new certificate is for `hosts` (names or addresses, without ports) and valid for `years`.
/// An existing one is reused even if it has expired, as in Go: nothing verifies it.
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
    if years == 0 {
        return Err(Error::Options(
            "selfSignedCertValidity is invalid,it should be greater than 0".into(),
        ));
    }
    let (cert_file, key_file) = (dir.join("cert.pem"), dir.join("key.pem"));
    let exists = |path| disk.exists(path).map_err(Error::io("stat", path));
    let has_certificate = exists(&cert_file)?;
    if !has_certificate || !exists(&key_file)? {
        let now = clock.wall().unix_seconds();
        let not_after = now.saturating_add(years.saturating_mul(YEAR_SECONDS)).min(NOT_AFTER_MAX);
        let (certificate, key) =
            generate(hosts, now as i64, not_after as i64).map_err(|error| {
                Error::Options(format!("cannot generate x509 certificate: {error}"))
            })?;
        tracing::warn!(
            "certificate-validity-bound-not-after" = format_time(not_after as i64),
            "automatically generate certificates"
        );
        disk.create_dir_all(dir).map_err(Error::io("mkdir", dir))?;
        // The certificate is removed first and written last, so no crash leaves a mismatched pair.
        if has_certificate {
            let removed = disk.remove_file(&cert_file).and_then(|()| disk.sync_dir(dir));
            removed.map_err(Error::io("remove", &cert_file))?;
        }
        write(disk, dir, &key_file, &key)?;
        tracing::info!(path = %key_file.display(), "created key file");
        write(disk, dir, &cert_file, &certificate)?;
        tracing::info!(path = %cert_file.display(), "created cert file");
    }
    Ok(Options {
        cert_file: Some(cert_file),
        key_file: Some(key_file),
        insecure_skip_verify: true,
        ..Options::default()
    })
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

/// Writes a file with mode 0600, atomically and durably.
fn write(disk: &dyn Disk, dir: &Path, path: &Path, text: &str) -> Result<(), Error> {
    let temporary = path.with_extension("pem.tmp");
    let steps = || {
        let file = disk.open(&temporary, OpenMode::Truncate)?;
        file.write_at(text.as_bytes(), 0)?;
        file.sync_all()?;
        disk.rename(&temporary, path)?;
        disk.sync_dir(dir)
    };
    steps().map_err(Error::io("write", path))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use env::{RealClock, SeededRng};
    use simenv::SimDisk;

    use super::*;
    use crate::Context;

    #[test]
    fn start_after_a_crash_at_any_point_has_a_matching_pair() {
        let (dir, clock) = (Path::new("/data/fixtures/peer"), RealClock::new());
        let start = |disk: &SimDisk| self_signed(disk, &clock, dir, &[], 1).unwrap();
        let (disk, mut rng) = (SimDisk::new(), SeededRng::new(1));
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
