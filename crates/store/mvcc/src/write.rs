//! A write transaction. Its changes go into the index and the backend immediately, and are rolled
//! back if it fails.
//!
//! Invariants: all changes have the store's next main revision and are numbered from 0; a
//! transaction dropped without [`commit`](Write::commit) leaves store and backend unchanged.

use std::ops::ControlFlow;

use backend::{Backend, Savepoint};
use bytes::Bytes;
use types::{KeyRange, LeaseId, RecordKey, Revision};

use crate::index::{Direction, Index};
use crate::record::{self, Record};
use crate::{Deferred, ReadView, Store};

/// A key that a transaction changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Changed {
    /// The key that was put or deleted.
    pub key: Bytes,
    /// The key's new lease. [`LeaseId::NONE`] if it has none or was deleted.
    pub lease: LeaseId,
}

/// The operations of a request, counted as Go etcd does for `etcd_mvcc_*_total` and
/// `etcd_debugging_mvcc_total_put_size_in_bytes`.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Counts {
    /// Ranges, including those for compares and previous values.
    pub ranges: u64,
    /// Put operations.
    pub puts: u64,
    /// Delete-range operations, regardless of the number of keys deleted.
    pub deletes: u64,
    /// Bytes of keys and values put.
    pub put_bytes: u64,
    /// Transactions of more than one operation.
    pub txns: u64,
}

impl Counts {
    /// Closes what Go etcd's store treats as one transaction, and counts it if it has several
    /// operations.
    pub(crate) const fn close_txn(mut self) -> Self {
        if self.ranges + self.puts + self.deletes > 1 {
            self.txns += 1;
        }
        self
    }

    pub(crate) const fn plus(self, other: Self) -> Self {
        Self {
            ranges: self.ranges + other.ranges,
            puts: self.puts + other.puts,
            deletes: self.deletes + other.deletes,
            put_bytes: self.put_bytes + other.put_bytes,
            txns: self.txns + other.txns,
        }
    }
}

/// The result of an executed request.
#[derive(Clone, PartialEq, Debug)]
pub struct Applied<R> {
    /// The response. Its header has only the revision.
    pub response: R,
    /// The results that the response lacks. If there are any, they and the response make a
    /// [`Draft`](crate::Draft).
    pub deferred: Vec<Deferred>,
    /// The changes in order. A key changed twice appears twice.
    pub changes: Vec<Changed>,
    /// The operation counts, for metrics.
    pub counts: Counts,
}

/// A write transaction in progress.
pub(crate) struct Write<'a> {
    store: &'a mut Store,
    backend: &'a mut Backend,
    changes: Vec<Changed>,
    /// The index and the backend's savepoint to return to on drop; `None` without rollback.
    undo: Option<(Index, Savepoint)>,
}

/// Whether a transaction supports rollback.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Undo {
    /// Rollback is supported, at the cost of copying the index paths that change.
    Possible,
    /// No rollback: after the first change only a backend error is possible, which is fatal.
    Needless,
}

impl<'a> Write<'a> {
    pub(crate) fn begin(store: &'a mut Store, backend: &'a mut Backend, undo: Undo) -> Self {
        let undo = (undo == Undo::Possible).then(|| (store.index.clone(), backend.savepoint()));
        Self { store, backend, changes: Vec::new(), undo }
    }

    /// The revision seen by reads in the transaction: its own once it has changed something.
    pub(crate) fn revision(&self) -> i64 {
        self.store.revision + i64::from(!self.changes.is_empty())
    }

    /// A view for reads in the transaction, including its own changes.
    pub(crate) fn view(&self) -> ReadView {
        ReadView { revision: self.revision(), queue_heads: None, ..self.store.view(self.backend) }
    }

    fn next_revision(&self) -> Revision {
        Revision::new(self.store.revision + 1, self.changes.len() as i64)
    }

    /// Writes a key.
    pub(crate) fn put(&mut self, key: &Bytes, value: &[u8], lease: LeaseId) {
        let revision = self.next_revision();
        let entry = self.store.index.put(key, revision, lease);

        let record = Record {
            key,
            create_revision: entry.create,
            mod_revision: revision.main,
            version: entry.version,
            value,
            lease,
        };
        let record_key = RecordKey { revision, tombstone: false };
        self.backend.put_record(record_key, record.encode());
        self.changes.push(Changed { key: key.clone(), lease });
    }

    /// Deletes the keys of a range and returns their number.
    pub(crate) fn delete_range(&mut self, keys: &KeyRange) -> i64 {
        let mut to_delete: Vec<Bytes> = Vec::new();
        let at = self.revision();
        self.store.index.visit(keys, at, Direction::Ascending, &mut |key, _| {
            to_delete.push(key.to_vec().into());
            ControlFlow::Continue(())
        });
        if to_delete.is_empty() {
            return 0;
        }

        let deleted = to_delete.len() as i64;
        self.store.index.delete(&to_delete, self.next_revision());
        for key in to_delete {
            let record_key = RecordKey { revision: self.next_revision(), tombstone: true };
            self.backend.put_record(record_key, record::tombstone(&key));
            self.changes.push(Changed { key, lease: LeaseId::NONE });
        }
        deleted
    }

    /// Commits the transaction. Returns its changes and the store's new revision.
    pub(crate) fn commit(mut self) -> (Vec<Changed>, i64) {
        // Keep the drop at the end of this function from rolling the changes back.
        self.undo = None;
        self.store.revision = self.revision();
        (std::mem::take(&mut self.changes), self.store.revision)
    }
}

impl Drop for Write<'_> {
    fn drop(&mut self) {
        env::planted!("partial-txn-kept", {
            self.store.revision = self.revision();
            self.undo = None;
        });
        if let Some((index, savepoint)) = self.undo.take() {
            self.store.index = index;
            self.backend.rollback(savepoint);
        }
    }
}
