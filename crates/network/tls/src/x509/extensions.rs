//! The certificate extensions that Go understands. Any other one must not be critical.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::Malformed;
use super::constraints::{NameConstraints, is_domain, uri_authority};
use super::der::{INTEGER, OCTET_STRING, Reader, constructed, primitive};
use super::policies::Policies;

/// The arc of the standard extensions, 2.5.29.
const STANDARD: &[u8] = &[0x55, 29];
/// 1.3.6.1.5.5.7.1.1.
const AUTHORITY_INFO_ACCESS: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 1, 1];
/// The `keyCertSign` bit in the first byte of the key usage.
const CERT_SIGN: u8 = 0x04;

// The last arc of each standard extension.
const SUBJECT_KEY_ID: u8 = 14;
const KEY_USAGE: u8 = 15;
const SUBJECT_ALT_NAME: u8 = 17;
const BASIC_CONSTRAINTS: u8 = 19;
const NAME_CONSTRAINTS: u8 = 30;
const CRL_DISTRIBUTION_POINTS: u8 = 31;
const CERTIFICATE_POLICIES: u8 = 32;
const POLICY_MAPPINGS: u8 = 33;
const AUTHORITY_KEY_ID: u8 = 35;
const POLICY_CONSTRAINTS: u8 = 36;
const EXTENDED_KEY_USAGE: u8 = 37;
const INHIBIT_ANY_POLICY: u8 = 54;

// The tags of the forms of a `GeneralName`.
pub const EMAIL: u8 = primitive(1);
pub const DNS: u8 = primitive(2);
pub const URI: u8 = primitive(6);
pub const IP: u8 = primitive(7);

#[derive(Default)]
pub struct Extensions {
    pub is_ca: bool,
    /// The most intermediates allowed below this certificate.
    pub path_len: Option<u64>,
    /// The key usage lists something, but not certificate signing.
    pub forbids_cert_sign: bool,
    /// The extended key usage OIDs; empty allows every purpose.
    pub purposes: Vec<Vec<u8>>,
    pub names: AltNames,
    pub name_constraints: Option<NameConstraints>,
    pub policies: Policies,
    pub has_unhandled_critical: bool,
}

/// The subject alternative names.
#[derive(Default, PartialEq, Eq)]
pub struct AltNames {
    pub dns: Vec<String>,
    pub ips: Vec<IpAddr>,
    pub emails: Vec<String>,
    /// The `host[:port]` part of each URI; empty for a URI without one.
    pub uri_hosts: Vec<String>,
}

impl AltNames {
    pub fn count(&self) -> usize {
        self.dns.len() + self.ips.len() + self.emails.len() + self.uri_hosts.len()
    }

    fn parse(mut value: Reader<'_>) -> Option<Self> {
        let mut names = Self::default();
        for (tag, bytes) in value.sequence()?.all(Reader::any)? {
            match tag {
                DNS => names.dns.push(ascii(bytes)?),
                EMAIL => names.emails.push(ascii(bytes)?),
                IP => names.ips.push(match <[u8; 4]>::try_from(bytes) {
                    Ok(v4) => v4.into(),
                    Err(_) => <[u8; 16]>::try_from(bytes).ok()?.into(),
                }),
                URI => names
                    .uri_hosts
                    .push(uri_authority(&ascii(bytes)?).filter(|it| is_domain(it))?.to_owned()),
                _ => {}
            }
        }
        Some(names)
    }
}

pub fn ascii(bytes: &[u8]) -> Option<String> {
    str::from_utf8(bytes).ok().filter(|text| text.is_ascii()).map(str::to_owned)
}

impl Extensions {
    pub fn parse(list: Reader<'_>) -> Result<Self, Malformed> {
        let entries = list.all(|list| {
            let mut entry = list.sequence()?;
            Some((entry.oid()?, entry.flag()?, Reader(entry.content(OCTET_STRING)?)))
        });

        let mut extensions = Self::default();
        let mut seen = BTreeSet::new();
        for (oid, is_critical, value) in entries.ok_or(Malformed("malformed extension"))? {
            if !seen.insert(oid) {
                return Err(Malformed("certificate contains duplicate extensions"));
            }
            let is_handled = match oid.strip_prefix(STANDARD) {
                Some(&[SUBJECT_KEY_ID | AUTHORITY_KEY_ID]) if is_critical => {
                    return Err(Malformed("key identifier incorrectly marked critical"));
                }
                Some(&[number]) => extensions.add(number, value)?,
                _ if oid == AUTHORITY_INFO_ACCESS => {
                    if check_authority_access(value).is_none() || is_critical {
                        return Err(Malformed("invalid authority info access"));
                    }
                    true
                }
                _ => false,
            };
            extensions.has_unhandled_critical |= is_critical && !is_handled;
        }
        Ok(extensions)
    }

