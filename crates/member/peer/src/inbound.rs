//! The inbound queue from the transport to raft: messages, snapshots and delivery reports.
//!
//! All peers share one queue, so that raft receives messages in arrival order. Each peer has its
//! own credits, so that one that floods the queue cannot starve the others. Proposals have a
//! separate queue, because they may have to wait for a leader.
//!
//! Invariants: a peer's queued messages are bounded by [`limits::INBOUND_MESSAGES_MAX`] and
//! [`limits::INBOUND_BYTES_MAX`], and so, separately, are its proposals; there is at most one
//! report of each kind per peer.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use proto::raftpb::{Message, MessageType};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use types::{MemberId, locked};

use crate::limits;
use crate::queue::weight;

/// An event for raft.
#[derive(Clone, PartialEq, Debug)]
pub enum Event {
    /// A message from a peer.
    Message(Message),
    /// A snapshot from a peer, whose database is on disk under the snapshot's index.
    Snapshot(Message),
    /// Messages to this peer were lost.
    Unreachable(MemberId),
    /// The outcome of sending a snapshot to a peer.
    SnapshotStatus {
        /// The recipient.
        to: MemberId,
        /// Whether the recipient has the snapshot.
        outcome: SnapshotOutcome,
    },
    /// This peer reports that the local member was permanently removed from the cluster.
    RemovedBy(MemberId),
}

/// Whether a peer has the snapshot that was sent to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotOutcome {
    /// The peer has persisted the snapshot.
    Finished,
    /// The transfer failed and may have to be repeated.
    Failed,
}

/// The receiving end of the inbound queue. Once it is dropped, peers' messages are rejected.
pub struct Inbound {
    inbox: Arc<Inbox>,
}

impl Inbound {
    /// Waits for the next event: reports first, then messages, then proposals. Returns `None` once
    /// the transport is stopped. Cancel safe.
    pub async fn next(&mut self) -> Option<Event> {
        self.take(Proposals::Taken).await
    }

    /// Like [`next`](Self::next), but leaves proposals queued. For use while there is no leader.
    pub async fn next_without_proposals(&mut self) -> Option<Event> {
        self.take(Proposals::Left).await
    }

    /// The next event, if one is queued. Proposals stay queued unless it `takes_proposals`.
    pub fn try_next(&mut self, takes_proposals: bool) -> Option<Event> {
        self.inbox.lock().pop(if takes_proposals { Proposals::Taken } else { Proposals::Left })
    }

    async fn take(&mut self, proposals: Proposals) -> Option<Event> {
        loop {
            let arrived = self.inbox.arrived.notified();
            {
                let mut queues = self.inbox.lock();
                if let Some(event) = queues.pop(proposals) {
                    return Some(event);
                }
                if queues.is_stopped {
                    return None;
                }
            }
            arrived.await;
        }
    }
}

impl Drop for Inbound {
    fn drop(&mut self) {
        let mut queues = self.inbox.lock();
        queues.is_refusing = true;
        queues.messages.clear();
        queues.proposals.clear();
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Proposals {
    Taken,
    Left,
}

/// The sending end of the inbound queue, shared by the connections.
pub(crate) struct Inbox {
    queues: Mutex<Queues>,
    arrived: Notify,
}

#[derive(Default)]
struct Queues {
    /// True once the receiver is dropped.
    is_refusing: bool,
    is_stopped: bool,
    removed_by: BTreeSet<MemberId>,
    statuses: BTreeMap<MemberId, SnapshotOutcome>,
    unreachable: BTreeSet<MemberId>,
    messages: VecDeque<Queued>,
    proposals: VecDeque<Queued>,
}

/// An event, and the credit that it holds while it is queued.
struct Queued {
    event: Event,
    _credit: Credit,
}

impl Queues {
    fn pop(&mut self, proposals: Proposals) -> Option<Event> {
        if let Some(peer) = self.removed_by.pop_first() {
            return Some(Event::RemovedBy(peer));
        }
        if let Some((to, outcome)) = self.statuses.pop_first() {
            return Some(Event::SnapshotStatus { to, outcome });
        }
        if let Some(peer) = self.unreachable.pop_first() {
            return Some(Event::Unreachable(peer));
        }
        if let Some(queued) = self.messages.pop_front() {
            return Some(queued.event);
        }
        match proposals {
            Proposals::Taken => self.proposals.pop_front().map(|queued| queued.event),
            Proposals::Left => None,
        }
    }
}

/// Why an event was not queued.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Refused {
    #[error("receiving buffer is full")]
    Full,
    #[error("raft: stopped")]
    Stopped,
}

impl Inbox {
    /// Creates the two ends of a queue.
    pub(crate) fn new() -> (Arc<Self>, Inbound) {
        let inbox = Arc::new(Self { queues: Mutex::default(), arrived: Notify::new() });
        (Arc::clone(&inbox), Inbound { inbox })
    }

