//! Tests the index against a plain map of histories, at every revision and across compactions.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use env::{Rng, SeededRng};
use types::{KeyRange, LeaseId, Revision};

use super::{Direction, Entry, Index, IndexBuilder, RecordBuffer};

/// A naive index: every key's entries, oldest first.
#[derive(Clone, Default)]
struct Model {
    keys: BTreeMap<Vec<u8>, Vec<Entry>>,
}

impl Model {
    fn newest(&self, key: &[u8], at: i64) -> Option<Entry> {
        newest(self.keys.get(key)?, at)
    }

    fn range(&self, range: &KeyRange, at: i64) -> Vec<(Vec<u8>, Entry)> {
        let visible = |(key, entries): (&Vec<u8>, &Vec<Entry>)| {
            let entry = newest(entries, at).filter(Entry::is_live)?;
            Some((key.clone(), entry))
        };
        self.keys.iter().filter(|(key, _)| range.contains(key)).filter_map(visible).collect()
    }

    fn put(&mut self, key: &[u8], revision: Revision, lease: LeaseId) -> Entry {
        let entries = self.keys.entry(key.to_vec()).or_default();
        let entry = match entries.last() {
            Some(last) if last.is_live() => {
                Entry { version: last.version + 1, create: last.create, ..Entry::created(revision) }
            }
            _ => Entry::created(revision),
        };
        let entry = Entry { may_have_lease: lease.is_some(), ..entry };
        entries.push(entry);
        entry
    }

    fn delete(&mut self, key: &[u8], revision: Revision) {
        self.keys.get_mut(key).unwrap().push(Entry::tombstone(revision));
    }

    fn compact(&mut self, at: i64) {
        self.keys.retain(|_, entries| {
            if let Some(newest) = entries.iter().rposition(|entry| entry.revision.main <= at) {
                let past = !entries[newest].is_live() && entries[newest].revision.main < at;
                entries.drain(..newest + usize::from(past));
            }
            !entries.is_empty()
        });
    }
}

fn newest(entries: &[Entry], at: i64) -> Option<Entry> {
    entries.iter().rev().find(|entry| entry.revision.main <= at).copied()
}

/// The key space of a run.
struct Keys {
    prefixes: Vec<Vec<u8>>,
    suffixes: u64,
}

impl Keys {
    fn random(rng: &mut SeededRng, suffixes: u64) -> Self {
        let lens = [0, 1, 3, 20, 300];
        let prefix = |rng: &mut SeededRng| {
            let len = lens[rng.below(lens.len() as u64) as usize];
            let letter = b'a' + rng.below(3) as u8;
            vec![letter; len]
        };
        Self { prefixes: (0..4).map(|_| prefix(rng)).collect(), suffixes }
    }

    fn pick(&self, rng: &mut SeededRng) -> Vec<u8> {
        let mut key = self.prefixes[rng.below(self.prefixes.len() as u64) as usize].clone();
        let suffix = rng.below(self.suffixes);
        // Mix in a few keys of other lengths, and keys that are prefixes of others.
        match suffix % 7 {
            0 => key.extend_from_slice(&(suffix as u16).to_be_bytes()),
            1 if suffix < 40 => key.truncate(suffix as usize / 7 + 1),
            _ => key.extend_from_slice(format!("{suffix:05}").as_bytes()),
        }
        if key.is_empty() { vec![0] } else { key }
    }

    fn range(&self, rng: &mut SeededRng) -> KeyRange {
        let start = Bytes::from(self.pick(rng));
        let end = Bytes::from(self.pick(rng));
        match rng.below(5) {
            0 => KeyRange::Key(start),
            1 => KeyRange::From(start),
            2 => KeyRange::All,
            _ => KeyRange::Range(start, end),
        }
    }
}

/// An index and its model.
struct Run {
    seed: u64,
    rng: SeededRng,
    keys: Keys,
    index: Index,
    model: Model,
    revision: i64,
    compacted: i64,
    /// Earlier snapshots, each with the model that it must keep matching.
    snapshots: Vec<(Index, Model)>,
}

impl Run {
    fn new(seed: u64, suffixes: u64) -> Self {
        let mut rng = SeededRng::new(seed);
        let keys = Keys::random(&mut rng, suffixes);
        Self {
            seed,
            rng,
            keys,
            index: Index::default(),
            model: Model::default(),
            revision: 1,
            compacted: -1,
            snapshots: Vec::new(),
        }
    }

