//! A store that is loaded from the index file equals a scanned one, or the file is rejected.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use backend::DefragProgress;
use backend::index_file::{Draft, Error, IndexFile};
use bytes::Bytes;
use env::{Disk, Rng, SeededRng};
use mvcc::{IndexBuilder, Restored, Store};
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use proto::mvccpb::KeyValue;
use simenv::{Fault, SimDisk};
use types::LeaseId;

use crate::support::{Fixture, PATH};

const SUMS: &str = "/data/member/db.sums";
const INDEX: &str = "/data/member/db.index";

/// A store with an index file, and the lease attachments that the applier would keep.
struct Member {
    fixture: Fixture,
    file: IndexFile,
    leases: BTreeMap<Bytes, LeaseId>,
}

fn open_backend(disk: &SimDisk) -> (backend::Backend, backend::Committer, IndexFile) {
    let options = backend::Options { checksums: Some(SUMS.into()), ..backend::Options::new(PATH) };
    let (backend, committer) = backend::open(Arc::new(disk.clone()), options).unwrap();
    let file = IndexFile::new(Arc::new(disk.clone()), INDEX.into(), backend.sizes());
    (backend, committer, file)
}

impl Member {
    fn new() -> Self {
        let disk = SimDisk::new();
        disk.put_dir(Path::new("/data/member/snap"));
        Self::scanned(disk)
    }

    fn scanned(disk: SimDisk) -> Self {
        let (backend, committer, file) = open_backend(&disk);
        let restored = Store::restore(backend.last_committed()).unwrap();
        Self::of(Fixture::of(disk, backend, committer, restored), file)
    }

    fn of(fixture: Fixture, file: IndexFile) -> Self {
        Self { leases: fixture.leases.iter().cloned().collect(), fixture, file }
    }

    /// Loads the index file, and compares the result with a scan of a copy of the disk.
    fn loaded(disk: SimDisk) -> Result<Self, Error> {
        let (scanned_backend, mut scanned_committer, _) =
            open_backend(&disk.killed(disk.operations()));
        let scanned = Store::restore(scanned_backend.last_committed()).unwrap();
        let (backend, mut committer, file) = open_backend(&disk);
        let mut builder = IndexBuilder::default();
        let loaded = Store::load(backend.last_committed(), &file, |batch| builder.add(&batch))?;
        let loaded = loaded.into_store(builder);
        let facts = |it: &Restored| (it.store.revision(), it.leases.clone(), it.compaction);
        assert_eq!(facts(&loaded), facts(&scanned));
        assert!(loaded.store.view(&backend).has_same_index(&scanned.store.view(&scanned_backend)));
        let [in_use, expected] = [&mut committer, &mut scanned_committer]
            .map(|committer| committer.find_free_pages().unwrap().state().size_in_use());
        assert_eq!(in_use, expected);
        Ok(Self::of(Fixture::of(disk, backend, committer, loaded), file))
    }

    fn killed(&self) -> SimDisk {
        self.fixture.disk.killed(self.fixture.disk.operations())
    }

    fn put(&mut self, key: &str, value_len: u64, lease: i64) {
        let (key, value) = (Bytes::from(key.to_owned()), vec![7; value_len as usize].into());
        let request = PutRequest { key: key.clone(), value, lease, ..PutRequest::default() };
        self.fixture.store.put(&mut self.fixture.backend, &request, &|_| true).unwrap();
        self.leases.insert(key, LeaseId(lease));
    }

    fn delete(&mut self, prefix: &str) {
        let (key, range_end) = (prefix.to_owned().into(), format!("{prefix}~").into());
        let request = DeleteRangeRequest { key, range_end, ..DeleteRangeRequest::default() };
        self.fixture.store.delete_range(&mut self.fixture.backend, &request).unwrap();
        self.leases.retain(|key, _| !key.starts_with(prefix.as_bytes()));
    }

    fn draft(&self) -> Result<Draft, Error> {
        let leased = self.leases.iter().rev().filter(|(_, lease)| lease.is_some());
        let leased = leased.map(|(key, lease)| (&key[..], *lease)).collect();
        self.fixture.view().save_index(&self.file, leased, 0, &|| false)
    }

