//! The queue of a keep-alive stream's renewals that have not started yet.
//!
//! A client repeats a request whose response is late; while there is no leader, it does so for
//! every lease twice a second. All these requests must be read, because HTTP/2 soon treats small
//! unread frames as an attack and closes the connection with all its streams.
//!
//! Invariants: up to [`ORDERED_MAX`] queued requests keep their arrival order; beyond that, a
//! request for a lease that is already queued is merged into its entry. The queue holds at most
//! [`WAITING_MAX`] entries.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::{Stream, StreamExt, stream};
use proto::etcdserverpb::LeaseKeepAliveRequest;
use tokio::sync::Notify;
use tokio::task::coop;
use tonic::Status;

/// The queue length from which requests for the same lease are merged. It exceeds the requests in
/// flight of any client that matches responses by order.
const ORDERED_MAX: usize = 1 << 10;
/// The maximum queue length. When the queue is full, no more requests are read.
const WAITING_MAX: usize = 64 << 10;

/// A lease to renew.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct QueuedRenewal {
    pub(crate) request: LeaseKeepAliveRequest,
    /// The number of requests that this renewal responds to.
    pub(crate) times: usize,
}

/// The queue between the task that reads requests and the stream that renews leases.
#[derive(Default)]
pub(crate) struct Renewals {
    state: Mutex<State>,
    arrived: Notify,
    has_room: Notify,
}

#[derive(Default)]
struct State {
    /// The lease IDs in arrival order.
    order: VecDeque<i64>,
    /// The state of each lease in `order`.
    leases: BTreeMap<i64, Waiting>,
    /// The error of the request stream, which follows the queued requests.
    failure: Option<Status>,
    is_closed: bool,
}

/// A queued lease.
#[derive(Default)]
struct Waiting {
    /// The number of its entries in the queue.
    entries: usize,
    /// The number of merged requests that its next renewal also responds to.
    merged: usize,
}

impl State {
    /// Queues a request. Returns `false` if the queue is full.
    fn add(&mut self, id: i64) -> bool {
        let is_full = self.order.len() >= WAITING_MAX;
        match self.leases.get_mut(&id) {
            Some(waiting) if self.order.len() >= ORDERED_MAX => waiting.merged += 1,
            _ if is_full => return false,
            _ => {
                self.leases.entry(id).or_default().entries += 1;
                self.order.push_back(id);
            }
        }
        true
    }

    fn pop(&mut self) -> Option<Result<QueuedRenewal, Status>> {
        let Some(id) = self.order.pop_front() else { return self.failure.take().map(Err) };
        let mut times = 1;
        if let Some(waiting) = self.leases.get_mut(&id) {
            times += std::mem::take(&mut waiting.merged);
            waiting.entries -= 1;
            if waiting.entries == 0 {
                self.leases.remove(&id);
            }
        }
        Some(Ok(QueuedRenewal { request: LeaseKeepAliveRequest { id }, times }))
    }
}

impl Renewals {
    /// Reads requests until their stream closes or fails.
    pub(crate) async fn read(
        &self,
        requests: impl Stream<Item = Result<LeaseKeepAliveRequest, Status>>,
    ) {
        tokio::pin!(requests);
        while let Some(request) = requests.next().await {
            match request {
                Ok(request) => {
                    while !self.state().add(request.id) {
                        self.has_room.notified().await;
                    }
                }
                Err(status) => {
                    self.state().failure = Some(status);
                    break;
                }
            }
            self.arrived.notify_one();
            // A client that sends without pause must not starve other tasks.
            coop::consume_budget().await;
        }
        self.state().is_closed = true;
        self.arrived.notify_one();
    }

    /// The queued renewals in order, followed by the request stream's error, if any.
    pub(crate) fn into_stream(
        self: Arc<Self>,
    ) -> impl Stream<Item = Result<QueuedRenewal, Status>> {
        stream::unfold(self, |renewals| async move { Some((renewals.next().await?, renewals)) })
    }

    async fn next(&self) -> Option<Result<QueuedRenewal, Status>> {
        loop {
            {
                let mut state = self.state();
                let next = state.pop();
                if next.is_some() || state.is_closed {
                    self.has_room.notify_one();
                    return next;
                }
            }
            self.arrived.notified().await;
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio_stream::iter;

    use super::*;

    fn request(id: i64) -> Result<LeaseKeepAliveRequest, Status> {
        Ok(LeaseKeepAliveRequest { id })
    }

    #[tokio::test]
    async fn renewals_keep_their_order_and_the_error_comes_last() {
        let renewals = Arc::new(Renewals::default());
        let broken = Err(Status::internal("broken"));
        let requests = [7, 8, 7, 9].map(request).into_iter().chain([broken, request(10)]);
        renewals.read(iter(requests)).await;
        let popped = renewals.into_stream().map(|item| item.map_or(0, |queued| queued.request.id));
        assert_eq!(popped.collect::<Vec<_>>().await, [7, 8, 7, 9, 0]);
    }

    #[test]
    fn requests_for_a_queued_lease_are_merged_in_a_long_queue() {
        let mut state = State::default();
        let ids = (1..=ORDERED_MAX as i64).chain([1, 2, 1]);
        assert!(ids.into_iter().all(|id| state.add(id)));
        let popped = std::iter::from_fn(|| state.pop()).map(|item| item.unwrap().times);
        let popped: Vec<usize> = popped.collect();
        assert_eq!((popped.len(), &popped[..3]), (ORDERED_MAX, &[3, 2, 1][..]));
        assert!(state.leases.is_empty());
    }

    #[tokio::test]
    async fn reading_pauses_while_the_queue_is_full() {
        let renewals = Arc::new(Renewals::default());
        assert!((0..WAITING_MAX as i64).all(|id| renewals.state().add(id)));
        let reading = renewals.read(iter([7, -1].map(request)));
        tokio::pin!(reading);
        assert!((&mut reading).now_or_never().is_none());
        let (popped, ()) = tokio::join!(Arc::clone(&renewals).into_stream().count(), reading);
        assert_eq!(popped, WAITING_MAX + 1);
    }
}
