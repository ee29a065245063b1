//! The periodic events of the watch hub.

use std::sync::Arc;
use std::time::Duration;

use watch::PROGRESS_SLOTS;

use crate::pipeline::Queues;
use crate::state::Context;

/// Lagging watchers can read compacted history for at least this long, and at most twice as long.
const HISTORY_INTERVAL: Duration = Duration::from_secs(5);

/// Prompts progress notifications, for one slot of the watchers at a time.
pub(crate) async fn notify_progress(
    context: Arc<Context>,
    queues: Arc<Queues>,
    interval: Duration,
) {
    let mut slot = 0;
    loop {
        context.sleep((interval / PROGRESS_SLOTS as u32).max(Duration::from_millis(1))).await;
        queues.watch().push(watch::Event::ProgressTick(slot));
        slot = (slot + 1) % PROGRESS_SLOTS;
    }
}

/// Prompts the hub to release compacted history that it kept for lagging watchers.
pub(crate) async fn release_history(context: Arc<Context>, queues: Arc<Queues>) {
    loop {
        context.sleep(HISTORY_INTERVAL).await;
        queues.watch().push(watch::Event::PastTick);
    }
}
