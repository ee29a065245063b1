//! Which other timelines a member reports as competing histories.

use backup::layout::{Choice, Head, Timeline};
use backup::newest::{CLOCK_DIFFERENCE_MS, Listing};

use super::store::{Call, Memory};
use crate::forks::{Forks, Own, Standing};

const START_MS: u64 = 1_000_000;
const EARLIER: Timeline = Timeline { generation: 1, id: 1 };
const OWN: Timeline = Timeline { generation: 2, id: START_MS << 16 };
const TWIN: Timeline = Timeline { id: OWN.id + 1, ..OWN };
const LATER: Timeline = Timeline { generation: 3, ..OWN };

/// A store with the timeline of cluster 1, and one other.
fn beside(other: Timeline, cluster: u64, time_ms: u64) -> Memory {
    let store = Memory::default();
    store.extend(OWN, START_MS, Some(EARLIER));
    upload(&store, other, cluster, time_ms);
    store
}

fn upload(store: &Memory, timeline: Timeline, cluster: u64, time_ms: u64) {
    let head = store.extend(timeline, time_ms, (timeline == LATER).then_some(OWN));
    Head { cluster, ..head }.write(store, timeline).unwrap();
}

fn choose(store: &Memory, timeline: Timeline, restored_as: Option<u64>) {
    let all = Listing::load(store).unwrap().catalogs;
    Choice::new(&all, timeline, restored_as, START_MS).write(store).unwrap();
}

fn compare(forks: &mut Forks, store: &Memory) -> std::io::Result<Standing> {
    let own = Own { timeline: OWN, head: Head::read(store, OWN)?, rolled_back: None };
    forks.compare(store, &Timeline::list(store)?, &own)
}

/// The other timeline of the fork that a starting member finds, and whether that is a replacement.
fn fork(store: &Memory) -> Option<(Option<Timeline>, bool)> {
    let fork = compare(&mut Forks::default(), store).unwrap().fork?;
    Some((fork.other, fork.is_replacement))
}

#[test]
fn later_timelines_and_overlapping_clusters_compete() {
    let overlap_ms = START_MS + CLOCK_DIFFERENCE_MS + 1;
    for (other, cluster, time_ms, competes) in [
        (EARLIER, 2, overlap_ms - 1, false),
        (EARLIER, 2, overlap_ms, true),
        (EARLIER, 1, overlap_ms, false),
        (TWIN, 1, START_MS, false),
        (TWIN, 2, START_MS, true),
        (LATER, 1, START_MS, true),
    ] {
        let found = fork(&beside(other, cluster, time_ms));
        assert_eq!(found, competes.then_some((Some(other), false)), "{other} {cluster} {time_ms}");
    }
}

#[test]
fn earlier_timeline_competes_once_it_moves_whatever_its_clock() {
    let store = beside(EARLIER, 2, 1);
    let forks = &mut Forks::default();
    assert_eq!(compare(forks, &store).unwrap().fork, None);
    upload(&store, EARLIER, 2, 2);
    assert!(compare(forks, &store).unwrap().fork.is_some());
}

#[test]
fn choice_settles_a_timeline_until_that_goes_on() {
    for (other, chosen, restored_as) in
        [(LATER, OWN, None), (EARLIER, OWN, None), (EARLIER, EARLIER, Some(1))]
    {
        let store = beside(other, 2, 1);
        choose(&store, chosen, restored_as);
        assert_eq!(fork(&store), None);
        upload(&store, other, 2, 2);
        assert_eq!(fork(&store), Some((Some(other), restored_as.is_some())));
    }
}

#[test]
fn choice_of_another_history_is_a_replacement() {
    for (chosen, restored_as, other) in
        [(LATER, None, Some(LATER)), (OWN, Some(2), Some(LATER)), (OWN, Some(3), None)]
    {
        let store = beside(LATER, 2, START_MS);
        choose(&store, chosen, restored_as);
        assert_eq!(fork(&store), Some((other, true)));
    }
}

#[test]
fn obstacles_to_an_automatic_restore_are_reported() {
    let obstacle = |store: &Memory| compare(&mut Forks::default(), store).map(|it| it.obstacle);
    let store = beside(EARLIER, 2, 1);
    assert_eq!(obstacle(&store).unwrap(), None);

    // Its uploader stopped before the head named the first full snapshot.
    Head { full: None, ..store.extend(LATER, START_MS, Some(OWN)) }.write(&store, LATER).unwrap();
    assert!(obstacle(&store).unwrap().unwrap().starts_with("it would restore another history"));

    Head { full: None, ..Head::read(&store, OWN).unwrap() }.write(&store, OWN).unwrap();
    assert_eq!(obstacle(&store).unwrap(), None);

    store.insert("v1/choice".into(), b"{");
    assert!(obstacle(&store).unwrap().unwrap().contains("is corrupt"));
    store.fail(Call::Open, "choice");
    assert!(obstacle(&store).is_err());
}
