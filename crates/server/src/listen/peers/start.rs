//! The peer listeners while the member starts.

use std::convert::Infallible;
use std::sync::Arc;

use config::Config;
use join::Joiner;
use node::{Job, JobSpec, Jobs, Node};
use peer::Transport;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::PeerService;
use crate::listen::listeners::{self, Listeners};

/// Bound peer listeners, from before the member exists.
pub struct StartingPeers {
    /// `None` once they are served.
    listeners: Option<Listeners>,
    service: PeerService,
    limits: httpd::Limits,
    stop: watch::Receiver<bool>,
    runtime: Handle,
    job: Job,
    tasks: JoinSet<()>,
}

impl StartingPeers {
    /// The listeners will be served in `runtime` until `stop` turns true.
    pub fn new(
        config: &Config,
        listeners: Listeners,
        joiner: Option<Arc<Joiner>>,
        stop: watch::Receiver<bool>,
        runtime: &Handle,
        jobs: &Jobs,
    ) -> Self {
        Self {
            listeners: Some(listeners),
            service: PeerService::new(joiner),
            // A gRPC client that has a peer URL among its endpoints must not take it for usable.
            limits: httpd::Limits { allows_plain_http2: false, ..listeners::limits(config) },
            stop,
            runtime: runtime.clone(),
            job: jobs.get(JobSpec::on_demand("peer-listener")),
            tasks: JoinSet::new(),
        }
    }

    /// Handles the peers' connections during the member's start, until the result is dropped.
    ///
    /// New members query each other before they serve, and a query that is left in the backlog
    /// would wait for its timeout. So a first start closes each peer connection. With `--join` it
    /// serves its report instead. A restart leaves the connections in the backlog.
    pub fn while_starting(&mut self, is_first_start: bool) -> impl Future<Output = Infallible> {
        // Not in the future, because the start may block its thread before that is polled.
        if is_first_start && self.service.has_joiner() {
            self.spawn();
        }

        async move {
            match &self.listeners {
                Some(peers) if is_first_start => peers.refuse_connections().await,
                _ => std::future::pending().await,
            }
        }
    }

    /// Serves all routes, in the returned tasks.
    pub fn serve(mut self, node: Node, transport: Transport) -> JoinSet<()> {
        self.service.attach(node, transport);
        self.spawn();
        self.tasks
    }

    fn spawn(&mut self) {
        if let Some(listeners) = self.listeners.take() {
            let service = self.service.clone();
            let limits = self.limits.clone();
            let serve = listeners.serve_peers(service, limits, self.stop.clone(), self.job.clone());
            self.tasks.spawn_on(serve, &self.runtime);
        }
    }
}
