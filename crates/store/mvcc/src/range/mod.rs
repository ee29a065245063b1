//! Range requests with all their options, served from a view with the semantics of Go etcd 3.7.
//!
//! Only records that appear in the response are read. Filters, counts and all sort targets except
//! the value need only the index. So does `keys_only`, for keys without a lease.

mod blocks;
mod draft;
mod field_writer;
mod fields;
mod large;
mod memory;
mod pieces;
mod queue_head;
mod rows;
mod stream;

pub(crate) use self::draft::Deferral;
pub use self::draft::{Deferred, Draft};
pub use self::fields::PIECE_BYTES;
pub use self::large::LargeResponse;
pub use self::memory::ResponseMemory;
pub(crate) use self::queue_head::QueueHeads;
pub use self::stream::RangeStream;

use std::cmp::Ordering;
use std::ops::ControlFlow;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use proto::raw::RangeResponse;
use types::{KeyRange, LeaseId, RecordKey};

use crate::index::{Direction, Entry, Key};
use crate::record::Record;
use crate::view::Found;
use crate::{Error, ReadView, Result};

/// The most keys that a read may visit on a thread that other requests wait for.
pub const KEYS_INLINE_MAX: i64 = 1000;
/// The keys that cost as much to visit as a leaf of the index costs to count.
const KEYS_PER_COUNTED_LEAF: i64 = 4;

impl ReadView {
    /// Executes a range request.
    ///
    /// `count` is the number of keys in the range at the revision, regardless of limit and filters.
    /// `more` is set if the limit truncated the result. `keys_only` omits values but keeps leases,
    /// as Go etcd does before 3.7. Keys that sort as equal stay in key order.
    ///
    /// # Errors
    /// [`Error::FutureRevision`](crate::Error::FutureRevision),
    /// [`Error::Compacted`](crate::Error::Compacted), or if the backend cannot be read.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse> {
        let at = self.read_at(request.revision)?;
        let keys = KeyRange::parse(request.key.clone(), request.range_end.clone());
        let header = Some(ResponseHeader { revision: self.revision, ..ResponseHeader::default() });
        if request.count_only {
            let count = self.index.count(&keys, at);
            return Ok(RangeResponse { header, count, ..RangeResponse::default() });
        }

        if let Some((head, count)) = self.queue_head(request, &keys, at) {
            let kvs = self.fetch(&[head])?;
            return Ok(RangeResponse { header, kvs, more: count > 1, count });
        }

        let selection = Selection::of(request);
        let (found, visited) =
            self.select(&selection, &keys, at, |key, entry| Found { key, entry });
        let count = match visited {
            Visited::All(count) => count as i64,
            Visited::Limited => self.index.count(&keys, at),
        };

