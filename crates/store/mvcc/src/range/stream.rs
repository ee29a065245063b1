//! The RangeStream RPC: a range returned in chunks. All chunks are read at one revision, each from
//! the view that is current at the time.
//!
//! The caller requests the next chunk once the previous one has been sent. No view is held between
//! chunks.
//!
//! Invariants: every key of a chunk is above the keys of all earlier chunks; `sent <= limit`; the
//! header's revision is that of the first view.

use std::ops::ControlFlow;

use backend::{Buffers, Location};
use bytes::{BufMut, Bytes, BytesMut};
use proto::etcdserverpb::range_request::SortTarget;
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use proto::raw::{RangeResponse, RangeStreamResponse};
use types::KeyRange;

use super::field_writer::{FieldWriter, KVS_TAG, field_len};
use super::{KEYS_INLINE_MAX, parsed, unleased_key, without_value};
use crate::index::Direction;
use crate::view::Found;
use crate::{ReadView, Result};

/// The most bytes of located records in a chunk. They stay in the processor's cache until they are
/// sent.
const LOCATED_BYTES_MAX: usize = 256 << 10;

/// The state of a chunked range.
#[derive(Clone, Debug)]
pub struct RangeStream {
    /// Its key is the start of the rest of the range.
    request: RangeRequest,
    limit: usize,
    sent: usize,
    /// The revision of the first view, set by the first chunk.
    header_revision: Option<i64>,
    chunk_bytes_max: usize,
    /// The keys to look up for the next chunk. The index does not know their sizes.
    chunk_keys: usize,
    /// Whether most of the last chunk was read at its [locations](backend::Location).
    is_located: bool,
    /// See [`was_cut_early`](Self::was_cut_early).
    was_cut_early: bool,
    done: bool,
}

/// The records of a chunk that were read at their locations.
#[derive(Default)]
struct Located {
    /// Their fields, in one buffer.
    fields: Bytes,
    count: usize,
    /// Whether the chunk was shortened, because more of them would not fit the buffer.
    is_full: bool,
}

impl RangeStream {
    /// Starts a stream whose chunks have at most `chunk_bytes_max` of key-values, or a single key.
    /// The request's sort order and filters are ignored. A sort target without an order sorts each
    /// chunk separately, as in Go etcd.
    #[must_use]
    pub fn new(request: RangeRequest, chunk_bytes_max: usize) -> Self {
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
        Self {
            request,
            limit: limit.unwrap_or(usize::MAX),
            sent: 0,
            header_revision: None,
            chunk_bytes_max,
            chunk_keys: KEYS_INLINE_MAX as usize,
            is_located: false,
            was_cut_early: false,
            done: false,
        }
    }

    /// Reads the next chunk from the current view, or returns `None` after the last chunk. Only the
    /// last chunk has a header (with only the revision), `more` and `count`.
    ///
    /// # Errors
    /// As for [`ReadView::range`]. The revision may have been compacted since the previous chunk.
    /// After [`Error::OverBudget`](crate::Error::OverBudget), the call can be repeated.
    pub fn next(&mut self, view: &ReadView) -> Result<Option<RangeResponse>> {
        let chunk = self.next_message(view, &mut Buffers::default())?;
        Ok(chunk.and_then(|chunk| chunk.range_response))
    }

    /// Whether the next chunk is probably little enough work for a thread that other requests wait
    /// for. The last chunk before a limit is not, because it counts the rest of the range.
    #[must_use]
    pub const fn is_next_brief(&self) -> bool {
        self.is_located
            && self.chunk_keys <= KEYS_INLINE_MAX as usize
            && self.chunk_keys < self.limit - self.sent
    }

    /// Whether the last chunk ended where its located records had filled their buffer. Its size then
    /// says nothing about the size of the list.
    #[must_use]
    pub const fn was_cut_early(&self) -> bool {
        self.was_cut_early
    }

