//! A write to one key, and what became of it.

use bytes::Bytes;
use proto::mvccpb::KeyValue;

/// What a change does to its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Action {
    /// The key is missing.
    #[default]
    Create,
    /// The key has another value or lease.
    Update,
    /// The desired state lacks the key.
    Delete,
}

impl Action {
    /// The action for two states of a key that differ.
    pub const fn between(desired: Option<&KeyValue>, current: Option<&KeyValue>) -> Self {
        match (desired, current) {
            (Some(_), Some(_)) => Self::Update,
            (Some(_), None) => Self::Create,
            (None, _) => Self::Delete,
        }
    }

    /// The word in the output.
    pub const fn verb(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Update => "update",
            Self::Delete => "delete",
        }
    }
}

/// What became of a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Written, or in a dry run, to be written.
    Accepted,
    /// The desired lease has expired or was revoked.
    LeaseNotFound,
    /// The key is attached to this lease in the cluster.
    Leased(i64),
    /// The key had a lease when it was exported.
    LeasedInFile,
    /// Another client wrote the key after it was read.
    Conflict,
    /// The write and its comparison exceed the limit on the size of a request.
    TooLarge,
    /// A deletion that was not sent, because a put was too large.
    AfterRefusedPut,
    /// The Kubernetes object would do harm, for this reason in escaped text.
    Harmful(String),
    /// The key holds another Kubernetes object.
    OtherUid,
    /// The key holds a Kubernetes object whose UID cannot be read.
    UnreadableUid,
    /// The Kubernetes object still exists, but is marked for deletion.
    Marked,
    /// The Kubernetes object was reported as accepted, but has been deleted since.
    Vanished,
}

/// A write to one key.
#[derive(Debug, Default)]
pub struct Change {
    /// Follows from the two states that were read.
    pub action: Action,
    /// Not escaped.
    pub key: Bytes,
    /// The desired value; empty for a deletion.
    pub value: Bytes,
    /// The desired lease; 0 for none, and for a deletion.
    pub lease: i64,
    /// The key's `mod_revision` when it was read; 0 if it was missing.
    pub mod_revision: i64,
    /// `None` until the change is written or skipped, and if its request failed.
    pub outcome: Option<Outcome>,
    /// Whether the desired or the current value is a Kubernetes object.
    pub(crate) is_object: bool,
    /// The object's place in its family, of which the owner has 0.
    pub(crate) depth: usize,
    /// Where the plan keeps the change.
    pub(crate) position: u64,
    /// The revision of the write; 0 before it.
    pub(crate) revision: i64,
}

impl Change {
    /// The creation of an old Kubernetes object.
    pub(crate) fn creation(kv: KeyValue) -> Self {
        let KeyValue { key, value, lease, .. } = kv;
        Self { key, value, lease, is_object: true, ..Self::default() }
    }

    /// The bytes that count towards a batch.
    pub(crate) const fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}
