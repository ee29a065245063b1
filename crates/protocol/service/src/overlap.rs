//! Detects transactions that would write a key twice (etcd `v3rpc/key.go`, `checkIntervals`).
//!
//! On one path through the branches, a key may not be put twice, nor both put and deleted. As in
//! Go, an open-ended delete (`range_end` of one zero byte) counts as deleting nothing. A later put
//! with `ignore_value` or `ignore_lease` on a key in that range is still rejected: it could only
//! fail during apply, which crashes Go members.
//!
//! Invariant of [`Ranges`]: its ranges are non-empty, disjoint and not adjacent.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, RequestOp};

/// The keys that a list of operations may put or delete.
#[derive(Debug, Default)]
struct Writes {
    puts: BTreeSet<Bytes>,
    deletes: Ranges,
}

/// Checks the operations of one branch for overlaps.
///
/// # Errors
/// `etcdserver: duplicate key given in txn request`; `etcdserver: key not found` for a put that
/// keeps the value or lease of a key that an earlier operation deletes.
pub(crate) fn check(ops: &[RequestOp]) -> Result<(), EtcdError> {
    let is_txn = |op: &RequestOp| matches!(op.request, Some(Request::RequestTxn(_)));
    if ops.len() < 2 && !ops.iter().any(is_txn) {
        return Ok(());
    }
    writes(ops)?;
    deleted_from(ops, None).map(|_| ())
}

/// The smallest start key of an open-ended delete that `ops` may run, in any branch. `before` is
/// the same for the preceding operations.
fn deleted_from<'a>(
    ops: &'a [RequestOp],
    before: Option<&'a Bytes>,
) -> Result<Option<&'a Bytes>, EtcdError> {
    let mut from = before;
    for op in ops {
        match &op.request {
            Some(Request::RequestDeleteRange(delete)) if delete.range_end == b"\0"[..] => {
                from = first(from, Some(&delete.key));
            }
            Some(Request::RequestPut(put))
                if (put.ignore_value || put.ignore_lease)
                    && from.is_some_and(|from| *from <= put.key) =>
            {
                return Err(EtcdError::KeyNotFound);
            }
            Some(Request::RequestTxn(txn)) => {
                // Either branch may run, so the later operations must allow for both.
                let success = deleted_from(&txn.success, from)?;
                let failure = deleted_from(&txn.failure, from)?;
                from = first(success, failure);
            }
            _ => {}
        }
    }
    Ok(from)
}

fn first<'a>(one: Option<&'a Bytes>, other: Option<&'a Bytes>) -> Option<&'a Bytes> {
    one.into_iter().chain(other).min()
}

fn writes(ops: &[RequestOp]) -> Result<Writes, EtcdError> {
    // The three passes are those of Go etcd. This level's deletes come first, so that they conflict
    // with puts in any position.
    let mut all = Writes::default();
    for op in ops {
        if let Some(Request::RequestDeleteRange(delete)) = &op.request {
            all.deletes.insert_delete(delete);
        }
    }

    // As in Go etcd, a nested put does not conflict with a delete in a later nested transaction.
    for op in ops {
        if let Some(Request::RequestTxn(txn)) = &op.request {
            let success = writes(&txn.success)?;
            let failure = writes(&txn.failure)?;
            for key in &success.puts {
                all.put(key)?;
            }
            // Only one branch runs, so both may put the same key.
            for key in failure.puts.difference(&success.puts) {
                all.put(key)?;
            }
            all.deletes.merge(success.deletes);
            all.deletes.merge(failure.deletes);
        }
    }

    for op in ops {
        if let Some(Request::RequestPut(put)) = &op.request {
            all.put(&put.key)?;
        }
    }
    Ok(all)
}

impl Writes {
    fn put(&mut self, key: &Bytes) -> Result<(), EtcdError> {
        if self.deletes.contains(key) {
            return Err(EtcdError::DuplicateKey);
        }
        let is_new = self.puts.insert(key.clone());
        if is_new { Ok(()) } else { Err(EtcdError::DuplicateKey) }
    }
}

/// A set of keys, stored as a map from range start to exclusive range end.
#[derive(Debug, Default)]
struct Ranges(BTreeMap<Bytes, Bytes>);

impl Ranges {
    fn insert_delete(&mut self, delete: &DeleteRangeRequest) {
        let start = delete.key.clone();
        let end = if delete.range_end.is_empty() {
            // The successor of the key, so that the range holds only that key.
            let mut end = start.to_vec();
            end.push(0);
            end.into()
        } else {
            delete.range_end.clone()
        };
        self.insert(start, end);
    }

    fn insert(&mut self, mut start: Bytes, mut end: Bytes) {
        if start >= end {
            return;
        }

        // Merge every overlapping or adjacent range into the new one. Those are the last ranges
        // that start at or before its end.
        while let Some((other_start, other_end)) = self.0.range(..=end.clone()).next_back() {
            if *other_end < start {
                break;
            }
            start = start.min(other_start.clone());
            end = end.max(other_end.clone());
            let merged = other_start.clone();
            self.0.remove(&merged);
        }

        self.0.insert(start, end);
    }

    fn merge(&mut self, other: Self) {
        for (start, end) in other.0 {
            self.insert(start, end);
        }
    }

    fn contains(&self, key: &Bytes) -> bool {
        self.0.range(..=key.clone()).next_back().is_some_and(|(_, end)| key < end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delete(key: &'static str, end: &'static str) -> DeleteRangeRequest {
        DeleteRangeRequest { key: key.into(), range_end: end.into(), ..Default::default() }
    }

    #[test]
    fn adjacent_ranges_are_merged() {
        let mut ranges = Ranges::default();
        for (start, end) in [("c", "d"), ("a", "b"), ("f", ""), ("b", "c"), ("z", "a")] {
            ranges.insert_delete(&delete(start, end));
        }
        let all: Vec<(&[u8], &[u8])> = ranges.0.iter().map(|(s, e)| (&s[..], &e[..])).collect();
        assert_eq!(all, [(&b"a"[..], &b"d"[..]), (b"f", b"f\0")]);
        for (key, inside) in [("a", true), ("cz", true), ("d", false), ("f", true), ("fa", false)] {
            assert_eq!(ranges.contains(&Bytes::from(key)), inside, "{key}");
        }
    }
}