    /// Queues a message if its sender has credit.
    pub(crate) fn push(&self, message: Message, credits: &Credits) -> Result<(), Refused> {
        let budget = credits.of(message.message_type);
        let credit = budget.try_take(weight(&message)).ok_or(Refused::Full)?;
        self.put(Event::Message(message), credit)
    }

    /// Like [`push`](Self::push), but waits for credit.
    pub(crate) async fn push_when_possible(
        &self,
        event: Event,
        credits: &Credits,
    ) -> Result<(), Refused> {
        let credit = match &event {
            Event::Message(message) | Event::Snapshot(message) => {
                credits.of(message.message_type).take(weight(message)).await
            }
            _ => credits.messages.take(0).await,
        };
        self.put(event, credit)
    }

    /// Reports that messages to a peer were lost.
    pub(crate) fn report_unreachable(&self, peer: MemberId) {
        self.report(|queues| _ = queues.unreachable.insert(peer));
    }

    /// Reports the outcome of a snapshot transfer.
    pub(crate) fn report_snapshot(&self, to: MemberId, outcome: SnapshotOutcome) {
        self.report(|queues| _ = queues.statuses.insert(to, outcome));
    }

    /// Reports that `peer` lists this member as removed.
    pub(crate) fn report_removed(&self, peer: MemberId) {
        self.report(|queues| _ = queues.removed_by.insert(peer));
    }

    /// Makes the receiver return `None` once it has drained the queue.
    pub(crate) fn stop(&self) {
        self.report(|queues| queues.is_stopped = true);
    }

    fn report(&self, change: impl FnOnce(&mut Queues)) {
        change(&mut self.lock());
        self.arrived.notify_one();
    }

    fn put(&self, event: Event, credit: Credit) -> Result<(), Refused> {
        let is_proposal = matches!(
            &event,
            Event::Message(message) if message.message_type == MessageType::Prop
        );

        {
            let mut queues = self.lock();
            if queues.is_refusing || queues.is_stopped {
                return Err(Refused::Stopped);
            }
            let queue = if is_proposal { &mut queues.proposals } else { &mut queues.messages };
            queue.push_back(Queued { event, _credit: credit });
        }
        self.arrived.notify_one();
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Queues> {
        locked(&self.queues)
    }
}

/// The limits on one sender's queued and in-flight data.
#[derive(Clone)]
pub(crate) struct Credits {
    messages: Budget,
    proposals: Budget,
    /// Limits the posted messages being read.
    pub(crate) posts: Arc<Semaphore>,
    /// Limits their total size.
    pub(crate) post_bytes: Arc<Semaphore>,
    /// Limits the snapshots being received.
    pub(crate) snapshots: Arc<Semaphore>,
}

impl Credits {
    /// Credits with nothing in use.
    pub(crate) fn new() -> Self {
        Self {
            messages: Budget::new(),
            proposals: Budget::new(),
            posts: Arc::new(Semaphore::new(limits::POSTS_MAX)),
            post_bytes: Arc::new(Semaphore::new(limits::MESSAGE_BYTES_MAX)),
            snapshots: Arc::new(Semaphore::new(limits::SNAPSHOTS_RECEIVED_MAX)),
        }
    }

