//! The RangeStream RPC: a range returned in chunks. All chunks are read at one revision, each from
//! the view that is current at the time.
//!
//! The caller requests the next chunk once the previous one has been sent. No view is held between
//! chunks.
//!
//! Invariants: every key of a chunk is above the keys of all earlier chunks; `sent <= limit`; the
//! header's revision is that of the first view.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use proto::etcdserverpb::range_request::SortTarget;
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use proto::raw::RangeResponse;
use types::KeyRange;

use crate::range::Count;
use crate::record::Record;
use crate::{Error, ReadView, Result};

/// The maximum number of keys in the first chunk.
const FIRST_CHUNK_KEYS: i64 = 10;

/// The state of a chunked range.
#[derive(Clone, Debug)]
pub struct RangeStream {
    /// The rest of the range. Its limit is that of the next chunk.
    request: RangeRequest,
    limit: i64,
    sent: i64,
    /// The revision of the first view, set by the first chunk.
    header_revision: Option<i64>,
    chunk_bytes: usize,
    done: bool,
}

impl RangeStream {
    /// Starts a stream. The request's sort order and filters are ignored. A sort target without an
    /// order sorts each chunk separately, as in Go etcd. The keys per chunk double or halve so that
    /// the chunk size approaches `chunk_bytes` (`--max-request-bytes`).
    #[must_use]
    pub fn new(request: RangeRequest, chunk_bytes: usize) -> Self {
        let limit = if request.limit > 0 { request.limit } else { i64::MAX };
        let request = RangeRequest {
            limit: FIRST_CHUNK_KEYS.min(limit),
            sort_order: 0,
            min_mod_revision: 0,
            max_mod_revision: 0,
            min_create_revision: 0,
            max_create_revision: 0,
            ..request
        };
        Self { request, limit, sent: 0, header_revision: None, chunk_bytes, done: false }
    }

    /// Reads the next chunk from the current view, or returns `None` after the last chunk. Only the
    /// last chunk has a header (with only the revision), `more` and `count`.
    ///
    /// # Errors
    /// As for [`ReadView::range`]. The revision may have been compacted since the previous chunk.
    /// After [`Error::TooMuch`], for a view with a read limit, the call can be repeated.
    pub fn next(&mut self, view: &ReadView) -> Result<Option<RangeResponse>> {
        if self.done {
            return Ok(None);
        }
        if self.request.count_only {
            self.done = true;
            return view.range_counting(&self.request, Count::All).map(Some);
        }
        env::fail_point!("beforeRangeStreamChunk");
        let chunk = self.read(view)?;
        let header_revision = *self.header_revision.get_or_insert(view.revision());
        if self.request.revision <= 0 {
            self.request.revision = header_revision;
        }
        let chunk_bytes = chunk.encoded_len();
        let RangeResponse { kvs, more, .. } = chunk;
        self.sent += kvs.len() as i64;
        // In key order, only the last record can have the highest key.
        let is_by_key = self.request.sort_target() == SortTarget::Key;
        let candidates = kvs.iter().rev().take(if is_by_key { 1 } else { kvs.len() });
        if let Some(last) = candidates.map(|kv| key(kv)).max().filter(|_| more) {
            self.request.key = after(last);
        }
        self.done = !more || self.sent == self.limit;
        let mut response = RangeResponse { kvs, ..RangeResponse::default() };
        if self.done {
            response.header =
                Some(ResponseHeader { revision: header_revision, ..ResponseHeader::default() });
            response.more = more;
            response.count = self.sent + if more { self.remaining(view)? } else { 0 };
        } else {
            self.request.limit = self.next_limit(chunk_bytes);
        }
        Ok(Some(response))
    }

    /// The most bytes of key-values in a chunk of several keys.
    #[must_use]
    pub const fn chunk_bytes_max(&self) -> usize {
        self.chunk_bytes.saturating_mul(2)
    }

    /// Reads a chunk, with fewer keys if they are much larger than the previous ones.
    fn read(&mut self, view: &ReadView) -> Result<RangeResponse> {
        while view.read_limit.is_none() && self.request.limit > 1 {
            let limited = view.with_read_limit(self.chunk_bytes_max());
            match limited.range_counting(&self.request, Count::Visited) {
                Err(Error::TooMuch) => self.request.limit /= 2,
                chunk => return chunk,
            }
        }
        view.range_counting(&self.request, Count::Visited)
    }

    /// The number of keys in the range after those already sent.
    fn remaining(&self, view: &ReadView) -> Result<i64> {
        let RangeRequest { key, range_end, revision, .. } = &self.request;
        view.count(&KeyRange::parse(key.clone(), range_end.clone()), *revision)
    }

    /// The next chunk's limit. To avoid oscillation, it doubles or halves only if the previous
    /// chunk missed the target size by more than a factor of two.
    fn next_limit(&self, chunk_bytes: usize) -> i64 {
        let last = self.request.limit;
        let next = if chunk_bytes < self.chunk_bytes / 2 {
            last.saturating_mul(2)
        } else if chunk_bytes > self.chunk_bytes.saturating_mul(2) {
            last / 2
        } else {
            last
        };
        next.max(1).min(self.limit - self.sent)
    }
}

/// A record's key.
fn key(kv: &[u8]) -> &[u8] {
    Record::parse(kv).expect("a range returns validated records").key
}

/// The smallest key greater than `key`.
fn after(key: &[u8]) -> Bytes {
    let mut next = BytesMut::with_capacity(key.len() + 1);
    next.put_slice(key);
    next.put_u8(0);
    next.freeze()
}