    fn attach(&mut self, draft: Draft) -> Result<(), Error> {
        self.fixture.commit();
        self.fixture.committer.attach_index(draft)
    }

    fn save(&mut self) {
        self.attach(self.draft().unwrap()).unwrap();
    }

    /// A random write, commit, compaction or step of a compaction.
    fn change(&mut self, rng: &mut SeededRng) {
        let key = format!("k{}", rng.below(60));
        match rng.below(16) {
            0..9 => self.put(&key, rng.below(3000), rng.below(4) as i64 - 1),
            9 | 10 => self.delete(&key),
            11 => self.fixture.commit(),
            12 if self.fixture.compactions.is_empty() => {
                let revision = self.fixture.store.revision() - rng.below(10) as i64;
                // It fails if the revision is already compacted.
                let _ = self.fixture.compact(revision.max(1));
            }
            _ => _ = self.fixture.step(1 + rng.below(40) as usize),
        }
    }
}

/// A member whose file has keys with histories and leases, and a journal with all kinds of frames.
fn with_journal(value_len: u64) -> Member {
    let mut member = Member::new();
    (0..40).for_each(|number| member.put(&format!("k{}", number % 25), value_len, number % 3));
    member.save();
    member.delete("k1");
    member.put("k2", value_len, 5);
    member.fixture.compact(member.fixture.store.revision()).unwrap();
    member.fixture.finish_compactions();
    member
}

#[test]
fn loaded_store_equals_a_scanned_one_after_any_kill() {
    let (mut replaced, mut interrupted, mut amid_compaction) = (0, 0, 0);
    for seed in 0..12 {
        let (mut member, rng) = (Member::new(), &mut SeededRng::new(seed));
        member.save();
        for _ in 0..20 {
            let draft = (rng.below(2) == 0).then(|| member.draft());
            (0..rng.below(25)).for_each(|_| member.change(rng));
            match draft.map(|draft| member.attach(draft?)) {
                Some(Ok(())) => replaced += 1,
                Some(Err(Error::Interrupted)) => interrupted += 1,
                other => assert!(other.is_none(), "{other:?}"),
            }
            (0..rng.below(10)).for_each(|_| member.change(rng));
            let loaded = Member::loaded(member.killed()).unwrap();
            amid_compaction += loaded.fixture.compactions.len();
            if rng.below(2) == 0 {
                member = loaded;
            }
        }
    }
    let counts = [replaced, interrupted, amid_compaction];
    assert!(counts.iter().all(|count| *count >= 10), "{counts:?}");
}

#[test]
fn file_stays_valid_through_a_power_loss_at_any_point() {
    let mut member = Member::loaded(with_journal(10).killed()).unwrap();
    let rng = &mut SeededRng::new(1);
    member.save();
    (0..30).for_each(|_| member.change(rng));
    let disk = member.fixture.disk.crash(member.fixture.disk.operations()).nothing();
    let mut member = Member::loaded(disk).unwrap();
    member.fixture.finish_compactions();
    member.save();
    (0..20).for_each(|_| member.change(rng));
    for crash in member.fixture.disk.crashes() {
        for image in [crash.nothing(), crash.everything(), crash.sampled(rng)] {
            Member::loaded(image).unwrap();
        }
    }
}

#[test]
fn keys_that_span_frames_and_batches_are_loaded() {
    let mut member = Member::new();
    for number in 0..1200 {
        member.put(&format!("{:03}", number * 7 % 900).repeat(3000), 0, number % 2);
    }
    (0..100).for_each(|_| member.put("hot", 0, 3));
    member.save();
    assert_eq!(Member::loaded(member.killed()).unwrap().fixture.view().live_keys(), 901);
}

#[test]
fn keys_only_reads_of_a_loaded_store_have_the_lease_of_each_revision() {
    let leases = [5, 0, 6, 7, 0, 8];
    for saved in 1..=leases.len() {
        let mut member = Member::new();
        for (position, lease) in leases.into_iter().enumerate() {
            member.put("key", 10, lease);
            if position + 1 == saved {
                member.save();
            }
        }
        member.fixture.commit();

        let loaded = Member::loaded(member.killed()).unwrap();
        for (revision, lease) in (2..).zip(leases) {
            let key = "key".into();
            let request = RangeRequest { key, revision, keys_only: true, ..Default::default() };
            let found = loaded.fixture.view().range(&request).unwrap().kvs.remove(0);
            let found: KeyValue = proto::decode(found).unwrap();
            assert_eq!((found.lease, found.value.len()), (lease, 0), "{saved} puts were saved");
        }
    }
}