    fn of(&self, kind: MessageType) -> &Budget {
        match kind {
            MessageType::Prop => &self.proposals,
            _ => &self.messages,
        }
    }
}

#[derive(Clone)]
struct Budget {
    count: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
}

/// Returned to its budget when dropped.
struct Credit {
    _count: OwnedSemaphorePermit,
    _bytes: OwnedSemaphorePermit,
}

impl Budget {
    fn new() -> Self {
        Self {
            count: Arc::new(Semaphore::new(limits::INBOUND_MESSAGES_MAX)),
            bytes: Arc::new(Semaphore::new(limits::INBOUND_BYTES_MAX)),
        }
    }

    fn try_take(&self, bytes: usize) -> Option<Credit> {
        let count = Arc::clone(&self.count).try_acquire_owned().ok()?;
        let bytes = Arc::clone(&self.bytes).try_acquire_many_owned(permits(bytes)).ok()?;
        Some(Credit { _count: count, _bytes: bytes })
    }

    async fn take(&self, bytes: usize) -> Credit {
        const OPEN: &str = "the semaphores of a budget are never closed";
        let count = Arc::clone(&self.count).acquire_owned().await.expect(OPEN);
        let bytes = Arc::clone(&self.bytes).acquire_many_owned(permits(bytes)).await.expect(OPEN);
        Credit { _count: count, _bytes: bytes }
    }
}

/// The byte permits that a message needs: its size, capped at the whole budget.
fn permits(bytes: usize) -> u32 {
    u32::try_from(bytes.min(limits::INBOUND_BYTES_MAX)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn message(kind: MessageType) -> Message {
        Message { message_type: kind, ..Message::default() }
    }

    #[tokio::test]
    async fn messages_come_in_order_and_proposals_can_wait() {
        let (inbox, mut inbound) = Inbox::new();
        let credits = Credits::new();
        let kinds = [MessageType::Prop, MessageType::App, MessageType::Heartbeat];
        for kind in kinds {
            inbox.push(message(kind), &credits).unwrap();
        }
        inbox.report_unreachable(MemberId(7));
        inbox.report_unreachable(MemberId(7));
        assert_eq!(inbound.next_without_proposals().await, Some(Event::Unreachable(MemberId(7))));
        for kind in &kinds[1..] {
            assert_eq!(
                inbound.next_without_proposals().await,
                Some(Event::Message(message(*kind)))
            );
        }
        inbox.stop();
        assert_eq!(inbound.next_without_proposals().await, None);
        assert_eq!(inbound.next().await, Some(Event::Message(message(MessageType::Prop))));
        assert_eq!(inbound.next().await, None);
        assert_eq!(inbox.push(message(MessageType::App), &credits), Err(Refused::Stopped));
    }

    #[tokio::test]
    async fn flooding_peer_does_not_block_other_peers_or_proposals() {
        let (inbox, mut inbound) = Inbox::new();
        let flood = Credits::new();
        let other = Credits::new();
        for _ in 0..limits::INBOUND_MESSAGES_MAX {
            inbox.push(message(MessageType::App), &flood).unwrap();
        }
        assert_eq!(inbox.push(message(MessageType::App), &flood), Err(Refused::Full));
        inbox.push(message(MessageType::Prop), &flood).unwrap();
        inbox.push(message(MessageType::App), &other).unwrap();
        inbound.next().await.unwrap();
        inbox.push(message(MessageType::App), &flood).unwrap();
    }

    #[tokio::test]
    async fn bytes_are_bounded_but_one_message_always_has_room() {
        let (inbox, mut inbound) = Inbox::new();
        let credits = Credits::new();
        let context = Bytes::from(vec![0; limits::INBOUND_BYTES_MAX + 1]);
        let large = Message { context, ..message(MessageType::App) };
        inbox.push(large, &credits).unwrap();
        assert_eq!(inbox.push(message(MessageType::App), &credits), Err(Refused::Full));
        let waiting = inbox.push_when_possible(Event::Message(Message::default()), &credits);
        let (pushed, taken) = tokio::join!(waiting, inbound.next());
        assert_eq!((pushed, taken.is_some()), (Ok(()), true));
    }

    #[tokio::test]
    async fn messages_are_rejected_after_the_receiver_is_dropped() {
        let (inbox, inbound) = Inbox::new();
        drop(inbound);
        let pushed = inbox.push(message(MessageType::App), &Credits::new());
        assert_eq!(pushed, Err(Refused::Stopped));
    }
}
