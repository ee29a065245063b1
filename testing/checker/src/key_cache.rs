//! A client's cache of the keys seen in responses, and comparisons built from it.
//!
//! The cache may be incomplete and stale.

use bytes::Bytes;
use env::{Rng as _, SeededRng};
use proto::etcdserverpb::Compare;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{RangeResponse, TxnResponse};
use proto::mvccpb::KeyValue;
use std::collections::BTreeMap;

use crate::history::{Outcome, Reply};

pub const TARGETS: [CompareTarget; 5] = [
    CompareTarget::Version,
    CompareTarget::Create,
    CompareTarget::Mod,
    CompareTarget::Value,
    CompareTarget::Lease,
];
pub const RESULTS: [CompareResult; 4] =
    [CompareResult::Equal, CompareResult::Greater, CompareResult::Less, CompareResult::NotEqual];

/// The newest version of each key that one client has seen.
#[derive(Debug, Default)]
pub struct KeyCache {
    pairs: BTreeMap<Bytes, KeyValue>,
    /// The most recently seen key, which is the least likely to be stale.
    last: Bytes,
    newest: i64,
}

impl KeyCache {
    /// Creates an empty cache.
    pub const fn new() -> Self {
        Self { pairs: BTreeMap::new(), last: Bytes::new(), newest: 0 }
    }

    /// The newest revision seen in a header.
    pub const fn newest(&self) -> i64 {
        self.newest
    }

    /// The cached pair for a key, or all zeros if there is none.
    pub fn pair(&self, key: &Bytes) -> KeyValue {
        self.pairs.get(key).cloned().unwrap_or_default()
    }

    /// The most recently seen key.
    pub fn last(&self) -> Option<&Bytes> {
        Some(&self.last).filter(|key| !key.is_empty())
    }

    /// Updates the cache from the outcome of a call.
    pub fn observe(&mut self, outcome: &Outcome) {
        let Outcome::Done { header, reply, .. } = outcome else { return };
        self.newest = self.newest.max(header.revision);
        match reply {
            Reply::Range(reply) => self.observe_range(reply),
            Reply::Txn(reply) => self.observe_txn(reply),
            _ => {}
        }
    }

    fn observe_txn(&mut self, reply: &TxnResponse) {
        for operation in &reply.responses {
            match &operation.response {
                Some(Response::ResponseRange(range)) => self.observe_range(range),
                Some(Response::ResponseTxn(inner)) => self.observe_txn(inner),
                _ => {}
            }
        }
    }

    fn observe_range(&mut self, reply: &RangeResponse) {
        // Keys-only responses carry no value.
        for kv in reply.kvs.iter().filter(|kv| !kv.value.is_empty()) {
            let cached = self.pairs.entry(kv.key.clone()).or_default();
            if kv.mod_revision >= cached.mod_revision {
                cached.clone_from(kv);
                self.last = kv.key.clone();
            }
        }
    }

    /// A comparison with a random target and operator, against the cached value for `key` or a
    /// value close to it.
    pub fn compare(&self, rng: &mut SeededRng, key: Bytes, range_end: Bytes) -> Compare {
        let kv = self.pair(&key);
        let target = TARGETS[rng.below(TARGETS.len() as u64) as usize];
        let result = RESULTS[rng.below(RESULTS.len() as u64) as usize];
        let mut near = |number: i64| match rng.below(6) {
            0 => (number - 1).max(0),
            1 => number + 1,
            2 => 0,
            _ => number,
        };
        let given = match target {
            CompareTarget::Version => TargetUnion::Version(near(kv.version)),
            CompareTarget::Create => TargetUnion::CreateRevision(near(kv.create_revision)),
            CompareTarget::Mod => TargetUnion::ModRevision(near(kv.mod_revision)),
            CompareTarget::Value => TargetUnion::Value(kv.value),
            CompareTarget::Lease => TargetUnion::Lease(near(kv.lease)),
        };
        Compare {
            key,
            range_end,
            target: target as i32,
            result: result as i32,
            target_union: Some(given),
        }
    }
}
