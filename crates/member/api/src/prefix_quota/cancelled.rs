//! Keeps the charges of writes whose clients have left, because raft may still commit them.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use flow::Condition;
use types::locked;

use super::{InFlight, Quotas};

/// The memory for cancelled writes. Further ones are released at once.
const MEMORY_BYTES_MAX: usize = 8 << 20;
/// The time for a proposal to leave raft's queue, and the pause between two checks of apply.
const PAUSE: Duration = Duration::from_millis(10);
/// The longest wait for apply. A new leader may have discarded the entries.
const APPLY_WAIT_MAX: Duration = Duration::from_secs(7);

#[derive(Default)]
pub(super) struct Cancelled {
    queue: Mutex<Queue>,
    added: Condition,
}

#[derive(Default)]
struct Queue {
    writes: VecDeque<InFlight>,
    memory_bytes: usize,
}

impl Quotas {
    /// Releases a proposed write once the member has applied all entries that may hold it.
    pub(super) fn release_later(&self, write: InFlight) {
        let bytes = write.keys.memory_bytes();
        let mut queue = locked(&self.cancelled.queue);
        if queue.memory_bytes >= MEMORY_BYTES_MAX {
            // `release` takes other locks, and does not need this one.
            drop(queue);
            return self.release(write);
        }

        queue.memory_bytes += bytes;
        queue.writes.push_back(write);
        // The notified task locks the queue.
        drop(queue);
        self.cancelled.added.notify();
    }

    /// Serves [`release_later`](Self::release_later). Never returns.
    pub(super) async fn release_cancelled(&self) {
        loop {
            let waiting_writes = || match locked(&self.cancelled.queue).writes.len() {
                0 => None,
                count => Some(count),
            };
            let count = self.cancelled.added.until(waiting_writes).await;
            self.wait_until_proposals_are_applied().await;

            let mut queue = locked(&self.cancelled.queue);
            let writes: Vec<InFlight> = queue.writes.drain(..count).collect();
            queue.memory_bytes -= writes.iter().map(|it| it.keys.memory_bytes()).sum::<usize>();
            // Further cancellations need not wait for the releases.
            drop(queue);
            for write in writes {
                self.release(write);
            }
        }
    }

    async fn wait_until_proposals_are_applied(&self) {
        let deadline = self.node.now() + APPLY_WAIT_MAX;
        self.node.sleep(PAUSE).await;
        // A follower's proposals return as entries within about the same round trip to the leader.
        let _ = self.node.linearize().await;

        let (_, last) = self.node.raft().last;
        while self.node.view().index < last && self.node.now() < deadline {
            self.node.sleep(PAUSE).await;
        }
    }
}
