//! A member's external dependencies, which the simulator replaces.

use std::sync::Arc;

use env::{Clock, Disk, RealRng, Rng, Tasks};
use peer_api::Network;

use crate::runtime::TokioTasks;

/// The disk, clock, runtime, network and randomness that a member runs on. Cheap to clone.
#[derive(Clone)]
pub struct Env {
    /// The file system.
    pub disk: Arc<dyn Disk>,
    /// The monotonic and wall clocks.
    pub clock: Arc<dyn Clock>,
    /// Runs background tasks, blocking work and timers.
    pub tasks: Arc<dyn Tasks>,
    /// The network to the other members.
    pub network: Arc<dyn Network>,
    /// Creates a new random number generator on each call.
    pub randomness: Arc<dyn Fn() -> Box<dyn Rng> + Send + Sync>,
}

impl Env {
    /// Creates an environment with real randomness, whose tasks run on the caller's tokio runtime.
    ///
    /// # Panics
    /// Outside a runtime.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, clock: Arc<dyn Clock>, network: Arc<dyn Network>) -> Self {
        let randomness = Arc::new(|| Box::new(RealRng) as Box<dyn Rng>);
        Self { disk, clock, tasks: Arc::new(TokioTasks::current()), network, randomness }
    }
}
