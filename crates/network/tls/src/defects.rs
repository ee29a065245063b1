//! Finds the TLS files that fail the next start or the next handshake, while open connections work.

use std::fmt;
use std::path::Path;

use crate::Context;
use crate::x509::{Certificate, Invalid, Purpose, format_time, verify_chain};

/// What is wrong with a TLS file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Defect {
    /// The certificate file, the CA file or the revocation list.
    pub file: String,
    /// The error. It names the key file if that is the cause.
    pub reason: String,
    /// False if the last good content stays in use.
    pub fails_handshakes: bool,
    /// The only defect of the certificate is that the local CA file lacks its issuer. A remote side
    /// with another CA file may accept it, and a dial shows whether it does.
    pub only_lacks_issuer: bool,
    /// The certificate is self-signed, and the CA file holds the certificate of a host. Such
    /// members trust each other directly, and need not list themselves.
    pub is_directly_trusted: bool,
}

impl Defect {
    /// A file that cannot be loaded. Its last good content stays in use.
    fn of_reload(path: &Path, reason: String) -> Self {
        Self {
            file: path.display().to_string(),
            reason,
            fails_handshakes: false,
            only_lacks_issuer: false,
            is_directly_trusted: false,
        }
    }

    /// A certificate that is in use, but does not pass verification.
    fn of_certificate(path: &Path, reason: String) -> Self {
        Self { fails_handshakes: true, ..Self::of_reload(path, reason) }
    }
}

impl fmt::Display for Defect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.file, self.reason)
    }
}

impl Context {
    /// Reads the files again and returns their defects, except for [expiry](Self::expiries). With
    /// `is_mutual`, the remote side is taken to trust the same CAs, as the members of a cluster do.
    #[must_use]
    pub fn defects(&self, is_mutual: bool) -> Vec<Defect> {
        let mut defects = Vec::new();
        let mut trusted = None;
        if let Some(file) = &self.roots {
            let (roots, failure) = file.reload(&*self.disk);
            defects.extend(failure.map(|reason| Defect::of_reload(file.path(), reason)));
            trusted = is_mutual.then_some(roots);
        }
        if let Some(file) = &self.crl {
            let (_, failure) = file.reload(&*self.disk);
            defects.extend(failure.map(|reason| Defect::of_reload(file.path(), reason)));
        }

        let served = self.identity.iter().map(|file| (file, Purpose::Server));
        let dialing = self.client_identity.iter().map(|file| (file, Purpose::Client));
        for (file, purpose) in served.chain(dialing) {
            let (identity, failure) = file.reload(&*self.disk);
            defects.extend(failure.map(|reason| Defect::of_reload(file.path(), reason)));

            let Some((leaf, others)) = identity.certificates.split_first() else { continue };
            if self.now() < leaf.not_before() {
                let start = format_time(leaf.not_before());
                let reason = format!("not valid before {start}");
                defects.push(Defect::of_certificate(file.path(), reason));
            } else if let Some(roots) = &trusted {
                defects.extend(self.chain_defect(file.path(), leaf, others, roots, purpose));
            }
        }
        defects
    }

    fn chain_defect(
        &self,
        path: &Path,
        leaf: &Certificate,
        intermediates: &[Certificate],
        roots: &[Certificate],
        purpose: Purpose,
    ) -> Option<Defect> {
        let error = verify_chain(leaf, intermediates, roots, purpose, self.now()).err()?;
        let is_self_signed = leaf.raw_issuer() == leaf.raw_subject();
        let lacks_issuer = match &error {
            Invalid::Expired(_) => return None,
            // With a hint, a CA of the issuer's name was rejected, for example because of SHA-1.
            // Self-signed certificates often share one name.
            Invalid::UnknownAuthority(hint) => hint.is_empty() || is_self_signed,
            Invalid::Rule(_) => false,
        };

        // The missing issuer hides a defect that any CA file would show, such as a wrong key usage.
        if lacks_issuer
            && let Err(hidden) =
                verify_chain(leaf, &[], std::slice::from_ref(leaf), purpose, self.now())
        {
            return Some(Defect::of_certificate(path, hidden.to_string()));
        }

        // A dial that presents another certificate proves nothing about this one.
        let is_dialed_with = self.dial_identity().is_some_and(|file| file.path() == path);
        let names_a_host =
            |root: &Certificate| !root.dns_names().is_empty() || !root.ip_addresses().is_empty();
        Some(Defect {
            only_lacks_issuer: lacks_issuer && is_dialed_with,
            is_directly_trusted: is_self_signed && roots.iter().any(names_a_host),
            ..Defect::of_certificate(path, error.to_string())
        })
    }
}
