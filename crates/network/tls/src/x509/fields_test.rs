//! Rare forms of single fields. The end-to-end tests cover whole chains.

use super::constraints::{NameConstraints, uri_authority};
use super::der::{OID, Reader, SEQUENCE, SET, constructed};
use super::extensions::{AltNames, DNS, IP};
use super::name::Name;
use super::policies::{self, Policies};

/// Wraps `content` in one element for each tag. The first tag is the outermost.
fn nested(tags: &[u8], content: &[u8]) -> Vec<u8> {
    let mut bytes = content.to_vec();
    for &tag in tags.iter().rev() {
        assert!(bytes.len() < 0x80, "the length needs the long form");
        bytes = [vec![tag, bytes.len() as u8], bytes].concat();
    }
    bytes
}

fn excluding(form: u8, subtree: &[u8], copies: usize) -> Option<NameConstraints> {
    let subtrees = nested(&[SEQUENCE, form], subtree).repeat(copies);
    NameConstraints::parse(Reader(&nested(&[SEQUENCE, constructed(1)], &subtrees)))
}

#[test]
fn malformed_constraints_are_refused() {
    assert!(excluding(IP, &[10, 0, 0, 0, 255, 128, 0, 0], 1).is_some());
    assert!(excluding(IP, &[10, 0, 0, 0, 255, 64, 0, 0], 1).is_none());
    assert!(excluding(IP, &[10, 0, 255, 0], 1).is_none());
    assert!(excluding(DNS, b".", 1).is_none());
    assert!(excluding(DNS, b"a..test", 1).is_none());
}

#[test]
fn mapped_address_does_not_evade_an_excluded_ipv4_network() {
    let constraints = excluding(IP, &[10, 0, 0, 0, 255, 0, 0, 0], 1).unwrap();
    for (address, is_accepted) in [("::1", true), ("::ffff:10.0.0.1", false)] {
        let names = AltNames { ips: vec![address.parse().unwrap()], ..AltNames::default() };
        assert_eq!(constraints.check(&names).is_ok(), is_accepted, "{address}");
    }
}

#[test]
fn comparisons_with_constraints_are_bounded() {
    let constraints = excluding(DNS, b"a", 25).unwrap();
    let names = AltNames { dns: vec!["b".to_owned(); 10_001], ..AltNames::default() };
    assert!(constraints.check(&names).unwrap_err().contains("too many names"));
}

#[test]
fn only_a_well_formed_uri_has_an_authority() {
    for (uri, authority) in [
        ("//a.test/b:c", Some("a.test")),
        ("urn:a.test", Some("")),
        ("https://[::1]:1/%2f", Some("[::1]:1")),
        ("https://[a.test]/", None),
        ("https://a.test/%2", None),
        ("https://a.test/\n", None),
        ("1a://a.test/", None),
    ] {
        assert_eq!(uri_authority(uri), authority, "{uri:?}");
    }
}

/// The common name selects the user, so no invalid character may be replaced or dropped.
#[test]
fn common_name_must_be_valid_in_its_string_type() {
    const UTF8: u8 = 12;
    const NUMERIC: u8 = 18;
    const BMP: u8 = 30;
    let common_name = |tag, value: &[u8]| {
        let attribute = [nested(&[OID], &[0x55, 4, 3]), nested(&[tag], value)].concat();
        let name = nested(&[SEQUENCE, SET, SEQUENCE], &attribute);
        Name::read(&mut Reader(&name)).map(|name| name.common_name)
    };

    assert_eq!(common_name(NUMERIC, b"1 2").unwrap(), "1 2");
    assert_eq!(common_name(NUMERIC, b"root"), None);
    assert_eq!(common_name(UTF8, b"root\xff"), None);
    for invalid in [0xd800_u16, 0xfdd0, 0xffff] {
        assert_eq!(common_name(BMP, &invalid.to_be_bytes()), None, "{invalid:x}");
    }
}

#[test]
fn any_policy_may_not_be_mapped() {
    const ANY_POLICY: &[u8] = &[0x55, 29, 32, 0];
    let is_valid = |from: &[u8], to: &[u8]| {
        let pair = [nested(&[OID], from), nested(&[OID], to)].concat();
        let mut issuer = Policies::default();
        issuer.add_mappings(Reader(&nested(&[SEQUENCE, SEQUENCE], &pair))).unwrap();
        policies::are_valid(std::iter::once((&issuer, false)), &Policies::default())
    };

    assert!(is_valid(&[42, 1], &[42, 2]));
    assert!(!is_valid(ANY_POLICY, &[42, 2]));
    assert!(!is_valid(&[42, 1], ANY_POLICY));
}
