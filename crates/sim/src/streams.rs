//! The tokio runtime for the stream tasks that a member's API spawns.
//!
//! The runtime has no timers or I/O, and runs only when the simulation chooses to drive it.

use tokio::runtime::{Builder, Handle, Runtime, RuntimeMetrics};
use tokio::task::yield_now;

/// The number of task polls before the runtime returns to the future that drives it.
const POLLS_MAX: u32 = 100_000;

/// One process's manually driven tokio runtime.
pub struct Streams {
    runtime: Runtime,
    metrics: RuntimeMetrics,
}

impl Streams {
    /// Creates a runtime without tasks.
    #[must_use]
    pub fn new() -> Self {
        let runtime = Builder::new_current_thread().event_interval(POLLS_MAX).build();
        let runtime = runtime.expect("a runtime without I/O cannot fail to build");
        Self { metrics: runtime.metrics(), runtime }
    }

    /// The handle for spawning API tasks. After the process exits, they are cancelled immediately.
    #[must_use]
    pub fn handle(&self) -> Handle {
        self.runtime.handle().clone()
    }

    /// Whether any task is ready to run.
    #[must_use]
    pub fn has_ready_tasks(&self) -> bool {
        self.metrics.global_queue_depth() > 0
    }

    /// Runs all ready tasks.
    pub fn run_ready(&self) {
        self.runtime.block_on(async {
            // The first yield polls all woken tasks. The second polls those that yielded
            // themselves.
            yield_now().await;
            yield_now().await;
        });
    }
}
