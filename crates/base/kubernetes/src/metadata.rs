//! What a stored value tells about its object: the metadata, or else the key that encrypted it.
//!
//! Invariant: nothing here has a Secret's data or annotations. All strings are untrusted.

use serde::Deserialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::wire::{self, Fields, Value};
use super::{Encoding, Encryption, Object};

/// A value under Kubernetes' prefix.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Stored {
    /// An object as protobuf or JSON.
    Plain(Metadata),
    /// Encrypted at rest, which hides the metadata too.
    Encrypted(Encryption),
    /// Compressed, in another encoding, malformed, or no object.
    Unreadable,
}

/// An object's type and `ObjectMeta`. A missing string is empty. Times are seconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Metadata {
    /// The group and version, such as `apps/v1`.
    pub api_version: String,
    /// Never empty.
    pub kind: String,
    /// Differs between objects that had the same key.
    pub uid: String,
    /// `deletionTimestamp`: the object is marked for deletion. It includes the grace period.
    pub deletion_time: Option<i64>,
    /// `ownerReferences`.
    pub owners: Vec<Owner>,
    /// `finalizers`: a marked object stays until controllers have removed all of them.
    pub finalizers: Vec<String>,
}

/// An owner reference.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Owner {
    /// The owner's group and version.
    pub api_version: String,
    /// The owner's kind.
    pub kind: String,
    /// The owner is in the object's namespace, or cluster-scoped.
    pub name: String,
    /// The garbage collector deletes an object if no owner with its UID exists.
    pub uid: String,
}

impl Stored {
    /// Takes time linear in the length of JSON, and in the number of fields of protobuf metadata.
    #[must_use]
    pub fn parse(value: &[u8]) -> Self {
        match Encryption::parse(value) {
            Some(encryption) => Self::Encrypted(encryption),
            None => Metadata::parse(value).map_or(Self::Unreadable, Self::Plain),
        }
    }
}

impl Metadata {
    /// `None` unless the value is [`Stored::Plain`].
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<Self> {
        // `Object::parse` would read JSON a second time.
        if value.starts_with(b"{") {
            return Self::from_json(value);
        }
        let object = Object::parse(value)?;
        match object.encoding {
            Encoding::Protobuf => Self::from_protobuf(object),
            Encoding::Json => Self::from_json(object.body),
        }
    }

    /// The field numbers are those in `schema`.
    fn from_protobuf(object: Object<'_>) -> Option<Self> {
        let meta = wire::bytes_of(object.body, 1).filter(|meta| wire::is_message(meta))?;
        let repeated = |wanted: u64| {
            Fields(meta).filter_map(move |field| match field {
                (number, Value::Bytes(bytes)) if number == wanted => Some(bytes),
                _ => None,
            })
        };

        let owners = repeated(13).map(|owner| Owner {
            api_version: string_of(owner, 5),
            kind: string_of(owner, 1),
            name: string_of(owner, 3),
            uid: string_of(owner, 4),
        });
        Some(Self {
            api_version: object.api_version,
            kind: object.kind,
            uid: string_of(meta, 5),
            deletion_time: time_of(meta, 9),
            owners: owners.collect(),
            finalizers: repeated(14).map(|it| String::from_utf8_lossy(it).into_owned()).collect(),
        })
    }

    fn from_json(json: &[u8]) -> Option<Self> {
        let JsonObject { api_version, kind, metadata } = serde_json::from_slice(json).ok()?;
        let deletion_time = match metadata.deletion_timestamp {
            Some(text) => Some(parse_time(&text)?),
            None => None,
        };

        let owners = metadata.owner_references.unwrap_or_default();
        let finalizers = metadata.finalizers.unwrap_or_default();
        let uid = metadata.uid;
        let metadata = Self { api_version, kind, uid, deletion_time, owners, finalizers };
        (!metadata.kind.is_empty()).then_some(metadata)
    }
}

/// A string field of a protobuf message; empty if it is missing.
pub(super) fn string_of(message: &[u8], number: u64) -> String {
    String::from_utf8_lossy(wire::bytes_of(message, number).unwrap_or_default()).into_owned()
}

/// A `meta.v1.Time` field. Kubernetes encodes an unset time as an empty message.
pub(super) fn time_of(message: &[u8], number: u64) -> Option<i64> {
    match Fields(wire::bytes_of(message, number)?).next()? {
        (1, Value::Varint(seconds)) => Some(seconds.cast_signed()),
        _ => None,
    }
}

pub(super) fn parse_time(text: &str) -> Option<i64> {
    OffsetDateTime::parse(text, &Rfc3339).ok().map(OffsetDateTime::unix_timestamp)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JsonObject {
    api_version: String,
    kind: String,
    metadata: JsonMetadata,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct JsonMetadata {
    uid: String,
    deletion_timestamp: Option<String>,
    owner_references: Option<Vec<Owner>>,
    finalizers: Option<Vec<String>>,
}
