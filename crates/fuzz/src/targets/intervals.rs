//! The interval tree of watches: who hears of a key, beside a list of all ranges.
//!
//! The tree is the hub's own, so ranges go in and out as watches. All of them are up to date: one that
//! lags behind is not in the tree.

use std::collections::BTreeMap;
use std::convert::Infallible;

use bytes::Bytes;
use types::KeyRange;
use watch::{Action, Change, Changes, Create, Event, History, Hub, Kind, Limits, StreamId};

use crate::features::Features;
use crate::input::Input;
use crate::target::{Target, choices};

pub(super) const TARGETS: &[Target] = &[Target::new("intervals", intervals, choices, 400)];

/// No input reaches any of them.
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

/// The newest put: all that up-to-date watches read.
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
        panic!("a watch lags behind, at {from}")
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

/// Mostly a short one of a few letters, so that ranges meet, nest and repeat.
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

/// The watches that get events, in order, each as often as it gets one.
fn told(hub: &mut Hub<Put>, event: Event<Put>) -> Vec<i64> {
    let Ok(mut actions) = hub.handle(event);
    while hub.is_behind() {
        let Ok(more) = hub.catch_up();
        actions.extend(more);
    }
    let ids = |Action::Send(_, response)| vec![response.watch_id; response.events.len()];
    let mut told: Vec<i64> = actions.into_iter().flat_map(ids).collect();
    told.sort_unstable();
    told
}

fn intervals(input: &[u8]) -> u64 {
    let (mut input, mut features) = (Input::new(input), Features::default());
    let mut put = Put { revision: 1, key: Bytes::new() };
    let (mut hub, mut ranges) = (Hub::new(put.clone(), LIMITS), BTreeMap::new());
    told(&mut hub, Event::Open(STREAM));
    let mut most = 0;
    for id in 1..=STEPS_MAX {
        if input.is_empty() {
            break;
        }
        match input.below(4) {
            0 | 1 => {
                let range = range(&mut input);
                ranges.insert(id, range.clone());
                told(&mut hub, create(id, range));
            }
            2 => {
                let chosen = ranges.keys().nth(input.below(ranges.len().max(1)));
                let id = chosen.copied().unwrap_or(id);
                ranges.remove(&id);
                told(&mut hub, Event::Cancel(STREAM, id));
            }
            _ => {
                put = Put { revision: put.revision + 1, key: key(&mut input) };
                let holding = ranges.iter().filter(|(_, range)| range.contains(&put.key));
                let holding: Vec<i64> = holding.map(|(id, _)| *id).collect();
                assert_eq!(told(&mut hub, Event::View(put.clone())), holding, "{put:?}");
                most = most.max(holding.len());
            }
        }
    }
    features.size(ranges.len());
    features.size(most);
    features.number()
}
