//! The index file describes exactly the database's records, or is not used.

use std::io::ErrorKind;
use std::path::Path;

use backend::index_file::{Error, Result};
use simenv::{Fault, Operation};

use crate::support::database::{Database, INDEX, KEYS, summarize};

/// The main revisions in a journal.
#[derive(PartialEq, Debug)]
struct Journal {
    added: Vec<u8>,
    removed: Vec<i64>,
}

/// Reads the index file and continues it, as a start does.
fn load(database: &Database) -> Result<Journal> {
    let saved = database.index_file().open(database.state())?;
    let mut keys = Vec::new();
    saved.read_keys(|part| {
        keys.push(part.to_vec());
        Some(())
    })?;
    assert_eq!(keys, KEYS);
    assert_eq!(saved.newest(), database.state().last_record().unwrap());

    let mut added = Vec::new();
    saved.read_records(|summaries| {
        added.extend_from_slice(summaries);
        Some(())
    })?;
    let removed = saved.removed().iter().map(|revision| revision.main).collect();

    saved.resume(summarize);
    Ok(Journal { added, removed })
}

fn indexed() -> Database {
    let mut database = Database::with(2..10, 10);
    database.attach_index();
    database
}

#[test]
fn journal_has_each_change_after_the_keys_once() {
    let mut database = Database::with(2..10, 10);
    let mut draft = database.draft();
    database.commit(10..12, 10);
    draft.catch_up(database.state()).unwrap();
    database.commit(12..13, 10);
    database.committer.attach_index(draft).unwrap();
    database.commit(13..14, 10);
    database.compact(&[3, 5], usize::MAX);
    database.repack(types::Revision::default());

    let mut database = database.after_power_loss();
    let expected = Journal { added: vec![10, 11, 12, 13], removed: vec![3, 5] };
    assert_eq!(load(&database).unwrap(), expected);

    database.commit(14..15, 10);
    database.compact(&[2, 6], usize::MAX);
    let unfinished = database.freeze(15..16, 10);
    database.committer.prepare(unfinished).unwrap();
    let expected = Journal { added: vec![10, 11, 12, 13, 14], removed: vec![2, 3, 5, 6] };
    assert_eq!(load(&database.after_power_loss()).unwrap(), expected);
}

/// The records that the keys of [`indexed`] and a journal describe.
fn described_records(journal: &Journal) -> Vec<i64> {
    let added = journal.added.iter().map(|main| i64::from(*main));
    (2..10).chain(added).filter(|main| !journal.removed.contains(main)).collect()
}

/// Two members start with equal files, and then take different steps. A copy or a restore can put
/// the index file from any moment of either member beside the database from any other.
#[test]
fn file_is_used_only_for_a_state_that_its_own_database_had() {
    type Step = fn(&mut Database);
    let histories: [[Step; 3]; 2] = [
        [|it| it.commit(10..12, 10), |it| it.compact(&[3, 10], 9), |it| it.commit(12..13, 10)],
        [|it| it.commit(10..12, 11), |it| it.compact(&[4, 11], 9), |it| it.commit(12..14, 10)],
    ];

    let mut moments = Vec::new();
    for (member, steps) in histories.into_iter().enumerate() {
        let mut database = indexed();
        moments.push((member, 0, database.after_power_loss()));
        for (steps_taken, step) in (1..).zip(steps) {
            step(&mut database);
            moments.push((member, steps_taken, database.after_power_loss()));
        }
    }

    for (file_member, file_steps, source) in &moments {
        let file = source.disk.content(Path::new(INDEX)).unwrap();
        for (member, steps, database) in &moments {
            let database = database.after_power_loss();
            database.disk.put_file(Path::new(INDEX), &file);

            let case = format!("file {file_member}.{file_steps}, database {member}.{steps}");
            let had_state = *steps == 0 || (member == file_member && steps <= file_steps);
            match load(&database) {
                Ok(journal) => {
                    let records = database.contents().records;
                    let stored: Vec<i64> = records.keys().map(|key| key.revision.main).collect();
                    assert!(had_state, "{case}");
                    assert_eq!(described_records(&journal), stored, "{case}");
                }
                Err(Error::Stale) => assert!(!had_state, "{case}"),
                Err(error) => panic!("{case}: {error}"),
            }
        }
    }
}

