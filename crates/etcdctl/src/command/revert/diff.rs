//! Merges the old and the current keys into the changes that turn the current ones into the old.

use bytes::Bytes;
use cli::failure::Failure;
use proto::mvccpb::KeyValue;
use std::cmp::Ordering;

use super::source::{Old, Source};

/// The most changes in a batch: the default of the server's `--max-txn-ops`.
const BATCH_CHANGES_MAX: usize = 128;

/// The size of keys and values that completes a batch. The server's default limit is 1.5 MiB.
pub const BATCH_BYTES: usize = 1 << 20;

/// What a change does to its key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    Create,
    Update,
    Delete,
}

/// What became of a change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// Written, or in a dry run, to be written.
    Accepted,
    /// The old lease has expired or was revoked.
    LeaseNotFound,
    /// The key would be deleted, but is attached to this lease.
    Leased(i64),
    /// Another client wrote the key after it was read.
    Conflict,
    /// The write and its comparison exceed the limit on the size of a request.
    TooLarge,
}

/// A write to one key.
#[derive(Debug)]
pub struct Change {
    pub action: Action,
    pub key: Bytes,
    /// The old value; empty for a deletion.
    pub value: Bytes,
    /// The old lease; 0 for none, and for a deletion.
    pub lease: i64,
    /// The key's `mod_revision` when it was read; 0 if it was missing.
    pub mod_revision: i64,
    /// `None` until the change is written or skipped, and if its request failed.
    pub outcome: Option<Outcome>,
}

impl Change {
    /// Compares two states of a key. Copies the bytes, since a slice would keep its page in memory.
    fn between(old: Option<&KeyValue>, current: Option<&KeyValue>) -> Option<Self> {
        let action = match (old, current) {
            (Some(old), Some(now)) if (&old.value, old.lease) == (&now.value, now.lease) => {
                return None;
            }
            (Some(_), Some(_)) => Action::Update,
            (Some(_), None) => Action::Create,
            (None, _) => Action::Delete,
        };
        Some(Self {
            action,
            key: Bytes::copy_from_slice(&old.or(current)?.key),
            value: old.map(|old| Bytes::copy_from_slice(&old.value)).unwrap_or_default(),
            lease: old.map_or(0, |old| old.lease),
            mod_revision: current.map_or(0, |current| current.mod_revision),
            outcome: None,
        })
    }
}

/// The changes that have not been returned yet.
pub struct Diff<'a> {
    pub old: Old<'a>,
    pub current: Source<'a>,
    /// Keys that exist are left as they are.
    pub deleted_only: bool,
    /// Keys with a lease are not deleted. A backup does not show the current lock holder, and on a
    /// restored member every lease expires, since no client renews it there.
    pub keeps_leased: bool,
}

impl Diff<'_> {
    /// Returns the next changes in the order of their keys; none after the last.
    ///
    /// # Errors
    /// If a page cannot be read.
    pub async fn next_batch(&mut self) -> Result<Vec<Change>, Failure> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_CHANGES_MAX && bytes < BATCH_BYTES {
            let order = match (self.old.peek().await?, self.current.peek().await?) {
                (Some(old), Some(current)) => old.key.cmp(&current.key),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) if !self.deleted_only => Ordering::Greater,
                (None, _) => break,
            };
            let old = if order.is_le() { self.old.pop().await? } else { None };
            let current = if order.is_ge() { self.current.pop() } else { None };
            if !(self.deleted_only && current.is_some())
                && let Some(mut change) = Change::between(old.as_ref(), current.as_ref())
            {
                let kept = current.filter(|it| self.keeps_leased && old.is_none() && it.lease != 0);
                change.outcome = kept.map(|kept| Outcome::Leased(kept.lease));
                bytes += change.key.len() + change.value.len();
                batch.push(change);
            }
        }
        Ok(batch)
    }
}
