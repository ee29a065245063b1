//! Expiring certificates and outdated revocation lists, and the warnings about them.

use std::path::Path;

use crate::Context;
use crate::reload::Reloading;
use crate::x509::{Certificate, RevocationList, format_serial, format_time};

/// The longest time before its expiry at which a certificate is warned of.
const WARNING_PERIOD_SECONDS: i64 = 30 * 24 * 60 * 60;

/// At most a quarter of the lifetime, because cert-manager and ACME clients renew with a third left.
fn warning_period(certificate: &Certificate) -> i64 {
    ((certificate.not_after() - certificate.not_before()) / 4).clamp(0, WARNING_PERIOD_SECONDS)
}

pub fn warn_of_expiry<T, const N: usize>(
    context: &Context,
    source: &Reloading<T, N>,
    certificates: &[Certificate],
) {
    let now = context.now();
    let is_expiring = |it: &&Certificate| it.not_after() - now <= warning_period(it);
    let mut expiring = certificates.iter().filter(is_expiring).peekable();
    if expiring.peek().is_none() {
        return;
    }
    let should_warn = source.take_warning(context.clock.now());
    if !should_warn {
        return;
    }

    for certificate in expiring {
        let state = if certificate.not_after() < now { "has expired" } else { "expires soon" };
        tracing::warn!(
            path = %source.path().display(),
            subject = certificate.subject(),
            "not-after" = format_time(certificate.not_after()),
            "certificate {state}"
        );
    }
}

pub fn warn_of_outdated_crl(
    context: &Context,
    source: &Reloading<RevocationList, 1>,
    list: &RevocationList,
) {
    let Some(due) = overdue_since(context, list) else { return };
    let should_warn = source.take_warning(context.clock.now());
    if should_warn {
        tracing::warn!(
            path = %source.path().display(),
            "next-update" = format_time(due),
            "certificate revocation list is outdated and still enforced"
        );
    }
}

/// When a certificate in use expires.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Expiry {
    /// The path of the file that holds the certificate; empty for a remote one.
    pub file: String,
    /// The serial number, as logs show it.
    pub serial: String,
    /// The distinguished name.
    pub subject: String,
    /// Seconds since 1970.
    pub not_after: i64,
    /// The start of the validity, in seconds since 1970.
    pub not_before: i64,
    /// Whether the file is the trusted CA file.
    pub is_trusted_ca: bool,
}

impl Expiry {
    /// The expiry of the first certificate in PEM data, which is not verified.
    #[must_use]
    pub fn of_pem(content: &[u8]) -> Option<Self> {
        crate::pem_file::chain(content).ok().map(|(leaf, _)| Self::of(&leaf))
    }

    /// The expiry of a certificate that has no local file.
    pub(crate) fn of(certificate: &Certificate) -> Self {
        Self {
            file: String::new(),
            serial: format_serial(certificate.serial()),
            subject: certificate.subject(),
            not_after: certificate.not_after(),
            not_before: certificate.not_before(),
            is_trusted_ca: false,
        }
    }

    fn in_file(path: &Path, certificates: &[Certificate]) -> Vec<Self> {
        let file = path.display().to_string();
        certificates.iter().map(|it| Self { file: file.clone(), ..Self::of(it) }).collect()
    }
}

impl Context {
    /// The expiry of each certificate that is presented or trusted, as last loaded.
    #[must_use]
    pub fn expiries(&self) -> Vec<Expiry> {
        let mut expiries = Vec::new();
        for identity in self.identity.iter().chain(&self.client_identity) {
            expiries.extend(Expiry::in_file(identity.path(), &identity.cached().certificates));
        }
        if let Some(roots) = &self.roots {
            let trusted = Expiry::in_file(roots.path(), &roots.cached());
            expiries.extend(trusted.into_iter().map(|it| Expiry { is_trusted_ca: true, ..it }));
        }
        expiries
    }

    /// The certificate files whose leaf has expired, and the CA file if all of its certificates have.
    #[must_use]
    pub fn expired_files(&self) -> Vec<&Path> {
        let has_expired = |certificate: &Certificate| certificate.not_after() < self.now();

        let mut files = Vec::new();
        for identity in self.identity.iter().chain(&self.client_identity) {
            if identity.cached().certificates.first().is_some_and(has_expired) {
                files.push(identity.path());
            }
        }
        if let Some(roots) = &self.roots {
            let certificates = roots.cached();
            if !certificates.is_empty() && certificates.iter().all(has_expired) {
                files.push(roots.path());
            }
        }
        files
    }
}

pub fn overdue_since(context: &Context, list: &RevocationList) -> Option<i64> {
    list.next_update.filter(|&due| due < context.now())
}
