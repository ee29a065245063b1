//! Merges the desired and the current keys into the changes that make them equal.

use bytes::Bytes;
use cli::failure::Failure;
use proto::mvccpb::KeyValue;
use std::cmp::Ordering;

use super::source::{Desired, Source};

/// What a change does to its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    Create,
    Update,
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
    /// The key holds another Kubernetes object, or one whose UID cannot be read.
    OtherUid(&'static str),
}

/// A write to one key.
#[derive(Debug)]
pub struct Change {
    pub action: Action,
    pub key: Bytes,
    /// The desired value; empty for a deletion.
    pub value: Bytes,
    /// The desired lease; 0 for none, and for a deletion.
    pub lease: i64,
    /// The key's `mod_revision` when it was read; 0 if it was missing.
    pub mod_revision: i64,
    /// `None` until the change is written or skipped, and if its request failed.
    pub outcome: Option<Outcome>,
}

impl Change {
    /// Compares two states of a key. Copies the bytes, since a slice would keep its page in memory.
    fn between(
        desired: Option<&KeyValue>,
        current: Option<&KeyValue>,
        leased: Leased,
    ) -> Option<Self> {
        let action = Action::between(desired, current);
        let is_same_value = desired.map(|it| &it.value) == current.map(|it| &it.value);
        let [lease, held_by] = [desired, current].map(|kv| kv.map_or(0, |kv| kv.lease));

        // A change that already has an outcome is reported, but never written.
        let if_held = (held_by != 0).then_some(Outcome::Leased(held_by));
        let outcome = match leased {
            Leased::Skipped if lease != 0 => Some(Outcome::LeasedInFile),
            _ if is_same_value && lease == held_by => return None,
            Leased::Skipped => if_held,
            Leased::NeverDeleted if action == Action::Delete => if_held,
            Leased::NeverDeleted => None,
        };

        Some(Self {
            action,
            key: Bytes::copy_from_slice(&desired.or(current)?.key),
            value: desired.map(|it| Bytes::copy_from_slice(&it.value)).unwrap_or_default(),
            lease: if leased == Leased::Skipped { 0 } else { lease },
            mod_revision: current.map_or(0, |current| current.mod_revision),
            outcome,
        })
    }
}

/// The actions that a diff may have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    Create,
    CreateAndUpdate,
    All,
}

/// What happens to keys with a lease.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Leased {
    /// A running client owns the key. Deleting a held lock would give it to a second client.
    NeverDeleted,
    /// A file's leases may be those of another cluster, and a write would detach the current lease.
    Skipped,
}

/// The desired and the current state of a key. At least one exists.
pub type Pair = (Option<KeyValue>, Option<KeyValue>);

/// The changes that have not been returned yet.
pub struct Diff<'a> {
    pub desired: Desired<'a>,
    pub current: Source<'a>,
    pub scope: Scope,
    pub leased: Leased,
}

impl Diff<'_> {
    /// Returns the next key in the scope, whether it differs or not; `None` after the last.
    ///
    /// # Errors
    /// If a page cannot be read.
    pub async fn next_pair(&mut self) -> Result<Option<Pair>, Failure> {
        loop {
            let order = match (self.desired.peek().await?, self.current.peek().await?) {
                (Some(desired), Some(current)) => desired.key.cmp(&current.key),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) if self.scope == Scope::All => Ordering::Greater,
                (None, _) => return Ok(None),
            };
            let desired = if order.is_le() { self.desired.pop().await? } else { None };
            let current = if order.is_ge() { self.current.pop() } else { None };
            match self.scope {
                Scope::Create if current.is_some() => {}
                Scope::CreateAndUpdate if desired.is_none() => {}
                _ => return Ok(Some((desired, current))),
            }
        }
    }

    /// Returns the next change in the order of the keys; `None` after the last.
    ///
    /// # Errors
    /// If a page cannot be read.
    pub async fn next_change(&mut self) -> Result<Option<Change>, Failure> {
        while let Some((desired, current)) = self.next_pair().await? {
            if let Some(change) = Change::between(desired.as_ref(), current.as_ref(), self.leased) {
                return Ok(Some(change));
            }
        }
        Ok(None)
    }
}
