//! Name constraints: the DNS names, addresses, mailboxes and URIs that a CA may certify.

use std::net::IpAddr;

use super::der::{Reader, constructed};
use super::extensions::{AltNames, DNS, EMAIL, IP, URI, ascii};

/// The most name-to-constraint comparisons for one pair of certificates.
const COMPARISONS_MAX: usize = 250_000;

pub struct NameConstraints {
    permitted: Subtrees,
    excluded: Subtrees,
    /// A constraint has a form that is not enforced, such as a directory name.
    pub has_unknown_form: bool,
}

#[derive(Default)]
struct Subtrees {
    dns: Vec<String>,
    /// An address followed by a mask of the same length.
    networks: Vec<Vec<u8>>,
    /// Mailboxes and domains.
    emails: Vec<String>,
    uris: Vec<String>,
    unknown: usize,
}

impl NameConstraints {
    pub fn parse(mut value: Reader<'_>) -> Option<Self> {
        let mut fields = value.sequence()?;
        let permitted = Subtrees::parse(fields.optional(constructed(0))?)?;
        let excluded = Subtrees::parse(fields.optional(constructed(1))?)?;
        let has_unknown_form = permitted.unknown + excluded.unknown > 0;
        let is_complete = value.is_empty() && fields.is_empty();
        (is_complete && permitted.count() + excluded.count() > 0).then_some(Self {
            permitted,
            excluded,
            has_unknown_form,
        })
    }

    /// Checks the names of a certificate below the constrained CA.
    pub fn check(&self, names: &AltNames) -> Result<(), String> {
        let Self { permitted, excluded, .. } = self;
        if names.count().saturating_mul(permitted.count() + excluded.count()) > COMPARISONS_MAX {
            return Err("too many names and constraints to compare".to_owned());
        }

        let fault = |form: &str, name: &str, why: &str| format!("{form} {name:?} {why}");
        for name in &names.dns {
            let is_excluded = |domain: &String| wildcard_covers(name, domain);
            require(is_domain(name))
                .and_then(|()| apply(&permitted.dns, &excluded.dns, |it| is_within(name, it)))
                .and_then(|()| apply(&[], &excluded.dns, is_excluded))
                .map_err(|why| fault("DNS name", name, why))?;
        }

        for ip in &names.ips {
            // An IPv4-mapped address would match as IPv4 but be constrained as IPv6.
            let is_constrained = !permitted.networks.is_empty() || !excluded.networks.is_empty();
            require(!is_constrained || ip.to_canonical() == *ip)
                .and_then(|()| {
                    apply(&permitted.networks, &excluded.networks, |it| contains(it, ip))
                })
                .map_err(|why| fault("IP address", &ip.to_string(), why))?;
        }

        for email in &names.emails {
            require(split_mailbox(email).is_some())
                .and_then(|()| apply(&permitted.emails, &excluded.emails, |it| admits(it, email)))
                .map_err(|why| fault("email address", email, why))?;
        }

        for authority in &names.uri_hosts {
            let host = authority.split(':').next().unwrap_or_default();
            require(!host.is_empty() && !host.starts_with('[') && host.parse::<IpAddr>().is_err())
                .and_then(|()| require(is_domain(host)))
                .and_then(|()| apply(&permitted.uris, &excluded.uris, |it| is_within(host, it)))
                .and_then(|()| apply(&[], &excluded.uris, |it| wildcard_covers(host, it)))
                .map_err(|why| fault("URI host", authority, why))?;
        }
        Ok(())
    }
}

impl Subtrees {
    fn parse(list: Reader<'_>) -> Option<Self> {
        let mut subtrees = Self::default();
        for (tag, bytes) in list.all(|list| list.sequence()?.any())? {
            let domain = || ascii(bytes).filter(|text| is_domain_constraint(text));
            match tag {
                DNS => subtrees.dns.push(domain()?),
                URI => subtrees.uris.push(domain().filter(|it| it.parse::<IpAddr>().is_err())?),
                EMAIL if bytes.contains(&b'@') => {
                    subtrees.emails.push(ascii(bytes).filter(|it| split_mailbox(it).is_some())?);
                }
                EMAIL => subtrees.emails.push(domain()?),
                IP => subtrees.networks.push(is_network(bytes).then(|| bytes.to_vec())?),
                _ => subtrees.unknown += 1,
            }
        }
        Some(subtrees)
    }

    fn count(&self) -> usize {
        self.dns.len() + self.networks.len() + self.emails.len() + self.uris.len() + self.unknown
    }
}

fn require(is_well_formed: bool) -> Result<(), &'static str> {
    if is_well_formed { Ok(()) } else { Err("cannot be matched against constraints") }
}

