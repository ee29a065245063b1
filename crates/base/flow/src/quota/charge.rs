//! What a request can take from each quota. Its compares are only decided in `apply`, so a
//! transaction is charged for the more expensive of its branches.
//!
//! The traversals are recursive. The decoder has bounded the nesting of transactions.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use proto::access::Op;
use proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use proto::raw::{Response, TxnResponse};

use super::{Limits, Table};

/// Kubernetes puts this key before each compaction, which is what frees a quota's bytes.
const COMPACT_REV_KEY: &[u8] = b"compact_rev_key";
/// The stored bytes of a record besides its key and value, rounded up.
const RECORD_BYTES: u64 = 80;

/// The applied state of the store.
pub trait Stored {
    /// Whether a key is live.
    fn has_key(&self, key: &[u8]) -> bool;
    /// The live keys with a prefix.
    fn keys(&self, prefix: &Bytes) -> u64;
    /// The bytes of a prefix, with its history.
    fn bytes(&self, prefix: &[u8]) -> u64;
}

/// What the charge for a put depends on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Value {
    /// Only the request.
    Given,
    /// The key's current record: the put has `ignore_value`, and a quota limits its bytes.
    Kept,
}

/// The keys with a quota that a request may put, in any branch.
pub type PutKeys = BTreeMap<Bytes, Value>;

/// The size of the current record of each live key whose value is [kept](Value::Kept).
pub type RecordSizes = HashMap<Bytes, u64>;

/// The most that a request adds to one prefix.
#[derive(Debug)]
pub struct Charge {
    pub(super) prefix: Bytes,
    pub(super) limits: Limits,
    pub(super) bytes: u64,
    pub(super) new_keys: u64,
    /// The live keys that are put in any branch, if the number of keys is limited. A delete that is
    /// applied first makes them new keys.
    pub(super) updated_keys: Vec<Bytes>,
    pub(super) puts: u64,
    /// The puts whose rate no longer prefix limits.
    pub(super) direct_puts: u64,
}

/// Finds the keys for which a request is charged.
#[must_use]
pub fn put_keys(table: &Table, op: Op<'_>) -> PutKeys {
    let mut keys = PutKeys::new();
    add_put_keys(table, op, &mut keys);
    keys
}

fn add_put_keys(table: &Table, op: Op<'_>, keys: &mut PutKeys) {
    match op {
        Op::Put(put) if put.key != COMPACT_REV_KEY => {
            let matches = table.matches(&put.key);
            if matches.is_empty() {
                return;
            }

            let limits_bytes = matches.iter().any(|(_, quota)| quota.limits.bytes.is_some());
            let value = keys.entry(put.key.clone()).or_insert(Value::Given);
            if put.ignore_value && limits_bytes {
                *value = Value::Kept;
            }
        }
        Op::Txn(txn) => {
            for op in txn.success.iter().chain(&txn.failure).filter_map(Op::of) {
                add_put_keys(table, op, keys);
            }
        }
        Op::Put(_) | Op::Range(_) | Op::DeleteRange(_) => {}
    }
}

/// One charge for each prefix with a quota that the request may put to.
#[must_use]
pub fn charges(table: &Table, op: Op<'_>, stored: &dyn Stored, sizes: &RecordSizes) -> Vec<Charge> {
    match op {
        Op::Put(put) if put.key != COMPACT_REV_KEY => of_put(table, put, stored, sizes),
        Op::Txn(txn) => {
            let branch = |ops: &[RequestOp]| {
                let ops = ops.iter().filter_map(Op::of);
                merge(ops.map(|op| charges(table, op, stored, sizes)), u64::saturating_add)
            };
            merge([branch(&txn.success), branch(&txn.failure)].into_iter(), u64::max)
        }
        Op::Put(_) | Op::Range(_) | Op::DeleteRange(_) => Vec::new(),
    }
}

fn of_put(
    table: &Table,
    put: &PutRequest,
    stored: &dyn Stored,
    sizes: &RecordSizes,
) -> Vec<Charge> {
    let matches = table.matches(&put.key);
    if matches.is_empty() {
        return Vec::new();
    }

    let given = (put.key.len() + put.value.len()) as u64;
    let kept = sizes.get(&put.key).copied().filter(|_| put.ignore_value);
    let bytes = RECORD_BYTES + kept.unwrap_or(given);
    let is_update = stored.has_key(&put.key);
    let with_rate = matches.iter().filter(|(_, quota)| quota.limits.writes_per_second.is_some());
    let longest_with_rate = with_rate.map(|(length, _)| *length).max();

    let mut charges = Vec::with_capacity(matches.len());
    for (length, quota) in matches {
        // Keys and prefixes are copied, because a slice would keep the whole request in memory.
        let mut updated_keys = Vec::new();
        if is_update && quota.limits.keys.is_some() {
            updated_keys.push(Bytes::copy_from_slice(&put.key));
        }
        charges.push(Charge {
            prefix: Bytes::copy_from_slice(&put.key[..length]),
            limits: quota.limits,
            bytes,
            new_keys: u64::from(!is_update),
            updated_keys,
            puts: 1,
            direct_puts: u64::from(longest_with_rate == Some(length)),
        });
    }
    charges
}

/// Combines the charges that have the same prefix.
fn merge(
    mut lists: impl Iterator<Item = Vec<Charge>>,
    combine: fn(u64, u64) -> u64,
) -> Vec<Charge> {
    let mut all = lists.next().unwrap_or_default();
    all.extend(lists.flatten());

    all.sort_unstable_by(|a, b| a.prefix.cmp(&b.prefix));
    // `dedup_by` removes `next`, so its amounts are first added to `kept`.
    all.dedup_by(|next, kept| {
        let is_same = next.prefix == kept.prefix;
        if is_same {
            kept.bytes = combine(kept.bytes, next.bytes);
            kept.new_keys = combine(kept.new_keys, next.new_keys);
            kept.updated_keys.append(&mut next.updated_keys);
            kept.puts = combine(kept.puts, next.puts);
            kept.direct_puts = combine(kept.direct_puts, next.direct_puts);
        }
        is_same
    });
    all
}

/// The keys that a transaction has put. The default is for one that has failed.
#[derive(Default)]
pub struct ExecutedPuts<'a> {
    sorted_keys: Vec<&'a [u8]>,
}

impl<'a> ExecutedPuts<'a> {
    /// Follows the branches that the response reports.
    #[must_use]
    pub fn new(txn: &'a TxnRequest, response: &TxnResponse) -> Self {
        let mut puts = Self::default();
        puts.add(txn, response);
        puts.sorted_keys.sort_unstable();
        puts
    }

    fn add(&mut self, txn: &'a TxnRequest, response: &TxnResponse) {
        let branch = if response.succeeded { &txn.success } else { &txn.failure };
        for (op, result) in branch.iter().zip(&response.responses) {
            match (Op::of(op), &result.response) {
                (Some(Op::Put(put)), _) if put.key != COMPACT_REV_KEY => {
                    self.sorted_keys.push(&put.key);
                }
                (Some(Op::Txn(nested)), Some(Response::ResponseTxn(response))) => {
                    self.add(nested, response);
                }
                _ => {}
            }
        }
    }

    pub(super) fn count(&self, prefix: &[u8]) -> u64 {
        let first = self.sorted_keys.partition_point(|key| *key < prefix);
        self.sorted_keys[first..].partition_point(|key| key.starts_with(prefix)) as u64
    }
}
