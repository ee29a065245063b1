//! The responses of one watch stream, on their way from the hub to the stream's reader.
//!
//! Both sides move whole batches, so a batch costs one lock on each side and one wake-up. An empty
//! outbox holds no buffer.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use env::Monotonic;
use proto::error::Error;
use proto::raw::WatchResponse;
use types::locked;

/// A queue with one producer and one consumer.
#[derive(Default)]
pub(super) struct Outbox(Mutex<State>);

#[derive(Default)]
struct State {
    batch: Batch,
    reader: Option<Waker>,
    is_closed: bool,
    /// Set if the hub has ended the stream.
    end_reason: Option<Error>,
}

/// Responses in the hub's order.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) responses: VecDeque<WatchResponse>,
    /// When the first was queued.
    pub(super) since: Monotonic,
}

impl Outbox {
    /// The number of queued responses.
    pub(super) fn len(&self) -> usize {
        locked(&self.0).batch.responses.len()
    }

    /// Queues responses. Returns the reader's waker if it is waiting.
    pub(super) fn push(&self, responses: Vec<WatchResponse>, now: Monotonic) -> Option<Waker> {
        let mut state = locked(&self.0);
        if state.batch.responses.is_empty() {
            state.batch = Batch { responses: responses.into(), since: now };
        } else {
            state.batch.responses.extend(responses);
        }
        state.reader.take()
    }

    /// Takes everything queued. Returns `None` once the outbox is closed and empty.
    pub(super) fn poll_take(&self, context: &Context<'_>) -> Poll<Option<Batch>> {
        let mut state = locked(&self.0);
        if !state.batch.responses.is_empty() {
            return Poll::Ready(Some(std::mem::take(&mut state.batch)));
        }
        if state.is_closed {
            return Poll::Ready(None);
        }

        if !state.reader.as_ref().is_some_and(|reader| reader.will_wake(context.waker())) {
            state.reader = Some(context.waker().clone());
        }
        Poll::Pending
    }

    pub(super) fn set_end_reason(&self, reason: Error) {
        locked(&self.0).end_reason = Some(reason);
    }

    pub(super) fn end_reason(&self) -> Option<Error> {
        locked(&self.0).end_reason
    }

    /// Marks the end of the responses.
    pub(super) fn close(&self) {
        let mut state = locked(&self.0);
        state.is_closed = true;
        let reader = state.reader.take();

        // The woken reader needs this lock at once.
        drop(state);
        if let Some(reader) = reader {
            reader.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;
    use crate::sync::testing::woken_by;

    #[test]
    fn sleeping_reader_is_woken_by_a_response_and_by_the_close() {
        let outbox = Outbox::default();
        let take = || poll_fn(|context| outbox.poll_take(context));
        let push = || outbox.push(vec![WatchResponse::default()], Monotonic(0)).unwrap().wake();

        assert_eq!(woken_by(take(), push).unwrap().responses.len(), 1);
        assert!(woken_by(take(), || outbox.close()).is_none());
    }
}
