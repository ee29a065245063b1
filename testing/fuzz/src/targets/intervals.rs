//! The interval tree of watchers: the watchers that match a key are compared with a plain list of
//! ranges.
//!
//! The tree is private to the hub, so ranges are added and removed as watchers. All of them are
//! synced, because a lagging watcher is not in the tree.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::Bytes;
use types::KeyRange;
use watch::{Action, Change, Changes, Create, Event, History, Hub, Kind, Limits, StreamId};

use crate::features::Features;
use crate::input::Input;
use crate::target::{Target, choices};

pub(super) const TARGETS: &[Target] = &[Target::new("intervals", intervals, choices, 400)];

/// Limits that no input can reach.
const LIMITS: Limits = Limits {
    stream_bytes_max: 1 << 30,
    total_bytes_max: 1 << 30,
    stream_bytes_min: 1 << 30,
    read_bytes_max: 1 << 30,
    events_max: 1 << 30,
    fragment_bytes_max: 1 << 30,
};

const STREAM: StreamId = StreamId(0);
const STEPS_MAX: i64 = 500;

/// A history of only the latest put, which is all that synced watchers read.
#[derive(Clone, Debug)]
struct Put {
    revision: i64,
    key: Bytes,
}

impl History for Put {
    type Error = Infallible;

    fn revision(&self) -> i64 {
        self.revision
    }

    fn compacted(&self) -> i64 {
        0
    }

    fn changes(&self, from: i64, _: i64, _: usize) -> Result<Changes, Infallible> {
        panic!("a watcher is lagging, at {from}")
    }

    fn new_changes(&self, from: i64, through: i64, _: usize) -> Result<Changes, Infallible> {
        let Self { revision, key } = self.clone();
        assert_eq!((from, through), (revision, revision));
        let change = Change { revision, key, kind: Kind::Put, creates: true, kv: Bytes::new() };
        Ok(Changes { changes: vec![change], through })
    }

    fn value_at(&self, _: &[u8], _: i64) -> Result<Option<Bytes>, Infallible> {
        Ok(None)
    }

    fn new_value_at(&self, _: &[u8], _: i64) -> Result<Option<Bytes>, Infallible> {
        Ok(None)
    }
}

/// Usually a short key over a small alphabet, so that ranges overlap, nest and repeat.
fn key(input: &mut Input<'_>) -> Bytes {
    if input.one_in(16) {
        return input.key();
    }
    (0..=input.below(3)).map(|_| b"\0abcde\xff"[input.below(7)]).collect()
}

fn range(input: &mut Input<'_>) -> KeyRange {
    match input.below(16) {
        0 => KeyRange::All,
        1 => KeyRange::From(key(input)),
        _ => KeyRange::Range(key(input), key(input)),
    }
}

fn create(watch_id: i64, range: KeyRange) -> Event<Put> {
    let create = Create {
        watch_id,
        range,
        start_revision: 0,
        filters: Vec::new(),
        prev_kv: false,
        progress_notify: false,
        fragment: false,
    };
    Event::Create(STREAM, create)
}

/// Handles `event` and returns the sorted IDs of the watchers that receive events, once per event.
fn notified(hub: &mut Hub<Put>, event: Event<Put>) -> Vec<i64> {
    let Ok(mut actions) = hub.handle(event);
    while hub.needs_catch_up() {
        let Ok(more) = hub.catch_up();
        actions.extend(more);
    }
    let ids = |action| match action {
        Action::Send(_, response) => vec![response.watch_id; response.events.len()],
        Action::End(..) => panic!("a stream without a user has ended"),
    };
    let mut notified: Vec<i64> = actions.into_iter().flat_map(ids).collect();
    notified.sort_unstable();
    notified
}

fn intervals(input: &[u8]) -> u64 {
    let (mut input, mut features) = (Input::new(input), Features::default());
    let mut put = Put { revision: 1, key: Bytes::new() };
    let (mut hub, mut ranges) = (Hub::new(put.clone(), LIMITS), BTreeMap::new());
    notified(&mut hub, Event::Open(STREAM));
    let mut most = 0;
    for id in 1..=STEPS_MAX {
        if input.is_empty() {
            break;
        }
        match input.below(4) {
            0 | 1 => {
                let range = range(&mut input);
                ranges.insert(id, range.clone());
                notified(&mut hub, create(id, range));
            }
            2 => {
                let chosen = ranges.keys().nth(input.below(ranges.len().max(1)));
                let id = chosen.copied().unwrap_or(id);
                ranges.remove(&id);
                notified(&mut hub, Event::Cancel(STREAM, id));
            }
            _ => {
                put = Put { revision: put.revision + 1, key: key(&mut input) };
                let holding = ranges.iter().filter(|(_, range)| range.contains(&put.key));
                let holding: Vec<i64> = holding.map(|(id, _)| *id).collect();
                assert_eq!(notified(&mut hub, Event::View(put.clone())), holding, "{put:?}");
                most = most.max(holding.len());
            }
        }
    }
    features.size(ranges.len());
    features.size(most);
    features.number()
}