#[test]
fn attached_file_is_durable_before_any_commit() {
    let journal = load(&indexed().after_power_loss()).unwrap();
    assert_eq!(journal, Journal { added: Vec::new(), removed: Vec::new() });
}

#[test]
fn draft_is_refused_after_a_deletion_and_ahead_of_the_file() {
    let mut database = Database::with(2..10, 10);
    let draft = database.draft();
    database.compact(&[2], 1);
    assert!(matches!(database.committer.attach_index(draft), Err(Error::Interrupted)));

    let _uncommitted = database.freeze(10..11, 10);
    let draft = database.draft();
    assert!(matches!(database.committer.attach_index(draft), Err(Error::Interrupted)));
    assert!(matches!(load(&database), Err(Error::Missing)));
}

#[test]
fn commit_without_the_journal_makes_the_file_stale() {
    let mut database = indexed().after_power_loss();
    database.commit(10..11, 10);
    assert!(matches!(load(&database), Err(Error::Stale)));
}

#[test]
fn every_changed_byte_is_detected() {
    let mut database = indexed();
    database.commit(10..12, 10);
    database.compact(&[3], 1);

    let path = Path::new(INDEX);
    for (offset, byte) in (0..).zip(database.disk.content(path).unwrap()) {
        database.disk.damage(path, offset, &[byte ^ 1]);
        let loaded = load(&database);
        assert!(matches!(loaded, Err(Error::Corrupt(_) | Error::Stale)), "{offset}: {loaded:?}");
        database.disk.damage(path, offset, &[byte]);
    }
    load(&database).unwrap();
}

#[test]
fn failed_append_removes_the_file_and_keeps_the_commit() {
    let cases = [(Some(Operation::Write), 10), (Some(Operation::Sync), 10), (None, 0)];
    for (failing, value_bytes) in cases {
        let mut database = indexed();
        database.disk.set_fault(move |operation, path| {
            let is_index = path.to_string_lossy().starts_with(INDEX);
            (is_index && Some(operation) == failing).then_some(Fault::Error(ErrorKind::Other))
        });
        database.commit(10..11, value_bytes);

        assert!(database.index_file().take_error().is_some(), "{failing:?}");
        assert!(matches!(load(&database), Err(Error::Missing)), "{failing:?}");
        assert_eq!(database.after_power_loss().contents().records.len(), 9);
    }
}

#[test]
fn defragmentation_removes_the_file() {
    let mut database = indexed();
    assert!(database.backend.sizes().index_file().is_some());

    let defrag = database.committer.start_defrag().unwrap();
    database.committer.finish_defrag(defrag).unwrap();
    assert_eq!(database.backend.sizes().index_file(), None);
    assert!(matches!(load(&database), Err(Error::Missing)));
}

#[test]
fn draft_leaves_the_reserved_space() {
    let database = Database::with(2..10, 10);
    database.disk.set_capacity(database.disk.used() + 100_000);
    let view = database.backend.view();
    let mut draft = database.index_file().draft(&view, summarize, 90_000).unwrap();

    draft.write_keys(b"fits").unwrap();
    assert!(matches!(draft.write_keys(&vec![0; 20_000]), Err(Error::NoSpace)));
}

#[test]
fn file_of_a_database_that_differs_only_in_its_values_is_stale() {
    let file = indexed().disk.content(Path::new(INDEX)).unwrap();
    let other = Database::with(2..10, 11);
    other.disk.put_file(Path::new(INDEX), &file);
    assert!(matches!(load(&other), Err(Error::Stale)));
}
