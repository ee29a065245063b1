//! The events of consecutive revisions, encoded once and matched to watchers.
//!
//! A watcher gets at most one response from a batch, so the batch's bounds are also those of a
//! response. Synced and lagging watchers both go through it. Knows nothing of stream queues.
//!
//! Invariants: a batch covers whole revisions; if more than one of them has events, the encoded
//! events, `prev_kv` included, take at most [`Limits::read_bytes_max`].

use std::ops::Range;

use bytes::Bytes;
use prost::Message;
use proto::raw;

use crate::change::{Change, History, Kind};
use crate::event::StreamId;
use crate::hub::Limits;
use crate::id_map::IdMap;
use crate::index::Index;
use crate::read_ahead::ReadAhead;
use crate::response;
use crate::watcher::Watcher;

/// Reads the encoded `mvccpb.KeyValue` of a key at a revision from a view.
pub(crate) type ValueAt<H> = fn(&H, &[u8], i64) -> Result<Option<Bytes>, <H as History>::Error>;

/// The watchers that changes are matched against, and the view that `prev_kv` is read from.
pub(crate) struct Matcher<'a, 'c, H: History> {
    pub(crate) view: &'a H,
    pub(crate) value_at: ValueAt<H>,
    pub(crate) ahead: &'a ReadAhead<'c>,
    /// The watchers to serve.
    pub(crate) index: &'a Index,
    pub(crate) watchers: &'a IdMap<u64, Watcher>,
}

impl<H: History> Matcher<'_, '_, H> {
    fn needs_prev_kv(&self, change: &Change) -> bool {
        if change.creates {
            return false;
        }

        let mut is_needed = false;
        self.index.find(&change.key, &mut |id| {
            if !is_needed {
                let watcher = &self.watchers[&id];
                is_needed = watcher.prev_kv && watcher.wants(change.revision, change.kind);
            }
        });
        is_needed
    }

