//! All that oxetcd knows about Kubernetes: the [`Layout`] of its keys, the [`Metadata`] of its
//! objects, and their [`text`].
//!
//! Invariants: unless [`Secrets::Shown`] is given, no text has a Secret's data or the values of its
//! annotations, in which `kubectl apply` repeats the data, nor anything derived from them but their
//! lengths and whether they changed; the length of a text and the depth of recursion are bounded.

pub mod restore;

mod encryption;
mod json;
mod layout;
mod managers;
mod markers;
mod metadata;
mod schema;
mod tree;
mod wire;

use std::collections::BTreeMap;

pub use encryption::Encryption;
pub use layout::{DEFAULT_PREFIX, LEASE_PREFIXES, Layout, ObjectKey};
pub use managers::{Previous, newest_manager, writer};
pub use markers::DeletionMarkers;
pub use metadata::{Metadata, Owner, Stored};
use wire::Value;

/// With storage compression, a value starts with this header and the number of an algorithm.
const COMPRESSION_HEADER: &[u8] = b"\0k8s";
/// The same with the algorithm 0, which leaves the object as it is.
const UNCOMPRESSED_HEADER: &[u8] = b"\0k8s\0";
/// The CRC32C between the algorithm and the object.
const CHECKSUM_BYTES: usize = 4;

/// The tag with which Kubernetes begins a value in CBOR.
const CBOR_HEADER: &[u8] = b"\xd9\xd9\xf7";

/// The annotation in which `kubectl apply` repeats the whole object.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Whether a text has the data of a Secret.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Secrets {
    /// Each value is replaced by its length.
    Hidden,
    /// A Secret is shown like any other object.
    Shown,
}

/// How an object is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Encoding {
    /// A `runtime.Unknown` after the prefix `k8s\0`: the built-in kinds.
    Protobuf,
    /// Custom resources, and all kinds with `--storage-media-type=application/json`.
    Json,
}

/// A stored object. Its strings are untrusted.
#[derive(Debug)]
pub struct Object<'a> {
    /// The group and version, such as `apps/v1`.
    pub api_version: String,
    /// Never empty.
    pub kind: String,
    /// The encoding of the value.
    pub encoding: Encoding,
    /// The object's own message, or the whole JSON.
    body: &'a [u8],
}

#[derive(serde::Deserialize)]
#[serde(rename_all = "camelCase")]
struct TypeMeta {
    api_version: String,
    kind: String,
}

/// Whether the API server has stored this value, in any encoding, also encrypted or compressed.
#[must_use]
pub fn is_object(value: &[u8]) -> bool {
    [COMPRESSION_HEADER, CBOR_HEADER].iter().any(|header| value.starts_with(header))
        || Stored::parse(value) != Stored::Unreadable
}

/// Whether [`Secrets`] makes a difference. The kind of a compressed object is unknown, and its
/// bytes can include a Secret's data as it is.
#[must_use]
pub fn may_be_secret(value: &[u8]) -> bool {
    match Object::parse(value) {
        Some(object) => object.is_secret(),
        None => value.starts_with(COMPRESSION_HEADER),
    }
}

/// A value as text that is not escaped yet: an object's fields, the key that has encrypted it, or
/// any other value that is text.
#[must_use]
pub fn text(value: &[u8], secrets: Secrets) -> Option<String> {
    render(value, secrets, Detail::All, &mut Mask::default())
}

/// The [`text`] of two values, for a diff. A hidden value that differs is marked in the second.
/// `managedFields` and the last applied configuration are left out, since they repeat each change.
#[must_use]
pub fn texts(old: &[u8], new: &[u8], secrets: Secrets) -> Option<(String, String)> {
    let mut mask = Mask::default();
    let old = render(old, secrets, Detail::Own, &mut mask)?;
    let mut mask = Mask { before: mask.seen, seen: BTreeMap::new() };
    Some((old, render(new, secrets, Detail::Own, &mut mask)?))
}

/// What a text has of an object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    All,
    /// Not `managedFields` and [`LAST_APPLIED`].
    Own,
}

fn render(value: &[u8], secrets: Secrets, detail: Detail, mask: &mut Mask) -> Option<String> {
    let Some(object) = Object::parse(value) else {
        if value.starts_with(COMPRESSION_HEADER) && secrets == Secrets::Hidden {
            let hidden = mask.hide("compressed", b"", value);
            return Some(format!("compressed by Kubernetes, and may be a Secret {hidden}"));
        }
        if let Some(key) = Encryption::parse(value).filter(Encryption::has_name) {
            return Some(format!("encrypted by Kubernetes with the key {key}"));
        }
        return display::as_text(value).map(str::to_owned);
    };
    let mask = (object.is_secret() && secrets == Secrets::Hidden).then_some(mask);
    Some(match object.encoding {
        Encoding::Protobuf => tree::render(&object, detail, mask),
        Encoding::Json => json::render(object.body, detail, mask),
    })
}

impl<'a> Object<'a> {
    /// `None` if the value is not an object, or is encrypted or compressed.
    #[must_use]
    pub fn parse(value: &'a [u8]) -> Option<Self> {
        let value = match value.strip_prefix(UNCOMPRESSED_HEADER) {
            Some(frame) => frame.get(CHECKSUM_BYTES..)?,
            None => value,
        };
        let object = if let Some(unknown) = value.strip_prefix(b"k8s\0") {
            let meta = wire::bytes_of(unknown, 1)?;
            let text = |number| Some(str::from_utf8(wire::bytes_of(meta, number)?).ok()?.into());
            let body = wire::bytes_of(unknown, 2).unwrap_or_default();
            Self { api_version: text(1)?, kind: text(2)?, encoding: Encoding::Protobuf, body }
        } else if value.starts_with(b"{") {
            let TypeMeta { api_version, kind } = serde_json::from_slice(value).ok()?;
            Self { api_version, kind, encoding: Encoding::Json, body: value }
        } else {
            return None;
        };
        (!object.kind.is_empty()).then_some(object)
    }

    fn is_secret(&self) -> bool {
        self.kind == "Secret"
    }
}

/// Replaces a Secret's values, and remembers them by section and name.
#[derive(Default)]
struct Mask {
    before: BTreeMap<(String, Vec<u8>), Vec<u8>>,
    seen: BTreeMap<(String, Vec<u8>), Vec<u8>>,
}

impl Mask {
    fn hide(&mut self, section: &str, name: &[u8], value: &[u8]) -> String {
        let place = (section.to_owned(), name.to_owned());
        let has_changed = self.before.get(&place).is_some_and(|before| before != value);
        self.seen.insert(place, value.to_owned());
        let changed = if has_changed { ", changed" } else { "" };
        format!("(hidden, {}{changed})", display::size(value.len() as u64))
    }

    fn hide_field(&mut self, label: &str, value: Value<'_>) -> String {
        match value {
            Value::Bytes(bytes) => self.hide(label, b"", bytes),
            Value::Varint(number) | Value::Fixed(number) => {
                self.hide(label, b"", &number.to_le_bytes())
            }
        }
    }
}

#[cfg(test)]
#[path = "kubernetes_test.rs"]
mod tests;
