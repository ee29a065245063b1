//! TLS files and handshake input: certificate chains, PEM files with keys, revocation lists.

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer,
    CidrSubnet, CrlDistributionPoint, CustomExtension, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, KeyIdMethod, KeyPair, NameConstraints, RevokedCertParams, SanType,
    date_time_ymd,
};

use crate::features::Features;
use crate::target::Target;

/// A time at which the seed certificates are valid.
const NOW: i64 = 1_800_000_000;

const PEM_WORDS: &[&str] = &[
    "-----BEGIN ",
    "-----END ",
    "-----\n",
    "CERTIFICATE",
    "PRIVATE KEY",
    "ENCRYPTED PRIVATE KEY",
    "X509 CRL",
    "Proc-Type: 4,ENCRYPTED\n",
    "\r\n",
    "==",
];
const NAME_WORDS: &[&str] = &["*.", "..", "@", "://", "%", "[::1]", "example.test"];

pub(super) const TARGETS: &[Target] = &[
    Target::new("tls-chain", chain, chain_seeds, 2000).with_words(NAME_WORDS),
    Target::new("tls-pem", pem_file, pem_seeds, 1000).with_words(PEM_WORDS),
    Target::new("tls-crl", revocation_list, crl_seeds, 5000).with_words(PEM_WORDS),
];

/// The input is a list of certificates, each prefixed with a two-byte length.
fn chain(mut input: &[u8]) -> u64 {
    let mut certificates = Vec::new();
    while let Some((len, rest)) = input.split_first_chunk() {
        let (certificate, rest) = rest.split_at(rest.len().min(u16::from_be_bytes(*len).into()));
        certificates.push(certificate);
        input = rest;
    }
    outcome(&[tls::fuzzing::chain(&certificates, "a.example.test", NOW)])
}

/// Tries the input as a file, and as the DER inside a key block, which base64 would otherwise
/// shield from mutation.
fn pem_file(input: &[u8]) -> u64 {
    let wrapped = encode("PRIVATE KEY", input);
    outcome(&[tls::fuzzing::pem(input), tls::fuzzing::pem(&wrapped)].concat())
}

/// Tries the input as a file, and as the entries of a CRL, which the outer lengths would otherwise
/// shield from mutation.
fn revocation_list(input: &[u8]) -> u64 {
    let unsigned = sequence(&[b"\x30\0\x30\0\x17\x0d200101000000Z", &sequence(&[input])]);
    let wrapped = sequence(&[&unsigned, b"\x30\0\x03\x01\0"]);
    let mut features = Features::default();
    for file in [input, &wrapped] {
        features.outcome(tls::fuzzing::revocation_list(file));
    }
    features.number()
}

/// A DER sequence.
fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = content.len().to_be_bytes();
    let length = &length[content.len().leading_zeros() as usize / 8..];
    match u8::try_from(content.len()) {
        Ok(short @ ..0x80) => [&[0x30, short], &content[..]].concat(),
        _ => [&[0x30, 0x80 | length.len() as u8], length, &content].concat(),
    }
}

/// The entries of a list that revokes the serials from 1 to `count`.
fn crl_entries(count: u8) -> Vec<u8> {
    (1..=count).flat_map(|serial| sequence(&[&[2, 1, serial], b"\x17\x0d200101000000Z"])).collect()
}

fn outcome(results: &[Result<(), String>]) -> u64 {
    let mut features = Features::default();
    for result in results {
        features.outcome(result.as_ref().map(|()| 0));
    }
    features.number()
}

fn encode(label: &str, der: &[u8]) -> Vec<u8> {
    pem::encode(&pem::Pem::new(label, der)).into_bytes()
}

/// A fixed Ed25519 key. Its signatures are deterministic, so the seeds are too.
fn key(number: u8) -> KeyPair {
    let header = [0x30, 46, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 101, 112, 4, 34, 4, 32];
    KeyPair::try_from([&header[..], &[number; 32]].concat()).expect("any 32 bytes are a key")
}

