//! Every long job across the installation of a received database.
//!
//! A job that writes must leave the received database as it came. A job that reads must finish with
//! the state at which it began.

use backend::index_file::Error as IndexError;
use backend::{Defrag, DefragProgress, Error, Generation, PageId};
use types::Revision;

use crate::support;
use crate::support::database::{Database, read_rest, record_key, scrub};

/// Begins a job, installs the given file, and continues the job.
type Job = fn(&mut Database, &[u8]);

/// The size of the member's values.
const SMALL: usize = 100;
/// With values of this size, each job takes several steps.
const LARGE: usize = 256 << 10;

const JOBS: &[(&str, usize, Job)] = &[
    ("defragmentation, before its first step", SMALL, defrag_before_the_copy),
    ("defragmentation, during the copy", LARGE, defrag_during_the_copy),
    ("defragmentation, before a catch-up", SMALL, defrag_before_a_catch_up),
    ("defragmentation, before the swap", SMALL, defrag_before_the_swap),
    ("defragmentation, beside the next one", SMALL, defrag_beside_the_next),
    ("in place, between two steps", LARGE, in_place_between_steps),
    ("in place, before the release", SMALL, in_place_before_the_release),
    ("compaction", SMALL, compaction),
    ("snapshot image", SMALL, image),
    ("hash", SMALL, hash),
    ("scrub", LARGE, scrub_of_both_files),
    ("read of records", SMALL, read_of_records),
    ("index file, before a catch-up", SMALL, index_before_a_catch_up),
    ("index file, before it is attached", SMALL, index_before_it_is_attached),
    ("index file, attached", SMALL, index_attached),
];

#[test]
fn no_long_job_changes_a_received_database() {
    // The leader has compacted records that the member still has.
    let mut leader = Database::with(2..40, SMALL);
    leader.compact(&[2, 3, 4, 5, 6], usize::MAX);
    let file = read_rest(&mut leader.state().image());
    let received = leader.contents();
    leader.commit(40..42, SMALL);

    for (name, value_bytes, job) in JOBS {
        println!("{name}");
        let mut member = Database::with(2..22, *value_bytes);
        job(&mut member, &file);
        assert_eq!(member.contents(), received, "{name}");

        member.commit(40..42, SMALL);
        let mut restarted = member.after_power_loss();
        assert_eq!(restarted.contents(), leader.contents(), "{name}");
        assert!(!restarted.state().had_lost_checksums(), "{name}");
        scrub(&restarted.snapshot(), PageId(0)).expect(name);
    }
}

fn finish_copy(defrag: &mut Defrag) {
    while defrag.step().unwrap() == DefragProgress::More {}
}

fn assert_swap_is_refused(member: &mut Database, defrag: Defrag) {
    let error = member.committer.finish_defrag(defrag).err();
    assert!(matches!(error, Some(Error::Stale)), "{error:?}");
}

fn defrag_before_the_copy(member: &mut Database, file: &[u8]) {
    let mut defrag = member.committer.start_defrag().unwrap();
    member.install(file);
    finish_copy(&mut defrag);
    assert_swap_is_refused(member, defrag);
}

fn defrag_during_the_copy(member: &mut Database, file: &[u8]) {
    let mut defrag = member.committer.start_defrag().unwrap();
    assert_eq!(defrag.step().unwrap(), DefragProgress::More);
    member.install(file);
    finish_copy(&mut defrag);
    assert_swap_is_refused(member, defrag);
}

fn defrag_before_a_catch_up(member: &mut Database, file: &[u8]) {
    let mut defrag = member.committer.start_defrag().unwrap();
    finish_copy(&mut defrag);
    member.install(file);
    let result = defrag.catch_up(member.state());
    assert!(matches!(result, Err(Error::Stale)), "{result:?}");
}

fn defrag_before_the_swap(member: &mut Database, file: &[u8]) {
    let mut defrag = member.committer.start_defrag().unwrap();
    member.commit(22..24, SMALL);
    defrag.catch_up(member.state()).unwrap();
    member.install(file);
    assert_swap_is_refused(member, defrag);
}

/// The stale copy must neither take nor remove the next one's file.
fn defrag_beside_the_next(member: &mut Database, file: &[u8]) {
    let stale = member.committer.start_defrag().unwrap();
    member.install(file);
    let next = member.committer.start_defrag().unwrap();
    assert_swap_is_refused(member, stale);
    member.backend.committed(member.committer.finish_defrag(next).unwrap());
}

fn in_place_between_steps(member: &mut Database, file: &[u8]) {
    let (_, next) = member.committer.repack(Revision::default(), 0).unwrap();
    member.install(file);
    member.repack(next.expect("a second step"));
}

/// The simulated disk has no holes, so the release only finds the free pages.
fn in_place_before_the_release(member: &mut Database, file: &[u8]) {
    member.repack(Revision::default());
    member.install(file);
    let result = member.committer.release_free_pages();
    assert!(matches!(result, Err(Error::Defrag(_))), "{result:?}");
}

/// A step must not take the next record for one that is gone. The last step would lower
/// `finishedCompactRev`, so `node` drops the compaction.
fn compaction(member: &mut Database, file: &[u8]) {
    member.compact(&[2, 3, 4], 1);
    member.install(file);
    member.compact(&[3, 4], 1);
}

fn image(member: &mut Database, file: &[u8]) {
    let expected = member.contents();
    let mut image = member.state().image();
    let mut copy = vec![0; 5000];
    image.read(&mut copy).unwrap();
    member.install(file);
    copy.extend(read_rest(&mut image));
    assert_eq!(Database::open(support::disk_with(&copy), Generation(0)).contents(), expected);
}

fn hash(member: &mut Database, file: &[u8]) {
    let state = member.state().clone();
    let expected = state.hash().unwrap();
    member.install(file);
    assert_eq!(state.hash().unwrap(), expected);
    assert_ne!(member.state().hash().unwrap(), expected);
}

/// Each file is checked against its own checksums. The next page is beyond the received file's end.
fn scrub_of_both_files(member: &mut Database, file: &[u8]) {
    let state = member.state().clone();
    let next = state.scrub(PageId(0)).unwrap().expect("a second step");
    member.install(file);
    scrub(&state, next).unwrap();
    scrub(&member.snapshot(), next).unwrap();
}

fn read_of_records(member: &mut Database, file: &[u8]) {
    let view = member.backend.view();
    let mut records = view.records(Revision::default(), Revision::new(i64::MAX, 0));
    records.next().unwrap().unwrap();
    member.install(file);
    let rest: Vec<_> = records.map(|record| record.unwrap().0).collect();
    assert_eq!(rest, (3..22).map(record_key).collect::<Vec<_>>());
}

fn index_before_a_catch_up(member: &mut Database, file: &[u8]) {
    let mut draft = member.draft();
    member.install(file);
    let result = draft.catch_up(member.state());
    assert!(matches!(result, Err(IndexError::Interrupted)), "{result:?}");
}

fn index_before_it_is_attached(member: &mut Database, file: &[u8]) {
    let mut draft = member.draft();
    draft.catch_up(member.state()).unwrap();
    member.install(file);
    let result = member.committer.attach_index(draft);
    assert!(matches!(result, Err(IndexError::Interrupted)), "{result:?}");
}

fn index_attached(member: &mut Database, file: &[u8]) {
    member.attach_index();
    member.commit(22..24, SMALL);
    member.install(file);
    let error = member.index_file().open(member.state()).err();
    assert!(matches!(error, Some(IndexError::Stale)), "{error:?}");
}
