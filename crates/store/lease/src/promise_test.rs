//! Tests expiry against what clients were promised, in a cluster whose leader changes and stalls.
//!
//! A grant or a renewal promises the whole TTL, counted in time during which the cluster serves. No
//! leader may expire the lease sooner. Only a promotion may make it last longer.

use env::{Rng, SeededRng};

use super::*;

const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

/// A lease as the cluster stores it, and the bounds on its expiry in served time.
struct Promise {
    lease: Lease,
    earliest: Duration,
    latest: Duration,
    /// The current leader has reported the lease as expired.
    is_reported: bool,
}

struct Cluster {
    seed: u64,
    rng: SeededRng,
    members: [Deadlines; 3],
    leader: usize,
    term: Term,
    now: Monotonic,
    /// The time so far, without the stalls.
    served: Duration,
    promises: BTreeMap<LeaseId, Promise>,
    expired: usize,
    handed_over: usize,
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let checkpoint_interval = seed.is_multiple_of(2).then_some(seconds(2));
        let options = Options { checkpoint_interval, ..Options::default() };
        let mut cluster = Self {
            seed,
            rng: SeededRng::new(seed),
            members: std::array::from_fn(|_| Deadlines::new(options)),
            leader: 0,
            term: Term(0),
            now: Monotonic(0),
            served: Duration::ZERO,
            promises: BTreeMap::new(),
            expired: 0,
            handed_over: 0,
        };
        cluster.elect();
        cluster
    }

    fn step(&mut self) {
        // Whole quarters of a second often meet a deadline exactly.
        let elapsed = Duration::from_millis(250 * self.rng.below(4));
        self.now = self.now + elapsed;
        self.served += elapsed;

        let id = LeaseId(1 + self.rng.below(4) as i64);
        match self.rng.below(16) {
            0..=2 => self.grant(id),
            3..=5 => self.renew(id),
            6 => self.revoke(id),
            7 => self.stall(),
            8 => self.elect(),
            9 => {
                self.members[self.leader].begin_handover(self.now + seconds(3));
                self.elect();
            }
            10 | 11 => self.inherit(),
            12 => self.checkpoint(),
            _ => self.expire(),
        }

        self.members.iter().for_each(Deadlines::check_invariants);
    }

    fn promise(&mut self, lease: Lease) {
        let end = self.served + Duration::from_secs(lease.ttl.unsigned_abs());
        let promise = Promise { lease, earliest: end, latest: end, is_reported: false };
        self.promises.insert(lease.id, promise);
    }

    fn grant(&mut self, id: LeaseId) {
        if self.promises.contains_key(&id) {
            return;
        }

        let lease = Lease { id, ttl: 2 + self.rng.below(8) as i64, remaining_ttl: 0 };
        for member in &mut self.members {
            member.granted(self.now, lease);
        }
        self.promise(lease);
    }

    fn renew(&mut self, id: LeaseId) {
        let mut renewal = self.members[self.leader].renew(self.now, id);
        if renewal == Ok(Renewal::CheckpointFirst) {
            self.apply_checkpoint(id, 0);
            renewal = self.members[self.leader].renew(self.now, id);
        }

        let seed = self.seed;
        match (renewal, self.promises.get(&id)) {
            (Ok(Renewal::Renewed { ttl }), Some(promise)) => {
                assert_eq!(ttl, promise.lease.ttl, "seed {seed}");
                assert!(self.served < promise.latest, "seed {seed}: renewed after its expiry");
                assert!(!promise.is_reported, "seed {seed}: renewed while it is being revoked");
                self.promise(promise.lease);
            }
            (Ok(Renewal::RevokePending), Some(promise)) => {
                assert!(self.served >= promise.earliest, "seed {seed}: refused before its expiry");
            }
            (Err(Error::NotFound), None) => {}
            (renewal, _) => panic!("seed {seed}: {renewal:?}"),
        }
    }

    fn revoke(&mut self, id: LeaseId) {
        self.promises.remove(&id);
        for member in &mut self.members {
            member.revoked(id);
        }
    }

    fn checkpoint(&mut self) {
        for due in self.members[self.leader].checkpoints_due(self.now, usize::MAX) {
            self.apply_checkpoint(LeaseId(due.id), due.remaining_ttl);
        }
    }

    fn apply_checkpoint(&mut self, id: LeaseId, remaining_ttl: i64) {
        self.promises.get_mut(&id).unwrap().lease.remaining_ttl = remaining_ttl;
        for member in &mut self.members {
            member.checkpointed(self.now, id, remaining_ttl);
        }
    }

    fn stall(&mut self) {
        let end = self.now + Duration::from_secs(self.rng.below(20));
        for member in &mut self.members {
            member.run_for(self.now, Duration::ZERO);
            member.run_for(end, Duration::MAX);
        }
        self.now = end;
    }

    fn elect(&mut self) {
        self.members[self.leader].demote();
        self.leader = self.rng.below(3) as usize;
        self.term = Term(self.term.get() + 1);

        let leases = self.promises.values().map(|promise| promise.lease);
        self.members[self.leader].promote(self.term, self.now, leases, ELECTION_TIMEOUT);

        for promise in self.promises.values_mut() {
            let ttl = Duration::from_secs(promise.lease.ttl.unsigned_abs());
            promise.latest = self.served + ELECTION_TIMEOUT + ttl;
            promise.is_reported = false;
        }
    }

    /// Offers the leader the deadlines of every member, including those that led long ago.
    fn inherit(&mut self) {
        for member in 0..self.members.len() {
            for (id, left) in self.members[member].hand_over(self.now, self.term) {
                self.members[self.leader].inherit(self.now, self.term, id, left);
                self.handed_over += 1;
            }
        }
    }

    fn expire(&mut self) {
        let seed = self.seed;
        for id in self.members[self.leader].expired(self.now, usize::MAX) {
            let promise = self.promises.get_mut(&id).unwrap();
            assert!(self.served >= promise.earliest, "seed {seed}: {id} has expired early");
            promise.is_reported = true;
            self.expired += 1;

            // The other proposals are lost.
            if self.rng.below(2) == 0 {
                self.revoke(id);
            }
        }

        for (id, promise) in &self.promises {
            let is_overdue = self.served >= promise.latest && !promise.is_reported;
            assert!(!is_overdue, "seed {seed}: {id} has not expired");
        }
    }
}

#[test]
fn lease_lasts_as_promised_across_leaders_checkpoints_and_stalls() {
    let mut expired = 0;
    let mut handed_over = 0;
    for seed in 0..100 {
        let mut cluster = Cluster::new(seed);
        for _ in 0..400 {
            cluster.step();
        }
        expired += cluster.expired;
        handed_over += cluster.handed_over;
    }

    assert!(expired > 500 && handed_over > 500, "{expired} expired, {handed_over} handed over");
}
