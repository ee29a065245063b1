//! The peer listeners while the member starts.

use config::Config;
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
        service: PeerService,
        stop: watch::Receiver<bool>,
        runtime: &Handle,
        jobs: &Jobs,
    ) -> Self {
        Self {
            listeners: Some(listeners),
            service,
            limits: httpd::Limits {
                // A gRPC client that has a peer URL among its endpoints must not take it for usable.
                allows_plain_http2: false,
                // Raft's streams are the only responses that wait for the member's threads here.
                lends_http1: true,
                ..listeners::limits(config)
            },
            stop,
            runtime: runtime.clone(),
            job: jobs.get(JobSpec::on_demand("peer-listener")),
            tasks: JoinSet::new(),
        }
    }

    /// Serves all routes, in the returned tasks.
    pub fn serve(mut self, node: Node, transport: Transport) -> JoinSet<()> {
        self.service.attach(node, transport);
        self.spawn();
        self.tasks
    }

    /// Serves the routes of a member without data, because new members wait for each other's
    /// responses. A restart does not call this, and leaves the connections in the backlog.
    pub fn spawn(&mut self) {
        if let Some(listeners) = self.listeners.take() {
            // From the task, these lines could follow the error that ends a failed start.
            listeners.log_peer_addresses();

            let service = self.service.clone();
            let limits = self.limits.clone();
            let serve = listeners.serve_peers(service, limits, self.stop.clone(), self.job.clone());
            self.tasks.spawn_on(serve, &self.runtime);
        }
    }
}
