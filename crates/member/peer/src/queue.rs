//! A bounded queue of outgoing messages.
//!
//! Invariants: it holds at most `messages_max` messages, and at most [`limits::OUTGOING_BYTES_MAX`]
//! bytes unless a single message is larger; a closed queue accepts nothing.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Mutex, MutexGuard};
use std::task::{Context, Poll, Waker, ready};

use proto::raftpb::{Message, MessageType};
use types::locked;

use crate::limits;

/// The estimated overhead of a message, in bytes.
const MESSAGE_BYTES: usize = 128;
/// The estimated overhead of an entry, in bytes.
const ENTRY_BYTES: usize = 32;

/// A queue of outgoing messages, bounded by count and bytes.
pub(crate) struct Queue {
    messages_max: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Each message with its [`weight`].
    messages: VecDeque<(Message, usize)>,
    bytes: usize,
    is_closed: bool,
    wakers: Vec<Waker>,
}

impl State {
    /// The last queued append, if `message` has all of its entries. A leader repeats its probe at
    /// every heartbeat, and on a slow link those copies would keep the later entries waiting for
    /// hours.
    fn superseded_by(&mut self, message: &Message) -> Option<&mut (Message, usize)> {
        if message.message_type != MessageType::App {
            return None;
        }
        let last = self.messages.iter_mut().rfind(|(it, _)| it.message_type == MessageType::App);
        last.filter(|(queued, _)| {
            queued.term == message.term
                && queued.index == message.index
                && (1..=message.entries.len()).contains(&queued.entries.len())
        })
    }
}

/// The result of offering a message to a queue. A rejected message is returned.
#[derive(Debug)]
#[must_use]
pub(crate) enum Offer {
    Taken,
    Full(Message),
    Closed(Message),
}

impl Queue {
    /// An empty queue for at most `messages_max` messages.
    pub(crate) fn new(messages_max: usize) -> Self {
        Self { messages_max, state: Mutex::default() }
    }

    /// Appends a message if there is room. A repeated append replaces its queued copy.
    pub(crate) fn push(&self, message: Message) -> Offer {
        let weight = weight(&message);
        let mut state = self.lock();
        if state.is_closed {
            return Offer::Closed(message);
        }
        let is_heavy = state.bytes.saturating_add(weight) > limits::OUTGOING_BYTES_MAX;
        if state.messages.len() >= self.messages_max || (is_heavy && !state.messages.is_empty()) {
            return Offer::Full(message);
        }

        state.bytes += weight;
        if let Some(queued) = state.superseded_by(&message) {
            let (_, freed) = std::mem::replace(queued, (message, weight));
            state.bytes -= freed;
        } else {
            state.messages.push_back((message, weight));
        }

        unlock_and_wake(state);
        Offer::Taken
    }

    /// Takes the first message; `None` when the queue is closed and empty.
    pub(crate) fn poll_pop(&self, context: &mut Context<'_>) -> Poll<Option<Message>> {
        let mut state = self.lock();
        // The caller encodes the message, for which a borrowed poll may lack the time.
        if let Some((_, weight)) = state.messages.front() {
            ready!(lend::poll_spend(context, *weight));
        }
        if let Some((message, weight)) = state.messages.pop_front() {
            state.bytes -= weight;
            return Poll::Ready(Some(message));
        }
        if state.is_closed {
            return Poll::Ready(None);
        }

        let waker = context.waker();
        if !state.wakers.iter().any(|other| other.will_wake(waker)) {
            state.wakers.push(waker.clone());
        }
        Poll::Pending
    }

    /// Waits for a message; `None` when the queue is closed and empty.
    pub(crate) async fn pop(&self) -> Option<Message> {
        poll_fn(|context| self.poll_pop(context)).await
    }

    /// Closes the queue and discards its messages; returns their number.
    pub(crate) fn close(&self) -> usize {
        let mut state = self.lock();
        let lost = std::mem::take(&mut state.messages);
        state.bytes = 0;
        state.is_closed = true;
        unlock_and_wake(state);
        lost.len()
    }

    /// Closes the queue, but lets consumers drain it.
    pub(crate) fn finish(&self) {
        let mut state = self.lock();
        state.is_closed = true;
        unlock_and_wake(state);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }
}

/// Wakes the consumers. The lock is released first, because each of them takes it next.
fn unlock_and_wake(mut state: MutexGuard<'_, State>) {
    let wakers = std::mem::take(&mut state.wakers);
    drop(state);
    wakers.into_iter().for_each(Waker::wake);
}

/// The approximate memory use of a message, in bytes.
pub(crate) fn weight(message: &Message) -> usize {
    let entries = message.entries.iter().map(|entry| entry.data.len() + ENTRY_BYTES);
    let snapshot = message.snapshot.as_ref().map_or(0, |snapshot| snapshot.data.len());
    MESSAGE_BYTES + message.context.len() + snapshot + entries.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proto::raftpb::Entry;

    use super::*;

    fn message(bytes: usize) -> Message {
        let data = Bytes::from(vec![0; bytes]);
        Message { entries: vec![Entry { data, ..Entry::default() }], ..Message::default() }
    }

    #[tokio::test]
    async fn the_count_is_bounded() {
        let queue = Queue::new(2);
        for _ in 0..2 {
            assert!(matches!(queue.push(message(0)), Offer::Taken));
        }
        assert!(matches!(queue.push(message(0)), Offer::Full(_)));
        queue.pop().await.unwrap();
        assert!(matches!(queue.push(message(0)), Offer::Taken));
    }

    #[tokio::test]
    async fn bytes_are_bounded_but_one_message_always_has_room() {
        let queue = Queue::new(100);
        assert!(matches!(queue.push(message(limits::OUTGOING_BYTES_MAX + 1)), Offer::Taken));
        assert!(matches!(queue.push(message(0)), Offer::Full(_)));
        queue.pop().await.unwrap();
        assert!(matches!(queue.push(message(limits::OUTGOING_BYTES_MAX / 2)), Offer::Taken));
        assert!(matches!(queue.push(message(limits::OUTGOING_BYTES_MAX / 2)), Offer::Full(_)));
        assert!(matches!(queue.push(message(0)), Offer::Taken));
    }

    #[tokio::test]
    async fn repeated_append_replaces_its_queued_copy() {
        let append = |term, index, count| Message {
            message_type: MessageType::App,
            term,
            index,
            entries: vec![Entry::default(); count],
            ..Message::default()
        };
        let queue = Queue::new(100);
        let distinct = [append(1, 5, 2), append(1, 5, 1), append(1, 6, 1), append(2, 6, 1)];
        for message in vec![append(1, 5, 1); 200].into_iter().chain(distinct.clone()) {
            assert!(matches!(queue.push(message), Offer::Taken));
        }
        queue.finish();

        for message in distinct {
            assert_eq!(queue.pop().await, Some(message));
        }
        assert_eq!(queue.lock().bytes, 0);
    }

    #[tokio::test]
    async fn close_wakes_all_waiters() {
        let queue = Queue::new(2);
        let close = async { queue.close() };
        let (one, other, lost) = tokio::join!(queue.pop(), queue.pop(), close);
        assert_eq!((one, other, lost), (None, None, 0));
        assert!(matches!(queue.push(message(0)), Offer::Closed(_)));
        assert!(queue.is_closed());
    }
}
