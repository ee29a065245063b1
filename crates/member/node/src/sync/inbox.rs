//! The input queue of a worker thread, which drains it in batches.
//!
//! Local requests and peer messages are rejected when their limit is reached. Completions are
//! always accepted, since the work that they complete was admitted earlier. So no thread ever
//! blocks on handing an item to another, and threads cannot deadlock.
//!
//! A consumer with work in flight can choose what wakes it ([`Inbox::drain_for`]). Other items then
//! accumulate until it wakes, so batches grow and context switches become rarer under load. An
//! overloaded consumer leaves new work queued ([`WakeOn::NonWork`]). That work keeps its order and
//! counts toward the limits, so further producers are rejected.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::Monotonic;
use tokio::sync::Notify;
use types::locked;

/// The least that one peer message counts for.
const PEER_BYTES_MIN: usize = 256;

/// This many deferrable items wake even a busy consumer.
const BATCH_MAX: usize = 512;

/// A queue with many producers and one consumer, which can be [parked](Self::park) in it as a `C`.
pub struct Inbox<T, C = ()> {
    state: Mutex<State<T, C>>,
    pub(super) arrived: Condvar,
    /// The limit on queued local requests.
    requests_max: usize,
    /// The limit on queued peer bytes, applied separately to work and to all other items.
    peer_bytes_max: usize,
    room_made: Notify,
}

pub(super) struct State<T, C> {
    /// Items of [`Urgency::Work`].
    work: Vec<T>,
    /// All other items.
    items: Vec<T>,
    /// How many of `items` are of [`Urgency::Response`].
    responses: usize,
    /// How many of the responses are progress reports.
    reports: usize,
    /// The number of local requests in `work`.
    requests: usize,
    /// The number of local requests in `items`.
    urgent: usize,
    /// The peer bytes in `work`.
    work_bytes: usize,
    /// The peer bytes in `items`.
    peer_bytes: usize,
    /// What the consumer waits for, until it is notified.
    pub(super) waiting: Option<WakeOn>,
    pub(super) parked: Option<(Box<C>, Idle)>,
    /// When the thread that has parked the consumer wakes by itself.
    pub(super) alarm: Option<Monotonic>,
    pub(super) closed: bool,
}

/// How soon an item must wake the consumer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Urgency {
    /// New work, which can wait until the work in flight is done.
    Work,
    /// An acknowledgement, which can wait while the consumer has a write in flight.
    Response,
    /// Wakes the consumer immediately.
    Urgent,
}

/// Which items wake a waiting consumer. Except with `NonWork`, a full batch of other items does
/// too.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WakeOn {
    /// Wake for any item.
    Anything,
    /// Wake for anything but [progress reports](Inbox::push_report).
    NonReports,
    /// Wake only for urgent items.
    Urgent,
    /// Wake only for completions and control messages, and leave work queued however much there is.
    NonWork,
}

/// What an idle consumer waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Idle {
    /// The items that need a step immediately.
    pub wake_on: WakeOn,
    /// When the other items need one. It costs no timer while the queue is empty.
    pub held_until: Option<Monotonic>,
    /// When a step is due without any item.
    pub due: Monotonic,
}

impl<T, C> State<T, C> {
    /// When the parked consumer needs a step if no further item arrives.
    pub(super) fn parked_due(&self) -> Option<Monotonic> {
        let (_, idle) = self.parked.as_ref()?;
        match idle.held_until {
            Some(until) if self.has(WakeOn::Anything) => Some(until.min(idle.due)),
            _ => Some(idle.due),
        }
    }

    /// Whether the thread of a parked consumer would sleep past its next step.
    fn would_oversleep(&self) -> bool {
        let Some(due) = self.parked_due() else { return false };
        self.alarm.is_none_or(|alarm| due < alarm)
    }

    pub(super) fn has(&self, wanted: WakeOn) -> bool {
        let work = self.work.len();
        let items = self.items.len();
        match wanted {
            WakeOn::Anything => work + items > 0,
            WakeOn::NonReports => work + items > self.reports,
            WakeOn::Urgent => items > self.responses || work + self.responses >= BATCH_MAX,
            WakeOn::NonWork => items > 0,
        }
    }
}

/// Why an item was rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PushError {
    /// The queue's limit is reached.
    Full,
    /// The queue is closed.
    Closed,
}

impl<T, C> Inbox<T, C> {
    /// Creates an empty queue that holds at most `requests_max` local requests.
    #[must_use]
    pub fn new(requests_max: usize, peer_bytes_max: usize) -> Self {
        let state = State {
            work: Vec::new(),
            items: Vec::new(),
            responses: 0,
            reports: 0,
            requests: 0,
            urgent: 0,
            work_bytes: 0,
            peer_bytes: 0,
            waiting: None,
            parked: None,
            alarm: None,
            closed: false,
        };
        Self {
            state: Mutex::new(state),
            arrived: Condvar::new(),
            requests_max,
            peer_bytes_max,
            room_made: Notify::new(),
        }
    }

