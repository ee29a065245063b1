//! The key with which the API server has encrypted a value.
//!
//! A value starts with `k8s:enc:PROVIDER:VERSION:NAME:`. A name can contain colons, as k3s' does,
//! and the random bytes after it can look like a part of it. So its end is not always certain.

use std::fmt;

use crate::wire;

const HEADER: &[u8] = b"k8s:enc:";
const PROVIDER_BYTES_MAX: usize = 32;
const KEY_NAME_BYTES_MAX: usize = 256;
/// `aescbc` stores whole blocks after the header.
const AES_BLOCK_BYTES: usize = 16;
/// Random bytes extend a name by more than this in about one of 200,000 values.
const RANDOM_BYTES_MAX: usize = 8;

/// The key of an encrypted value. Its fields are untrusted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Encryption {
    /// Such as `aescbc` or `kms`. Empty if the header is malformed, like the other fields.
    pub provider: Vec<u8>,
    version: Vec<u8>,
    /// The key's name in the `EncryptionConfiguration`, or the name of a KMS plugin.
    name: Vec<u8>,
    /// False if `name` may end with a colon and random bytes.
    is_exact: bool,
    /// A plugin of KMS v2 keeps its name when its key is rotated, and changes only this.
    key_id: Vec<u8>,
}

impl Encryption {
    /// `None` if the value is not encrypted.
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<Self> {
        let rest = value.strip_prefix(HEADER)?;
        let (provider, rest) = split_part(rest).unwrap_or_default();
        let (version, rest) = split_part(rest).unwrap_or_default();

        let text = rest.iter().take(KEY_NAME_BYTES_MAX).take_while(|it| !it.is_ascii_control());
        let text = text.count();
        let text = rest[..text].utf8_chunks().next().map_or("", |chunk| chunk.valid());
        let colons = || text.rmatch_indices(':').map(|(colon, _)| colon);
        let has_whole_blocks =
            |colon: &usize| (rest.len() - colon - 1).is_multiple_of(AES_BLOCK_BYTES);
        let exact = colons().find(has_whole_blocks).filter(|_| provider == b"aescbc");
        let end = exact.or_else(|| colons().next()).unwrap_or(0);

        // The payload of KMS v2 is an `EncryptedObject`, whose second field is `keyID`.
        let payload = rest.get(end + 1..).filter(|_| provider == b"kms" && version == b"v2");
        let key_id = payload.and_then(|payload| wire::bytes_of(payload, 2));
        Some(Self {
            provider: provider.to_vec(),
            version: version.to_vec(),
            name: rest[..end].to_vec(),
            is_exact: exact.is_some() || key_id.is_some(),
            key_id: key_id.unwrap_or_default().to_vec(),
        })
    }

    /// Whether an API server that decrypts one of the two values also decrypts the other.
    #[must_use]
    pub fn has_same_key(&self, other: &Self) -> bool {
        let has_same_name =
            self.name == other.name || self.may_extend(other) || other.may_extend(self);
        has_same_name
            && self.provider == other.provider
            && self.version == other.version
            && self.key_id == other.key_id
    }

    /// Whether the header is complete. Any client can write a text that only starts like one.
    #[must_use]
    pub fn has_name(&self) -> bool {
        !self.name.is_empty()
    }

    /// Whether this name is the other's, followed by what may be random bytes.
    fn may_extend(&self, other: &Self) -> bool {
        let rest = self.name.strip_prefix(&other.name[..]).unwrap_or_default();
        !self.is_exact && rest.starts_with(b":") && rest.len() <= RANDOM_BYTES_MAX
    }
}

/// Escaped text, such as `aescbc:v1:key1`.
impl fmt::Display for Encryption {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = [&self.provider[..], &self.version, &self.name];
        out.write_str(&display::name(parts.join(&b':')))?;
        if !self.key_id.is_empty() {
            write!(out, " with the ID {}", display::name(&self.key_id))?;
        }
        Ok(())
    }
}

/// The bytes before and after the first colon.
fn split_part(header: &[u8]) -> Option<(&[u8], &[u8])> {
    let colon = header.iter().take(PROVIDER_BYTES_MAX).position(|byte| *byte == b':')?;
    Some((&header[..colon], &header[colon + 1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A value whose 64 bytes after the header begin with `random`.
    fn key(header: &str, random: &[u8]) -> Encryption {
        let mut payload = random.to_vec();
        payload.resize(64, 0xff);
        Encryption::parse(&[HEADER, header.as_bytes(), b":", &payload].concat()).unwrap()
    }

    #[test]
    fn whole_name_is_compared() {
        for provider in ["aescbc", "aesgcm", "secretbox"] {
            let named = |name: &str| key(&format!("{provider}:v1:{name}"), b"");
            let early = named("key-2027-01-08T10:05:00Z");
            assert!(early.has_same_key(&early), "{provider}");
            assert!(!early.has_same_key(&named("key-2027-01-08T10:40:00Z")), "{provider}");
            assert!(!named("key").has_same_key(&named("key:2027-01-08")), "{provider}");
            assert!(!named("key").has_same_key(&named("key2")), "{provider}");
        }
        assert!(!key("aescbc:v1:key", b"").has_same_key(&key("aescbc:v1:key:2", b"")));
        assert!(!key("aescbc:v1:key", b"").has_same_key(&key("aesgcm:v1:key", b"")));
    }

    #[test]
    fn random_bytes_with_a_colon_are_no_part_of_the_name() {
        for header in ["aescbc:v1:a:b", "aesgcm:v1:a:b", "secretbox:v1:a"] {
            for random in [&b":"[..], b"x:", b"7 ~:Q:", b"\x01:"] {
                let [plain, odd] = [key(header, b""), key(header, random)];
                assert!(plain.has_same_key(&odd) && odd.has_same_key(&plain), "{header} {odd}");
            }
        }
    }

    #[test]
    fn kms_v2_is_compared_by_its_key_id() {
        let kms = |data: u8, id: u8| key("kms:v2:vault", &[0x0a, 1, data, 0x12, 2, b'k', id]);
        assert!(kms(b':', b'1').has_same_key(&kms(2, b'1')));
        assert!(!kms(1, b'1').has_same_key(&kms(1, b'2')));
        assert_eq!(kms(1, b'1').to_string(), "kms:v2:vault with the ID k1");
    }

    #[test]
    fn malformed_header_has_no_name() {
        for value in ["k8s:enc:", "k8s:enc:x", "k8s:enc:kms:v2:"] {
            assert!(!Encryption::parse(value.as_bytes()).unwrap().has_name());
        }
    }
}
