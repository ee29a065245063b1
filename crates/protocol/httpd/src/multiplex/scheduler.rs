//! The open exchanges of one connection: which to poll next, and whose timeout has passed.
//!
//! Invariants: exchanges are polled in the order in which they became ready; one that has started
//! is always polled when it is woken, because it may hold what other connections wait for.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Context;
use std::time::{Duration, Instant};

use http2::{Connection, ErrorCode, Exchange, Stream};

use super::wakers::{KeyedWaker, WokenList};
use crate::limits::UNSENT_BYTES_MAX;

/// The most polls in one round.
const ROUND_POLLS_MAX: usize = 1024;
/// A round polls no further exchange once it has produced this much output.
const ROUND_BYTES_MAX: usize = 256 << 10;
/// The most exchanges that a [borrowed](lend) round polls.
const BORROWED_POLLS_MAX: usize = 4;
/// The most slots that a connection without streams keeps.
const IDLE_SLOTS_MAX: usize = 1024;

/// The handler of a stream. The common kind is stored without an allocation.
pub(super) enum Handler<E: Exchange> {
    Direct(E),
    Boxed(Box<dyn Exchange<Meaning = E::Meaning>>),
}

impl<E: Exchange> Handler<E> {
    fn exchange(&mut self) -> &mut dyn Exchange<Meaning = E::Meaning> {
        match self {
            Self::Direct(exchange) => exchange,
            Self::Boxed(exchange) => &mut **exchange,
        }
    }
}

struct Entry<E: Exchange> {
    stream: Stream,
    handler: Handler<E>,
    deadline: Option<Instant>,
}

/// The place of one stream at a time. The next stream reuses its waker.
struct Slot<E: Exchange> {
    entry: Option<Entry<E>>,
    waker: KeyedWaker,
    /// Whether it is in `runnable` or `delayed`.
    is_queued: bool,
}

pub(super) struct Scheduler<E: Exchange> {
    /// Indexed by [`Stream::slot`].
    slots: Vec<Slot<E>>,
    woken: WokenList,
    runnable: VecDeque<usize>,
    /// Exchanges that start once the client has read more of the earlier responses.
    delayed: VecDeque<usize>,
    /// When to look for expired exchanges.
    next_expiry: Option<Instant>,
}

impl<E: Exchange> Scheduler<E> {
    pub(super) fn new(woken: WokenList) -> Self {
        let runnable = VecDeque::new();
        let delayed = VecDeque::new();
        Self { slots: Vec::new(), woken, runnable, delayed, next_expiry: None }
    }

    pub(super) fn insert(&mut self, stream: Stream, mut handler: Handler<E>, now: Instant) {
        while self.slots.len() <= stream.slot() {
            let waker = self.woken.waker(self.slots.len());
            self.slots.push(Slot { entry: None, waker, is_queued: false });
        }

        let deadline = handler.exchange().timeout().and_then(|timeout| now.checked_add(timeout));
        self.next_expiry = earlier(self.next_expiry, deadline);
        self.slots[stream.slot()].entry = Some(Entry { stream, handler, deadline });
        self.schedule(stream.slot());
    }

    pub(super) fn receive(&mut self, stream: Stream, data: &[u8], end: bool) {
        if let Some(Slot { entry: Some(entry), .. }) = self.slots.get_mut(stream.slot()) {
            entry.handler.exchange().receive(data, end);
            self.schedule(stream.slot());
        }
    }

    /// Drops the exchange of a stream, which cancels its work.
    pub(super) fn cancel(&mut self, stream: Stream) {
        if let Some(slot) = self.slots.get_mut(stream.slot()) {
            slot.entry.take_if(|entry| entry.stream == stream);
        }
    }

    /// Schedules a slot whose key was taken from the woken list.
    pub(super) fn wake(&mut self, index: usize) {
        if let Some(slot) = self.slots.get(index) {
            slot.waker.rearm();
            self.schedule(index);
        }
    }

    pub(super) fn schedule(&mut self, index: usize) {
        if let Some(slot) = self.slots.get_mut(index)
            && !slot.is_queued
        {
            slot.is_queued = true;
            self.runnable.push_back(index);
        }
    }

