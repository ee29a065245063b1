//! Recognizes the encodings in which Kubernetes stores its objects.

use prost::Message;

/// What a value reveals of a Kubernetes object.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum Object {
    Plain {
        meta: TypeMeta,
        encoding: &'static str,
    },
    /// Encrypted at rest by this provider.
    Encrypted(String),
}

#[derive(PartialEq, Eq, Message, serde::Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct TypeMeta {
    #[prost(string, tag = "1")]
    pub(crate) api_version: String,
    #[prost(string, tag = "2")]
    pub(crate) kind: String,
}

/// The first field of Kubernetes' `runtime.Unknown`.
const TYPE_META_TAG: u8 = 0x0a;
const PROVIDER_BYTES_MAX: usize = 32;

pub(crate) fn recognize(value: &[u8]) -> Option<Object> {
    if let Some(rest) = value.strip_prefix(b"k8s:enc:") {
        let end = rest.iter().take(PROVIDER_BYTES_MAX).position(|byte| *byte == b':')?;
        return Some(Object::Encrypted(String::from_utf8_lossy(&rest[..end]).into_owned()));
    }
    let (meta, encoding) = match value {
        [b'k', b'8', b's', 0, TYPE_META_TAG, rest @ ..] => (from_protobuf(rest)?, "protobuf"),
        [b'{', ..] => (serde_json::from_slice(value).ok()?, "JSON"),
        _ => return None,
    };
    (!meta.kind.is_empty()).then_some(Object::Plain { meta, encoding })
}

fn from_protobuf(mut bytes: &[u8]) -> Option<TypeMeta> {
    // Decoding recurses into unknown groups without a limit, so only a short message is decoded.
    const BYTES_MAX: usize = 512;
    let length = prost::decode_length_delimiter(&mut bytes).ok().filter(|it| *it <= BYTES_MAX)?;
    TypeMeta::decode(bytes.get(..length)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(api_version: &str, kind: &str, encoding: &'static str) -> Option<Object> {
        let meta = TypeMeta { api_version: api_version.to_owned(), kind: kind.to_owned() };
        Some(Object::Plain { meta, encoding })
    }

    #[test]
    fn protobuf_json_and_encrypted_objects_are_recognized() {
        let pod = b"k8s\0\x0a\x09\x0a\x02v1\x12\x03Pod\x12\x02\xff\xff";
        assert_eq!(recognize(pod), plain("v1", "Pod", "protobuf"));
        let custom = br#"{"spec":{"kind":"no"},"apiVersion":"a.io/v2","kind":"Widget"}"#;
        assert_eq!(recognize(custom), plain("a.io/v2", "Widget", "JSON"));
        let secret = b"k8s:enc:aescbc:v1:key1:\x80\x81";
        assert_eq!(recognize(secret), Some(Object::Encrypted("aescbc".to_owned())));
    }

    #[test]
    fn other_values_are_not_objects() {
        let nested = [&b"{\"a\":"[..], &[b'['; 100_000]].concat();
        let groups = [&b"k8s\0\x0a\xa0\x8d\x06"[..], &[0x1b; 100_000]].concat();
        let cut = b"k8s\0\x0a\x09\x0a\x02v1";
        for value in [&b""[..], b"k8s\0", cut, b"k8s:enc:", br#"{"kind":"A"}"#, &nested, &groups] {
            assert_eq!(recognize(value), None);
        }
    }
}
