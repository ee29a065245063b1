//! Leases: the replicated state is compared with a plain map, and the leader's deadlines with a
//! model of the promised expiry times.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use env::Monotonic;
use lease::{Checkpoints, Deadlines, Error, Lease, Leases, Options, Renewal};
use simenv::SimDisk;
use types::LeaseId;

use crate::features::Features;
use crate::input::Input;
use crate::target::{Target, choices};

pub(super) const TARGETS: &[Target] = &[
    Target::new("leases", leases, choices, 300),
    Target::new("lease-deadlines", deadlines, choices, 1500),
];

const TTL_MIN: i64 = 2;

fn id(input: &mut Input<'_>) -> LeaseId {
    LeaseId(if input.one_in(10) { input.signed() } else { 1 + input.below(6) as i64 })
}

/// The lease store with its model: plain maps of TTLs and attached keys.
struct LeaseModel {
    backend: backend::Backend,
    leases: Leases,
    ttls: BTreeMap<LeaseId, i64>,
    owners: BTreeMap<Vec<u8>, LeaseId>,
}

impl LeaseModel {
    fn grant(&mut self, id: LeaseId, ttl: i64) -> bool {
        let expected = if !id.is_some() {
            Err(Error::NotFound)
        } else if ttl > lease::TTL_MAX {
            Err(Error::TtlTooLarge)
        } else if let Entry::Vacant(place) = self.ttls.entry(id) {
            place.insert(ttl.max(TTL_MIN));
            Ok(Lease { id, ttl: ttl.max(TTL_MIN), remaining_ttl: 0 })
        } else {
            Err(Error::Exists)
        };
        assert_eq!(self.leases.grant(&mut self.backend, id, ttl), expected);
        expected.is_ok()
    }

    fn revoke(&mut self, id: LeaseId) {
        let attached = self.owners.iter().filter(|(_, of)| **of == id);
        let keys: Vec<Vec<u8>> = attached.map(|(key, _)| key.clone()).collect();
        let revoked = self.leases.revoke(&mut self.backend, id);
        let revoked = revoked.map(|keys| keys.iter().map(|key| key.to_vec()).collect());
        let expected = self.ttls.remove(&id).map(|_| keys).ok_or(Error::NotFound);
        self.owners.retain(|_, of| *of != id || expected.is_err());
        assert_eq!(revoked, expected);
    }

    fn attach(&mut self, id: LeaseId, key: Vec<u8>) {
        let exists = self.ttls.contains_key(&id);
        let expected = if exists { Ok(()) } else { Err(Error::NotFound) };
        assert_eq!(self.leases.attach(id, &key), expected);
        if exists {
            self.owners.insert(key, id);
        }
    }

    fn checkpoint(&mut self, id: LeaseId, left: i64) {
        let noted = self.leases.checkpoint(&mut self.backend, id, left, Checkpoints::Persisted);
        assert_eq!(noted.map(|lease| lease.remaining_ttl), self.ttls.get(&id).map(|_| left));
    }

    /// Simulates a restart: leases are loaded from the backend, and keys are attached again.
    fn reopen(&mut self) {
        self.leases = Leases::open(&self.backend, TTL_MIN).expect("the stored state loads");
        for (key, id) in &self.owners {
            self.leases.attach(*id, key).expect("the lease exists");
        }
    }

    fn check(&self) {
        self.leases.check_invariants();
        let model = self.leases.view().iter().map(|lease| (lease.id, lease.ttl));
        assert!(model.eq(self.ttls.iter().map(|(id, ttl)| (*id, *ttl))));
    }
}

fn leases(input: &[u8]) -> u64 {
    let mut input = Input::new(input);
    let mut features = Features::default();
    let disk = SimDisk::new();
    disk.put_dir(Path::new("/data"));
    let options = backend::Options::new("/data/db");
    let (backend, _committer) = backend::open(Arc::new(disk), options).expect("a new file opens");
    let leases = Leases::open(&backend, TTL_MIN).expect("a new file has no leases");
    let mut model = LeaseModel { backend, leases, ttls: BTreeMap::new(), owners: BTreeMap::new() };
    for _ in 0..200 {
        if input.is_empty() {
            break;
        }
        let (id, key) = (id(&mut input), input.key().to_vec());
        match input.below(8) {
            0 | 1 => {
                let ttl = if input.one_in(4) { input.signed() } else { 5 };
                features.note(u64::from(model.grant(id, ttl)));
            }
            2 => model.revoke(id),
            3 | 4 => model.attach(id, key),
            5 => {
                model.leases.detach(&key);
                model.owners.remove(&key);
            }
            6 => model.checkpoint(id, input.below(9) as i64),
            _ => model.reopen(),
        }
        model.check();
        features.size(model.owners.len());
    }
    features.number()
}

/// The model of one lease: until when the leader has promised to keep it.
struct Promise {
    ttl: i64,
    until: Monotonic,
    has_checkpoint: bool,
    expired_at: Option<Monotonic>,
}

/// A leader's deadlines with their model.
struct DeadlineModel {
    deadlines: Deadlines,
    now: Monotonic,
    primary: bool,
    promises: BTreeMap<LeaseId, Promise>,
}

