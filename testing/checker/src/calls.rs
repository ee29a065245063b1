//! Generates random calls for a key-value client.

use bytes::Bytes;
use env::{Rng as _, SeededRng};
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use types::LeaseId;

use crate::history::{Call, Outcome, Refusal, Reply};
use crate::key_cache::KeyCache;
use crate::shapes::{Branch, Shape};

/// A comparison that holds if the key's mod revision is `revision` (0 for a missing key).
#[must_use]
pub const fn unchanged_since(key: Bytes, revision: i64) -> Compare {
    Compare {
        key,
        target: CompareTarget::Mod as i32,
        result: CompareResult::Equal as i32,
        target_union: Some(TargetUnion::ModRevision(revision)),
        range_end: Bytes::new(),
    }
}

/// Historical reads go back at most this many revisions.
const PAST_MAX: u64 = 200;
/// Lease TTLs in seconds: the minimum and the random spread above it.
const TTL_MIN: i64 = 2;
const TTL_SPREAD: u64 = 8;

/// All sort targets of a range request.
const SORTS: [SortTarget; 5] =
    [SortTarget::Key, SortTarget::Version, SortTarget::Create, SortTarget::Mod, SortTarget::Value];

/// The call generator of one client.
#[derive(Debug)]
pub struct Calls {
    client: u32,
    keys: u64,
    value_bytes_max: u64,
    values_made: u64,
    cache: KeyCache,
    reads_past_in_txns: bool,
    /// The number of leases requested so far. `None` if the client uses no leases.
    leases_requested: Option<i64>,
    /// The client's current lease.
    lease: LeaseId,
    /// The shapes of further transactions. Empty if the client sends none.
    shapes: Vec<Shape>,
}

impl Calls {
    /// Creates a generator for client number `client`, over `keys` keys and with values of up to
    /// `value_bytes_max` bytes.
    #[must_use]
    pub const fn new(client: u32, keys: u64, value_bytes_max: u64) -> Self {
        Self {
            client,
            keys,
            value_bytes_max,
            values_made: 0,
            cache: KeyCache::new(),
            reads_past_in_txns: false,
            leases_requested: None,
            lease: LeaseId::NONE,
            shapes: Vec::new(),
        }
    }

    /// Lets some transactions read at old, possibly compacted revisions. Not for etcd 3.5, whose
    /// members then diverge (etcd #18667).
    #[must_use]
    pub const fn reading_past_in_txns(mut self) -> Self {
        self.reads_past_in_txns = true;
        self
    }

    /// Attaches some keys to leases, which are left to expire.
    #[must_use]
    pub const fn with_leases(mut self) -> Self {
        self.leases_requested = Some(0);
        self
    }

    /// Adds transactions of every [`Shape`] that has an operation. Go etcd serves one with only
    /// compares from stale state, which the checker rejects.
    #[must_use]
    pub fn with_shapes(mut self) -> Self {
        self.shapes = Shape::all();
        self.shapes.retain(|shape| {
            !matches!(shape, Shape::Branches { success: Branch::Empty, failure: Branch::Empty, .. })
        });
        self
    }

    /// Generates the next call.
    pub fn next(&mut self, rng: &mut SeededRng) -> Call {
        match rng.below(100) {
            0..2 => self.grant(rng),
            2..24 => Call::Put(self.put(rng)),
            24..30 if !self.shapes.is_empty() => Call::Txn(self.shaped_txn(rng)),
            24..36 => Call::Txn(self.compare_and_swap(rng)),
            36..48 => Call::Txn(self.nested_conditional_write(rng)),
            48..54 => Call::Txn(self.multi_op_txn(rng)),
            54..60 => Call::Delete(self.delete(rng)),
            60..78 => Call::Range(self.range(rng, 0, false)),
            78..92 => Call::Range(self.range(rng, 0, true)),
            _ => {
                let past = self.cache.newest() - rng.below(PAST_MAX) as i64;
                let serializable = rng.below(2) == 0;
                Call::Range(self.range(rng, past.max(1), serializable))
            }
        }
    }

    /// Updates the client's view of keys and of its lease from the outcome of a call.
    pub fn observe(&mut self, outcome: &Outcome) {
        self.cache.observe(outcome);
        match outcome {
            Outcome::Done { reply: Reply::Grant { id, .. }, .. } => self.lease = *id,
            Outcome::Refused { reason: Refusal::LeaseNotFound, .. } => self.lease = LeaseId::NONE,
            _ => {}
        }
    }

