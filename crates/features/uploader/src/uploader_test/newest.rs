//! The timeline that an automatic restore chooses, for each past that a store can show.

use backup::layout::{Choice, Head, Timeline};
use backup::newest::{self, Listing};

use super::store::Memory;

const MINUTE: i64 = 60_000;
const START_MS: u64 = 100_000_000;

const OLD: Timeline = Timeline { generation: 1, id: 1 };
/// Starts at `START_MS`. The times in the tests are relative to that.
const NEW: Timeline = Timeline { generation: 2, id: START_MS << 16 };
const TWIN: Timeline = Timeline { id: NEW.id + 1, ..NEW };

/// No timeline is known to have the cluster's last write, so an operator must choose.
const AMBIGUOUS: Option<Timeline> = None;

fn upload(store: &Memory, timeline: Timeline, cluster: u64, at: i64, continues: Option<Timeline>) {
    let head = store.extend(timeline, START_MS.saturating_add_signed(at), continues);
    Head { cluster, ..head }.write(store, timeline).unwrap();
}

fn choose(store: &Memory) -> Result<Option<Timeline>, String> {
    let Listing { catalogs, choice } = Listing::load(store).unwrap();
    let chosen = newest::choose(&catalogs, choice.as_ref())?;
    Ok(chosen.map(|catalog| catalog.timeline))
}

/// The choice in a store that must not pass for empty.
fn chosen(store: &Memory) -> Option<Timeline> {
    choose(store).ok().map(Option::unwrap)
}

fn record_restore(store: &Memory, timeline: Timeline, cluster: u64) {
    let all = Listing::load(store).unwrap().catalogs;
    Choice::new(&all, timeline, Some(cluster), START_MS).write(store).unwrap();
}

/// Cluster 1 has ended `OLD` a minute before cluster 2 started `NEW`.
fn two_timelines(continues: Option<Timeline>) -> Memory {
    let store = Memory::default();
    upload(&store, OLD, 1, -MINUTE, None);
    upload(&store, NEW, 2, 60 * MINUTE, continues);
    store
}

#[test]
fn timeline_is_chosen_only_if_no_other_can_have_a_later_write() {
    let late = 60 * MINUTE;
    // What happened; the other timeline and its last upload, which are cluster 1's; the cluster of
    // `NEW`, its last upload and its predecessor; and the timeline with the last write.
    let pasts = [
        ("a restore after the loss", (OLD, -1), (2, late, Some(OLD)), Some(NEW)),
        ("the same, with a clock ahead", (OLD, MINUTE), (2, late, Some(OLD)), Some(NEW)),
        ("a drill beside the cluster", (OLD, MINUTE + 1), (2, late, Some(OLD)), AMBIGUOUS),
        ("a drill that ended first", (OLD, 11), (2, 10, Some(OLD)), AMBIGUOUS),
        ("an empty start", (OLD, -1), (2, late, None), AMBIGUOUS),
        ("an empty start with the same ID", (OLD, -1), (1, late, None), AMBIGUOUS),
        ("members move one by one", (OLD, 15 * MINUTE), (1, late, Some(OLD)), Some(NEW)),
        ("the old majority went on", (OLD, 15 * MINUTE + 1), (1, late, Some(OLD)), AMBIGUOUS),
        ("a loss during the move", (OLD, MINUTE), (1, 0, Some(OLD)), Some(NEW)),
        ("back to the old directories", (OLD, MINUTE + 1), (1, 0, Some(OLD)), AMBIGUOUS),
        ("members started at once", (TWIN, MINUTE), (1, late, None), Some(NEW)),
        ("their timelines both went on", (TWIN, MINUTE + 1), (1, late, None), AMBIGUOUS),
        ("two clusters started at once", (TWIN, 0), (2, late, None), AMBIGUOUS),
    ];
    for (past, (other, other_end), (cluster, end, continues), expected) in pasts {
        let store = Memory::default();
        upload(&store, other, 1, other_end, None);
        upload(&store, NEW, cluster, end, continues);
        assert_eq!(chosen(&store), expected, "{past}");
    }
}

#[test]
fn only_a_timeline_with_a_full_snapshot_counts() {
    let store = two_timelines(None);
    for (timeline, expected) in [(NEW, Some(OLD)), (OLD, None)] {
        let head = Head::read(&store, timeline).unwrap();
        store.objects.borrow_mut().remove(&timeline.path(head.full.unwrap()));
        Head { full: None, ..head }.write(&store, timeline).unwrap();
        assert_eq!(choose(&store), Ok(expected));
    }
}

#[test]
fn corrupt_head_is_ignored_only_in_a_timeline_that_was_replaced() {
    for (corrupt, continues, expected) in
        [(OLD, Some(OLD), Some(NEW)), (OLD, None, AMBIGUOUS), (NEW, Some(OLD), AMBIGUOUS)]
    {
        let store = two_timelines(continues);
        store.insert(corrupt.path(Head::NAME), b"corrupt");
        assert_eq!(chosen(&store), expected, "{corrupt} {continues:?}");
    }
}

#[test]
fn kept_timeline_is_chosen_until_a_rejected_one_goes_on() {
    for continues in [None, Some(OLD)] {
        for (kept, rejected, cluster) in [(OLD, NEW, 2), (NEW, OLD, 1)] {
            let store = two_timelines(continues);
            newest::keep(&store, kept, START_MS).unwrap();
            assert_eq!(chosen(&store), Some(kept));

            // Its clock is behind, so only the choice shows that this upload came later.
            upload(&store, rejected, cluster, 0, continues.filter(|_| rejected == NEW));
            assert_eq!(chosen(&store), AMBIGUOUS, "{kept} {continues:?}");
        }
    }
}

#[test]
fn store_without_the_kept_timeline_does_not_pass_for_empty() {
    let store = two_timelines(None);
    newest::keep(&store, NEW, START_MS).unwrap();
    store.objects.borrow_mut().retain(|path, _| !path.starts_with(&NEW.folder()));
    assert_eq!(chosen(&store), Some(OLD));
}

#[test]
fn original_that_outlives_its_automatic_restore_needs_an_operator() {
    // Cluster 3 is an operator's later restore of the original.
    for (cluster, expected) in [(2, AMBIGUOUS), (3, Some(NEW))] {
        let store = Memory::default();
        upload(&store, OLD, 1, -MINUTE, None);
        record_restore(&store, OLD, 2);
        assert_eq!(chosen(&store), Some(OLD));

        upload(&store, NEW, cluster, MINUTE, Some(OLD));
        assert_eq!(chosen(&store), Some(NEW));

        upload(&store, OLD, 1, 0, None);
        assert_eq!(chosen(&store), expected, "{cluster}");
    }
}
