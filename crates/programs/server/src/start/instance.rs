//! One run of a server, from binding its listeners to closing them.

use std::sync::Arc;

use config::Config;
use httpd::Unopened;
use node::{Failure, Member};
use service::Outage;
use tokio::sync::SetOnce;
use tokio::task::block_in_place;

use super::features::Features;
use super::steps::{Sockets, Started, Startup, Tasks};
use super::unopened::{self, UnopenedListeners};
use crate::listen::listeners::{ClientListeners, Listeners};
use crate::listen::peers::PeerWait;
use crate::{Environment, Error};

/// The reason that a running instance has to exit.
pub enum ExitReason {
    /// The caller requested it.
    Requested,
    /// The member was removed from its cluster.
    Removed,
    /// The member has stopped by itself.
    Failed(Failure),
    /// The member has stopped by itself, and one of its directories is replaced or missing.
    LostDirectory(Failure),
}

/// Second handles of the sockets on which probes arrive. A socket stays open while they exist.
struct ProbeSockets {
    clients: ClientListeners,
    metrics: Listeners,
}

/// A running member with its listeners.
pub struct Instance {
    member: Member,
    /// Set once the member's start has finished.
    ready: Arc<SetOnce<()>>,
    api: Arc<api::Server>,
    features: Features,
    /// The client listeners.
    clients: Tasks,
    /// The peer and metrics listeners.
    others: Tasks,
    /// `None` once the listeners are closing.
    probe_sockets: Option<ProbeSockets>,
}

impl Instance {
    /// Starts an instance, like Go's `StartEtcd` and in its order: the listeners, the member, and
    /// then `servePeers`, `serveClients` and `serveMetrics`.
    ///
    /// Peers are served in `peer_runtime`, everything else in the current runtime.
    pub async fn start(
        config: &Config,
        environment: &Environment,
        peer_runtime: &tokio::runtime::Handle,
        repair_began: &Arc<SetOnce<()>>,
        peer_wait: &Arc<PeerWait>,
    ) -> Result<Self, Error> {
        let startup = Startup::validate(config, environment, peer_runtime, repair_began)?;

        // Before the data directory is opened: a port conflict must leave it untouched.
        let Sockets { peers, clients, metrics } = startup.bind().await?;

        let (started, peers) = startup.start_member(peers, &clients, &metrics, peer_wait).await?;

        let probe_sockets =
            Some(ProbeSockets { clients: clients.clone(), metrics: metrics.clone() });
        let mut others = started.serve_peers(peers);
        let clients = started.serve_clients(clients);
        started.serve_metrics(metrics, &mut others);

        let Started { member, ready, api, features, .. } = started;
        Ok(Self { member, ready, api, features, clients, others, probe_sockets })
    }

    /// Serves until there is a reason to exit. Calls `on_ready` when clients are served.
    pub async fn run(
        &mut self,
        stop_requested: impl Future<Output = ()>,
        on_ready: impl FnOnce(),
    ) -> ExitReason {
        let node = self.member.node();
        let report_ready = async {
            self.ready.wait().await;
            on_ready();
            std::future::pending().await
        };

        tokio::select! {
            biased;
            failure = node.failed() => {
                // On a lost directory, any file operation may fail before the periodic check
                // notices the loss. So the directory decides, and not the kind of failure.
                if self.member.has_lost_directory() {
                    ExitReason::LostDirectory(failure)
                } else {
                    ExitReason::Failed(failure)
                }
            }
            () = node.removed() => ExitReason::Removed,
            () = stop_requested => ExitReason::Requested,
            never = report_ready => never,
        }
    }

    pub fn member_id(&self) -> types::MemberId {
        self.member.node().member_id()
    }

    pub fn has_been_ready(&self) -> bool {
        self.ready.initialized()
    }

    /// Transfers leadership, sends GOAWAY, lets calls in flight finish, and stops the member.
    ///
    /// # Errors
    /// If the member fails during a requested stop.
    pub async fn stop_gracefully(mut self, reason: &ExitReason) -> Result<(), Error> {
        let node = self.member.node().clone();
        let is_requested = matches!(reason, ExitReason::Requested);
        if is_requested && self.ready.initialized() {
            node.cluster().transfer_leadership().await;
        }
        if !is_requested {
            // A removed member cannot finish any call.
            node.begin_stop();
        }

        // The second handles would keep the sockets open after their listeners have closed.
        self.probe_sockets = None;
        self.clients.close.send_replace(true);
        self.api.drain();
        self.clients.finished().await;
        block_in_place(|| self.features.stop_backup());

        // The peer listeners close last, because the calls in flight needed a quorum.
        self.others.close.send_replace(true);
        block_in_place(|| self.member.stop());
        self.others.finished().await;

        block_in_place(|| self.features.close_audit_log());
        block_in_place(|| self.features.stop_tracer());
        match node.failure() {
            Some(reason) if is_requested => Err(Error::Fatal(reason)),
            _ => Ok(()),
        }
    }

    /// Sends the clients to other members before a repair. A write in flight then gets a
    /// refusal instead of a broken connection, so its client can repeat it.
    pub async fn leave_for_repair(&mut self) {
        self.member.node().outages().set(Outage::Repairing, true);
        self.probe_sockets = None;
        self.clients.close.send_replace(true);
        // The abort that follows closes the connections that remain.
        let _ = tokio::time::timeout(unopened::DRAIN_TIMEOUT, self.clients.finished()).await;
    }

    /// Like [`abort`](Self::abort), but passes liveness probes until `wait` has finished.
    pub async fn abort_and_wait<T>(mut self, wait: impl Future<Output = T>) -> T {
        let sockets = self.probe_sockets.take().expect("the listeners are open");
        let state = Unopened::WaitingForDirectory;
        let listeners = UnopenedListeners::serve(state, None, &sockets.clients, &sockets.metrics);

        Box::pin(self.abort()).await;
        let output = wait.await;

        listeners.close().await;
        output
    }

    /// Aborts all connections and joins the threads of the member.
    pub async fn abort(mut self) {
        self.probe_sockets = None;
        self.clients.running.shutdown().await;
        self.others.running.shutdown().await;

        block_in_place(|| self.features.abort_backup());
        block_in_place(|| self.features.stop_tracer());
        block_in_place(|| self.member.stop());
        block_in_place(|| self.features.close_audit_log());
    }
}

#[cfg(test)]
#[path = "instance_test.rs"]
mod tests;

#[cfg(test)]
#[cfg(debug_assertions)]
#[path = "jobs_test.rs"]
mod jobs_tests;
