//! Events that are found through the key index, against a scan of the records.

use bytes::Bytes;
use mvcc::ReadView;
use types::KeyRange;

/// Compares the events from a revision on, for each type of range.
pub fn assert_index_matches_scan(view: &ReadView, from: i64, start: &Bytes, end: &Bytes) {
    let mut steps = usize::MAX;
    for range in [
        KeyRange::Key(start.clone()),
        KeyRange::Range(start.clone(), end.clone()),
        KeyRange::From(start.clone()),
        KeyRange::All,
    ] {
        let mut revisions = view.event_revisions(&range, from, &mut steps).unwrap();
        revisions.sort_unstable();
        let found: Vec<_> = view.events_at(&revisions).map(Result::unwrap).collect();
        let scanned = view.events(from, i64::MAX).unwrap().map(Result::unwrap);
        let scanned: Vec<_> = scanned.filter(|event| range.contains(&event.key)).collect();
        assert_eq!(found, scanned, "{range:?} from {from}");
        assert_eq!(view.event_revisions(&range, view.compact_revision(), &mut steps), None);
    }
}
