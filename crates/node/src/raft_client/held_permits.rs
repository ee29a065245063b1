//! Slows a flood of writes to the rate at which the watch thread sends their events.
//!
//! While that thread is behind, applied proposals stay in the window, which allows no burst. Their
//! responses are not delayed, so a client notices this only if it fills the window.
//!
//! Invariant: a permit is held for at most [`HOLD_MAX`], so writes continue whatever the watchers do,
//! also on all members at once.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use env::Monotonic;
use service::admission::{FairQueue, Permit};
use types::locked;

use super::window::BURST_BYTES;
use crate::state::Context;

const HOLD_MAX: Duration = Duration::from_millis(400);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The permits of applied proposals that wait for the watch thread.
pub(super) struct HeldPermits {
    queue: Arc<FairQueue>,
    permits: Mutex<Vec<Permit>>,
    next_log: Mutex<Monotonic>,
}

impl HeldPermits {
    pub(super) fn new(queue: &Arc<FairQueue>) -> Arc<Self> {
        let (permits, next_log) = Default::default();
        Arc::new(Self { queue: Arc::clone(queue), permits, next_log })
    }

    /// Returns a permit to the window: now, or once the watch thread has caught up.
    pub(super) fn release(self: &Arc<Self>, permit: Permit, context: &Arc<Context>) {
        if permit.is_from_reserve() || !is_behind(context) {
            return;
        }
        let mut permits = locked(&self.permits);
        permits.push(permit);
        if permits.len() == 1 {
            self.queue.set_burst(0);
            context.tasks().spawn(Box::pin(Arc::clone(self).release_all(Arc::clone(context))));
        }
    }

    async fn release_all(self: Arc<Self>, context: Arc<Context>) {
        let end = context.now() + HOLD_MAX;
        while is_behind(&context) && context.now() < end {
            context.sleep(POLL_INTERVAL).await;
        }
        let (waiting, mut next_log) = (self.queue.waiters(), locked(&self.next_log));
        if waiting > 0 && *next_log <= end {
            *next_log = end + LOG_INTERVAL;
            tracing::info!("waiting-writes" = waiting, "slowing writes so that watches keep up");
        }
        let mut permits = locked(&self.permits);
        self.queue.set_burst(BURST_BYTES);
        permits.clear();
    }
}

fn is_behind(context: &Context) -> bool {
    context.watch_backlog().is_long(|| context.now())
}