    /// Like [`next`](Self::next), for a caller that sends the chunk. `buffers` are this stream's.
    ///
    /// # Errors
    /// As for [`next`](Self::next).
    pub fn next_message(
        &mut self,
        view: &ReadView,
        buffers: &mut Buffers,
    ) -> Result<Option<RangeStreamResponse>> {
        if self.done {
            return Ok(None);
        }
        if self.request.count_only {
            self.done = true;
            return Ok(Some(view.range(&self.request)?.into()));
        }

        env::fail_point!("beforeRangeStreamChunk");
        let at = view.read_at(self.request.revision)?;
        let rest = KeyRange::parse(self.request.key.clone(), self.request.range_end.clone());
        let keys_max = self.chunk_keys.min(self.limit - self.sent);

        // One further key determines `more`.
        let mut found = Vec::new();
        view.index.visit(&rest, at, Direction::Ascending, &mut |key, entry| {
            found.push(Found { key, entry });
            if found.len() > keys_max { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });

        // A key-value is empty until it is read.
        let mut kvs = vec![Bytes::new(); found.len().min(keys_max)];
        let located = self.read_located(view, &found, &mut kvs, buffers)?;
        let candidates = kvs.len();
        self.read_fitting(view, &found, &mut kvs)?;
        self.was_cut_early = located.is_full;
        let is_one_buffer = located.count == candidates && kvs.len() == candidates;
        let more = found.len() > kvs.len();

        // Later chunks come from newer views, but must read the same revision.
        let revision = *self.header_revision.get_or_insert(view.revision());
        self.request.revision = at;
        self.done = !more || self.sent + kvs.len() == self.limit;

        let mut response = RangeResponse::default();
        if self.done {
            let unsent = if more { view.index.count(&rest, at) } else { kvs.len() as i64 };
            response.header = Some(ResponseHeader { revision, ..ResponseHeader::default() });
            response.more = more;
            response.count = self.sent as i64 + unsent;
        } else if let Some(last) = kvs.last() {
            self.request.key = after(parsed(last).key);
            self.is_located = 2 * located.count > candidates;
            self.chunk_keys = if located.is_full && kvs.len() == candidates {
                // A few more may fit the next buffer.
                kvs.len() + kvs.len() / 8 + 1
            } else {
                // A few small values say little about the following ones.
                self.keys_that_fit(&kvs).min(2 * kvs.len())
            };
        }

        self.sent += kvs.len();
        response.kvs = self.arrange(kvs);
        let encoded_kvs = if is_one_buffer { located.fields } else { Bytes::new() };
        Ok(Some(RangeStreamResponse { range_response: Some(response), encoded_kvs }))
    }

    /// Reads the key-values that have locations, and cuts `kvs` off where they fill a buffer.
    fn read_located(
        &self,
        view: &ReadView,
        found: &[Found<'_>],
        kvs: &mut Vec<Bytes>,
        buffers: &mut Buffers,
    ) -> Result<Located> {
        let is_as_stored = !self.request.keys_only && self.request.sort_target() == SortTarget::Key;
        let found = &found[..kvs.len()];
        let is_long = |bytes_min| self.is_located || view.locates_more_than(found, bytes_min);
        if !is_as_stored || !view.records.located_list_bytes_min().is_some_and(is_long) {
            return Ok(Located::default());
        }

        let bytes_max = self.chunk_bytes_max.min(LOCATED_BYTES_MAX);
        let mut locations: Vec<(usize, Location)> = Vec::new();
        let mut len = 0;
        for (at, found) in found.iter().enumerate() {
            let Some(location) = view.records.locate(found.entry.revision) else { continue };
            let field_len = field_len(location.value_len()) as usize;
            if at > 0 && len + field_len > bytes_max {
                kvs.truncate(at);
                break;
            }
            locations.push((at, location));
            len += field_len;
        }

        let mut starts = Vec::new();
        let fields = buffers.fill(len, |out| {
            let mut writer = FieldWriter::new(out, KVS_TAG);
            starts.extend(locations.iter().map(|(_, location)| writer.add_located(*location)));
            writer.finish(&view.records)
        })?;

        for (&(at, location), start) in locations.iter().zip(starts) {
            let Found { key, entry } = found[at];
            let record = fields.slice(start..start + location.value_len());
            kvs[at] = view.checked(entry.revision, Some(record), |found| key.is(found))?;
        }
        Ok(Located { fields, count: locations.len(), is_full: kvs.len() < found.len() })
    }

    /// Reads the other key-values, and cuts `kvs` off where they exceed a chunk, but not before the
    /// first.
    ///
    /// Records are read in revision order, which visits each page once. Whenever they exceed the
    /// limit, the prefix is shortened.
    fn read_fitting(
        &self,
        view: &ReadView,
        found: &[Found<'_>],
        kvs: &mut Vec<Bytes>,
    ) -> Result<()> {
        if self.request.keys_only && self.request.sort_target() != SortTarget::Value {
            self.fill_from_index(view, &found[..kvs.len()], kvs)?;
        }

        loop {
            let mut bytes: usize = kvs.iter().map(Bytes::len).sum();
            let unread = (0..kvs.len()).filter(|at| kvs[*at].is_empty()).collect();
            view.scan_some(found, unread, |at, record| {
                bytes += record.len();
                kvs[at] = record;
                if bytes > self.chunk_bytes_max {
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            })?;
            if bytes <= self.chunk_bytes_max || kvs.len() == 1 {
                return Ok(());
            }
            kvs.truncate(self.shorter_len(kvs));
        }
    }

    /// The length to try next, after the records read so far have exceeded the limit.
    fn shorter_len(&self, kvs: &[Bytes]) -> usize {
        if self.sent == 0 {
            return self.keys_that_fit(kvs);
        }

        // The length came from the previous chunk, which is a better sample than these records:
        // a few large values may have been read before all the small ones.
        let mut bytes = 0;
        let fitting = kvs.iter().take_while(|kv| {
            bytes += kv.len();
            bytes <= self.chunk_bytes_max
        });
        // Dropping at least a quarter bounds the number of attempts.
        fitting.count().clamp(1, kvs.len() * 3 / 4)
    }

    /// Fills in the keys without a lease, and cuts `kvs` off where they exceed a chunk.
    fn fill_from_index(
        &self,
        view: &ReadView,
        found: &[Found<'_>],
        kvs: &mut Vec<Bytes>,
    ) -> Result<()> {
        let mut bytes = 0;
        for (at, found) in found.iter().enumerate() {
            if !found.entry.may_have_lease {
                view.spend(found.key.len())?;
                kvs[at] = unleased_key(found);
                bytes += kvs[at].len();
            }
            if bytes > self.chunk_bytes_max {
                kvs.truncate(at.max(1));
                break;
            }
        }
        Ok(())
    }

    /// The number of keys that fill three quarters of a chunk, if they are like those of `kvs` that
    /// have been read. The last quarter leaves room for larger ones, so that records are rarely
    /// read in vain.
    fn keys_that_fit(&self, kvs: &[Bytes]) -> usize {
        let read = kvs.iter().filter(|kv| !kv.is_empty()).count();
        let mean_bytes = kvs.iter().map(Bytes::len).sum::<usize>().div_ceil(read);
        (self.chunk_bytes_max / 4 * 3 / mean_bytes).max(1)
    }

    /// Applies the request's sort target and `keys_only` to a chunk in key order.
    fn arrange(&self, mut kvs: Vec<Bytes>) -> Vec<Bytes> {
        match self.request.sort_target() {
            SortTarget::Key => {}
            SortTarget::Version => kvs.sort_by_cached_key(|kv| parsed(kv).version),
            SortTarget::Create => kvs.sort_by_cached_key(|kv| parsed(kv).create_revision),
            SortTarget::Mod => kvs.sort_by_cached_key(|kv| parsed(kv).mod_revision),
            SortTarget::Value => kvs.sort_by(|a, b| parsed(a).value.cmp(parsed(b).value)),
        }
        if self.request.keys_only {
            for kv in kvs.iter_mut().filter(|kv| !parsed(kv).value.is_empty()) {
                *kv = without_value(kv);
            }
        }
        kvs
    }
}

/// The smallest key greater than `key`.
fn after(key: &[u8]) -> Bytes {
    let mut next = BytesMut::with_capacity(key.len() + 1);
    next.put_slice(key);
    next.put_u8(0);
    next.freeze()
}