    /// Adds a local request that need not wake a busy consumer.
    ///
    /// # Errors
    /// If the queue is full or closed. The request is dropped.
    pub fn try_push(&self, item: T) -> Result<(), PushError> {
        self.admit(item, |state, item| {
            state.requests += 1;
            state.work.push(item);
        })
    }

    /// Adds a local request that wakes even a busy consumer.
    ///
    /// # Errors
    /// If the queue is full or closed. The request is dropped.
    pub fn try_push_urgent(&self, item: T) -> Result<(), PushError> {
        self.admit(item, |state, item| {
            state.urgent += 1;
            state.items.push(item);
        })
    }

    fn admit(&self, item: T, add: impl FnOnce(&mut State<T, C>, T)) -> Result<(), PushError> {
        let mut state = self.lock();
        if state.closed {
            return Err(PushError::Closed);
        }
        if state.requests + state.urgent >= self.requests_max {
            return Err(PushError::Full);
        }
        add(&mut state, item);
        self.wake(state);
        Ok(())
    }

    /// Adds a peer message of `bytes` bytes. An empty queue accepts a message of any size.
    ///
    /// # Errors
    /// If the queue is full or closed. The message is dropped.
    pub fn try_push_peer(&self, item: T, bytes: usize, urgency: Urgency) -> Result<(), PushError> {
        let mut state = self.lock();
        if state.closed {
            return Err(PushError::Closed);
        }

        let State { work, items, responses, work_bytes, peer_bytes, .. } = &mut *state;
        let (queue, waiting) = match urgency {
            Urgency::Work => (work, work_bytes),
            Urgency::Response | Urgency::Urgent => (items, peer_bytes),
        };
        if *waiting > 0 && waiting.saturating_add(bytes) > self.peer_bytes_max {
            return Err(PushError::Full);
        }

        *waiting += bytes.max(PEER_BYTES_MIN);
        *responses += usize::from(urgency == Urgency::Response);
        queue.push(item);
        self.wake(state);
        Ok(())
    }

