//! Compares each watch's events, one by one, with those that the model store expects.

use crate::history::{History, RecordedResponse, Time, Watch, show};
use crate::log::{describe_change, describe_kv};
use crate::refusals::Compactions;
use crate::report::{Kind, Report};
use crate::store::{Change, Store};
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::mvccpb::Event;
use std::collections::BTreeSet;
use types::KeyRange;

/// The position of an event: its revision and its index within that revision.
type Place = (i64, usize);

/// Checks all watches.
pub fn check(history: &History, store: &Store, compactions: &Compactions, report: &mut Report) {
    let mut ends: Vec<WatchEnd> = Vec::with_capacity(history.watches.len());
    let settled = history.settled.unwrap_or(store.last());
    for (number, watch) in history.watches.iter().enumerate() {
        report.counts.watches += 1;
        let mut reader = Reader::new(number, watch, store, compactions, report);
        if let Some(before) = watch.follows.and_then(|before| ends.get(before)) {
            reader.check_join(before);
        }
        reader.read_all(settled);
        let end = reader.end();
        ends.push(end);
    }
}

/// The position at which a watch stopped.
struct WatchEnd {
    next: Place,
    canceled: bool,
}

struct Reader<'a> {
    number: usize,
    watch: &'a Watch,
    store: &'a Store,
    compactions: &'a Compactions,
    report: &'a mut Report,
    range: KeyRange,
    start: i64,
    /// All earlier events were received or reported as missing.
    next: Place,
    /// Skipped events, which may still arrive out of order.
    missed: BTreeSet<Place>,
    /// The revision of the last event in a non-fragment response.
    complete: Option<i64>,
    bookmark: i64,
    canceled: bool,
    /// The arrival time of the current response.
    now: Time,
}

impl<'a> Reader<'a> {
    fn new(
        number: usize,
        watch: &'a Watch,
        store: &'a Store,
        compactions: &'a Compactions,
        report: &'a mut Report,
    ) -> Self {
        let request = &watch.request;
        // Without a start revision, a watch starts after the revision of its create response.
        let from_now = watch.created_revision.map_or(i64::MAX, |revision| revision + 1);
        let start = if request.start_revision > 0 { request.start_revision } else { from_now };
        Self {
            number,
            watch,
            store,
            compactions,
            report,
            range: KeyRange::parse(request.key.clone(), request.range_end.clone()),
            start,
            next: (start, 0),
            missed: BTreeSet::new(),
            complete: None,
            bookmark: 0,
            canceled: false,
            now: watch.begin,
        }
    }

    fn name(&self) -> String {
        let Watch { client, member, begin, request, .. } = self.watch;
        let key = show(&request.key);
        let end = show(&request.range_end);
        format!(
            "watch {} (client {client} at {member} from {begin}, {key}..{end} from {})",
            self.number, self.start
        )
    }

    fn add(&mut self, kind: Kind, detail: &str) {
        let name = self.name();
        self.report.add(kind, || format!("{name}: {detail}"));
    }

    /// Checks that no event is missing between a watch and the one it resumes.
    fn check_join(&mut self, before: &WatchEnd) {
        if before.canceled || self.start == i64::MAX {
            return;
        }
        let missing = self.wanted(before.next, (self.start, 0)).next();
        if let Some(place) = missing {
            self.add(Kind::WatchGap, &format!("{place:?} was skipped on resume"));
        }
    }

    fn read_all(&mut self, settled: i64) {
        for response in &self.watch.responses {
            if self.canceled {
                self.add(Kind::WatchPhantom, "a response after the cancellation");
            }
            self.read(response);
        }
        let last = (settled + 1, 0);
        if self.watch.live && !self.canceled && self.start != i64::MAX {
            let missing = self.wanted(self.next, last).next();
            if let Some(place) = missing {
                let at = self.watch.responses.last().map(|response| response.at);
                let detail = format!("{place:?} is missing; the last response was at {at:?}");
                self.add(Kind::WatchIncomplete, &detail);
            }
        }
    }

    fn end(self) -> WatchEnd {
        WatchEnd { next: self.next, canceled: self.canceled }
    }

    fn read(&mut self, response: &RecordedResponse) {
        self.now = response.at;
        for event in &response.events {
            self.report.counts.events += 1;
            self.read_event(event);
        }
        let last = response.events.last().and_then(|event| event.kv.as_ref());
        if let (Some(kv), false) = (last, response.fragment) {
            self.complete = Some(kv.mod_revision);
            if response.revision < kv.mod_revision {
                let detail = format!("header {} with event {}", response.revision, kv.mod_revision);
                self.add(Kind::WatchProgress, &detail);
            }
        }
        if response.canceled {
            self.canceled = true;
            self.check_cancel(response);
        } else if response.is_progress() {
            self.check_progress(response);
        }
    }

