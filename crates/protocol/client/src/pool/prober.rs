//! Probes a silent member with a health check.
//!
//! Unlike HTTP/2 pings, calls are not limited by the server's keepalive enforcement.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use dial::liveness::{Member, Monitor, PROBE_TIMEOUT, Schedule};
use types::locked;

use crate::connect::{Channel, Credentials, Options, Tuning, connect_as, responds};
use crate::secure::Tls;

pub(super) const SCHEDULE: Schedule = Schedule { silent_seconds: 5, probes_unused: false };

/// How long a probe waits on the pool's connection before it opens one of its own. The pool's may
/// only be blocked, by flow control or by the server's limit on streams.
const POOLED_TIMEOUT: Duration = Duration::from_secs(1);

/// A monitored endpoint.
#[derive(Debug)]
pub(super) struct Prober {
    pub member: Arc<Member>,
    pooled: Arc<Mutex<Weak<Channel>>>,
}

impl Prober {
    pub(super) fn new(monitor: &Monitor, endpoint: String, tls: Option<Tls>) -> Self {
        let pooled = Arc::<Mutex<Weak<Channel>>>::default();
        let current = Arc::clone(&pooled);
        let member = monitor.add(
            endpoint.clone(),
            Box::new(move || {
                let channel = locked(&current).upgrade();
                Box::pin(probe(channel.as_deref().cloned(), endpoint.clone(), tls.clone()))
            }),
        );
        Self { member, pooled }
    }

    /// Sends probes on `channel` until the result is dropped.
    pub(super) fn share(&self, channel: Channel) -> Arc<Channel> {
        let channel = Arc::new(channel);
        *locked(&self.pooled) = Arc::downgrade(&channel);
        channel
    }
}

async fn probe(pooled: Option<Channel>, endpoint: String, tls: Option<Tls>) -> bool {
    if let Some(channel) = pooled
        && tokio::time::timeout(POOLED_TIMEOUT, responds(channel)).await == Ok(true)
    {
        return true;
    }

    let options = Options { dial_timeout: PROBE_TIMEOUT, ..Options::default() };
    let dial =
        connect_as(&endpoint, &options, Tuning::DEFAULT, tls.as_ref(), Credentials::default());
    let Ok(channel) = Box::pin(dial).await else { return false };
    responds(channel).await
}