    /// Polls as many runnable exchanges as fit into one round.
    pub(super) fn run(&mut self, connection: &mut Connection<E::Meaning>) {
        let is_backlogged = self.is_backlogged(connection);
        if !is_backlogged {
            self.runnable.append(&mut self.delayed);
        }

        if lend::is_borrowed() && !self.is_brief() {
            return;
        }

        let buffered_max = connection.buffered() + ROUND_BYTES_MAX;
        for _ in 0..ROUND_POLLS_MAX {
            let Some(index) = self.runnable.pop_front() else { break };
            let slot = &mut self.slots[index];
            let Some(Entry { stream, handler, .. }) = &mut slot.entry else {
                // The exchange has finished or was cancelled since the slot was queued.
                slot.is_queued = false;
                continue;
            };

            // A new request would add to the unsent responses. One that has started must go on,
            // because it may hold what other connections wait for.
            if is_backlogged && !handler.exchange().has_started() {
                self.delayed.push_back(index);
                continue;
            }

            slot.is_queued = false;
            let mut context = Context::from_waker(slot.waker.get());
            let poll = || handler.exchange().poll(connection, *stream, &mut context);
            // A panic, which its hook has reported, costs only this stream.
            if catch_unwind(AssertUnwindSafe(poll)).is_err() {
                connection.reset(*stream, ErrorCode::INTERNAL_ERROR);
            }

            if !connection.is_open(*stream) {
                slot.entry = None;
            }
            if connection.buffered() >= buffered_max {
                break;
            }
        }
    }

    /// Whether all runnable exchanges suit a borrowed round. Otherwise the runtime is woken anyway,
    /// and their responses should share its write.
    fn is_brief(&mut self) -> bool {
        self.runnable.len() <= BORROWED_POLLS_MAX
            && self.runnable.iter().all(|index| {
                let entry = self.slots[*index].entry.as_mut();
                entry.is_none_or(|entry| entry.handler.exchange().is_brief())
            })
    }

    /// Whether [`Self::run`] has work.
    pub(super) fn has_runnable(&self, connection: &Connection<E::Meaning>) -> bool {
        !self.runnable.is_empty() || (!self.delayed.is_empty() && !self.is_backlogged(connection))
    }

    /// Whether too much of the finished responses is unsent. Open streams do not count: each limits
    /// its own queue, and a client may leave one unread while it makes other calls.
    fn is_backlogged(&self, connection: &Connection<E::Meaning>) -> bool {
        let entries = self.slots.iter().filter_map(|slot| slot.entry.as_ref());
        let queues = entries.map(|entry| connection.queued(entry.stream));
        let excess = connection.buffered().saturating_sub(UNSENT_BYTES_MAX);
        excess > 0 && excess > queues.sum()
    }

    /// Frees the memory of a past burst of streams.
    pub(super) fn shrink(&mut self, connection: &Connection<E::Meaning>) {
        if self.slots.len() > IDLE_SLOTS_MAX && connection.open_streams() == 0 {
            *self = Self::new(self.woken.clone());
        }
    }

    /// When to call [`Self::expire`]. It may be the deadline of an exchange that has finished.
    pub(super) const fn next_expiry(&self) -> Option<Instant> {
        self.next_expiry
    }

    /// Expires each exchange whose timeout has passed.
    pub(super) fn expire(&mut self, connection: &mut Connection<E::Meaning>, now: Instant) {
        if self.next_expiry.is_none_or(|expiry| now < expiry) {
            return;
        }

        let mut next = None;
        for slot in &mut self.slots {
            let Some(entry) = &mut slot.entry else { continue };
            if entry.deadline.take_if(|deadline| *deadline <= now).is_some() {
                entry.handler.exchange().expire(connection, entry.stream);
            }
            if connection.is_open(entry.stream) {
                next = earlier(next, entry.deadline);
            } else {
                slot.entry = None;
            }
        }

        // The pause grows with the slots, so that these scans take a small share of the time.
        let pause = Duration::from_micros(self.slots.len() as u64);
        self.next_expiry = next.map(|next| next.max(now + pause));
    }
}

/// The earlier of two deadlines, of which `None` never comes.
pub(super) fn earlier(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    one.into_iter().chain(other).min()
}