    fn step(&mut self) {
        match self.rng.below(40) {
            0 => {
                let at = self.compacted.max(0) + 1;
                let at = at + self.rng.below((self.revision - at + 1).max(1) as u64) as i64;
                self.model.compact(at);
                self.compacted = at;
                self.compact();
            }
            1 => self.snapshots.push((self.index.clone(), self.model.clone())),
            2 => _ = self.snapshots.pop(),
            _ => self.transaction(),
        }
    }

    /// Compacts in slices, checking that no slice changes what readers see.
    fn compact(&mut self) {
        let leaves = [1, 10, 40][self.rng.below(3) as usize];
        while !self.index.is_compacted(self.compacted) {
            self.index.compact(self.compacted, leaves);
            self.index.check_invariants();
            self.compare();
        }
    }

    fn transaction(&mut self) {
        self.revision += 1;
        let mut sub = 0;
        for _ in 0..=self.rng.below(4) {
            let revision = |sub| Revision::new(self.revision, sub);
            if self.rng.below(4) > 0 {
                let key = self.keys.pick(&mut self.rng);
                let lease = LeaseId((self.revision + sub) % 2);
                let found = self.index.put(&key, revision(sub), lease);
                assert_eq!(found, self.model.put(&key, revision(sub), lease), "seed {}", self.seed);
                sub += 1;
                continue;
            }
            let range = match self.rng.below(10) {
                0 => self.keys.range(&mut self.rng),
                _ => KeyRange::Key(self.keys.pick(&mut self.rng).into()),
            };
            let to_delete = self.model.range(&range, self.revision);
            let to_delete: Vec<Vec<u8>> = to_delete.into_iter().map(|(key, _)| key).collect();
            if to_delete.is_empty() {
                continue;
            }
            self.index.delete(&to_delete, revision(sub));
            for key in to_delete {
                self.model.delete(&key, revision(sub));
                sub += 1;
            }
        }
    }

    /// Compares random queries of every kind with the model.
    fn compare(&mut self) {
        let oldest = self.compacted.max(0);
        let at = oldest + self.rng.below((self.revision - oldest + 1) as u64) as i64;
        let at = if self.rng.below(3) == 0 { self.revision } else { at };
        let key = self.keys.pick(&mut self.rng);
        let seed = self.seed;
        // A tombstone that the compaction will remove may still be present.
        let newest = self.index.newest(&key, at);
        let newest = newest.filter(|entry| entry.is_live() || entry.revision.main >= oldest);
        assert_eq!(newest, self.model.newest(&key, at), "seed {seed}");
        let range = self.keys.range(&mut self.rng);
        let expected = self.model.range(&range, at);
        let count = self.index.count(&range, at);
        assert_eq!(count, expected.len() as i64, "seed {seed}: {range:?} at {at}");
        let leaves_max = at % 5;
        let is_cut_off = self.index.count_within(&range, at, &mut { leaves_max }).is_none();
        assert_eq!(self.index.count_exceeds(&range, at, leaves_max), is_cut_off, "seed {seed}");
        let limit = 1 + self.rng.below(2 * expected.len() as u64 + 1) as usize;
        for direction in [Direction::Ascending, Direction::Descending] {
            let mut expected = expected.clone();
            if direction == Direction::Descending {
                expected.reverse();
            }
            expected.truncate(limit);
            let found = page(&self.index, &range, at, direction, limit);
            assert_eq!(found, expected, "seed {seed}: {range:?} at {at} {direction:?}");
        }
    }

    fn finish(&self) {
        let seed = self.seed;
        self.index.check_invariants();
        assert_eq!(self.index.dump(), dump(&self.model), "seed {seed}");
        assert_eq!(self.index.live(), self.model.range(&KeyRange::All, i64::MAX).len() as i64);
        for (index, model) in &self.snapshots {
            index.check_invariants();
            assert_eq!(index.dump(), dump(model), "seed {seed}: a snapshot has changed");
        }
        let oldest = self.compacted.max(0);
        for at in [oldest, self.revision] {
            let entries = self.model.keys.values();
            let any = entries.clone().any(|entries| newest(entries, at).is_some());
            assert_eq!(self.index.has_any(at), any, "seed {seed}");
            let live = entries.clone().any(|all| newest(all, at).is_some_and(|e| e.is_live()));
            assert_eq!(self.index.has_live(at), live, "seed {seed}");
        }
        let loaded = load(&self.model);
        loaded.check_invariants();
        assert_eq!(loaded.dump(), self.index.dump(), "seed {seed}: loaded");
    }
}

