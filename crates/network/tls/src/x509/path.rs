//! Path validation: a depth-first search from a leaf to a trusted certificate.
//!
//! A trusted certificate is held to the same rules as an intermediate (validity, path length,
//! key usage, constraints), except that one of version 1 or 2 may sign without `CA:TRUE`.

use super::certificate::{Certificate, Fields};
use super::der::format_time;
use super::policies;

/// The most issuer candidates tried for one leaf, as in Go. It also bounds the recursion.
const SIGNATURE_CHECKS_MAX: usize = 100;

/// 2.5.29.37.0.
const ANY_PURPOSE: &[u8] = &[0x55, 29, 37, 0];

/// The extended key usage that every certificate of a chain must allow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    Server,
    Client,
}

/// Why a chain is refused, in Go's words.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Invalid {
    #[error("x509: certificate signed by unknown authority{0}")]
    UnknownAuthority(String),
    #[error("x509: certificate has expired or is not yet valid: {0}")]
    Expired(String),
    #[error("x509: {0}")]
    Rule(String),
}

/// Checks that `leaf` chains to one of `roots` at `now`, in seconds since 1970.
pub fn verify_chain(
    leaf: &Certificate,
    intermediates: &[Certificate],
    roots: &[Certificate],
    purpose: Purpose,
    now: i64,
) -> Result<(), Invalid> {
    check_alone(&leaf.0, now)?;
    if roots.iter().any(|root| root.0.der == leaf.0.der) {
        return check_path(&[&leaf.0], purpose);
    }
    let mut search = Search { intermediates, roots, purpose, now, checks: 0 };
    search.extend(&mut vec![&leaf.0])
}

struct Search<'a> {
    intermediates: &'a [Certificate],
    roots: &'a [Certificate],
    purpose: Purpose,
    now: i64,
    checks: usize,
}

impl<'a> Search<'a> {
    /// Tries every issuer of the last certificate of `path`, trusted ones first.
    fn extend(&mut self, path: &mut Vec<&'a Fields>) -> Result<(), Invalid> {
        let child = *path.last().expect("a path starts with the leaf");
        // Each candidate is paired with `is_root`.
        let roots = self.roots.iter().map(|root| (&*root.0, true));
        let intermediates = self.intermediates.iter().map(|it| (&*it.0, false));

        let mut failure = Invalid::UnknownAuthority(String::new());
        for (issuer, is_root) in roots.chain(intermediates) {
            if issuer.subject.raw != child.issuer.raw {
                continue;
            }
            self.checks += 1;
            if self.checks > SIGNATURE_CHECKS_MAX {
                return Err(rule(
                    "signature check attempts limit reached while verifying certificate chain",
                ));
            }
            // Certificates that sign each other would otherwise form a loop.
            if path.iter().any(|known| is_same_entity(known, issuer)) {
                continue;
            }

            let result = check_signature(child, issuer, is_root).and_then(|()| {
                check_issuer(issuer, path.len() - 1, self.now)?;
                path.push(issuer);
                let result =
                    if is_root { check_path(path, self.purpose) } else { self.extend(path) };
                path.pop();
                result
            });
            match result {
                Ok(()) => return Ok(()),
                Err(error) if error.specificity() > failure.specificity() => failure = error,
                Err(_) => {}
            }
        }
        Err(failure)
    }
}

impl Invalid {
    /// Of several failed paths, the one that came closest is reported.
    fn specificity(&self) -> u8 {
        match self {
            Self::UnknownAuthority(hint) => u8::from(!hint.is_empty()),
            Self::Expired(_) | Self::Rule(_) => 2,
        }
    }
}

fn rule(text: &str) -> Invalid {
    Invalid::Rule(text.to_owned())
}

fn is_same_entity(a: &Fields, b: &Fields) -> bool {
    a.subject.raw == b.subject.raw
        && a.key.spki == b.key.spki
        && a.extensions.names == b.extensions.names
}

fn check_alone(certificate: &Fields, now: i64) -> Result<(), Invalid> {
    if certificate.extensions.has_unhandled_critical {
        return Err(rule("unhandled critical extension"));
    }

    let (relation, bound) = if now < certificate.not_before {
        ("before", certificate.not_before)
    } else if now > certificate.not_after {
        ("after", certificate.not_after)
    } else {
        return Ok(());
    };
    let now = format_time(now);
    let bound = format_time(bound);
    Err(Invalid::Expired(format!("current time {now} is {relation} {bound}")))
}

fn check_signature(child: &Fields, issuer: &Fields, is_root: bool) -> Result<(), Invalid> {
    let is_ca = issuer.extensions.is_ca || (is_root && issuer.version < 3);
    let result = if is_ca && !issuer.extensions.forbids_cert_sign {
        issuer.key.verify_certificate(&child.signature_algorithm, &child.signed, &child.signature)
    } else {
        Err("invalid signature: parent certificate cannot sign this kind of certificate".to_owned())
    };
    result.map_err(|why| {
        let candidate = issuer.subject.to_string();
        Invalid::UnknownAuthority(format!(
            " (possibly because of \"x509: {why}\" while trying to verify candidate authority \
             certificate {candidate:?})"
        ))
    })
}

fn check_issuer(issuer: &Fields, intermediates_below: usize, now: i64) -> Result<(), Invalid> {
    check_alone(issuer, now).map_err(|error| {
        let name = issuer.subject.to_string();
        match error {
            Invalid::Expired(detail) => Invalid::Expired(format!("{detail} (issuer {name:?})")),
            other => other,
        }
    })?;
    if issuer.extensions.path_len.is_some_and(|max| intermediates_below as u64 > max) {
        return Err(rule("too many intermediates for path length constraint"));
    }
    Ok(())
}

/// The rules that concern a complete path, which is ordered from leaf to root.
fn check_path(path: &[&Fields], purpose: Purpose) -> Result<(), Invalid> {
    // 1.3.6.1.5.5.7.3.1 and 1.3.6.1.5.5.7.3.2.
    let wanted = [0x2b, 6, 1, 5, 5, 7, 3, if purpose == Purpose::Server { 1 } else { 2 }];
    for (depth, certificate) in path.iter().enumerate() {
        let purposes = &certificate.extensions.purposes;
        if !purposes.is_empty() && !purposes.iter().any(|oid| *oid == wanted || oid == ANY_PURPOSE)
        {
            return Err(rule("certificate specifies an incompatible key usage"));
        }
        let Some(constraints) = &certificate.extensions.name_constraints else { continue };
        for below in path.iter().take(depth) {
            constraints.check(&below.extensions.names).map_err(|why| {
                Invalid::Rule(format!(
                    "a root or intermediate certificate is not authorized to sign for this name: {why}"
                ))
            })?;
        }
    }

    // A path of only a trusted leaf has no policies to check.
    let [leaf, intermediates @ .., _root] = path else { return Ok(()) };
    let downwards = intermediates.iter().rev();
    let downwards = downwards.map(|ca| (&ca.extensions.policies, ca.subject.raw == ca.issuer.raw));
    if !policies::are_valid(downwards, &leaf.extensions.policies) {
        return Err(rule("no valid chains built: invalid certificate policies"));
    }
    Ok(())
}
