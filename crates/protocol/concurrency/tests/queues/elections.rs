//! The oldest candidate leads, and an observer sees each of the leaders' values.

use std::cell::RefCell;

use bytes::Bytes;
use concurrency::QueueEntry;
use concurrency::election::{self, Observer};
use proto::mvccpb::KeyValue;

use crate::schedule::{Random, Task, finish};
use crate::store::MemoryStore;

const NAME: &str = "election";

/// A candidate's lease and value.
type Proclamation = (i64, Bytes);

fn proclamation(kv: KeyValue) -> Proclamation {
    (kv.lease, kv.value)
}

fn campaign(store: &MemoryStore, lease: i64, value: Bytes) -> QueueEntry {
    let (entry, _) = finish(election::enqueue(store, NAME.into(), lease, value)).unwrap();
    entry
}

/// The candidates of one election, and the queue that they should form.
struct Election<'a> {
    store: &'a MemoryStore,
    /// The index of each candidate's first entry, and its proclamation.
    queue: Vec<(usize, Proclamation)>,
    /// The result of every campaign, with that index.
    entries: Vec<(usize, QueueEntry)>,
    /// Every proclamation that has been at the head of the queue.
    history: Vec<Proclamation>,
}

impl<'a> Election<'a> {
    const fn new(store: &'a MemoryStore) -> Self {
        Self { store, queue: Vec::new(), entries: Vec::new(), history: Vec::new() }
    }

    fn campaign(&mut self, lease: i64, value: Bytes) {
        let entry = campaign(self.store, lease, value.clone());
        let number = match self.queue.iter_mut().find(|(_, (own, _))| *own == lease) {
            Some((number, proclaimed)) => {
                *proclaimed = (lease, value);
                *number
            }
            None => {
                self.queue.push((self.entries.len(), (lease, value)));
                self.entries.len()
            }
        };
        self.entries.push((number, entry));
    }

    fn proclaim(&mut self, index: usize, value: Bytes) {
        let (number, entry) = &self.entries[index];
        let header = finish(election::proclaim(self.store, entry, value.clone()));

        let candidate = self.queue.iter_mut().find(|(other, _)| other == number);
        assert_eq!(header.is_some(), candidate.is_some());
        if let Some((_, proclaimed)) = candidate {
            *proclaimed = (entry.lease, value);
        }
    }

    fn resign(&mut self, index: usize) {
        let (number, entry) = &self.entries[index];
        finish(entry.remove(self.store));
        self.queue.retain(|(other, _)| other != number);
    }

    /// Makes a random change, with a value that no earlier change had.
    fn change(&mut self, random: &mut Random) {
        let value = Bytes::from(self.store.revision().to_string());
        let entries = self.entries.len();
        match random.below(8) {
            0 | 1 if entries > 0 => self.proclaim(random.below(entries), value),
            2 if entries > 0 => self.resign(random.below(entries)),
            3 | 4 => {
                let lease = random.lease();
                self.store.revoke(lease);
                self.queue.retain(|(_, (own, _))| *own != lease);
            }
            5 => self.store.put_neighbours(NAME),
            _ => self.campaign(random.lease(), value),
        }

        if let Some(leader) = self.leader()
            && self.history.last() != Some(&leader)
        {
            self.history.push(leader);
        }
    }

    fn leader(&self) -> Option<Proclamation> {
        self.queue.first().map(|(_, proclaimed)| proclaimed.clone())
    }
}

/// An observer that has found the election empty, and adds its results to `seen`.
fn observe<'a>(store: &'a MemoryStore, seen: &'a RefCell<Vec<Proclamation>>) -> Task<'a, ()> {
    let mut task = Task::new(async move {
        let mut observer = Observer::new(NAME.into());
        loop {
            let (header, kv) = observer.next(store).await.unwrap();
            assert!(header.revision >= kv.mod_revision);
            assert!(seen.borrow().len() < 1000, "the observer loops");
            seen.borrow_mut().push(proclamation(kv));
        }
    });
    task.run();
    task
}

#[test]
fn oldest_candidate_leads_with_its_last_value() {
    for seed in 0..100 {
        let store = &MemoryStore::new();
        store.put_neighbours(NAME);
        let mut random = Random(seed);
        let mut model = Election::new(store);

        for _ in 0..20 {
            model.change(&mut random);

            let (header, leader) = finish(election::leader(store, NAME.as_bytes()));
            assert_eq!(leader.map(proclamation), model.leader(), "seed {seed}");
            assert_eq!(header.revision, store.revision());
            for (position, (number, _)) in model.queue.iter().enumerate() {
                let (_, entry) = &model.entries[*number];
                let has_won = Task::new(entry.wait_for_predecessors(store)).run().is_some();
                assert_eq!(has_won, position == 0, "seed {seed}");
            }
        }
    }
}

#[test]
fn lagging_observer_skips_no_leader_and_no_value() {
    for seed in 0..200 {
        let store = &MemoryStore::new();
        let seen = RefCell::default();
        let mut observer = observe(store, &seen);
        let mut random = Random(seed);
        let mut model = Election::new(store);

        for _ in 0..25 {
            model.change(&mut random);
            for _ in 0..random.below(4) {
                observer.step();
            }
        }
        observer.run();

        assert_eq!(*seen.borrow(), model.history, "seed {seed}");
    }
}

#[test]
fn observer_finds_the_leader_after_a_compaction() {
    for seed in 0..200 {
        let store = &MemoryStore::new();
        let seen = RefCell::default();
        let mut observer = observe(store, &seen);
        let mut random = Random(seed);
        let mut model = Election::new(store);

        for _ in 0..40 {
            match random.below(6) {
                0 => store.compact(),
                1 | 2 => assert_eq!(observer.step(), None),
                _ => model.change(&mut random),
            }
        }
        observer.run();

        let seen = seen.borrow();
        let position = |it| model.history.iter().position(|other| other == it).unwrap();
        assert!(seen.iter().map(position).is_sorted(), "seed {seed}");
        if let Some(leader) = model.leader() {
            assert_eq!(seen.last(), Some(&leader), "seed {seed}");
        }
    }
}

#[test]
fn second_campaign_with_the_same_value_writes_nothing() {
    let store = &MemoryStore::new();
    let first = campaign(store, 1, "a".into());

    assert_eq!(campaign(store, 1, "a".into()), first);
    assert_eq!(store.revision(), first.revision);
}

#[test]
fn campaign_fails_if_its_key_is_deleted_before_it_has_the_new_value() {
    let store = &MemoryStore::new();
    campaign(store, 1, "old".into());
    let mut second = Task::new(election::enqueue(store, NAME.into(), 1, "new".into()));
    // The first step sends the transaction that finds the key, and the second one executes it.
    assert_eq!((second.step(), second.step()), (None, None));

    store.revoke(1);
    assert_eq!(second.run(), Some(Ok(None)));
    assert_eq!(finish(election::leader(store, NAME.as_bytes())).1, None);
}