fn page(
    index: &Index,
    range: &KeyRange,
    at: i64,
    direction: Direction,
    limit: usize,
) -> Vec<(Vec<u8>, Entry)> {
    let mut found = Vec::new();
    index.visit(range, at, direction, &mut |key, entry| {
        found.push((key.to_vec(), entry));
        if found.len() == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    found
}

fn dump(model: &Model) -> Vec<(Vec<u8>, Vec<Entry>)> {
    let newest_first = |entries: &Vec<Entry>| entries.iter().rev().copied().collect();
    model.keys.iter().map(|(key, entries)| (key.clone(), newest_first(entries))).collect()
}

/// Loads an index from the model's records.
fn load(model: &Model) -> Index {
    let mut records: Vec<(&Vec<u8>, Entry)> = Vec::new();
    for (key, entries) in &model.keys {
        records.extend(entries.iter().map(|entry| (key, *entry)));
    }
    records.sort_by_key(|(_, entry)| entry.revision);
    index_of(records)
}

fn index_of<K: AsRef<[u8]>>(records: impl IntoIterator<Item = (K, Entry)>) -> Index {
    let mut buffer = RecordBuffer::default();
    let mut builder = IndexBuilder::default();
    records.into_iter().for_each(|(key, entry)| buffer.push(key.as_ref(), entry));
    builder.add(&buffer.take_batch());
    builder.index
}

/// The multiplier for the number of runs, for long manual runs.
fn scale() -> u64 {
    std::env::var("OXETCD_TEST_SCALE").ok().and_then(|text| text.parse().ok()).unwrap_or(1)
}

#[test]
fn small_runs_agree_with_the_model() {
    for seed in 0..700 * scale() {
        let mut run = Run::new(seed, 1 + seed % 60);
        for _ in 0..80 {
            run.step();
            run.compare();
        }
        run.finish();
    }
}

#[test]
fn large_runs_agree_with_the_model() {
    for seed in 0..6 * scale() {
        let mut run = Run::new(1_000_000 + seed, [500, 5000][seed as usize % 2]);
        for step in 0..4000 {
            run.step();
            if step % 50 == 0 {
                run.compare();
            }
        }
        run.finish();
    }
}

#[test]
fn few_keys_with_long_histories_agree_with_the_model() {
    for seed in 0..4 * scale() {
        let mut run = Run::new(2_000_000 + seed, 2);
        for step in 0..6000 {
            match run.rng.below(3000) {
                0 => run.step(),
                _ => run.transaction(),
            }
            if step % 10 == 0 {
                run.compare();
            }
        }
        run.finish();
        let at = run.revision - 1000;
        run.index.compact(at, usize::MAX);
        run.model.compact(at);
        run.compacted = at;
        run.finish();
    }
}

#[test]
fn tombstone_at_the_compact_revision_survives_until_the_next_compaction() {
    let mut index = Index::default();
    index.put(b"key", Revision::new(2, 0), LeaseId::NONE);
    index.delete(&[b"key"], Revision::new(3, 0));
    index.put(b"other", Revision::new(4, 0), LeaseId::NONE);
    index.compact(3, usize::MAX);
    assert_eq!(index.newest(b"key", 3), Some(Entry::tombstone(Revision::new(3, 0))));
    assert_eq!(index.get(b"key", 3), None);
    index.compact(4, usize::MAX);
    assert_eq!(index.newest(b"key", 4), None);
    assert_eq!(index.count(&KeyRange::All, 4), 1);
}

#[test]
fn version_and_create_revision_reset_after_a_delete() {
    let mut index = Index::default();
    index.put(b"key", Revision::new(2, 0), LeaseId::NONE);
    index.put(b"key", Revision::new(3, 0), LeaseId::NONE);
    index.delete(&[b"key"], Revision::new(4, 0));
    let entry = index.put(b"key", Revision::new(5, 1), LeaseId::NONE);
    assert_eq!((entry.create, entry.version), (5, 1));
    let before = index.get(b"key", 3).unwrap();
    assert_eq!((before.create, before.version), (2, 2));
    assert_eq!(index.get(b"key", 4), None);
    assert_eq!(index.get(b"key", 1), None);
}

#[test]
fn loaded_key_takes_create_revision_and_version_from_its_first_record() {
    let first = Entry { create: 3, version: 7, ..Entry::created(Revision::new(9, 0)) };
    let index = index_of([
        ("key", first),
        ("key", Entry::created(Revision::new(12, 2))),
        ("gone", Entry::tombstone(Revision::new(13, 0))),
        ("gone", Entry::tombstone(Revision::new(14, 0))),
    ]);
    let entry = index.get(b"key", 12).unwrap();
    assert_eq!((entry.create, entry.version), (3, 8));
    assert_eq!(index.get(b"key", 9), Some(first));
    assert_eq!(index.newest(b"gone", 20), Some(Entry::tombstone(Revision::new(13, 0))));
    index.check_invariants();
}

/// The memory budget: at most 60 bytes for a 20-byte key that was written once.
#[test]
fn a_key_of_20_bytes_costs_at_most_60() {
    let mut rng = SeededRng::new(7);
    let mut index = Index::default();
    let count = 20_000;
    for main in 0..count {
        // Random keys share almost no prefix, which is the worst case.
        let mut key = [0; 20];
        rng.fill(&mut key);
        index.put(&key, Revision::new(1_000_000_000 + main, 0), LeaseId::NONE);
    }
    let each = index.heap_bytes() as f64 / count as f64;
    assert!(each <= 60.0, "{each} bytes per key");
    assert!(each >= 20.0, "{each} bytes per key are less than the key");
}

#[test]
fn a_key_with_many_revisions_costs_a_few_bytes_each() {
    let mut index = Index::default();
    for main in 2..100_002 {
        index.put(b"key", Revision::new(main, 0), LeaseId::NONE);
    }
    index.check_invariants();
    let each = index.heap_bytes() / 100_000;
    assert!(each < 16, "{each} bytes per revision");
    assert_eq!(index.get(b"key", 50_000).map(|entry| entry.revision.main), Some(50_000));
    index.compact(100_001, usize::MAX);
    assert!(index.heap_bytes() < 500);
}

#[test]
fn compaction_shrinks_the_tree() {
    let mut index = Index::default();
    for main in 0..20_000_i64 {
        index.put(format!("{main:08}").as_bytes(), Revision::new(main + 2, 0), LeaseId::NONE);
    }
    for main in 0..20_000_i64 {
        if main % 100 > 0 {
            index.delete(&[format!("{main:08}")], Revision::new(main + 30_000, 0));
        }
    }
    index.compact(60_000, usize::MAX);
    index.check_invariants();
    assert_eq!(index.live(), 200);
    assert!(index.heap_bytes() / 200 < 60, "{} bytes", index.heap_bytes());
}

#[test]
fn writes_and_compactions_copy_only_the_affected_path() {
    let mut index = Index::default();
    for main in 0..20_000_i64 {
        index.put(format!("{main:08}").as_bytes(), Revision::new(main + 2, 0), LeaseId::NONE);
    }
    let depth = index.depth();
    let before = index.clone();
    index.put(b"00007000", Revision::new(30_000, 0), LeaseId::NONE);
    assert_eq!(index.nodes_not_in(&before), depth);
    let overwritten = index.clone();
    index.compact(29_999, usize::MAX);
    assert_eq!(index.nodes_not_in(&overwritten), 0);
    index.compact(30_000, usize::MAX);
    assert_eq!(index.nodes_not_in(&overwritten), depth);
    index.check_invariants();
}

#[test]
fn length_of_the_live_keys_is_estimated_from_all_parts_of_the_index() {
    let mut index = Index::default();
    assert_eq!(index.live_key_bytes(), 0);
    for main in 0..10_000_i64 {
        let width = if main < 5000 { 10 } else { 90 };
        index.put(
            format!("{main:08}{:1$}", "", width - 8).as_bytes(),
            Revision::new(main + 2, 0),
            LeaseId::NONE,
        );
    }
    assert!((400_000..600_000).contains(&index.live_key_bytes()), "{}", index.live_key_bytes());
}

#[test]
fn revisions_since_visits_only_the_new_entries_of_the_range() {
    let mut index = Index::default();
    index.put(b"quiet", Revision::new(1, 0), LeaseId::NONE);
    // Three entries for each main revision, so that some revisions span two chunks.
    let busy: Vec<_> = (6..3000).map(|at| Revision::new(at / 3, at % 3)).collect();
    for revision in &busy {
        index.put(b"busy", *revision, LeaseId::NONE);
    }
    index.delete(&[b"quiet"], Revision::new(1000, 0));
    let quiet = index.revisions_since(&KeyRange::From("q".into()), 2, &mut 3);
    assert_eq!(quiet, Some(vec![Revision::new(1000, 0)]));
    let key = KeyRange::Key("busy".into());
    for from in (1..1000).step_by(11) {
        let new: Vec<_> = busy.iter().rev().copied().filter(|at| at.main >= from).collect();
        assert_eq!(index.revisions_since(&key, from, &mut (new.len() - 1)), None);
        assert_eq!(index.revisions_since(&key, from, &mut (new.len() + 2)), Some(new));
    }
}
