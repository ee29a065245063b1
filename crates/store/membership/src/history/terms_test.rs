//! Logs are written as one digit for each entry's term. A letter is an entry with other data, in the
//! term of the entry before it.

use super::*;

/// The terms of a member that has a snapshot of the first `snapshot` entries of `log`.
fn terms(log: &str, snapshot: usize) -> Terms {
    let mut terms = Terms::default();
    let mut term = Term(0);
    for (index, entry) in (1..).zip(log.chars()) {
        term = entry.to_digit(10).map_or(term, |digit| Term(digit.into()));
        if index == snapshot as u64 {
            terms = Terms::at_snapshot(Index(index), term);
        } else if index > snapshot as u64 {
            terms.push(Index(index), term, Some(&[entry as u8]));
        }
    }
    terms
}

fn conflicts(one: &Terms, other: &Terms) -> bool {
    let found = contradict(one.spans(), other.spans());
    assert_eq!(found, contradict(other.spans(), one.spans()));
    found
}

#[test]
fn no_two_parts_of_one_log_conflict() {
    let log = "1112a234bc77d";
    let parts = (0..=log.len()).flat_map(|end| (0..=end).map(move |at| terms(&log[..end], at)));
    let parts = Vec::from_iter(parts);
    for one in &parts {
        for other in &parts {
            assert!(!conflicts(one, other), "{one:?} and {other:?}");
        }
    }
}

#[test]
fn logs_that_continue_one_log_differently_conflict() {
    for (ahead, quorum, snapshot) in [
        // The quorum is quiet, or has written more.
        ("122222", "1223", 0),
        ("122222", "122333333", 0),
        ("1223", "1222", 0),
        // The member's history has had more elections.
        ("122455", "1223", 0),
        // Both have used one term, from another index or from the same.
        ("1222333", "1223333", 0),
        ("1223a33", "1223b", 0),
        // One of the quorum has caught up from a snapshot.
        ("122222", "12233333", 5),
    ] {
        assert!(conflicts(&terms(ahead, 0), &terms(quorum, snapshot)), "{ahead} and {quorum}");
    }
}

#[test]
fn entries_of_a_restore_conflict_with_nothing() {
    assert!(!conflicts(&terms("111", 3), &terms("1222", 0)));
}

#[test]
fn stored_spans_and_the_wal_give_all_that_was_known() {
    let log = "12a2334b4";
    for snapshot in 1..=log.len() {
        let mut before = terms(log, 0);
        before.on_snapshot_saved(Index(snapshot as u64));

        let mut after = terms(log, snapshot);
        after.prepend(&before.to_store());

        assert_eq!(after.spans(), before.spans(), "snapshot at {snapshot}");
    }
}

#[test]
fn stored_spans_that_do_not_reach_the_snapshot_are_dropped() {
    let mut before = terms("122222", 0);
    before.on_snapshot_saved(Index(6));

    let mut after = terms("12233333", 8);
    after.prepend(&before.to_store());

    assert!(!conflicts(&after, &terms("12233333", 0)), "{after:?}");
}

#[test]
fn received_snapshot_keeps_the_spans_that_its_sender_has_checked() {
    let log = "1223333333";
    for (senders, is_kept) in [(terms(log, 0), true), (terms(log, 8), false), (terms("", 0), false)]
    {
        let mut own = terms(&log[..5], 0);

        own.on_snapshot_received(Index(10), Term(3), senders.spans());

        assert_eq!(conflicts(&own, &terms("122222", 0)), is_kept, "{senders:?}");
        assert!(!conflicts(&own, &terms(log, 0)));
    }
}

#[test]
fn only_the_first_snapshot_of_a_term_changes_what_is_stored() {
    let mut terms = terms("12222", 0);
    assert!(terms.to_store().is_empty());
    terms.on_snapshot_saved(Index(4));
    let stored = terms.to_store();

    terms.push(Index(6), Term(2), None);
    terms.on_snapshot_saved(Index(6));
    terms.push(Index(7), Term(3), None);

    assert_eq!((stored.len(), terms.to_store()), (1, stored));
}

#[test]
fn oldest_terms_are_forgotten() {
    let mut terms = Terms::default();
    for number in 2..200 {
        terms.push(Index(number), Term(number), None);
    }
    assert_eq!((terms.spans().len(), terms.spans()[SPANS_MAX - 1].term), (SPANS_MAX, 199));
}