    /// Parses the extension 2.5.29.`number`. Returns whether all of it is understood.
    fn add(&mut self, number: u8, mut value: Reader<'_>) -> Result<bool, Malformed> {
        let (parsed, fault) = match number {
            SUBJECT_KEY_ID => {
                (value.content(OCTET_STRING).map(drop), "invalid subject key identifier")
            }
            KEY_USAGE => (self.add_key_usage(value), "invalid key usage"),
            SUBJECT_ALT_NAME => {
                self.names =
                    AltNames::parse(value).ok_or(Malformed("invalid subject alternative names"))?;
                return Ok(self.names.count() > 0);
            }
            BASIC_CONSTRAINTS => (self.add_basic_constraints(value), "invalid basic constraints"),
            NAME_CONSTRAINTS => {
                let constraints = NameConstraints::parse(value)
                    .ok_or(Malformed("invalid NameConstraints extension"))?;
                let is_understood = !constraints.has_unknown_form;
                self.name_constraints = Some(constraints);
                return Ok(is_understood);
            }
            CRL_DISTRIBUTION_POINTS => {
                (check_distribution_points(value), "invalid CRL distribution points")
            }
            CERTIFICATE_POLICIES => (self.policies.add_oids(value), "invalid certificate policies"),
            POLICY_MAPPINGS => {
                (self.policies.add_mappings(value), "invalid policy mappings extension")
            }
            AUTHORITY_KEY_ID => (
                value.sequence().and_then(|mut fields| fields.optional(primitive(0))).map(drop),
                "invalid authority key identifier",
            ),
            POLICY_CONSTRAINTS => {
                (self.policies.add_constraints(value), "invalid policy constraints extension")
            }
            EXTENDED_KEY_USAGE => (self.add_purposes(value), "invalid extended key usages"),
            INHIBIT_ANY_POLICY => {
                (self.policies.add_inhibit_any(value), "invalid inhibit any policy extension")
            }
            _ => return Ok(false),
        };
        parsed.map(|()| true).ok_or(Malformed(fault))
    }

    fn add_key_usage(&mut self, mut value: Reader<'_>) -> Option<()> {
        let (_, bytes) = value.bits()?;
        self.forbids_cert_sign = bytes.iter().any(|&byte| byte != 0)
            && bytes.first().is_some_and(|first| first & CERT_SIGN == 0);
        Some(())
    }

    fn add_basic_constraints(&mut self, mut value: Reader<'_>) -> Option<()> {
        let mut fields = value.sequence()?;
        self.is_ca = fields.flag()?;
        if fields.next_is(INTEGER) {
            self.path_len = Some(fields.unsigned(INTEGER)?);
        }
        Some(())
    }

    fn add_purposes(&mut self, mut value: Reader<'_>) -> Option<()> {
        self.purposes = value.sequence()?.all(|list| list.oid().map(<[u8]>::to_vec))?;
        Some(())
    }
}

/// The content is unused, but Go refuses a certificate in which it is malformed.
fn check_distribution_points(mut value: Reader<'_>) -> Option<()> {
    let check_point = |points: &mut Reader<'_>| {
        let mut point = points.sequence()?;
        if point.next_is(constructed(0)) {
            let mut name = Reader(point.content(constructed(0))?);
            Reader(name.content(constructed(0))?).all(Reader::any)?;
        }
        Some(())
    };
    value.sequence()?.all(check_point).map(drop)
}

/// The content is unused, but Go refuses a certificate in which it is malformed.
fn check_authority_access(mut value: Reader<'_>) -> Option<()> {
    let check_entry = |entries: &mut Reader<'_>| {
        let mut entry = entries.sequence()?;
        entry.oid()?;
        entry.optional(URI).map(drop)
    };
    value.sequence()?.all(check_entry).map(drop)
}
