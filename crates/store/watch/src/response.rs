//! Constructors and sizes of watch responses. Headers hold only the revision.

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::ResponseHeader;
use proto::raw::WatchResponse;

/// The watch id in responses that belong to no single watch.
pub(crate) const NO_WATCH: i64 = -1;

/// An estimate of a response's memory use beyond its encoded bytes.
const OVERHEAD_BYTES: usize = 64;

/// The maximum [weight](weight) of a response with events, excluding the events.
pub(crate) const ENVELOPE_WEIGHT_MAX: usize = OVERHEAD_BYTES + 32;

/// The size of an encoded event in a response, with its tag and length.
pub(crate) fn event_bytes(event: &[u8]) -> usize {
    1 + prost::length_delimiter_len(event.len()) + event.len()
}

/// The bytes that a queued response counts against its stream's limit.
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

/// Cancels a compacted watch. As in etcd, the header has no revision: the client resumes from
/// `compact_revision`.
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