fn apply<T>(
    permitted: &[T],
    excluded: &[T],
    matches: impl Fn(&T) -> bool,
) -> Result<(), &'static str> {
    if excluded.iter().any(&matches) {
        Err("is excluded by a constraint")
    } else if permitted.is_empty() || permitted.iter().any(&matches) {
        Ok(())
    } else {
        Err("is not permitted by any constraint")
    }
}

/// Empty, or non-empty labels of visible ASCII characters.
pub fn is_domain(name: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|it| it.is_ascii_graphic());
    name.is_empty() || name.split('.').all(is_label)
}

fn is_domain_constraint(text: &str) -> bool {
    text != "." && is_domain(text.strip_prefix('.').unwrap_or(text))
}

/// `example.com` covers itself and its subdomains; `.example.com` only its subdomains.
fn is_within(name: &str, domain: &str) -> bool {
    let start = name.len().checked_sub(domain.len());
    let Some((head, tail)) = start.and_then(|at| name.split_at_checked(at)) else { return false };
    let is_at_label = head.is_empty() || head.ends_with('.') || domain.starts_with('.');
    domain.is_empty() || (is_at_label && tail.eq_ignore_ascii_case(domain))
}

/// Whether `name` is a wildcard that can stand for `domain`.
fn wildcard_covers(name: &str, domain: &str) -> bool {
    let parents = name.split_once('.').zip(domain.split_once('.'));
    name.starts_with('*') && parents.is_some_and(|((_, a), (_, b))| a.eq_ignore_ascii_case(b))
}

/// Whether `bytes` is an IPv4 or IPv6 address, followed by a mask whose ones all come first.
fn is_network(bytes: &[u8]) -> bool {
    let mask = bytes.iter().skip(bytes.len() / 2);
    let bits = mask.flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1));
    matches!(bytes.len(), 8 | 32) && bits.is_sorted_by(|left, right| left >= right)
}

fn contains(network: &[u8], ip: &IpAddr) -> bool {
    let octets = match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let (base, mask) = network.split_at(network.len() / 2);
    base.len() == octets.len()
        && base.iter().zip(mask).zip(octets).all(|((base, mask), octet)| (base ^ octet) & mask == 0)
}

/// Splits `local@domain`. Quoted and escaped local parts are not supported.
fn split_mailbox(mailbox: &str) -> Option<(&str, &str)> {
    let is_atom = |atom: &str| {
        let is_allowed =
            |it: char| it.is_ascii_alphanumeric() || "!#$%&'*+-/=?^_`{|}~".contains(it);
        !atom.is_empty() && atom.chars().all(is_allowed)
    };
    mailbox.split_once('@').filter(|(local, domain)| {
        local.split('.').all(is_atom) && is_domain(domain) && !domain.contains(['@', '*'])
    })
}

/// A constraint is one mailbox, or a domain whose mailboxes it covers.
fn admits(constraint: &str, mailbox: &str) -> bool {
    let Some((local, domain)) = mailbox.split_once('@') else { return false };
    match constraint.split_once('@') {
        Some((only, at)) => local == only && domain.eq_ignore_ascii_case(at),
        None => is_within(domain, constraint),
    }
}

/// The `host[:port]` of a URI, empty if it has none; `None` if the URI is malformed.
pub fn uri_authority(uri: &str) -> Option<&str> {
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if uri.contains(|it: char| it.is_ascii_control()) || !uri.split('%').skip(1).all(is_escape) {
        return None;
    }

    let consists_of = |text: &str, extra: &str| {
        text.chars().all(|it| it.is_ascii_alphanumeric() || extra.contains(it))
    };
    // A colon ends a scheme only if it precedes the path, the query and the fragment.
    let rest = match uri.split_once(':').filter(|(head, _)| !head.contains(['/', '?', '#'])) {
        Some((scheme, rest)) => {
            let starts_with_letter = scheme.starts_with(|it: char| it.is_ascii_alphabetic());
            if !starts_with_letter || !consists_of(scheme, "+-.") {
                return None;
            }
            rest
        }
        None => uri,
    };

    let Some(rest) = rest.strip_prefix("//") else { return Some("") };
    let authority = rest.split(['/', '?', '#']).next()?;
    let (user, authority) = authority.rsplit_once('@').unwrap_or(("", authority));
    // The colons of an IPv6 literal without a port are no separator.
    let (host, port) = match authority.rsplit_once(':') {
        Some(parts) if !authority.ends_with(']') => parts,
        _ => (authority, ""),
    };

    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(literal) => literal.parse::<std::net::Ipv6Addr>().is_ok(),
        None => consists_of(host, "-._~!$&'()*+,;="),
    };
    let is_port = port.bytes().all(|it| it.is_ascii_digit());
    (is_host && is_port && consists_of(user, "-._~!$&'()*+,;=:%@")).then_some(authority)
}
