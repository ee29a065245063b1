//! A parsed X.509 certificate of version 1, 2 or 3.

use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use super::der::{INTEGER, Reader, SEQUENCE, constructed, primitive};
use super::extensions::Extensions;
use super::key::PublicKey;
use super::name::Name;
use super::{Malformed, hostname};

/// A certificate. Clones share the parsed fields.
#[derive(Clone)]
pub struct Certificate(pub(super) Arc<Fields>);

/// A reference that does not keep a certificate alive.
pub struct WeakCertificate(Weak<Fields>);

impl WeakCertificate {
    pub fn upgrade(&self) -> Option<Certificate> {
        self.0.upgrade().map(Certificate)
    }
}

pub(super) struct Fields {
    pub der: Vec<u8>,
    /// The signed part, `TBSCertificate`.
    pub signed: Vec<u8>,
    pub signature_algorithm: Vec<u8>,
    pub signature: Vec<u8>,
    /// 1, 2 or 3.
    pub version: u64,
    pub serial: Vec<u8>,
    pub issuer: Name,
    pub subject: Name,
    /// Seconds since 1970, inclusive.
    pub not_before: i64,
    /// Seconds since 1970, inclusive.
    pub not_after: i64,
    pub key: PublicKey,
    pub extensions: Extensions,
}

impl Certificate {
    /// The subject's common name; empty if there is none.
    #[must_use]
    pub fn common_name(&self) -> &str {
        &self.0.subject.common_name
    }

    /// Whether an alternative name matches `host`, a DNS name or an IP address, as in Go's
    /// `VerifyHostname`. The common name never matches.
    #[must_use]
    pub fn is_valid_for(&self, host: &str) -> bool {
        hostname::matches(&self.0.extensions.names, host)
    }

    pub(crate) fn parse(der: &[u8]) -> Result<Self, Malformed> {
        let malformed = Malformed("malformed certificate");
        let mut input = Reader(der);
        let mut outer = input.sequence().ok_or(malformed)?;
        if !input.is_empty() {
            return Err(malformed);
        }

        let signed = outer.element(SEQUENCE).ok_or(Malformed("malformed tbs certificate"))?;
        let mut tbs = Reader(signed).sequence().ok_or(malformed)?;
        let version = read_version(&mut tbs).ok_or(Malformed("malformed version"))?;
        let serial = tbs.serial().ok_or(Malformed("malformed serial number"))?;
        let algorithm = tbs.content(SEQUENCE).filter(|content| Reader(content).oid().is_some());
        let algorithm = algorithm.ok_or(Malformed("malformed signature algorithm identifier"))?;
        if outer.content(SEQUENCE) != Some(algorithm) {
            return Err(Malformed("inner and outer signature algorithm identifiers don't match"));
        }

        let issuer = Name::read(&mut tbs).ok_or(Malformed("malformed issuer"))?;
        let validity = tbs.sequence().and_then(|mut times| times.time().zip(times.time()));
        let (not_before, not_after) = validity.ok_or(Malformed("malformed validity"))?;
        let subject = Name::read(&mut tbs).ok_or(Malformed("malformed subject"))?;
        let key = PublicKey::read(&mut tbs).ok_or(Malformed("malformed public key"))?;
        let extensions = match version {
            3 => Extensions::parse(
                read_extension_list(&mut tbs).ok_or(Malformed("malformed extensions"))?,
            )?,
            _ => Extensions::default(),
        };

        let signature = outer.aligned_bits().ok_or(Malformed("malformed signature"))?;
        Ok(Self(Arc::new(Fields {
            der: der.to_vec(),
            signed: signed.to_vec(),
            signature_algorithm: algorithm.to_vec(),
            signature: signature.to_vec(),
            version,
            serial,
            issuer,
            subject,
            not_before,
            not_after,
            key,
            extensions,
        })))
    }

    /// Whether `der` has the three parts of a certificate, whatever they contain.
    pub(crate) fn is_complete(der: &[u8]) -> bool {
        Reader(der).sequence().is_some_and(|mut parts| {
            parts.sequence().and(parts.sequence()).and(parts.bits()).is_some()
        })
    }

    /// As [`is_valid_for`](Self::is_valid_for), with Go's error text.
    pub(crate) fn check_host(&self, host: &str) -> Result<(), String> {
        if self.is_valid_for(host) {
            return Ok(());
        }
        Err(hostname::mismatch(&self.0.extensions.names, self.common_name(), host))
    }

    /// Applies this certificate's name constraints to the names of `issued`.
    pub(crate) fn check_constraints_on(&self, issued: &Self) -> Result<(), String> {
        match &self.0.extensions.name_constraints {
            Some(constraints) => constraints.check(&issued.0.extensions.names),
            None => Ok(()),
        }
    }

    pub(crate) fn downgrade(&self) -> WeakCertificate {
        WeakCertificate(Arc::downgrade(&self.0))
    }

    pub(crate) fn subject(&self) -> String {
        self.0.subject.to_string()
    }

    pub(crate) fn raw_subject(&self) -> &[u8] {
        &self.0.subject.raw
    }

    pub(crate) fn issuer(&self) -> String {
        self.0.issuer.to_string()
    }

    pub(crate) fn raw_issuer(&self) -> &[u8] {
        &self.0.issuer.raw
    }

    pub(crate) fn serial(&self) -> &[u8] {
        &self.0.serial
    }

    pub(crate) fn not_before(&self) -> i64 {
        self.0.not_before
    }

    pub(crate) fn not_after(&self) -> i64 {
        self.0.not_after
    }

    pub(crate) fn key(&self) -> &PublicKey {
        &self.0.key
    }

    pub(crate) fn dns_names(&self) -> &[String] {
        &self.0.extensions.names.dns
    }

    pub(crate) fn ip_addresses(&self) -> &[IpAddr] {
        &self.0.extensions.names.ips
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Certificate")
            .field("subject", &self.subject())
            .field("issuer", &self.issuer())
            .finish_non_exhaustive()
    }
}

fn read_version(tbs: &mut Reader<'_>) -> Option<u64> {
    if !tbs.next_is(constructed(0)) {
        return Some(1);
    }
    let encoded = Reader(tbs.content(constructed(0))?).unsigned(INTEGER)?;
    (encoded < 3).then_some(encoded + 1)
}

fn read_extension_list<'a>(tbs: &mut Reader<'a>) -> Option<Reader<'a>> {
    // The issuer's and the subject's unique identifiers.
    tbs.optional(primitive(1))?;
    tbs.optional(primitive(2))?;
    if !tbs.next_is(constructed(3)) {
        return Some(Reader(&[]));
    }
    Reader(tbs.content(constructed(3))?).sequence()
}
