//! The streams of a connection: a slab of the open ones, and what is known of the closed ones.

use std::collections::VecDeque;
use std::ops::Range;

use crate::backlog::Backlog;
use crate::window::Window;

/// How many of the streams that the server has reset are remembered exactly.
const RESETS_REMEMBERED: usize = 64;
/// A larger slab is freed when its last stream closes.
const RETAINED_SLOTS_MAX: usize = 256;

/// The handle of a stream. Using it after the stream has closed has no effect.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Stream {
    id: u32,
    slot: u32,
}

impl Stream {
    /// The stream identifier, which is unique within the connection.
    #[must_use]
    pub const fn id(self) -> u32 {
        self.id
    }

    /// A small index for the caller's own table of calls. It is reused once the stream has closed.
    #[must_use]
    pub const fn slot(self) -> usize {
        self.slot as usize
    }
}

/// The state of an open or half-closed stream.
#[derive(Default)]
pub(crate) struct State {
    /// 0 in a free slot.
    id: u32,
    pub(crate) window: Window,
    /// The held bytes of `window` that no longer occupy the connection's window.
    pub(crate) set_aside: usize,
    /// The send window minus the client's initial window size, so that a change of that setting
    /// need not touch the streams.
    pub(crate) send_credit: i64,
    /// What remains of the request's `content-length`.
    pub(crate) content_remaining: Option<u64>,
    pub(crate) has_request_ended: bool,
    /// Whether the caller has ended the response. The stream stays open while data is queued.
    pub(crate) has_response_ended: bool,
    /// Never empty.
    pub(crate) backlog: Option<Box<Backlog>>,
}

impl State {
    pub(crate) fn queued(&self) -> usize {
        self.backlog.as_ref().map_or(0, |backlog| backlog.len())
    }

    /// Accounts for `length` bytes of the body. False if they contradict its `content-length`.
    pub(crate) fn accept_content(&mut self, length: usize, is_last: bool) -> bool {
        let Some(remaining) = self.content_remaining else {
            return true;
        };
        self.content_remaining = remaining.checked_sub(length as u64);
        self.content_remaining.is_some_and(|remaining| remaining == 0 || !is_last)
    }
}

#[derive(Default)]
pub(crate) struct Streams {
    slots: Vec<State>,
    free: Vec<u32>,
    /// Sorted by ID, because clients must use ascending IDs. Closed streams are removed in batches.
    by_id: Vec<Stream>,
    /// The highest ID that the client has used.
    highest_id: u32,
    /// The IDs that the client skipped most recently.
    skipped: Range<u32>,
    recently_reset: VecDeque<u32>,
    /// The highest ID that has left `recently_reset`.
    forgotten_reset: u32,
}

impl Streams {
    pub(crate) const fn len(&self) -> usize {
        self.slots.len() - self.free.len()
    }

    pub(crate) const fn highest_id(&self) -> u32 {
        self.highest_id
    }

    /// Whether the client has neither used nor skipped the ID. Even IDs belong to the server, which
    /// uses none.
    pub(crate) const fn is_idle(&self, id: u32) -> bool {
        id > self.highest_id || id.is_multiple_of(2)
    }

    /// Whether the ID is in the client's most recent gap. Earlier gaps are forgotten.
    pub(crate) fn was_skipped(&self, id: u32) -> bool {
        self.skipped.contains(&id)
    }

    /// Records the first use of an ID, which closes all lower idle ones.
    pub(crate) const fn take_id(&mut self, id: u32) {
        if id > self.highest_id + 2 {
            self.skipped = self.highest_id + 1..id;
        }
        self.highest_id = id;
    }

    /// Opens the stream whose ID was taken last.
    pub(crate) fn open(&mut self, window: Window) -> (Stream, &mut State) {
        if self.by_id.len() > 2 * self.len() + 16 {
            self.by_id.retain(|stream| self.slots[stream.slot()].id == stream.id);
        }

        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(State::default());
            self.slots.len() as u32 - 1
        });
        let stream = Stream { id: self.highest_id, slot };
        self.by_id.push(stream);

        let state = &mut self.slots[stream.slot()];
        state.id = stream.id;
        state.window = window;
        (stream, state)
    }

    pub(crate) fn remove(&mut self, stream: Stream) -> Option<State> {
        let state = std::mem::take(self.get_mut(stream)?);
        self.free.push(stream.slot);
        if self.len() == 0 && self.slots.len() > RETAINED_SLOTS_MAX {
            self.remove_all();
        }
        Some(state)
    }

    /// Drops all streams, and frees the memory of the slab.
    pub(crate) fn remove_all(&mut self) {
        self.slots = Vec::new();
        self.free = Vec::new();
        self.by_id = Vec::new();
    }

    pub(crate) fn get(&self, stream: Stream) -> Option<&State> {
        self.slots.get(stream.slot()).filter(|state| state.id == stream.id)
    }

    pub(crate) fn get_mut(&mut self, stream: Stream) -> Option<&mut State> {
        self.slots.get_mut(stream.slot()).filter(|state| state.id == stream.id)
    }

    /// Whether the newest stream has its whole request, and nothing queued: a response is to come.
    pub(crate) fn is_response_due(&self) -> bool {
        let newest = self.by_id.last().and_then(|stream| self.get(*stream));
        newest.is_some_and(|state| state.has_request_ended && state.backlog.is_none())
    }

    /// The open stream with this ID.
    pub(crate) fn find(&mut self, id: u32) -> Option<(Stream, &mut State)> {
        let stream = match self.by_id.last() {
            Some(last) if last.id == id => *last,
            _ => self.by_id[self.by_id.binary_search_by_key(&id, |stream| stream.id).ok()?],
        };
        Some((stream, self.get_mut(stream)?))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (Stream, &mut State)> {
        let open = self.slots.iter_mut().zip(0..).filter(|(state, _)| state.id != 0);
        open.map(|(state, slot)| (Stream { id: state.id, slot }, state))
    }

    pub(crate) fn record_reset(&mut self, id: u32) {
        if self.recently_reset.len() == RESETS_REMEMBERED {
            let oldest = self.recently_reset.pop_front().unwrap_or_default();
            self.forgotten_reset = self.forgotten_reset.max(oldest);
        }
        self.recently_reset.push_back(id);
    }

    /// Whether the server may have reset this closed stream. Its frames may then have been in
    /// flight, and are no error.
    pub(crate) fn may_be_reset(&self, id: u32) -> bool {
        id <= self.forgotten_reset || self.recently_reset.contains(&id)
    }
}