        let limit = usize::try_from(request.limit).unwrap_or(0);
        let more = limit > 0 && found.len() > limit;
        let page = if more { limit } else { found.len() };
        let kvs = self.page(&selection, found, page)?;
        Ok(RangeResponse { header, kvs, more, count })
    }

    /// The cost of a range, or of a compare if there is no `request`, as the number of keys
    /// visited. It is cheap to compute, and exact only up to [`KEYS_INLINE_MAX`].
    #[must_use]
    pub fn keys_visited(&self, keys: &KeyRange, request: Option<&RangeRequest>) -> i64 {
        if matches!(keys, KeyRange::Key(_)) {
            return 1;
        }
        // An unreadable revision is rejected before any key is visited.
        let Ok(at) = self.read_at(request.map_or(0, |request| request.revision)) else { return 0 };
        if request.is_some_and(|request| self.has_queue_head(request, keys, at)) {
            return 1;
        }

        // Counting at a past revision visits the leaves with later creations or deletions.
        let leaves_max = KEYS_INLINE_MAX / KEYS_PER_COUNTED_LEAF;
        if at < self.revision && self.index.count_exceeds(keys, at, leaves_max) {
            return KEYS_INLINE_MAX + 1;
        }

        let mut leaves_left = leaves_max;
        let Some(count) = self.index.count_within(keys, at, &mut leaves_left) else {
            return KEYS_INLINE_MAX + 1;
        };

        let counted = if at < self.revision { leaves_max - leaves_left } else { 0 };
        let limit = match request {
            Some(request) if request.count_only => 1,
            Some(request) if Selection::of(request).stops_at_limit() => request.limit,
            _ => count,
        };
        count.min(limit) + counted * KEYS_PER_COUNTED_LEAF
    }

    /// The candidate keys for the response, in key order in the selection's direction, each as
    /// `convert` returns it.
    fn select<'a, T>(
        &'a self,
        selection: &Selection,
        keys: &KeyRange,
        at: i64,
        convert: impl Fn(Key<'a>, Entry) -> T,
    ) -> (Vec<T>, Visited) {
        let mut found = Vec::new();
        let mut visited = 0;
        let mut reached_limit = false;
        self.index.visit(keys, at, selection.direction, &mut |key, entry| {
            visited += 1;
            if selection.filter.matches(&entry) {
                found.push(convert(key, entry));
            }
            reached_limit = selection.take.is_some_and(|most| found.len() == most);
            if reached_limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        (found, if reached_limit { Visited::Limited } else { Visited::All(visited) })
    }

    /// Sorts `found` and returns its first `page` key-values, encoded.
    fn page(
        &self,
        selection: &Selection,
        mut found: Vec<Found<'_>>,
        page: usize,
    ) -> Result<Vec<Bytes>> {
        if let Some((SortTarget::Value, order)) = selection.sort {
            return self.page_by_value(selection, &found, order, page);
        }
        if let Some((target, order)) = selection.sort {
            let compare = |a: &Found<'_>, b: &Found<'_>| {
                order.apply(field(target, &a.entry).cmp(&field(target, &b.entry)))
            };
            if page == 1 {
                // A waiter for a lock reads its predecessor in this way, and needs no sort.
                found = Vec::from_iter(found.into_iter().min_by(compare));
            } else {
                found.sort_by(compare);
            }
        }

        found.truncate(page);
        if selection.keys_only {
            return self.without_values(&found);
        }

        // The records up to the limit would be read in vain.
        if let Some(left) = &self.read_limit
            && found.len() > 1
            && self.locates_more_than(&found, left.load(Relaxed))
        {
            return Err(Error::OverBudget);
        }
        self.fetch(&found)
    }

    /// Whether the records of `found` that have [locations](backend::Location) exceed `bytes_max`.
    fn locates_more_than(&self, found: &[Found<'_>], bytes_max: usize) -> bool {
        if !self.records.locates_some(found, |found| found.entry.revision) {
            return false;
        }

        let mut locations =
            found.iter().filter_map(|found| self.records.locate(found.entry.revision));
        let mut bytes = 0;
        locations.any(|location| {
            bytes += location.value_len();
            bytes > bytes_max
        })
    }

    /// The encoded key-values of `found` without their values. Records are read only for leases.
    fn without_values(&self, found: &[Found<'_>]) -> Result<Vec<Bytes>> {
        let mut kvs = Vec::with_capacity(found.len());
        let mut leased = Vec::new();
        let mut leased_positions = Vec::new();
        self.spend(found.iter().map(|found| found.key.len()).sum())?;
        for (position, found) in found.iter().enumerate() {
            if found.entry.may_have_lease {
                leased.push(*found);
                leased_positions.push(position);
                kvs.push(Bytes::new());
            } else {
                kvs.push(unleased_key(found));
            }
        }

        self.scan(&leased, |at, record| kvs[leased_positions[at]] = without_value(&record))?;
        Ok(kvs)
    }

    /// Like [`page`](Self::page), but must read every candidate, because the index has no values.
    fn page_by_value(
        &self,
        selection: &Selection,
        found: &[Found<'_>],
        order: Order,
        page: usize,
    ) -> Result<Vec<Bytes>> {
        let kvs = self.fetch(found)?;
        let mut records = Vec::with_capacity(kvs.len());
        for (found, bytes) in found.iter().zip(&kvs) {
            let key = RecordKey { revision: found.entry.revision, tombstone: false };
            records.push((self.parse(key, bytes)?, bytes));
        }

        records.sort_by(|(a, _), (b, _)| order.apply(a.value.cmp(b.value)));
        records.truncate(page);
        let encode = |(record, bytes): (Record<'_>, &Bytes)| {
            if selection.keys_only {
                Record { value: b"", ..record }.encode()
            } else {
                bytes.clone()
            }
        };
        Ok(records.into_iter().map(encode).collect())
    }
}

/// The number of keys that a selection visited.
enum Visited {
    /// The whole range was visited.
    All(usize),
    /// The visit stopped at the limit.
    Limited,
}

/// Which keys of a range are visited, and the order in which they are returned.
struct Selection {
    direction: Direction,
    /// The number of matching keys after which the visit stops.
    take: Option<usize>,
    filter: Filter,
    /// The sort to apply after the visit, or `None` to keep the visit order.
    sort: Option<(SortTarget, Order)>,
    keys_only: bool,
}

impl Selection {
    fn of(request: &RangeRequest) -> Self {
        let target = request.sort_target();
        let order = request.sort_order();
        let filter = Filter::of(request);

        let by_key = target == SortTarget::Key;
        let direction = match order {
            SortOrder::Descend if by_key => Direction::Descending,
            _ => Direction::Ascending,
        };
        let sort = match order {
            _ if by_key => None,
            SortOrder::Descend => Some((target, Order::Descending)),
            // No order means ascending for a target that is not the key.
            SortOrder::None | SortOrder::Ascend => Some((target, Order::Ascending)),
        };

        // One key beyond the limit determines `more`. As in Go etcd, a sort target without an order
        // sorts only the keys within the limit, unless a filter is set.
        let may_stop_early = sort.is_none() || (order == SortOrder::None && filter.is_unbounded());
        let limit = usize::try_from(request.limit).unwrap_or(0);
        let take = (may_stop_early && limit > 0).then(|| limit.saturating_add(1));
        Self { direction, take, filter, sort, keys_only: request.keys_only }
    }

    /// Whether the visit is bounded by the limit. With a filter, it may pass any number of keys.
    const fn stops_at_limit(&self) -> bool {
        self.take.is_some() && self.filter.is_unbounded()
    }
}

/// Inclusive revision bounds. 0 means unbounded.
struct Filter {
    min_mod: i64,
    max_mod: i64,
    min_create: i64,
    max_create: i64,
}

impl Filter {
    const fn of(request: &RangeRequest) -> Self {
        Self {
            min_mod: request.min_mod_revision,
            max_mod: request.max_mod_revision,
            min_create: request.min_create_revision,
            max_create: request.max_create_revision,
        }
    }

    const fn is_unbounded(&self) -> bool {
        self.min_mod == 0 && self.max_mod == 0 && self.min_create == 0 && self.max_create == 0
    }

    const fn matches(&self, entry: &Entry) -> bool {
        let main = entry.revision.main;
        (self.max_mod == 0 || main <= self.max_mod)
            && (self.min_mod == 0 || main >= self.min_mod)
            && (self.max_create == 0 || entry.create <= self.max_create)
            && (self.min_create == 0 || entry.create >= self.min_create)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Ascending,
    Descending,
}

impl Order {
    const fn apply(self, ordering: Ordering) -> Ordering {
        match self {
            Self::Ascending => ordering,
            Self::Descending => ordering.reverse(),
        }
    }
}

/// The sort key for a target other than key and value.
const fn field(target: SortTarget, entry: &Entry) -> i64 {
    match target {
        SortTarget::Version => entry.version,
        SortTarget::Create => entry.create,
        SortTarget::Mod => entry.revision.main,
        SortTarget::Key | SortTarget::Value => 0,
    }
}

fn parsed(record: &[u8]) -> Record<'_> {
    Record::parse(record).expect("records are validated when they are read")
}

/// The keys-only form of a record that has been read.
fn without_value(record: &[u8]) -> Bytes {
    Record { value: b"", ..parsed(record) }.encode()
}

/// The keys-only form of a key without a lease, which the index holds in full.
fn unleased_key(found: &Found<'_>) -> Bytes {
    let Found { key, entry } = found;
    Record {
        key: &key.to_vec(),
        create_revision: entry.create,
        mod_revision: entry.revision.main,
        version: entry.version,
        value: b"",
        lease: LeaseId::NONE,
    }
    .encode()
}
