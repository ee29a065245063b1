//! Tenant `a` sends random requests of every shape at once, beside the modest tenant `b`. The seed
//! chooses the requests, the cancellations and the order in which the member's workers run.

use env::{Rng as _, SeededRng};
use flow::quota::Limits;
use node::stepped::Worker;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{self as pb, RequestOp};

use crate::stepping::step;
use crate::tenants::{Pending, Tenants, delete_prefix, is_over_quota, put, put_with, touch};

const SEEDS: u64 = 4;
const ROUNDS: u64 = 16;
const REQUESTS_PER_ROUND: u64 = 30;

const BYTES: u64 = 200_000;
const KEYS: u64 = 8;
/// The number of key names that tenant `a` chooses from.
const NAMES: u64 = 12;
/// The record of a deletion is at most this large.
const TOMBSTONE_BYTES: u64 = 50;
/// The overshoot of `docs/quotas.md` on one member: updates, and the deletion of each key that is
/// live or being written.
const BYTES_MAX: u64 = BYTES / 4 * 5 + (KEYS + REQUESTS_PER_ROUND) * TOMBSTONE_BYTES;
/// What tenant `b` uses at most.
const MODEST_BYTES: u64 = 20_000;
const MODEST_KEYS: u64 = 3;

const OWN: Limits = Limits { bytes: Some(BYTES), keys: Some(KEYS), writes_per_second: Some(500) };
/// Always has room for `b`, even while all that `a` has stored still counts as in flight too.
const SHARED: Limits = Limits {
    bytes: Some(2 * BYTES_MAX + MODEST_BYTES),
    keys: Some(2 * KEYS + 2 * MODEST_KEYS),
    writes_per_second: Some(2000),
};

#[tokio::test]
async fn tenant_stays_within_its_quota_and_never_stops_another() {
    for seed in 0..SEEDS {
        println!("seed {seed}");
        let tenants = Tenants::start(&format!("random-{seed}"), OWN, SHARED).await;
        let mut run = Run { tenants, rng: SeededRng::new(seed), accepted: 0, refused: 0 };
        for round in 1..=ROUNDS {
            run.round().await;
            if round % 4 == 0 {
                run.tenants.call("a", delete_prefix("/t/a/1")).await.unwrap();
                run.tenants.compact().await;
            }
        }
        assert!(run.accepted > 0 && run.refused > 0, "the quota was never reached");
    }
}

struct Run {
    tenants: Tenants,
    rng: SeededRng,
    /// The requests of tenant `a` that have passed, and that its quota has refused.
    accepted: u64,
    refused: u64,
}

impl Run {
    async fn round(&mut self) {
        let mut greedy: Vec<Pending> = Vec::new();
        let mut modest: Vec<Pending> = Vec::new();
        for number in 0..REQUESTS_PER_ROUND {
            let op = self.op(2);
            let user = if self.rng.below(30) == 0 { "" } else { "a" };
            greedy.push(self.tenants.send(user, op));
            if number % 10 == 9 {
                let key = format!("/t/b/{}", self.rng.below(MODEST_KEYS));
                modest.push(self.tenants.send("b", put(&key, 100)));
            }
            if self.rng.below(30) == 0 {
                greedy[self.rng.below(number + 1) as usize].abort();
            }
            for _ in 0..self.rng.below(3) {
                self.step_one_worker().await;
            }
        }
        while !greedy.iter().chain(&modest).all(Pending::is_finished) {
            self.step_one_worker().await;
        }

        for write in modest {
            assert_eq!(write.await.unwrap(), Ok(()), "the modest tenant was refused");
        }
        for write in greedy {
            let Ok(result) = write.await else { continue };
            self.accepted += u64::from(result.is_ok());
            self.refused += u64::from(is_over_quota(&result));
        }
        let bytes = self.tenants.bytes("/t/a/");
        assert!(bytes <= BYTES_MAX, "{bytes} bytes");
        assert!(!self.tenants.has_alarm());
    }

    async fn step_one_worker(&mut self) {
        let worker = Worker::ALL[self.rng.below(Worker::ALL.len() as u64) as usize];
        step(&mut self.tenants.member, &[worker]).await;
        let keys = self.tenants.keys("/t/a/");
        assert!(keys <= KEYS, "{keys} keys");
    }

    fn key(&mut self) -> String {
        match self.rng.below(50) {
            0 => "/t/b/0".to_owned(),
            1 => String::new(),
            _ => format!("/t/a/{}", self.rng.below(NAMES)),
        }
    }

    /// A request with up to `depth` levels of transactions.
    fn op(&mut self, depth: u32) -> RequestOp {
        let key = self.key();
        match self.rng.below(if depth == 0 { 16 } else { 22 }) {
            0..4 => put(&key, self.rng.below(100) as usize),
            4..6 => put(&key, self.rng.below(BYTES / 4) as usize),
            6..12 => touch(&key),
            12 => put_with(&key, pb::PutRequest { ignore_lease: true, ..Default::default() }),
            13 => put_with(&key, pb::PutRequest { lease: 9, prev_kv: true, ..Default::default() }),
            14..16 => delete_prefix(&key),
            _ => self.txn(key, depth - 1),
        }
    }

    /// A transaction whose branch depends on whether `key` exists.
    fn txn(&mut self, key: String, depth: u32) -> RequestOp {
        let exists = pb::Compare {
            result: CompareResult::Greater.into(),
            target: CompareTarget::Version.into(),
            key: key.into(),
            target_union: Some(TargetUnion::Version(0)),
            ..Default::default()
        };
        let success = self.branch(depth);
        let failure = self.branch(depth);
        let txn = pb::TxnRequest { compare: vec![exists], success, failure };
        RequestOp { request: Some(Request::RequestTxn(txn)) }
    }

    fn branch(&mut self, depth: u32) -> Vec<RequestOp> {
        (0..self.rng.below(4)).map(|_| self.op(depth)).collect()
    }
}