    /// A lease grant, or a put if the client uses no leases.
    fn grant(&mut self, rng: &mut SeededRng) -> Call {
        let Some(leases_requested) = &mut self.leases_requested else {
            return Call::Put(self.put(rng));
        };
        *leases_requested += 1;
        // The client number and the counter make the id unique.
        let id = (i64::from(self.client) + 1) << 32 | 1 << 31 | *leases_requested;
        let ttl = TTL_MIN + rng.below(TTL_SPREAD) as i64;
        Call::Grant(LeaseGrantRequest { ttl, id })
    }

    /// The lease id for a put. Usually 0.
    fn random_lease(&self, rng: &mut SeededRng) -> i64 {
        if rng.below(4) == 0 { self.lease.get() } else { 0 }
    }

    fn key(&self, rng: &mut SeededRng) -> Bytes {
        format!("k/{:03}", rng.below(self.keys)).into()
    }

    /// A value that is unique across all calls.
    fn value(&mut self, rng: &mut SeededRng) -> Bytes {
        self.values_made += 1;
        let mut value = format!("{}:{}:", self.client, self.values_made).into_bytes();
        let length = rng.below(self.value_bytes_max) as usize;
        value.resize(value.len().max(length), b'.');
        value.into()
    }

    fn put(&mut self, rng: &mut SeededRng) -> PutRequest {
        let key = self.key(rng);
        let mut put = PutRequest { key, value: self.value(rng), ..PutRequest::default() };
        match rng.below(20) {
            0..6 => put.prev_kv = true,
            6 => put.ignore_lease = true,
            7 => (put.ignore_value, put.value) = (true, Bytes::new()),
            _ => put.lease = self.random_lease(rng),
        }
        put
    }

    fn delete(&self, rng: &mut SeededRng) -> DeleteRangeRequest {
        let (key, prev_kv) = (self.key(rng), rng.below(3) == 0);
        let range_end = if rng.below(4) == 0 { self.short_range_end(&key) } else { Bytes::new() };
        DeleteRangeRequest { key, range_end, prev_kv }
    }

    /// The `range_end` of a range of four keys that starts at `key`.
    fn short_range_end(&self, key: &Bytes) -> Bytes {
        let number = std::str::from_utf8(&key[2..]).ok().and_then(|text| text.parse::<u64>().ok());
        format!("k/{:03}", number.unwrap_or_default() + 4).into()
    }

    fn range(&self, rng: &mut SeededRng, revision: i64, serializable: bool) -> RangeRequest {
        let key = self.key(rng);
        let mut range = RangeRequest { key, revision, serializable, ..RangeRequest::default() };
        if rng.below(3) == 0 {
            range.range_end = self.short_range_end(&range.key);
            match rng.below(12) {
                0 => range.limit = 2,
                1 => range.count_only = true,
                2 => range.keys_only = true,
                3..7 => sort(&mut range, rng),
                7..10 => self.filter(&mut range, rng),
                _ => {}
            }
        }
        range
    }

    /// Adds revision filters based on the mod or create revision of the range's first key.
    fn filter(&self, range: &mut RangeRequest, rng: &mut SeededRng) {
        let cached = self.cache.pair(&range.key);
        match rng.below(5) {
            0 => range.min_mod_revision = cached.mod_revision,
            1 => range.max_mod_revision = cached.mod_revision,
            2 => range.min_create_revision = cached.create_revision,
            3 => range.max_create_revision = cached.create_revision,
            _ => {
                range.min_create_revision = cached.create_revision;
                range.max_mod_revision = cached.mod_revision;
                sort(range, rng);
            }
        }
    }

    fn shaped_txn(&mut self, rng: &mut SeededRng) -> TxnRequest {
        let shape = self.shapes[rng.below(self.shapes.len() as u64) as usize];
        shape.request(&self.key(rng), &self.value(rng))
    }

