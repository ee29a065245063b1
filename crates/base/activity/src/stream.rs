//! Counts the messages of a stream.

use std::any::Any;

use bytes::Bytes;

use crate::counts::Counts;
use crate::{Source, message};

/// Counts a burst of a stream's messages. Successive messages with the same key, or with none, are
/// added to the tables together: when the key changes, and when the meter is dropped.
pub struct StreamMeter<'a> {
    source: &'a Source,
    key: Option<Bytes>,
    pending: Option<Counts>,
}

impl<'a> StreamMeter<'a> {
    /// A meter for a stream of `source`.
    #[must_use]
    pub const fn new(source: &'a Source) -> Self {
        Self { source, key: None, pending: None }
    }

    /// Counts a request that has `bytes` in protobuf.
    #[inline]
    pub fn received(&mut self, request: &dyn Any, bytes: usize) {
        let (_, key) = message::of_request(request);
        let counts = self.counts_of(key.map(|key| (&key[..], key)));
        counts.requests += 1;
        counts.received_bytes += bytes as u64;
    }

    /// Counts a response that has `bytes` in protobuf, under its first key.
    #[inline]
    pub fn sent(&mut self, response: &dyn Any, bytes: usize) {
        let (key, events) = message::of_response(response);
        let counts = self.counts_of(key);
        counts.events += events as u64;
        counts.sent_bytes += bytes as u64;
    }

    /// The pending counts for a key, which comes with the buffer that holds it.
    fn counts_of(&mut self, key: Option<(&[u8], &Bytes)>) -> &mut Counts {
        if self.key.as_deref() != key.map(|(key, _)| key) {
            self.flush();
            self.key = key.map(|(key, buffer)| buffer.slice_ref(key));
        }
        self.pending.get_or_insert_default()
    }

    #[inline]
    fn flush(&mut self) {
        if let Some(counts) = self.pending.take() {
            self.source.count(self.source.now(), self.key.as_deref(), &counts);
        }
    }
}

impl Drop for StreamMeter<'_> {
    fn drop(&mut self) {
        self.flush();
    }
}
