//! Writes certificate chains field by field, including ones that no CA software would issue.

use std::sync::LazyLock;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{RSA_PSS_SHA256, RsaKeyPair};
use harness::pki::{KeyType, encode_pem, generate};
use rcgen::{KeyPair, PublicKeyData, SigningKey};
use time::{Duration, OffsetDateTime};

use super::raw::RawClient;

pub const KEY_USAGE: &[u8] = &[0x55, 29, 15];
pub const ALT_NAMES: &[u8] = &[0x55, 29, 17];
pub const BASIC_CONSTRAINTS: &[u8] = &[0x55, 29, 19];
pub const NAME_CONSTRAINTS: &[u8] = &[0x55, 29, 30];
pub const PURPOSES: &[u8] = &[0x55, 29, 37];

pub const SERVER_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];
pub const CLIENT_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 2];
pub const ANY_PURPOSE: &[u8] = &[0x55, 29, 37, 0];

pub fn tlv(tag: u8, content: &[u8]) -> Vec<u8> {
    let len = content.len().to_be_bytes();
    let digits = &len[content.len().leading_zeros() as usize / 8..];
    match content.len() {
        short @ 0..0x80 => [&[tag, short as u8], content].concat(),
        _ => [&[tag, 0x80 | digits.len() as u8], digits, content].concat(),
    }
}

pub fn sequence(elements: &[Vec<u8>]) -> Vec<u8> {
    tlv(0x30, &elements.concat())
}

pub fn oid(bytes: &[u8]) -> Vec<u8> {
    tlv(6, bytes)
}

pub fn pkcs1_oid(number: u8) -> Vec<u8> {
    oid(&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, number])
}

/// One certificate.
#[derive(Clone)]
pub struct Spec {
    pub version: u8,
    pub serial: Vec<u8>,
    /// The tag and content of the common name.
    pub name: (u8, Vec<u8>),
    pub valid_days: (i64, i64),
    /// `Z`, or an offset such as `+0100`.
    pub time_zone: &'static str,
    pub key: KeyType,
    /// If set, an RSA key signs with PSS and SHA-256, and states these parameters.
    pub pss_parameters: Option<Vec<u8>>,
    /// OID, criticality and value.
    pub extensions: Vec<(Vec<u8>, bool, Vec<u8>)>,
    pub is_signed_by_stranger: bool,
    pub has_other_issuer_name: bool,
    pub has_other_outer_algorithm: bool,
}

impl Spec {
    fn new(name: String) -> Self {
        Self {
            version: 3,
            serial: vec![7],
            name: (12, name.into_bytes()),
            valid_days: (-2, 2),
            time_zone: "Z",
            key: KeyType::P256,
            pss_parameters: None,
            extensions: Vec::new(),
            is_signed_by_stranger: false,
            has_other_issuer_name: false,
            has_other_outer_algorithm: false,
        }
    }

    fn ca(name: String) -> Self {
        let mut spec = Self::new(name);
        spec.set_ca(None);
        spec.set(KEY_USAGE, true, tlv(3, &[1, 0x86]));
        spec
    }

    pub fn set(&mut self, oid: &[u8], is_critical: bool, value: Vec<u8>) {
        self.remove(oid);
        self.extensions.push((oid.to_vec(), is_critical, value));
    }

    pub fn remove(&mut self, oid: &[u8]) {
        self.extensions.retain(|(known, ..)| known != oid);
    }

    pub fn set_ca(&mut self, path_len: Option<u8>) {
        let path_len = path_len.map(|len| tlv(2, &[len])).unwrap_or_default();
        self.set(BASIC_CONSTRAINTS, true, sequence(&[tlv(1, &[0xff]), path_len]));
    }

    pub fn set_purpose(&mut self, purpose: &[u8]) {
        self.set(PURPOSES, false, sequence(&[oid(purpose)]));
    }

    fn subject(&self) -> Vec<u8> {
        sequence(&[tlv(0x31, &sequence(&[oid(&[0x55, 4, 3]), tlv(self.name.0, &self.name.1)]))])
    }

    fn encode(&self, key: &KeyPair, issuer: &Self, issuer_key: &KeyPair) -> Vec<u8> {
        let pss = issuer.pss_parameters.as_ref().filter(|_| issuer.key == KeyType::Rsa2048);
        let algorithm = match pss {
            Some(parameters) => sequence(&[pkcs1_oid(10), parameters.clone()]),
            None => signature_algorithm(issuer.key),
        };
        let extensions = self.extensions.iter().map(|(id, is_critical, value)| {
            let flag = if *is_critical { tlv(1, &[0xff]) } else { Vec::new() };
            sequence(&[oid(id), flag, tlv(4, value)])
        });
        let extensions = tlv(0xa3, &sequence(&extensions.collect::<Vec<_>>()));
        let other = Self::new("other".to_owned());
        let signed = sequence(&[
            if self.version == 1 { Vec::new() } else { tlv(0xa0, &tlv(2, &[self.version - 1])) },
            tlv(2, &self.serial),
            algorithm.clone(),
            if self.has_other_issuer_name { other.subject() } else { issuer.subject() },
            sequence(&[self.valid_days.0, self.valid_days.1].map(|it| time(it, self.time_zone))),
            self.subject(),
            key.subject_public_key_info(),
            if self.version < 3 || self.extensions.is_empty() { Vec::new() } else { extensions },
        ]);
        let signature = match self.is_signed_by_stranger {
            true => new_key(issuer.key, STRANGER).sign(&signed),
            false if pss.is_some() => Ok(sign_pss(issuer_key, &signed)),
            false => issuer_key.sign(&signed),
        };
        let outer =
            if self.has_other_outer_algorithm { sequence(&[oid(&[42, 3])]) } else { algorithm };
        sequence(&[signed, outer, tlv(3, &[&[0], &signature.unwrap()[..]].concat())])
    }
}