    fn read_event(&mut self, event: &Event) {
        let Some(kv) = event.kv.as_ref() else {
            return self.add(Kind::WatchPhantom, "an event without a key");
        };
        let revision = kv.mod_revision;
        let changes = self.store.changes(revision).unwrap_or_default();
        let Some(sub) = changes.iter().position(|change| change.key == kv.key) else {
            let detail = format!("revision {revision} did not change {}", show(&kv.key));
            return self.add(Kind::WatchPhantom, &detail);
        };
        let (place, change) = ((revision, sub), &changes[sub]);
        self.check_content(event, revision, change);
        if revision < self.start || !self.wants(change) {
            self.add(Kind::WatchUnrequested, &format!("{} at {revision}", describe_change(change)));
        } else if place < self.next {
            let late = self.missed.remove(&place);
            let kind = if late { Kind::WatchDisorder } else { Kind::WatchDuplicate };
            self.add(kind, &format!("{place:?} comes when {:?} is next", self.next));
        } else {
            if self.complete == Some(revision) {
                self.add(Kind::WatchSplit, &format!("revision {revision} came in two responses"));
            }
            let skipped: Vec<Place> = self.wanted(self.next, place).collect();
            if let Some(first) = skipped.first() {
                let count = skipped.len();
                self.add(
                    Kind::WatchGap,
                    &format!("{count} events from {first:?} are missing before {place:?}"),
                );
            }
            self.missed.extend(skipped);
            self.next = (revision, sub + 1);
        }
    }

    fn check_content(&mut self, event: &Event, revision: i64, change: &Change) {
        let sent = crate::log::change(event).map(|(_, change)| change);
        if sent.as_ref() != Some(change) {
            let sent = sent.as_ref().map(describe_change);
            let detail =
                format!("revision {revision} is {}, not {sent:?}", describe_change(change));
            self.add(Kind::WatchWrongEvent, &detail);
        }
        let before = self.store.get(&change.key, revision - 1);
        // The previous version may have been compacted since.
        let good = match (&event.prev_kv, before, self.watch.request.prev_kv) {
            (Some(sent), before, true) => Some(sent) == before,
            (Some(_), _, false) => false,
            (None, None, _) | (None, _, false) => true,
            (None, Some(_), true) => self.compactions.possible(self.now) > revision - 1,
        };
        if !good {
            let sent = event.prev_kv.as_ref().map(describe_kv);
            let before = before.map(describe_kv);
            let detail = format!("before {revision} there was {before:?}, not {sent:?}");
            self.add(Kind::WatchWrongPrevious, &detail);
        }
    }

    fn check_progress(&mut self, response: &RecordedResponse) {
        self.report.counts.bookmarks += 1;
        let revision = response.revision;
        let after = (revision + 1, 0);
        let missing = self.wanted(self.next, after).next();
        if let Some(place) = missing {
            let detail =
                format!("progress {revision} at {}, but {place:?} is missing", response.at);
            self.add(Kind::WatchProgress, &detail);
        }
        if revision < self.bookmark {
            let detail = format!("progress {revision} after {}", self.bookmark);
            self.add(Kind::WatchProgress, &detail);
        }
        self.bookmark = self.bookmark.max(revision);
        if missing.is_none() {
            self.next = self.next.max(after);
        }
    }

    /// Checks that a cancellation is explicit: the next revision is compacted, or a reason is
    /// given.
    fn check_cancel(&mut self, response: &RecordedResponse) {
        let compacted = response.compact_revision;
        if compacted == 0 {
            if response.reason.is_empty() {
                self.add(Kind::WatchWrongCancel, "cancelled without a reason");
            }
            return;
        }
        let possible = self.compactions.possible(response.at);
        if compacted > possible || self.next.0 >= compacted {
            let next = self.next.0;
            let detail = format!(
                "cancelled as compacted at {compacted}; {next} comes next, {possible} can be \
                 compacted"
            );
            self.add(Kind::WatchWrongCancel, &detail);
        }
    }

    fn wants(&self, change: &Change) -> bool {
        let filter = if change.kv.is_some() { FilterType::Noput } else { FilterType::Nodelete };
        self.range.contains(&change.key) && !self.watch.request.filters.contains(&(filter as i32))
    }

    /// The events in `from..to` that the watch must deliver.
    fn wanted(&self, from: Place, to: Place) -> impl Iterator<Item = Place> {
        let last = to.0.min(self.store.last());
        let revisions = from.0.max(self.store.base() + 1)..=last;
        let places = revisions.flat_map(|revision| {
            let changes = self.store.changes(revision).unwrap_or_default();
            changes.iter().enumerate().map(move |(sub, change)| ((revision, sub), change))
        });
        let places = places.filter(move |(place, _)| (from..to).contains(place));
        places.filter(|(_, change)| self.wants(change)).map(|(place, _)| place)
    }
}
