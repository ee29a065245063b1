//! The responses that a stream carries. Headers hold the revision alone.

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::ResponseHeader;
use proto::twin::WatchResponse;

/// The id in answers that concern no single watch.
pub(crate) const NO_WATCH: i64 = -1;

/// What a response holds in memory besides its bytes, or less.
const OVERHEAD_BYTES: usize = 64;

/// The most that a response with events [weighs](weight) besides those events.
pub(crate) const ENVELOPE_WEIGHT_MAX: usize = OVERHEAD_BYTES + 32;

/// The size of an encoded event in a response, with its tag and length.
pub(crate) fn event_bytes(event: &[u8]) -> usize {
    1 + prost::length_delimiter_len(event.len()) + event.len()
}

/// What a response counts for while it is queued, in bytes.
#[must_use]
pub fn weight(response: &WatchResponse) -> usize {
    response.encoded_len() + OVERHEAD_BYTES
}

fn response(revision: i64, watch_id: i64) -> WatchResponse {
    let header = ResponseHeader { revision, ..ResponseHeader::default() };
    WatchResponse { header: Some(header), watch_id, ..WatchResponse::default() }
}

pub(crate) fn created(revision: i64, watch_id: i64) -> WatchResponse {
    WatchResponse { created: true, ..response(revision, watch_id) }
}

pub(crate) fn refused(revision: i64, reason: String) -> WatchResponse {
    WatchResponse {
        created: true,
        canceled: true,
        cancel_reason: reason,
        ..response(revision, NO_WATCH)
    }
}

pub(crate) fn canceled(revision: i64, watch_id: i64) -> WatchResponse {
    WatchResponse { canceled: true, ..response(revision, watch_id) }
}

/// Its header has no revision, as in etcd: only `compact_revision` tells where to go on.
pub(crate) fn compacted(watch_id: i64, compact_revision: i64) -> WatchResponse {
    WatchResponse { canceled: true, compact_revision, ..response(0, watch_id) }
}

pub(crate) fn progress(revision: i64, watch_id: i64) -> WatchResponse {
    response(revision, watch_id)
}

pub(crate) fn events(revision: i64, watch_id: i64, events: Vec<Bytes>) -> WatchResponse {
    WatchResponse { events, ..response(revision, watch_id) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weight_is_at_most_the_events_and_the_envelope() {
        for bytes in [0, 100, 100 << 10] {
            let event = Bytes::from(vec![0; bytes]);
            let bound = event_bytes(&event) + ENVELOPE_WEIGHT_MAX;
            let response = WatchResponse { fragment: true, ..events(i64::MAX, -1, vec![event]) };
            assert!(weight(&response) <= bound);
        }
    }
}
