//! Finds the TLS files that fail the next start or the next handshake, while open connections work.

use std::path::Path;

use crate::Context;
use crate::x509::{Invalid, Purpose, format_time, verify_chain};

/// What is wrong with a TLS file.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Defect {
    /// The certificate file, the CA file or the revocation list.
    pub file: String,
    /// The error. It names the key file if that is the cause.
    pub reason: String,
    /// False if the last good content stays in use.
    pub fails_handshakes: bool,
}

impl Context {
    /// Reads the files again and returns their defects, except for [expiry](Self::expiries). With
    /// `is_mutual`, the remote side is taken to trust the same CAs, as the members of a cluster do.
    #[must_use]
    pub fn defects(&self, is_mutual: bool) -> Vec<Defect> {
        let mut defects = Vec::new();
        let mut add = |path: &Path, reason: Option<String>, fails_handshakes| {
            let file = path.display().to_string();
            defects.extend(reason.map(|reason| Defect { file, reason, fails_handshakes }));
        };
        let mut trusted = None;
        if let Some(file) = &self.roots {
            let (roots, failure) = file.reload(&*self.disk);
            add(file.path(), failure, false);
            trusted = is_mutual.then_some(roots);
        }
        if let Some(file) = &self.crl {
            add(file.path(), file.reload(&*self.disk).1, false);
        }
        let served = self.identity.iter().map(|file| (file, Purpose::Server));
        let dialing = self.client_identity.iter().map(|file| (file, Purpose::Client));
        for (file, purpose) in served.chain(dialing) {
            let (identity, failure) = file.reload(&*self.disk);
            add(file.path(), failure, false);
            let Some((leaf, others)) = identity.certificates.split_first() else { continue };
            if self.now() < leaf.not_before() {
                let start = format_time(leaf.not_before());
                add(file.path(), Some(format!("not valid before {start}")), true);
            } else if let Some(roots) = &trusted {
                let error = verify_chain(leaf, others, roots, purpose, self.now()).err();
                let error = error.filter(|error| !matches!(error, Invalid::Expired(_)));
                add(file.path(), error.map(|error| error.to_string()), true);
            }
        }
        defects
    }
}
