//! What a request can take from each quota. Its compares are only decided in `apply`, so a
//! transaction is charged for the more expensive of its branches.

use bytes::Bytes;
use proto::access::Op;
use proto::etcdserverpb::{PutRequest, RequestOp};

use super::{Limits, Table};

/// Kubernetes puts this key before each compaction, which is what frees a quota's bytes.
const COMPACT_REV_KEY: &[u8] = b"compact_rev_key";
/// The stored bytes of a record besides its key and value, rounded up.
const RECORD_BYTES: u64 = 80;

/// The applied state of the store.
pub trait Stored {
    /// Whether a key is live.
    fn has_key(&self, key: &[u8]) -> bool;
    /// The size of a key's current record.
    fn record_bytes(&self, key: &[u8]) -> u64;
    /// The live keys with a prefix.
    fn keys(&self, prefix: &Bytes) -> u64;
    /// The bytes of a prefix, with its history.
    fn bytes(&self, prefix: &[u8]) -> u64;
}

/// The most that a request adds to one prefix.
#[derive(Debug)]
pub struct Charge {
    pub(super) prefix: Bytes,
    pub(super) limits: Limits,
    pub(super) bytes: u64,
    pub(super) new_keys: u64,
    pub(super) puts: u64,
}

/// One charge for each prefix with a quota that the request may put to. The decoder has bounded the
/// nesting of transactions.
#[must_use]
pub fn charges(table: &Table, op: Op<'_>, stored: &dyn Stored) -> Vec<Charge> {
    match op {
        Op::Put(put) if put.key != COMPACT_REV_KEY => of_put(table, put, stored),
        Op::Txn(txn) => {
            let branch = |ops: &[RequestOp]| {
                let each = ops.iter().filter_map(Op::of).map(|op| charges(table, op, stored));
                merge(each, u64::saturating_add)
            };
            merge([branch(&txn.success), branch(&txn.failure)].into_iter(), u64::max)
        }
        Op::Put(_) | Op::Range(_) | Op::DeleteRange(_) => Vec::new(),
    }
}

fn of_put(table: &Table, put: &PutRequest, stored: &dyn Stored) -> Vec<Charge> {
    let matches = table.matches(&put.key);
    if matches.is_empty() {
        return Vec::new();
    }
    let kept = if put.ignore_value { stored.record_bytes(&put.key) } else { 0 };
    let bytes = RECORD_BYTES + kept.max((put.key.len() + put.value.len()) as u64);
    let new_keys = u64::from(!stored.has_key(&put.key));
    let each = matches.into_iter().map(|(length, quota)| {
        // A slice would keep the whole request in memory.
        let prefix = Bytes::copy_from_slice(&put.key[..length]);
        Charge { prefix, limits: quota.limits, bytes, new_keys, puts: 1 }
    });
    each.collect()
}

/// Combines the charges that have the same prefix.
fn merge(
    mut lists: impl Iterator<Item = Vec<Charge>>,
    combine: fn(u64, u64) -> u64,
) -> Vec<Charge> {
    let mut all = lists.next().unwrap_or_default();
    all.extend(lists.flatten());
    all.sort_unstable_by(|a, b| a.prefix.cmp(&b.prefix));
    all.dedup_by(|next, kept| {
        let is_same = next.prefix == kept.prefix;
        if is_same {
            kept.bytes = combine(kept.bytes, next.bytes);
            kept.new_keys = combine(kept.new_keys, next.new_keys);
            kept.puts = combine(kept.puts, next.puts);
        }
        is_same
    });
    all
}