    fn encode(&self, change: &Change, with_prev_kv: bool) -> Result<Bytes, H::Error> {
        let prev_kv = if with_prev_kv && !change.creates {
            match self.ahead.take(self.view, change, |change| self.needs_prev_kv(change))? {
                Some(value) => Some(value),
                None => (self.value_at)(self.view, &change.key, change.revision - 1)?,
            }
        } else {
            None
        };
        let r#type = i32::from(change.kind == Kind::Delete);
        Ok(raw::Event { r#type, kv: Some(change.kv.clone()), prev_kv }.encode_to_vec().into())
    }
}

/// A watcher's positions in the events of a batch, as ascending runs. Watchers of the same keys
/// have a single run, which needs no allocation.
#[derive(Default)]
struct Positions {
    earlier: Vec<Range<usize>>,
    last: Range<usize>,
}

impl Positions {
    fn push(&mut self, position: usize) {
        if position == self.last.end {
            self.last.end += 1;
            return;
        }
        let before = std::mem::replace(&mut self.last, position..position + 1);
        if !before.is_empty() {
            self.earlier.push(before);
        }
    }

    /// The runs, cut off at position `end`.
    fn before(&self, end: usize) -> impl Iterator<Item = Range<usize>> {
        self.earlier.iter().chain([&self.last]).map(move |run| run.start.min(end)..run.end.min(end))
    }
}

/// Encoded events of consecutive revisions, with the watchers that each event goes to.
pub(crate) struct Batch {
    /// The last revision covered. Events after it belong to a revision that did not fit.
    pub(crate) through: i64,
    limits: Limits,
    /// Encoded events with their revisions, ascending.
    events: Vec<(i64, Bytes)>,
    /// Positions in `events` by watcher id.
    positions: IdMap<u64, Positions>,
    /// The keys of `positions`, in the order of their first match, which is mostly ascending.
    recipients: Vec<u64>,
    /// The size of `events` in a response, in bytes.
    bytes: usize,
    /// The number of events summed over all watchers.
    matches: usize,
    /// The most changes in one revision, whether or not they have matched.
    widest_revision: usize,
}

impl Batch {
    /// An empty batch that starts at revision `from`.
    pub(crate) fn new(from: i64, limits: Limits) -> Self {
        Self {
            through: from - 1,
            limits,
            events: Vec::new(),
            positions: IdMap::default(),
            recipients: Vec::new(),
            bytes: 0,
            matches: 0,
            widest_revision: 0,
        }
    }

    /// Adds all changes of the next revision. Returns false if they do not fit, which completes the
    /// batch. `charge` receives an upper bound of what each event adds to its stream's queue.
    pub(crate) fn add<H: History>(
        &mut self,
        changes: &[Change],
        matcher: &Matcher<'_, '_, H>,
        mut charge: impl FnMut(StreamId, usize),
    ) -> Result<bool, H::Error> {
        // A revision is never split, so the first one with events is added whatever its size.
        let is_merging = !self.events.is_empty();
        let is_full =
            self.matches >= self.limits.events_max || self.bytes >= self.limits.read_bytes_max;
        for change in changes {
            if !(is_merging && is_full) {
                self.add_change(change, matcher, &mut charge)?;
            }
            // `through` stays before this revision, which hides the events that were already added.
            if is_merging && (is_full || self.bytes > self.limits.read_bytes_max) {
                env::cover!("watch: batch size limit is reached");
                return Ok(false);
            }
        }

        if let Some(last) = changes.last() {
            self.through = last.revision;
        }
        self.widest_revision = self.widest_revision.max(changes.len());
        Ok(true)
    }

    /// The size of the encoded events.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// The ids of the watchers that matched, in the order of their creation.
    pub(crate) fn recipients(&self) -> Vec<u64> {
        let mut ids = self.recipients.clone();
        ids.sort_unstable();
        ids
    }

    /// The most changes in one of the revisions covered.
    pub(crate) const fn widest_revision(&self) -> usize {
        self.widest_revision
    }

    /// A watcher's events up to and including revision `through`, in runs that may be empty.
    pub(crate) fn events(&self, id: u64, through: i64) -> impl Iterator<Item = &[(i64, Bytes)]> {
        let end = self.events.partition_point(|(revision, _)| *revision <= through);
        let runs = self.positions.get(&id).into_iter().flat_map(move |all| all.before(end));
        runs.map(|run| &self.events[run])
    }

    fn add_change<H: History>(
        &mut self,
        change: &Change,
        matcher: &Matcher<'_, '_, H>,
        charge: &mut impl FnMut(StreamId, usize),
    ) -> Result<(), H::Error> {
        let mut found = Vec::new();
        matcher.index.find(&change.key, &mut |id| found.push(id));
        if self.positions.is_empty() {
            self.positions.reserve(found.len());
        }

        // The event's position and size, without and with `prev_kv`.
        let mut encoded = [None; 2];
        for id in found {
            let watcher = &matcher.watchers[&id];
            if !watcher.wants(change.revision, change.kind) {
                continue;
            }

            // Each form is encoded for the first watcher that needs it, and shared by the others.
            let (position, bytes) = match &mut encoded[usize::from(watcher.prev_kv)] {
                Some(encoded) => *encoded,
                slot => {
                    let event = matcher.encode(change, watcher.prev_kv)?;
                    let bytes = response::event_bytes(&event);
                    self.bytes += bytes;
                    self.events.push((change.revision, event));
                    *slot.insert((self.events.len() - 1, bytes))
                }
            };

            // A watcher gets one response from the batch, so only its first event pays for the
            // envelope.
            let mut envelope = 0;
            let positions = self.positions.entry(id).or_insert_with(|| {
                self.recipients.push(id);
                envelope = response::ENVELOPE_WEIGHT_MAX;
                Positions::default()
            });
            charge(watcher.stream, bytes + envelope);
            positions.push(position);
            self.matches += 1;
        }
        Ok(())
    }
}