/// Which certificate of a chain is in the CA file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Trusted {
    Root,
    Issuer,
    Leaf,
    Nothing,
}

/// A client's chain, how it is sent, and what the server trusts.
pub struct Chain {
    /// Leaf first, root last; each is issued by the next.
    specs: Vec<Spec>,
    id: usize,
    pub trusted: Trusted,
    pub sends_root: bool,
    pub reverses_intermediates: bool,
    pub omits_issuer: bool,
    pub has_other_private_key: bool,
    /// Keeps the leaf out of the CA file.
    pub is_leaf_unparsable: bool,
    /// Sent after the chain.
    pub appended: Vec<Vec<u8>>,
}

impl Chain {
    /// A valid chain with one intermediate. Chains with different ids share no name.
    pub fn new(id: usize) -> Self {
        let mut leaf = Spec::new(format!("leaf-{id}"));
        leaf.set(BASIC_CONSTRAINTS, true, sequence(&[]));
        leaf.set_purpose(CLIENT_AUTH);
        let mut chain = Self {
            specs: vec![leaf, Spec::ca(format!("root-{id}"))],
            id,
            trusted: Trusted::Root,
            sends_root: false,
            reverses_intermediates: false,
            omits_issuer: false,
            has_other_private_key: false,
            is_leaf_unparsable: false,
            appended: Vec::new(),
        };
        chain.add_intermediates(1);
        chain
    }

    pub fn leaf(&mut self) -> &mut Spec {
        &mut self.specs[0]
    }

    /// The leaf's issuer, which is the root if there is no intermediate.
    pub fn issuer(&mut self) -> &mut Spec {
        &mut self.specs[1]
    }

    pub fn root(&mut self) -> &mut Spec {
        self.specs.last_mut().unwrap()
    }

    pub fn add_intermediates(&mut self, count: usize) {
        for _ in 0..count {
            let at = self.specs.len() - 1;
            self.specs.insert(at, Spec::ca(format!("ca-{}-{at}", self.id)));
        }
    }

    /// Turns the root into an intermediate.
    pub fn add_root(&mut self) {
        self.specs.push(Spec::ca(format!("root-{}-{}", self.id, self.specs.len())));
    }

    pub fn remove_intermediates(&mut self) {
        self.specs.drain(1..self.specs.len() - 1);
    }

    /// The client, and the PEM to add to the server's CA file.
    pub fn build(&self) -> (RawClient, String) {
        let last = self.specs.len() - 1;
        let keys: Vec<_> =
            self.specs.iter().enumerate().map(|(at, spec)| new_key(spec.key, at.min(2))).collect();
        let encode = |at: usize| {
            let issuer = last.min(at + 1);
            self.specs[at].encode(&keys[at], &self.specs[issuer], &keys[issuer])
        };
        let mut sent: Vec<_> = (0..=last).map(encode).collect();
        let trusted = match self.trusted {
            Trusted::Root => encode_pem("CERTIFICATE", &sent[last]),
            Trusted::Issuer => encode_pem("CERTIFICATE", &sent[1]),
            Trusted::Leaf if self.is_leaf_unparsable => String::new(),
            Trusted::Leaf => encode_pem("CERTIFICATE", &sent[0]),
            Trusted::Nothing => String::new(),
        };
        sent.truncate(last + usize::from(self.sends_root));
        if self.omits_issuer && sent.len() > 1 {
            sent.remove(1);
        }
        if self.reverses_intermediates {
            sent[1..].reverse();
        }
        sent.extend(self.appended.iter().cloned());
        let key = match self.has_other_private_key {
            true => new_key(self.specs[0].key, STRANGER).serialize_der(),
            false => keys[0].serialize_der(),
        };
        (RawClient::new(sent, key), trusted)
    }
}

/// The RSA key that no certificate has.
const STRANGER: usize = 3;

/// RSA keys are slow to generate, so all chains share four, chosen by `slot`.
fn new_key(kind: KeyType, slot: usize) -> KeyPair {
    static RSA: LazyLock<[Vec<u8>; 4]> =
        LazyLock::new(|| [(); 4].map(|()| generate(KeyType::Rsa2048).unwrap().serialize_der()));
    match kind {
        KeyType::Rsa2048 => KeyPair::try_from(RSA[slot].as_slice()).unwrap(),
        other => generate(other).unwrap(),
    }
}

fn signature_algorithm(key: KeyType) -> Vec<u8> {
    let ecdsa = |hash| sequence(&[oid(&[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, hash])]);
    match key {
        KeyType::P256 => ecdsa(2),
        KeyType::P384 => ecdsa(3),
        KeyType::P521 => ecdsa(4),
        KeyType::Ed25519 => sequence(&[oid(&[0x2b, 101, 112])]),
        KeyType::Rsa2048 => sequence(&[pkcs1_oid(11), tlv(5, &[])]),
    }
}

fn sign_pss(key: &KeyPair, message: &[u8]) -> Vec<u8> {
    let key = RsaKeyPair::from_pkcs8(key.serialized_der()).unwrap();
    let mut signature = vec![0; key.public_modulus_len()];
    key.sign(&RSA_PSS_SHA256, &SystemRandom::new(), message, &mut signature).unwrap();
    signature
}

fn time(days: i64, zone: &str) -> Vec<u8> {
    let date = (OffsetDateTime::now_utc() + Duration::days(days)).date();
    tlv(0x18, format!("{}120000{zone}", date.to_string().replace('-', "")).as_bytes())
}