#[test]
fn commit_by_a_program_without_the_journal_makes_the_file_stale() {
    let mut other = Member::scanned(with_journal(10).killed());
    other.put("k2", 10, 0);
    other.fixture.commit();
    assert!(matches!(Member::loaded(other.killed()), Err(Error::Stale)));
}

#[test]
fn file_of_another_history_with_the_same_revisions_is_stale() {
    let (member, other) = (with_journal(10), with_journal(11).killed());
    let metas = |disk: &SimDisk| disk.content(Path::new(PATH)).unwrap()[..8192].to_vec();
    assert_eq!(metas(&member.killed()), metas(&other));
    other.put_file(Path::new(INDEX), &member.killed().content(Path::new(INDEX)).unwrap());
    assert!(matches!(Member::loaded(other), Err(Error::Stale)));
}

#[test]
fn every_changed_byte_and_truncation_is_detected() {
    let member = with_journal(10);
    let disk = member.killed();
    let (backend, _committer, file) = open_backend(&disk);
    let intact = disk.content(Path::new(INDEX)).unwrap();
    let loads = |content: &[u8]| {
        disk.put_file(Path::new(INDEX), content);
        Store::load(backend.last_committed(), &file, drop).is_ok()
    };
    assert!(loads(&intact));
    for at in 0..intact.len() {
        let mut changed = intact.clone();
        changed[at] ^= 1 << (at % 8);
        assert!(!loads(&changed) && !loads(&intact[..at]), "byte {at}");
    }
}

#[test]
fn defragmentation_discards_the_file_and_the_drafts_before_it() {
    let mut member = Member::loaded(with_journal(10).killed()).unwrap();
    let draft = member.draft().unwrap();
    let mut defrag = member.fixture.committer.start_defrag().unwrap();
    while defrag.step().unwrap() == DefragProgress::More {}
    member.fixture.backend.committed(member.fixture.committer.finish_defrag(defrag).unwrap());
    assert_eq!(member.fixture.backend.sizes().index_file(), None);
    assert!(matches!(member.attach(draft), Err(Error::Interrupted)));
    assert!(matches!(Member::loaded(member.killed()), Err(Error::Missing)));
    member.save();
    Member::loaded(member.killed()).unwrap();
}

#[test]
fn failed_append_removes_the_file_and_fails_no_commit() {
    let mut member = Member::loaded(with_journal(10).killed()).unwrap();
    member.fixture.disk.set_fault(|operation, path| {
        let fails = operation == simenv::Operation::Sync && path == Path::new(INDEX);
        fails.then_some(Fault::Error(ErrorKind::Other))
    });
    member.put("later", 10, 0);
    member.fixture.commit();
    assert!(matches!(member.file.take_error(), Some(Error::Io(_))));
    assert_eq!(member.fixture.backend.sizes().index_file(), None);
    assert!(!member.fixture.disk.exists(Path::new(INDEX)).unwrap());
    assert!(Member::scanned(member.killed()).fixture.view().get(b"later", 0).unwrap().is_some());
}

#[test]
fn draft_leaves_the_reserved_space() {
    let member = with_journal(10);
    member.fixture.disk.set_capacity(1 << 30);
    let available = member.fixture.disk.available(Path::new("/data")).unwrap();
    let save = |reserve| member.fixture.view().save_index(&member.file, vec![], reserve, &|| false);
    assert!(matches!(save(available), Err(Error::NoSpace)));
    assert!(save(available / 2).is_ok());
}

#[test]
fn journal_that_spans_frames_and_batches_is_loaded() {
    let mut member = Member::new();
    let draft = member.draft().unwrap();
    for number in 0..100 {
        member.put(&format!("{:02}", number * 7 % 90).repeat(45_000), 0, number % 2);
    }
    member.attach(draft).unwrap();
    assert_eq!(Member::loaded(member.killed()).unwrap().fixture.view().live_keys(), 90);
}