    /// Whether queued work from peers is below half of its limit.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.work_bytes() < self.peer_bytes_max / 2
    }

    /// The size of the queued work from peers.
    pub fn work_bytes(&self) -> usize {
        self.lock().work_bytes
    }

    /// Resolves once the queue [has room](Self::has_room), or has had it.
    pub async fn wait_for_room(&self) {
        let made = self.room_made.notified();
        if !self.has_room() {
            made.await;
        }
    }

    /// Adds a completion, or any other item whose number the producer bounds. The item is dropped
    /// if the queue is closed.
    pub fn push(&self, item: T) {
        let mut state = self.lock();
        if !state.closed {
            state.items.push(item);
            self.wake(state);
        }
    }

    /// Like [`push`](Self::push), for a progress report: an [`Urgency::Response`] that an idle
    /// consumer may not need before its next item.
    pub fn push_report(&self, item: T) {
        let mut state = self.lock();
        if !state.closed {
            state.items.push(item);
            state.responses += 1;
            state.reports += 1;
            self.wake(state);
        }
    }

    /// Like [`push`](Self::push), but does not wake the consumer.
    pub fn push_no_wake(&self, item: T) {
        let mut state = self.lock();
        if !state.closed {
            state.items.push(item);
        }
    }

    /// Moves all items to `into`, waiting at most `timeout` for the first. `into` is cleared first,
    /// and its allocation is reused.
    pub fn drain(&self, into: &mut Vec<T>, timeout: Option<Duration>) {
        self.drain_for(WakeOn::Anything, into, timeout);
    }

    /// Like [`drain`](Self::drain), but waits for the items that `wanted` selects. Work is returned
    /// last.
    pub fn drain_for(&self, wanted: WakeOn, into: &mut Vec<T>, timeout: Option<Duration>) {
        into.clear();
        let mut state = self.lock();
        // A spurious wake-up only makes the batch smaller, so the wait is not repeated.
        if !state.has(wanted) && !state.closed && timeout != Some(Duration::ZERO) {
            state.waiting = Some(wanted);
            state = match timeout {
                None => self.arrived.wait(state).unwrap_or_else(PoisonError::into_inner),
                Some(timeout) => {
                    let waited = self.arrived.wait_timeout(state, timeout);
                    waited.unwrap_or_else(PoisonError::into_inner).0
                }
            };
            state.waiting = None;
        }

        std::mem::swap(&mut state.items, into);
        state.responses = 0;
        state.reports = 0;
        state.urgent = 0;
        state.peer_bytes = 0;

        // A closed queue has no later drain that could take the work.
        if wanted != WakeOn::NonWork || state.closed {
            into.append(&mut state.work);
            state.requests = 0;
            let lacked_room = state.work_bytes >= (self.peer_bytes_max / 2).max(1);
            state.work_bytes = 0;
            if lacked_room {
                self.room_made.notify_waiters();
            }
        }
    }

    /// Closes the queue: later items are rejected or dropped, and a waiting consumer wakes.
    pub fn close(&self) {
        let mut state = self.lock();
        state.closed = true;
        self.wake(state);
    }

    /// Closes the queue after its consumer has exited, and drops the queued items so that their
    /// callers stop waiting.
    pub fn abandon(&self) {
        let mut state = self.lock();
        state.closed = true;
        let left = (std::mem::take(&mut state.items), std::mem::take(&mut state.work));

        // An item's destructor wakes its caller or pushes to a queue, so it runs outside the lock.
        drop(state);
        drop(left);
    }

    /// Whether no item is queued.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        !self.has(WakeOn::Anything)
    }

    /// Whether a consumer waiting for `wanted` would wake.
    #[must_use]
    pub fn has(&self, wanted: WakeOn) -> bool {
        self.lock().has(wanted)
    }

    /// Whether the queue is closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.lock().closed
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State<T, C>> {
        locked(&self.state)
    }

    /// Notifies a waiting consumer once: each notification is a system call, and many items can
    /// arrive before the consumer runs.
    pub(super) fn wake(&self, mut state: MutexGuard<'_, State<T, C>>) {
        let is_wanted = state
            .waiting
            .is_some_and(|wanted| state.closed || state.has(wanted) || state.would_oversleep());
        if is_wanted {
            state.waiting = None;
        }

        // The woken consumer needs the lock at once.
        drop(state);
        if is_wanted {
            self.arrived.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::FutureExt;
    use harness::poll::until;

    use super::*;
    use crate::sync::testing::woken_by;

    const PEER_BYTES_MAX: usize = 64 << 20;

    #[test]
    fn busy_consumer_wakes_only_for_urgent_items_or_a_full_batch() {
        let inbox: Inbox<_> = Inbox::new(BATCH_MAX, PEER_BYTES_MAX);
        inbox.try_push(1).unwrap();
        assert!(!inbox.lock().has(WakeOn::Urgent));
        assert!(inbox.lock().has(WakeOn::Anything));
        inbox.push(2);
        let mut items = Vec::new();
        inbox.drain_for(WakeOn::Urgent, &mut items, None);
        assert_eq!(items, [2, 1]);
        for number in 0..BATCH_MAX {
            inbox.try_push(number).unwrap();
        }
        inbox.drain_for(WakeOn::Urgent, &mut items, None);
        assert_eq!(items.len(), BATCH_MAX);
        // On timeout, items that did not wake the consumer are drained too.
        inbox.try_push(3).unwrap();
        inbox.try_push_peer(4, 0, Urgency::Response).unwrap();
        assert!(!inbox.lock().has(WakeOn::Urgent));
        inbox.drain_for(WakeOn::Urgent, &mut items, Some(Duration::from_millis(1)));
        assert_eq!(items, [4, 3]);
        inbox.try_push_peer(5, 0, Urgency::Work).unwrap();
        inbox.try_push_peer(6, 0, Urgency::Response).unwrap();
        assert!(!inbox.lock().has(WakeOn::Urgent));
        inbox.drain_for(WakeOn::Anything, &mut items, None);
        assert_eq!(items, [6, 5]);
    }

    #[test]
    fn progress_report_waits_for_the_next_item_unless_it_is_wanted() {
        let inbox: Inbox<_> = Inbox::new(1, PEER_BYTES_MAX);
        inbox.push_report(1);
        assert!(!inbox.has(WakeOn::NonReports) && !inbox.has(WakeOn::Urgent));
        assert!(inbox.has(WakeOn::Anything) && inbox.has(WakeOn::NonWork));
        inbox.try_push(2).unwrap();
        let mut items = Vec::new();
        inbox.drain_for(WakeOn::NonReports, &mut items, None);
        assert_eq!(items, [1, 2]);
        inbox.push(3);
        assert!(inbox.has(WakeOn::NonReports));
    }

    #[test]
    fn held_work_keeps_its_order_and_counts_toward_the_limits() {
        let inbox: Inbox<_> = Inbox::new(2, PEER_BYTES_MAX);
        inbox.try_push(1).unwrap();
        inbox.try_push_peer(2, PEER_BYTES_MAX, Urgency::Work).unwrap();
        assert!(!inbox.has(WakeOn::NonWork));
        inbox.try_push_peer(3, PEER_BYTES_MAX, Urgency::Response).unwrap();
        let mut items = Vec::new();
        inbox.drain_for(WakeOn::NonWork, &mut items, None);
        assert_eq!(items, [3]);
        inbox.try_push(4).unwrap();
        assert_eq!(inbox.try_push(5), Err(PushError::Full));
        assert_eq!(inbox.try_push_peer(6, 1, Urgency::Work), Err(PushError::Full));
        assert!(!inbox.has_room());
        let mut room = std::pin::pin!(inbox.wait_for_room());
        assert!(room.as_mut().now_or_never().is_none());
        inbox.try_push_peer(7, 1, Urgency::Response).unwrap();
        inbox.drain(&mut items, None);
        assert_eq!(items, [7, 1, 2, 4]);
        assert!(inbox.has_room() && room.now_or_never().is_some());
        inbox.try_push(8).unwrap();
        inbox.close();
        inbox.drain_for(WakeOn::NonWork, &mut items, None);
        assert_eq!(items, [8]);
    }

    #[test]
    fn full_queue_rejects_requests_but_not_completions() {
        let inbox: Inbox<_> = Inbox::new(2, PEER_BYTES_MAX);
        assert_eq!(inbox.try_push(1), Ok(()));
        assert_eq!(inbox.try_push(2), Ok(()));
        assert_eq!(inbox.try_push(3), Err(PushError::Full));
        inbox.push(4);
        let mut items = Vec::new();
        inbox.drain(&mut items, None);
        assert_eq!(items, [4, 1, 2]);
        assert_eq!(inbox.try_push(5), Ok(()));
    }

    #[test]
    fn peer_messages_are_bounded_by_bytes() {
        let inbox: Inbox<_> = Inbox::new(0, PEER_BYTES_MAX);
        assert_eq!(inbox.try_push_peer(1, PEER_BYTES_MAX + 1, Urgency::Urgent), Ok(()));
        assert_eq!(inbox.try_push_peer(2, 0, Urgency::Urgent), Err(PushError::Full));
        inbox.push(3);
        let mut items = Vec::new();
        inbox.drain(&mut items, None);
        assert_eq!(items, [1, 3]);
        assert_eq!(inbox.try_push_peer(4, 0, Urgency::Urgent), Ok(()));
    }

    #[test]
    fn sleeping_consumer_is_woken_by_each_kind_of_item_and_by_the_close() {
        let events: [fn(&Inbox<u8>); 6] = [
            |inbox| inbox.push(7),
            |inbox| inbox.push_report(7),
            |inbox| inbox.try_push(7).unwrap(),
            |inbox| inbox.try_push_urgent(7).unwrap(),
            |inbox| inbox.try_push_peer(7, 1, Urgency::Response).unwrap(),
            Inbox::close,
        ];
        let never = Idle { wake_on: WakeOn::Anything, held_until: None, due: Monotonic(1 << 60) };

        for is_parked in [false, true] {
            for event in events {
                let inbox = Arc::new(Inbox::new(1, PEER_BYTES_MAX));
                let shared = Arc::clone(&inbox);
                let consumer = std::thread::spawn(move || {
                    if is_parked {
                        shared.park(Box::new(()), never, &env::RealClock::new());
                    }
                    let mut items = Vec::new();
                    shared.drain(&mut items, None);
                    items
                });
                until("the consumer sleeps", || inbox.lock().waiting.is_some());

                event(&inbox);
                until("the consumer wakes", || consumer.is_finished());
                let expected = if inbox.is_closed() { vec![] } else { vec![7] };
                assert_eq!(consumer.join().unwrap(), expected);
            }
        }
    }

    #[test]
    fn sleeping_producer_is_woken_when_the_work_is_drained() {
        let inbox: Inbox<_> = Inbox::new(0, PEER_BYTES_MAX);
        inbox.try_push_peer(1, PEER_BYTES_MAX / 2, Urgency::Work).unwrap();

        woken_by(inbox.wait_for_room(), || inbox.drain(&mut Vec::new(), None));
        assert!(inbox.has_room());
    }

    #[test]
    fn sleeping_caller_is_woken_when_its_item_is_abandoned() {
        let inbox: Inbox<_> = Inbox::new(0, 0);
        let (item, result) = tokio::sync::oneshot::channel::<()>();
        inbox.push(item);

        assert!(woken_by(result, || inbox.abandon()).is_err());
    }

    #[test]
    fn closed_queue_accepts_nothing() {
        let inbox: Inbox<_> = Inbox::new(1, PEER_BYTES_MAX);
        inbox.close();
        assert_eq!(inbox.try_push(1), Err(PushError::Closed));
        inbox.push(2);
        let mut items = vec![9];
        inbox.drain(&mut items, None);
        assert!(items.is_empty() && inbox.is_closed());
    }
}
