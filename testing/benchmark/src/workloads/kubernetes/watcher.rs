//! A watcher of all objects, which checks its events and measures their delay.
//!
//! Each update is one revision with one event, so the revisions of the events are consecutive.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest};

use super::objects::{Objects, PREFIX, PREFIX_END};
use super::series::Series;
use crate::workloads::fields;
use crate::workloads::watch::{self, EVENTS, KV, VALUE};

// The tags of `Event` and `KeyValue`.
const PREV_KV: u64 = 3;
const MOD_REVISION: u64 = 3;
const VERSION: u64 = 4;

pub struct Watcher {
    pub is_created: bool,
    /// The revision of the last event.
    pub revision: i64,
    /// When the update of the last event was due.
    pub due: Duration,
}

impl Watcher {
    /// A watcher of the events after `revision`.
    pub fn new(revision: i64) -> Self {
        Self { is_created: false, revision, due: Duration::ZERO }
    }

    pub fn request(&self) -> WatchRequest {
        let create = WatchCreateRequest {
            key: PREFIX.into(),
            range_end: PREFIX_END.into(),
            start_revision: self.revision + 1,
            prev_kv: true,
            ..WatchCreateRequest::default()
        };
        WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    }

    /// Reads a response that arrived at `now`. Fails on a gap or a missing `prev_kv`.
    pub fn read(&mut self, response: &[u8], now: Duration, delays: &mut Series) -> Result<()> {
        self.is_created |= watch::is_created(response)?;
        for event in fields::repeated(response, EVENTS) {
            let kv = fields::bytes(event, KV);
            let (revision, last) = (fields::number(kv, MOD_REVISION), self.revision);
            ensure!(revision == last + 1, "a watch went from revision {last} to {revision}");
            let is_new = fields::number(kv, VERSION) == 1;
            let has_previous = !fields::bytes(fields::bytes(event, PREV_KV), VALUE).is_empty();
            ensure!(is_new || has_previous, "the event of revision {revision} has no prev_kv");
            self.revision = revision;
            self.due = Objects::due(fields::bytes(kv, VALUE)).context("an event without a time")?;
            delays.record(self.due, now, 1);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use proto::etcdserverpb::WatchResponse;
    use proto::mvccpb::{Event, KeyValue};

    use super::*;

    #[test]
    fn gap_and_missing_prev_kv_are_errors() {
        let read = |mod_revision, has_previous: bool| {
            let value = vec![0; 8].into();
            let kv = KeyValue { mod_revision, version: 2, value, ..KeyValue::default() };
            let prev_kv = has_previous.then(|| kv.clone());
            let events = vec![Event { kv: Some(kv), prev_kv, ..Event::default() }];
            let response = WatchResponse { events, ..WatchResponse::default() }.encode_to_vec();
            let read = Watcher::new(7).read(&response, Duration::ZERO, &mut Series::default());
            read.map_err(|error| error.to_string())
        };
        assert_eq!(read(8, true), Ok(()));
        assert_eq!(read(9, true).unwrap_err(), "a watch went from revision 7 to 9");
        assert_eq!(read(8, false).unwrap_err(), "the event of revision 8 has no prev_kv");
    }
}