    /// Writes a key if it is unchanged since the client last saw it, and otherwise reads it.
    fn compare_and_swap(&mut self, rng: &mut SeededRng) -> TxnRequest {
        let key = self.key(rng);
        let compare = unchanged_since(key.clone(), self.cache.pair(&key).mod_revision);
        let put = PutRequest { key: key.clone(), value: self.value(rng), ..PutRequest::default() };
        let get = RangeRequest { key, ..RangeRequest::default() };
        TxnRequest {
            compare: vec![compare],
            // The range returns the mod revision for the client's next compare-and-swap.
            success: vec![op(Request::RequestPut(put)), op(Request::RequestRange(get.clone()))],
            failure: vec![op(Request::RequestRange(get))],
        }
    }

    /// A conditional write whose branches may each contain another one.
    fn nested_conditional_write(&mut self, rng: &mut SeededRng) -> TxnRequest {
        let number = rng.below(self.keys);
        let mut txn = self.conditional_write(rng, number);
        for branch in [&mut txn.success, &mut txn.failure] {
            if rng.below(3) == 0 {
                // A nested transaction must not put a key that the outer one puts.
                let inner = self.conditional_write(rng, (number + 1) % self.keys);
                branch.push(op(Request::RequestTxn(inner)));
            }
        }
        txn
    }

    /// Puts a key if comparisons on random keys hold; otherwise deletes it or puts another value.
    /// If the branches read nothing, only the comparisons need read permission.
    fn conditional_write(&mut self, rng: &mut SeededRng, number: u64) -> TxnRequest {
        let key: Bytes = format!("k/{number:03}").into();
        let compare = (0..=rng.below(2)).map(|_| self.compare(rng)).collect();
        let mut put = || {
            let (value, lease, prev_kv) =
                (self.value(rng), self.random_lease(rng), rng.below(4) == 0);
            let put = PutRequest { key: key.clone(), value, lease, prev_kv, ..Default::default() };
            op(Request::RequestPut(put))
        };
        let (mut success, mut failure) = (vec![put()], vec![put()]);
        if rng.below(2) == 0 {
            let delete = DeleteRangeRequest { key: key.clone(), ..Default::default() };
            failure = vec![op(Request::RequestDeleteRange(delete))];
        }
        if rng.below(3) > 0 {
            let get = RangeRequest { key, ..RangeRequest::default() };
            success.push(op(Request::RequestRange(get.clone())));
            failure.push(op(Request::RequestRange(get)));
        }
        TxnRequest { compare, success, failure }
    }

    /// A comparison on one key, on a few keys, or on an empty range.
    fn compare(&self, rng: &mut SeededRng) -> Compare {
        let last = self.cache.last().filter(|_| rng.below(2) == 0).cloned();
        let key = last.unwrap_or_else(|| self.key(rng));
        let (key, range_end) = match rng.below(12) {
            0..8 => (key, Bytes::new()),
            8..11 => (key.clone(), self.short_range_end(&key)),
            _ => ([&key[..], b"/"].concat().into(), [&key[..], b"0"].concat().into()),
        };
        self.cache.compare(rng, key, range_end)
    }

    /// Several changes in one revision, some of them in a nested transaction.
    fn multi_op_txn(&mut self, rng: &mut SeededRng) -> TxnRequest {
        let first = rng.below(self.keys);
        let key = |step: u64| -> Bytes { format!("k/{:03}", (first + step) % self.keys).into() };
        let (a, b, c) = (key(0), key(1), key(2));
        let delete = DeleteRangeRequest { key: c, prev_kv: true, ..Default::default() };
        let mut get = RangeRequest { key: a.clone(), ..RangeRequest::default() };
        if self.reads_past_in_txns && rng.below(6) == 0 {
            get.revision = (self.cache.newest() - rng.below(PAST_MAX) as i64).max(1);
        }
        let put = |key: &Bytes, value| {
            let put = PutRequest { key: key.clone(), value, prev_kv: true, ..Default::default() };
            op(Request::RequestPut(put))
        };
        let exists = Compare {
            key: a.clone(),
            target: CompareTarget::Version as i32,
            result: CompareResult::Greater as i32,
            target_union: Some(TargetUnion::Version(0)),
            range_end: Bytes::new(),
        };
        let inner = TxnRequest {
            compare: vec![exists],
            success: vec![put(&b, self.value(rng)), op(Request::RequestDeleteRange(delete))],
            failure: vec![put(&b, self.value(rng))],
        };
        TxnRequest {
            compare: Vec::new(),
            success: vec![
                put(&a, self.value(rng)),
                op(Request::RequestTxn(inner)),
                op(Request::RequestRange(get)),
            ],
            failure: Vec::new(),
        }
    }
}

