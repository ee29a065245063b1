//! Changes to a valid client chain, each with its verdict. Each is a test of its own, and the
//! comparison with Go etcd combines them at random.

use harness::pki::KeyType;

use super::support::forge::{
    ALT_NAMES, ANY_PURPOSE, BASIC_CONSTRAINTS, Chain, KEY_USAGE, NAME_CONSTRAINTS, PURPOSES,
    SERVER_AUTH, Spec, Trusted, oid, pkcs1_oid, sequence, tlv,
};
use super::support::raw::RawClient;
use super::support::{Pki, VERSIONS, acceptor};
use Verdict::{Accepted, Refused, Stricter};

const PAST: (i64, i64) = (-9, -2);
const UNKNOWN: &[u8] = &[42, 7];
const OTHER: &[u8] = &[42, 9];
const ANY_POLICY: &[u8] = &[0x55, 29, 32, 0];
const NULL: &[u8] = &[5, 0];
const TEN_NET: &[u8] = &[10, 0, 0, 0, 255, 0, 0, 0];

const EMAIL: u8 = 0x81;
const DNS: u8 = 0x82;
const URI: u8 = 0x86;
const IP: u8 = 0x87;
const PERMIT: u8 = 0xa0;
const EXCLUDE: u8 = 0xa1;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Accepted,
    /// Refused by both; oxetcd logs this text.
    Refused(&'static str),
    /// Refused by oxetcd with this text; Go's verdict depends on its release or on the protocol.
    Stricter(&'static str),
}

pub struct Variant {
    pub name: &'static str,
    pub verdict: Verdict,
    pub apply: fn(&mut Chain),
}

macro_rules! variants {
    ($($name:ident: $verdict:expr, $apply:expr;)*) => {
        pub const VARIANTS: &[Variant] =
            &[$(Variant { name: stringify!($name), verdict: $verdict, apply: $apply }),*];
        $(
            #[tokio::test]
            async fn $name() {
                check($verdict, $apply).await;
            }
        )*
    };
}

variants! {
    ordinary_chain_is_accepted: Accepted, |_| {};
    leaf_issued_by_the_root_is_accepted: Accepted, |c| c.remove_intermediates();
    leaf_in_the_ca_file_is_a_chain_of_one: Accepted, |c| c.trusted = Trusted::Leaf;
    leaf_in_the_ca_file_must_not_be_expired: Refused("has expired"),
        |c| { c.trusted = Trusted::Leaf; c.leaf().valid_days = PAST; };
    leaf_in_the_ca_file_must_allow_the_purpose: Refused("incompatible key usage"),
        |c| { c.trusted = Trusted::Leaf; c.leaf().set_purpose(SERVER_AUTH); };
    intermediate_as_the_only_trusted_entry_is_accepted: Accepted, |c| c.trusted = Trusted::Issuer;
    leaf_marked_as_ca_is_accepted: Accepted, |c| c.leaf().set_ca(None);
    version_1_leaf_is_accepted: Accepted, |c| c.leaf().version = 1;
    version_1_root_may_sign: Accepted, |c| c.root().version = 1;
    version_1_intermediate_may_not_sign: Refused("cannot sign"), |c| c.issuer().version = 1;
    version_4_is_refused: Refused("malformed version"), |c| unparsable(c).version = 4;
    p384_leaf_is_accepted: Accepted, |c| c.leaf().key = KeyType::P384;
    p384_issuer_is_accepted: Accepted, |c| c.issuer().key = KeyType::P384;
    p521_leaf_is_accepted: Accepted, |c| c.leaf().key = KeyType::P521;
    p521_issuer_is_accepted: Accepted, |c| c.issuer().key = KeyType::P521;
    ed25519_leaf_is_accepted: Accepted, |c| c.leaf().key = KeyType::Ed25519;
    ed25519_issuer_is_accepted: Accepted, |c| c.issuer().key = KeyType::Ed25519;
    rsa_leaf_is_accepted: Accepted, |c| c.leaf().key = KeyType::Rsa2048;
    rsa_issuer_is_accepted: Accepted, |c| c.issuer().key = KeyType::Rsa2048;
    pss_without_null_parameters_is_accepted: Accepted, |c| pss(c, [(1, &[]), (1, &[])], 32, None);
    pss_with_one_null_parameter_is_accepted: Accepted, |c| pss(c, [(1, NULL), (1, &[])], 32, None);
    pss_with_a_stated_trailer_is_accepted: Accepted, |c| pss(c, [(1, NULL); 2], 32, Some(1));
    pss_with_another_trailer_is_refused: Refused("RSA-PSS"), |c| pss(c, [(1, NULL); 2], 32, Some(2));
    pss_with_another_salt_is_refused: Refused("RSA-PSS"), |c| pss(c, [(1, NULL); 2], 20, None);
    pss_with_two_hashes_is_refused: Refused("RSA-PSS"), |c| pss(c, [(1, NULL), (2, NULL)], 32, None);
    time_with_an_offset_is_accepted: Accepted, |c| c.leaf().time_zone = "+0130";
    time_with_a_zero_offset_is_refused: Refused("validity"), |c| unparsable(c).time_zone = "+0000";
    serial_number_zero_is_accepted: Accepted,
        |c| { c.root().serial = vec![0]; c.leaf().serial = vec![0]; };
    negative_serial_number_is_accepted: Accepted, |c| unparsable(c).serial = vec![0x80, 1];
    padded_serial_number_is_refused: Refused("malformed serial"),
        |c| unparsable(c).serial = vec![0, 1];
    any_purpose_counts_as_every_purpose: Accepted,
        |c| { c.leaf().set_purpose(ANY_PURPOSE); c.issuer().set_purpose(ANY_PURPOSE); };
    leaf_without_purposes_is_accepted: Accepted, |c| c.leaf().remove(PURPOSES);
    leaf_with_an_unknown_purpose_is_refused: Refused("incompatible key usage"),
        |c| c.leaf().set_purpose(UNKNOWN);
    leaf_for_servers_only_is_refused: Refused("incompatible key usage"),
        |c| c.leaf().set_purpose(SERVER_AUTH);
    expired_leaf_is_refused: Refused("is after"), |c| c.leaf().valid_days = PAST;
    future_leaf_is_refused: Refused("is before"), |c| c.leaf().valid_days = (2, 9);
    unknown_critical_extension_in_leaf_is_refused: Refused("unhandled critical"),
        |c| c.leaf().set(UNKNOWN, true, sequence(&[]));
    issuer_for_servers_only_is_refused: Refused("incompatible key usage"),
        |c| c.issuer().set_purpose(SERVER_AUTH);
    expired_issuer_is_refused: Refused("is after"), |c| c.issuer().valid_days = PAST;
    future_issuer_is_refused: Refused("is before"), |c| c.issuer().valid_days = (2, 9);
    unknown_critical_extension_in_issuer_is_refused: Refused("unhandled critical"),
        |c| c.issuer().set(UNKNOWN, true, sequence(&[]));
    root_for_servers_only_is_refused: Refused("incompatible key usage"),
        |c| c.root().set_purpose(SERVER_AUTH);
    expired_root_is_refused: Refused("is after"), |c| c.root().valid_days = PAST;
    future_root_is_refused: Refused("is before"), |c| c.root().valid_days = (2, 9);
    unknown_critical_extension_in_root_is_refused: Refused("unhandled critical"),
        |c| c.root().set(UNKNOWN, true, sequence(&[]));
    issuer_that_is_no_ca_may_not_sign: Refused("cannot sign"),
        |c| c.issuer().set(BASIC_CONSTRAINTS, true, sequence(&[]));
    issuer_without_basic_constraints_may_not_sign: Refused("cannot sign"),
        |c| c.issuer().remove(BASIC_CONSTRAINTS);
    issuer_without_cert_sign_usage_may_not_sign: Refused("cannot sign"),
        |c| c.issuer().set(KEY_USAGE, true, tlv(3, &[7, 0x80]));
    root_that_is_no_ca_may_not_sign: Refused("cannot sign"),
        |c| c.root().set(BASIC_CONSTRAINTS, true, sequence(&[]));
    root_without_basic_constraints_may_not_sign: Refused("cannot sign"),
        |c| c.root().remove(BASIC_CONSTRAINTS);
    root_without_cert_sign_usage_may_not_sign: Refused("cannot sign"),
        |c| c.root().set(KEY_USAGE, true, tlv(3, &[7, 0x80]));
    issuer_without_key_usage_may_sign: Accepted, |c| c.issuer().remove(KEY_USAGE);
    unknown_extension_is_ignored: Accepted, |c| c.leaf().set(UNKNOWN, false, vec![1]);
    path_length_at_the_limit_is_accepted: Accepted,
        |c| { c.root().set_ca(Some(1)); c.issuer().set_ca(Some(0)); };
    path_length_of_the_root_is_enforced: Refused("too many intermediates"),
        |c| c.root().set_ca(Some(0));
    path_length_of_an_intermediate_is_enforced: Refused("too many intermediates"),
        |c| { c.add_intermediates(1); c.root().set_ca(Some(0)); c.add_root(); };
    intermediates_in_any_order_are_accepted: Accepted,
        |c| { c.add_intermediates(2); c.reverses_intermediates = true; };
    eight_intermediates_are_accepted: Accepted, |c| c.add_intermediates(7);
    signature_checks_are_bounded: Refused("attempts limit"), |c| c.add_intermediates(100);
    root_sent_along_is_accepted: Accepted, |c| c.sends_root = true;
    root_sent_along_is_not_trusted_for_that: Refused("unknown authority"),
        |c| { c.sends_root = true; c.trusted = Trusted::Nothing; };
    missing_intermediate_is_refused: Refused("unknown authority"), |c| c.omits_issuer = true;
    garbage_after_the_chain_is_refused: Refused("failed to parse"),
        |c| c.appended.push(sequence(&[]));
    forged_leaf_signature_is_refused: Refused("verification failure"),
        |c| c.leaf().is_signed_by_stranger = true;
    forged_intermediate_signature_is_refused: Refused("verification failure"),
        |c| c.issuer().is_signed_by_stranger = true;
    signature_of_the_root_is_not_checked: Accepted, |c| c.root().is_signed_by_stranger = true;
    other_issuer_name_is_refused: Refused("unknown authority"),
        |c| c.leaf().has_other_issuer_name = true;
    certificate_without_its_private_key_is_refused: Refused("invalid signature by the client"),
        |c| c.has_other_private_key = true;
    disagreeing_signature_algorithms_are_refused: Refused("don't match"),
        |c| unparsable(c).has_other_outer_algorithm = true;
    duplicate_extension_is_refused: Refused("duplicate"),
        |c| unparsable(c).extensions.extend(vec![(UNKNOWN.to_vec(), false, vec![]); 2]);
    common_name_in_utf16_is_accepted: Accepted, |c| c.leaf().name = (30, vec![0, b'a', 0, b'b']);
    common_name_with_bad_characters_is_refused: Refused("malformed subject"),
        |c| unparsable(c).name = (19, b"a_b".to_vec());
    critical_key_identifier_is_refused: Refused("marked critical"),
        |c| unparsable(c).set(&[0x55, 29, 14], true, tlv(4, &[1]));
    malformed_distribution_point_is_refused: Refused("distribution points"),
        |c| unparsable(c).set(&[0x55, 29, 31], false, tlv(4, &[]));
    empty_dns_name_is_accepted: Accepted, |c| name(c, DNS, b"");
    address_of_five_bytes_is_refused: Refused("alternative names"),
        |c| { unparsable(c); name(c, IP, &[1; 5]); };
    spiffe_uri_is_accepted: Accepted, |c| name(c, URI, b"spiffe://cluster.local/ns/a");
    malformed_uri_is_refused: Refused("alternative names"),
        |c| { unparsable(c); name(c, URI, b"http://a:port/"); };
    critical_names_of_unknown_form_are_refused: Refused("unhandled critical"),
        |c| c.leaf().set(ALT_NAMES, true, sequence(&[tlv(0x88, UNKNOWN)]));
    permitted_dns_name_is_accepted: Accepted,
        |c| constrain(c, PERMIT, DNS, b"example.test", b"A.Example.test");
    dns_name_outside_the_permitted_is_refused: Refused("not permitted"),
        |c| constrain(c, PERMIT, DNS, b"example.test", b"badexample.test");
    leading_dot_permits_only_subdomains: Refused("not permitted"),
        |c| constrain(c, PERMIT, DNS, b".example.test", b"example.test");
    excluded_dns_name_is_refused: Refused("is excluded"),
        |c| constrain(c, EXCLUDE, DNS, b"example.test", b"a.EXAMPLE.test");
    dns_name_outside_the_excluded_is_accepted: Accepted,
        |c| constrain(c, EXCLUDE, DNS, b"example.test", b"other.test");
    trailing_dot_does_not_evade_an_exclusion: Refused("cannot be matched"),
        |c| constrain(c, EXCLUDE, DNS, b"example.test", b"example.test.");
    wildcard_does_not_evade_an_exclusion: Stricter("is excluded"),
        |c| constrain(c, EXCLUDE, DNS, b"a.example.test", b"*.example.test");
    permitted_address_is_accepted: Accepted, |c| constrain(c, PERMIT, IP, TEN_NET, &[10, 1, 2, 3]);
    address_outside_the_permitted_is_refused: Refused("not permitted"),
        |c| constrain(c, PERMIT, IP, TEN_NET, &[11, 1, 2, 3]);
    ipv6_address_is_outside_an_ipv4_network: Refused("not permitted"),
        |c| constrain(c, PERMIT, IP, TEN_NET, &[10; 16]);
    excluded_address_is_refused: Refused("is excluded"),
        |c| constrain(c, EXCLUDE, IP, TEN_NET, &[10, 1, 2, 3]);
    permitted_mailbox_is_accepted: Accepted,
        |c| constrain(c, PERMIT, EMAIL, b"example.test", b"a@example.test");
    excluded_mailbox_is_refused: Refused("is excluded"),
        |c| constrain(c, EXCLUDE, EMAIL, b"a@example.test", b"a@EXAMPLE.test");
    permitted_uri_is_accepted: Accepted,
        |c| constrain(c, PERMIT, URI, b"example.test", b"spiffe://example.test:1/a");
    uri_outside_the_permitted_is_refused: Refused("not permitted"),
        |c| constrain(c, PERMIT, URI, b"example.test", b"spiffe://example.test@b.test/");
    constraints_of_the_root_bind_intermediates: Refused("not permitted"), |c| {
        set_constraint(c.root(), PERMIT, DNS, b"example.test");
        c.issuer().set(ALT_NAMES, false, sequence(&[tlv(DNS, b"other.test")]));
        name(c, DNS, b"example.test");
    };
    critical_directory_name_constraint_is_refused: Refused("unhandled critical"),
        |c| set_constraint(c.issuer(), PERMIT, 0xa4, &sequence(&[]));
    critical_policies_are_accepted: Accepted, |c| set_policy(c.leaf(), UNKNOWN);
    required_policy_is_accepted_if_present: Accepted,
        |c| { require_policy(c); set_policy(c.leaf(), UNKNOWN); };
    required_policy_is_enforced: Stricter("policies"),
        |c| { require_policy(c); set_policy(c.leaf(), OTHER); };
    policy_required_far_below_the_leaf_is_not_needed: Accepted, |c| require_after(c.issuer(), 5);
    policy_required_just_below_the_leaf_is_not_needed: Accepted, |c| require_after(c.issuer(), 2);
    policy_required_at_the_leaf_is_needed: Stricter("policies"), |c| require_after(c.issuer(), 1);
    policy_required_by_the_leaf_is_needed: Stricter("policies"), |c| require_after(c.leaf(), 0);
    intermediates_count_towards_a_required_policy: Stricter("policies"),
        |c| { require_after(c.root(), 2); c.add_root(); };
    any_policy_in_the_leaf_is_accepted_until_inhibited: Accepted, |c| inhibit_any_after(c, 1);
    inhibited_any_policy_is_refused: Stricter("policies"), |c| inhibit_any_after(c, 0);
    mapped_policy_is_accepted: Accepted, |c| map_policy(c, OTHER);
    policy_that_was_mapped_away_is_refused: Stricter("policies"), |c| map_policy(c, UNKNOWN);
    inhibited_policy_mapping_is_refused: Stricter("policies"), |c| {
        map_policy(c, OTHER);
        set_policy(c.root(), UNKNOWN);
        c.root().set(&[0x55, 29, 36], true, sequence(&[tlv(0x81, &[0])]));
        c.add_root();
    };
    certificate_message_above_64_kib_is_refused: Stricter("64 KiB"),
        |c| c.leaf().set(&[42, 8], false, vec![0; 70 << 10]);
}

async fn check(verdict: Verdict, apply: fn(&mut Chain)) {
    let pki = Pki::new();
    let mut chain = Chain::new(0);
    apply(&mut chain);
    let (client, trusted) = chain.build();
    pki.write("bundle.crt", pki.read("ca.crt") + &trusted);
    let acceptor = acceptor(&pki.trusting("server", "bundle"));
    for version in VERSIONS {
        let outcome = RawClient { version, ..client.clone() }.present(&acceptor).await;
        match verdict {
            Accepted => assert!(outcome.assert_accepted().is_some()),
            Refused(text) | Stricter(text) => _ = outcome.assert_server_error(text),
        }
    }
}

/// The leaf, for a change that some release cannot parse and would not start with as a CA.
fn unparsable(chain: &mut Chain) -> &mut Spec {
    chain.is_leaf_unparsable = true;
    chain.leaf()
}

fn name(chain: &mut Chain, form: u8, name: &[u8]) {
    chain.leaf().set(ALT_NAMES, false, sequence(&[tlv(form, name)]));
}

fn set_constraint(ca: &mut Spec, list: u8, form: u8, subtree: &[u8]) {
    ca.set(NAME_CONSTRAINTS, true, sequence(&[tlv(list, &sequence(&[tlv(form, subtree)]))]));
}

/// Constrains the issuer to or from `subtree`, and gives the leaf the name `leaf_name`.
fn constrain(chain: &mut Chain, list: u8, form: u8, subtree: &[u8], leaf_name: &[u8]) {
    set_constraint(chain.issuer(), list, form, subtree);
    name(chain, form, leaf_name);
}

fn set_policy(certificate: &mut Spec, policy: &[u8]) {
    certificate.set(&[0x55, 29, 32], true, sequence(&[sequence(&[oid(policy)])]));
}

fn require_policy(chain: &mut Chain) {
    set_policy(chain.issuer(), UNKNOWN);
    require_after(chain.issuer(), 0);
}

fn require_after(certificate: &mut Spec, skipped: u8) {
    certificate.set(&[0x55, 29, 36], true, sequence(&[tlv(0x80, &[skipped])]));
}

fn inhibit_any_after(chain: &mut Chain, skipped: u8) {
    require_policy(chain);
    chain.issuer().set(&[0x55, 29, 54], true, tlv(2, &[skipped]));
    set_policy(chain.leaf(), ANY_POLICY);
}

/// The issuer requires its policy, and maps it to [`OTHER`].
fn map_policy(chain: &mut Chain, leaf_policy: &[u8]) {
    require_policy(chain);
    chain.issuer().set(&[0x55, 29, 33], true, sequence(&[sequence(&[oid(UNKNOWN), oid(OTHER)])]));
    set_policy(chain.leaf(), leaf_policy);
}

/// The issuer signs with PSS. `hashes` are those of the message and of MGF1, each as the last arc
/// of its OID and its parameters.
fn pss(chain: &mut Chain, hashes: [(u8, &[u8]); 2], salt_len: u8, trailer: Option<u8>) {
    let [hash, mask_hash] = hashes.map(|(number, parameters)| {
        sequence(&[oid(&[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, number]), parameters.to_vec()])
    });
    chain.issuer().key = KeyType::Rsa2048;
    chain.issuer().pss_parameters = Some(sequence(&[
        tlv(0xa0, &hash),
        tlv(0xa1, &sequence(&[pkcs1_oid(8), mask_hash])),
        tlv(0xa2, &tlv(2, &[salt_len])),
        trailer.map(|trailer| tlv(0xa3, &tlv(2, &[trailer]))).unwrap_or_default(),
    ]));
}