/// The extension that every lease gets when the lessor is promoted.
const EXTEND: Duration = Duration::from_secs(1);

impl DeadlineModel {
    fn promote(&mut self) {
        self.primary = true;
        let of = |(id, promise): (&LeaseId, &Promise)| Lease {
            id: *id,
            ttl: promise.ttl,
            remaining_ttl: 0,
        };
        let all: Vec<Lease> = self.promises.iter().map(of).collect();
        self.deadlines.promote(types::Term(1), self.now, all, EXTEND);
        for promise in self.promises.values_mut() {
            promise.until = self.now + EXTEND + Duration::from_secs(promise.ttl as u64);
            promise.has_checkpoint = false;
            promise.expired_at = None;
        }
    }

    fn grant(&mut self, id: LeaseId, ttl: i64) {
        if let Entry::Vacant(place) = self.promises.entry(id) {
            self.deadlines.granted(self.now, Lease { id, ttl, remaining_ttl: 0 });
            let until = self.now + Duration::from_secs(ttl as u64);
            place.insert(Promise { ttl, until, has_checkpoint: false, expired_at: None });
        }
    }

    fn checkpointed(&mut self, id: LeaseId, left: i64) {
        self.deadlines.checkpointed(self.now, id, left);
        if let Some(promise) = self.promises.get_mut(&id).filter(|_| self.primary) {
            promise.has_checkpoint = left > 0;
        }
    }

    fn checkpoints(&mut self, max: usize) {
        for checkpoint in self.deadlines.checkpoints_due(self.now, max) {
            let promise = self.promises.get_mut(&LeaseId(checkpoint.id)).expect("it exists");
            assert!((1..promise.ttl).contains(&checkpoint.remaining_ttl));
            promise.has_checkpoint = true;
        }
    }

    fn expire(&mut self, max: usize) -> usize {
        let expired = self.deadlines.expired(self.now, max);
        for id in &expired {
            let promise = self.promises.get_mut(id).expect("it was not revoked");
            assert!(self.primary && promise.until <= self.now, "{id} expired early");
            let again = promise.expired_at.replace(self.now);
            let interval_passed =
                again.is_none_or(|last| self.now >= last + lease::REVOKE_INTERVAL);
            assert!(interval_passed, "{id} is reported as expired again too soon");
        }
        expired.len()
    }

    fn renew(&mut self, id: LeaseId) {
        let remaining = self.deadlines.remaining(self.now, id);
        let renewed = self.deadlines.renew(self.now, id);
        if !self.primary {
            return assert_eq!(renewed, Err(Error::NotPrimary));
        }
        let Some(promise) = self.promises.get_mut(&id) else {
            return assert_eq!(renewed, Err(Error::NotFound));
        };
        match renewed.expect("it exists") {
            Renewal::Renewed { ttl } => {
                assert_eq!(ttl, promise.ttl);
                assert!(!promise.has_checkpoint, "a stale checkpoint would survive the renewal");
                assert!(promise.expired_at.is_none(), "an expired lease was renewed");
                promise.until = self.now + Duration::from_secs(ttl as u64);
            }
            Renewal::CheckpointFirst => {
                assert!(promise.has_checkpoint);
                promise.until = self.now + Duration::from_secs(promise.ttl as u64);
            }
            Renewal::RevokePending => {
                assert!(promise.until <= self.now);
                assert_eq!(remaining, Ok(Duration::ZERO));
            }
        }
    }

    fn check(&self) {
        self.deadlines.check_invariants();
        assert_eq!(self.deadlines.is_primary(), self.primary);
        let count = if self.primary { self.promises.len() } else { 0 };
        assert_eq!(self.deadlines.by_expiry().len(), count);
    }
}

fn deadlines(input: &[u8]) -> u64 {
    let mut input = Input::new(input);
    let mut features = Features::default();
    let with_checkpoints = input.one_in(2);
    let options = Options {
        checkpoint_interval: with_checkpoints.then_some(Duration::from_secs(4)),
        ..Options::default()
    };
    let mut model = DeadlineModel {
        deadlines: Deadlines::new(options),
        now: Monotonic(0),
        primary: false,
        promises: BTreeMap::new(),
    };
    for _ in 0..300 {
        if input.is_empty() {
            break;
        }
        let id = LeaseId(1 + input.below(8) as i64);
        match input.below(12) {
            0 | 1 => model.now = model.now + Duration::from_millis(250 * input.below(40) as u64),
            2 => model.promote(),
            3 if input.one_in(2) => {
                model.primary = false;
                model.deadlines.demote();
            }
            4 | 5 => model.grant(id, 2 + input.below(12) as i64),
            6 => {
                model.deadlines.revoked(id);
                model.promises.remove(&id);
            }
            7 => model.checkpointed(id, input.below(3) as i64),
            8 | 9 => model.renew(id),
            10 => model.checkpoints(1 + input.below(5)),
            _ => features.size(model.expire(1 + input.below(5))),
        }
        model.check();
    }
    features.size(model.promises.len());
    features.number()
}
