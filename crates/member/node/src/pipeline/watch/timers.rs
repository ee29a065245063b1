//! The periodic events of the watch hub.

use std::sync::Arc;
use std::time::Duration;

use jobs::Job;
use watch::{PROGRESS_SLOTS, TICK_INTERVAL};

use crate::pipeline::Queues;
use crate::state::Context;

/// Prompts progress notifications, for one slot of the watchers at a time.
pub(crate) async fn notify_progress(
    context: Arc<Context>,
    queues: Arc<Queues>,
    interval: Duration,
    job: Job,
) {
    let mut slot = 0;
    loop {
        context.sleep((interval / PROGRESS_SLOTS as u32).max(Duration::from_millis(1))).await;
        queues.watch().push(watch::Event::ProgressTick(slot));
        slot = (slot + 1) % PROGRESS_SLOTS;
        job.succeeded();
    }
}

/// Prompts the hub to expire paused watchers, and the compacted history that it has kept.
pub(crate) async fn tick_hub(context: Arc<Context>, queues: Arc<Queues>, job: Job) {
    loop {
        context.sleep(TICK_INTERVAL).await;
        queues.watch().push(watch::Event::Tick);
        job.succeeded();
    }
}
