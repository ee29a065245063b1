//! Only the oldest session in the queue holds the lock, and it does get the lock.

use concurrency::{QueueEntry, lock};
use proto::etcdserverpb::ResponseHeader;

use crate::schedule::{Random, Task, finish};
use crate::store::MemoryStore;

const NAME: &str = "lock";
const ORDERS: [[i64; 3]; 6] = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];

type Waiter<'a> = Task<'a, Option<ResponseHeader>>;

fn enqueue(store: &MemoryStore, lease: i64) -> (QueueEntry, Option<ResponseHeader>) {
    finish(lock::enqueue(store, NAME.into(), lease))
}

fn waiter<'a>(store: &'a MemoryStore, entry: &QueueEntry) -> Waiter<'a> {
    let entry = entry.clone();
    Task::new(async move { lock::wait(store, &entry).await.unwrap() })
}

/// A session's place in the model. A session that leaves and returns gets a new, higher number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Ticket {
    number: usize,
    lease: i64,
}

/// The callers of one lock, and the queue that they should form.
struct Contest<'a> {
    seed: u64,
    store: &'a MemoryStore,
    queue: Vec<Ticket>,
    /// The result of every `enqueue`, also of sessions that have left since.
    entries: Vec<(Ticket, QueueEntry)>,
    waiters: Vec<(Ticket, Waiter<'a>)>,
}

impl Contest<'_> {
    fn request(&mut self, lease: i64) {
        if !self.queue.iter().any(|ticket| ticket.lease == lease) {
            self.queue.push(Ticket { number: self.entries.len(), lease });
        }
        let ticket = *self.queue.iter().find(|ticket| ticket.lease == lease).unwrap();

        let (entry, grant) = enqueue(self.store, lease);
        assert_eq!(grant.is_some(), self.queue[0] == ticket, "seed {}", self.seed);
        if grant.is_none() {
            self.waiters.push((ticket, waiter(self.store, &entry)));
        }
        self.entries.push((ticket, entry));
    }

    fn release(&mut self, index: usize) {
        let (ticket, entry) = &self.entries[index];
        let header = finish(entry.remove(self.store));
        assert_eq!(header.revision, self.store.revision());
        self.queue.retain(|other| other != ticket);
    }

    fn expire(&mut self, lease: i64) {
        self.store.revoke(lease);
        self.queue.retain(|ticket| ticket.lease != lease);
    }

    fn step(&mut self, index: usize) {
        let Some(grant) = self.waiters[index].1.step() else { return };
        let (ticket, _) = self.waiters.remove(index);
        match grant {
            Some(header) => {
                assert_eq!(self.queue.first(), Some(&ticket), "seed {}", self.seed);
                assert_eq!(header.revision, self.store.revision());
            }
            None => assert!(!self.queue.contains(&ticket), "seed {}", self.seed),
        }
    }

    /// Runs all waiters. Only one with an older session in the queue may go on waiting.
    fn settle(&mut self) {
        while let Some(index) = self.waiters.iter().position(|(_, task)| !task.is_asleep()) {
            self.step(index);
        }
        for (ticket, _) in &self.waiters {
            let has_predecessor = self.queue.iter().any(|other| other.number < ticket.number);
            assert!(has_predecessor, "seed {}: {ticket:?} waits for a free lock", self.seed);
        }
    }
}

#[test]
fn only_the_oldest_session_is_granted_the_lock() {
    for seed in 0..300 {
        let store = &MemoryStore::new();
        store.put_neighbours(NAME);
        let mut random = Random(seed);
        let mut contest =
            Contest { seed, store, queue: Vec::new(), entries: Vec::new(), waiters: Vec::new() };

        for _ in 0..60 {
            match random.below(16) {
                0..=2 => contest.request(random.lease()),
                3 => contest.expire(random.lease()),
                4 | 5 if !contest.entries.is_empty() => {
                    contest.release(random.below(contest.entries.len()));
                }
                6 => store.compact(),
                7 => contest.settle(),
                _ if !contest.waiters.is_empty() => {
                    contest.step(random.below(contest.waiters.len()));
                }
                _ => store.put_neighbours(NAME),
            }
        }
        contest.settle();
    }
}

#[test]
fn release_wakes_only_the_next_waiter() {
    for leases in ORDERS {
        let store = &MemoryStore::new();
        let [first, second, third] = leases.map(|lease| enqueue(store, lease).0);
        let mut next = waiter(store, &second);
        let mut last = waiter(store, &third);
        assert_eq!((next.run(), last.run()), (None, None));

        finish(first.remove(store));
        assert!(last.is_asleep());
        assert!(matches!(next.run(), Some(Some(_))));

        store.revoke(second.lease);
        assert!(matches!(last.run(), Some(Some(_))));
    }
}

#[test]
fn waiter_whose_key_was_created_again_does_not_share_the_lock() {
    for leases in ORDERS {
        let store = &MemoryStore::new();
        let [first, second, third] = leases.map(|lease| enqueue(store, lease).0);
        let mut overtaken = waiter(store, &second);
        let mut next = waiter(store, &third);
        assert_eq!((overtaken.run(), next.run()), (None, None));

        store.revoke(second.lease);
        enqueue(store, second.lease);
        finish(first.remove(store));

        assert!(matches!(next.run(), Some(Some(_))));
        assert_eq!(overtaken.run(), Some(None));
    }
}

#[test]
fn release_is_noticed_at_every_step_of_a_waiter_even_if_it_is_compacted() {
    for steps in 0..6 {
        for is_compacted in [false, true] {
            let store = &MemoryStore::new();
            let [first, second] = [1, 2].map(|lease| enqueue(store, lease).0);
            let mut next = waiter(store, &second);
            for _ in 0..steps {
                assert_eq!(next.step(), None);
            }

            finish(first.remove(store));
            store.put_neighbours(NAME);
            if is_compacted {
                store.compact();
            }
            assert!(matches!(next.run(), Some(Some(_))), "after {steps} steps");
        }
    }
}