fn ca_params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.name_constraints = Some(NameConstraints {
        permitted_subtrees: vec![
            GeneralSubtree::DnsName("example.test".into()),
            GeneralSubtree::Rfc822Name("a@example.test".into()),
            GeneralSubtree::IpAddress(CidrSubnet::from_v4_prefix([10, 0, 0, 0], 8)),
        ],
        excluded_subtrees: vec![GeneralSubtree::DnsName("b.c.example.test".into())],
    });
    params
}

fn root() -> CertifiedIssuer<'static, KeyPair> {
    CertifiedIssuer::self_signed(ca_params("root"), key(1)).expect("valid parameters")
}

/// Leaf, intermediate and root.
fn certificates() -> [Vec<u8>; 3] {
    let root = root();
    let issuer =
        CertifiedIssuer::signed_by(ca_params("ca"), key(2), &root).expect("valid parameters");
    let mut leaf = CertificateParams::new(["*.example.test".to_owned(), "10.0.0.1".to_owned()])
        .expect("valid names");
    leaf.subject_alt_names.extend([
        SanType::Rfc822Name("a@example.test".try_into().expect("ASCII")),
        SanType::URI("spiffe://u@example.test:1/a%20".try_into().expect("ASCII")),
    ]);
    leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    leaf.use_authority_key_identifier_extension = true;
    leaf.crl_distribution_points = vec![CrlDistributionPoint { uris: vec!["a:b".into()] }];
    leaf.custom_extensions = [
        (32, vec![0x30, 6, 0x30, 4, 6, 2, 42, 7]),
        (33, vec![0x30, 8, 0x30, 6, 6, 1, 42, 6, 1, 43]),
        (36, vec![0x30, 3, 0x81, 1, 0]),
        (54, vec![2, 1, 0]),
    ]
    .map(|(number, value)| CustomExtension::from_oid_content(&[2, 5, 29, number], value))
    .to_vec();
    let leaf = leaf.signed_by(&key(3), &issuer).expect("valid parameters");
    [leaf.der(), issuer.der(), root.der()].map(|der| der.to_vec())
}

fn chain_seeds() -> Vec<Vec<u8>> {
    let [leaf, issuer, root] =
        certificates().map(|der| [&(der.len() as u16).to_be_bytes()[..], &der].concat());
    vec![[&*leaf, &issuer, &root].concat(), [&*leaf, &issuer].concat(), [&*root, &root].concat()]
}

fn pem_seeds() -> Vec<Vec<u8>> {
    let chain = certificates().map(|der| encode("CERTIFICATE", &der)).concat();
    let p256 = [0x30, 49, 2, 1, 1, 4, 32].into_iter().chain([7; 32]);
    let sec1: Vec<u8> =
        p256.chain([0xa0, 10, 6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7]).collect();
    let both = [chain.clone(), encode("EC PRIVATE KEY", &sec1)].concat();
    vec![chain, both, key(3).serialize_pem().into_bytes(), key(3).serialize_der(), sec1]
}

fn crl_seeds() -> Vec<Vec<u8>> {
    let entry = |serial: u64| RevokedCertParams {
        serial_number: serial.into(),
        revocation_time: date_time_ymd(2020, 1, 1),
        reason_code: Some(rcgen::RevocationReason::KeyCompromise),
        invalidity_date: None,
    };
    let params = CertificateRevocationListParams {
        this_update: date_time_ymd(2020, 1, 1),
        next_update: date_time_ymd(2060, 1, 1),
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: [0, 128, u64::MAX].map(entry).into(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let sign = |params: &CertificateRevocationListParams| {
        params.signed_by(&root()).expect("valid parameters").der().to_vec()
    };
    let der = sign(&params);
    let empty = sign(&CertificateRevocationListParams { revoked_certs: Vec::new(), ..params });
    vec![encode("X509 CRL", &der).repeat(2), der, empty, crl_entries(1), crl_entries(4)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_valid() {
        let accepted = outcome(&[Ok(())]);
        assert!(chain_seeds().iter().all(|seed| chain(seed) == accepted));
        let rejected = revocation_list(b"neither a list nor its entries");
        assert!(crl_seeds().iter().all(|seed| revocation_list(seed) != rejected));
    }
}