/// Sets a random sort order, and a limit so that the order affects which keys are returned.
fn sort(range: &mut RangeRequest, rng: &mut SeededRng) {
    range.set_sort_target(SORTS[rng.below(SORTS.len() as u64) as usize]);
    let descend = rng.below(2) == 0;
    range.set_sort_order(if descend { SortOrder::Descend } else { SortOrder::Ascend });
    range.limit = rng.below(3) as i64;
}

const fn op(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evaluate::evaluate;
    use crate::history::{Header, Time};
    use crate::shapes::ShapeCounts;
    use crate::store::Store;
    use std::collections::{BTreeMap, BTreeSet};

    #[test]
    fn calls_are_deterministic_and_values_are_unique() {
        let calls = |seed| -> Vec<Call> {
            let (mut calls, mut rng) = (Calls::new(1, 100, 50), SeededRng::new(seed));
            (0..500).map(|_| calls.next(&mut rng)).collect()
        };
        assert_eq!(calls(1), calls(1));
        assert_ne!(calls(1), calls(2));
        let mut values = BTreeSet::new();
        for call in calls(3) {
            if let Call::Put(put) = call {
                assert!(put.ignore_value || values.insert(put.value));
            }
        }
        assert!(values.len() > 50);
    }

    /// Executes a call on the model store and passes the outcome to the client.
    fn execute(store: &mut Store, calls: &mut Calls, call: &Call) {
        let reply = match call {
            Call::Grant(request) => Ok(Reply::Grant { id: LeaseId(request.id), ttl: request.ttl }),
            _ => {
                let result = evaluate(call, store, store.last()).unwrap();
                if !result.changes.is_empty() {
                    store.push(result.changes);
                }
                result.reply
            }
        };
        let header = Header { revision: store.last(), ..Header::default() };
        if let Ok(reply) = reply {
            calls.observe(&Outcome::Done { end: Time::ZERO, header, reply });
        }
    }

    fn count(txn: &TxnRequest, store: &Store, seen: &mut BTreeMap<String, u64>) {
        for compare in &txn.compare {
            let alone = TxnRequest { compare: vec![compare.clone()], ..TxnRequest::default() };
            let result = evaluate(&Call::Txn(alone), store, store.last()).unwrap();
            let Ok(Reply::Txn(reply)) = result.reply else { panic!("{compare:?}") };
            let (target, result) = (compare.target(), compare.result());
            let of = if compare.range_end.is_empty() { "a key" } else { "a range" };
            let name = format!("{target:?} {result:?} of {of}: {}", reply.succeeded);
            *seen.entry(name).or_default() += 1;
        }
        for operation in txn.success.iter().chain(&txn.failure) {
            if let Some(Request::RequestTxn(inner)) = &operation.request {
                count(inner, store, seen);
            }
        }
    }

    #[test]
    fn every_shape_and_every_kind_of_comparison_both_succeeds_and_fails() {
        let mut store = Store::new(1, &[]);
        let mut rng = SeededRng::new(4);
        let mut clients =
            [1, 2].map(|client| Calls::new(client, 20, 50).with_leases().with_shapes());
        let mut shapes = ShapeCounts::default();
        let (mut seen, mut succeeded) = (BTreeMap::new(), [0, 0]);
        for turn in 0..60_000 {
            let calls = &mut clients[turn % 2];
            let call = calls.next(&mut rng);
            if let Call::Txn(txn) = &call {
                count(txn, &store, &mut seen);
                let result = evaluate(&call, &store, store.last()).unwrap();
                if let Ok(Reply::Txn(reply)) = result.reply {
                    succeeded[usize::from(reply.succeeded)] += 1;
                    shapes.add(txn, reply.succeeded);
                }
            }
            execute(&mut store, calls, &call);
        }
        let only_compares = |succeeded| Shape::Branches {
            success: Branch::Empty,
            failure: Branch::Empty,
            succeeded,
        };
        assert_eq!(shapes.missing(), [true, false].map(only_compares));
        assert_eq!(seen.len(), 5 * 4 * 2 * 2, "{seen:#?}");
        assert!(succeeded.iter().all(|times| *times > 3000), "{succeeded:?}");
    }
}
