//! The six steps of `Instance::start`, in their order. The first three are methods of [`Startup`],
//! and the last three of [`Started`].

use std::sync::Arc;

use config::Config;
use env::RealClock;
use httpd::{Availability, Limits, Unopened};
use node::{JobSpec, Jobs, Member, Node};
use peer::Transport;
use service::Outage;
use telemetry::Registry;
use tokio::runtime::Handle;
use tokio::sync::{SetOnce, watch};
use tokio::task::JoinSet;

use super::features::{FeatureFlags, Features};
use super::runtimes::within;
use super::unopened::UnopenedListeners;
use super::{joining, member, startup_log};
use crate::listen::data_requests::is_data_path;
use crate::listen::listeners::{
    self, Bound, ClientListeners, Listeners, START_GRACE, unless_stopped,
};
use crate::listen::peers::{PeerConnections, PeerService, PeerWait, StartingPeers};
use crate::listen::router::Routes;
use crate::listen::transport_security::TransportSecurity;
use crate::report::deployment::{self, Deployment, Sources};
use crate::report::trial::Trials;
use crate::report::{cpu, metrics};
use crate::{Environment, Error, options, validation};

/// A start whose flags and files are valid.
pub struct Startup<'a> {
    config: &'a Config,
    environment: &'a Environment,
    peer_runtime: &'a Handle,
    repair_began: &'a Arc<SetOnce<()>>,
    registry: Registry,
    /// The jobs that start before the member.
    jobs: Jobs,
    security: TransportSecurity,
    features: FeatureFlags,
}

/// The bound sockets, which nothing serves yet.
pub struct Sockets {
    pub peers: Listeners,
    pub clients: ClientListeners,
    pub metrics: Listeners,
}

/// The peer listeners of a member that has started. After a first start, they already serve.
pub struct Peers {
    listeners: StartingPeers,
    transport: Transport,
    close: watch::Sender<bool>,
}

/// A running member with the handlers of its listeners.
pub struct Started<'a> {
    config: &'a Config,
    routes: Routes,
    pub member: Member,
    pub api: Arc<api::Server>,
    pub features: Features,
    /// Set once clients are served.
    pub ready: Arc<SetOnce<()>>,
}

/// Tasks that finish once `close` turns true.
pub struct Tasks {
    pub close: watch::Sender<bool>,
    pub running: JoinSet<()>,
}

impl Tasks {
    pub async fn finished(&mut self) {
        while self.running.join_next().await.is_some() {}
    }
}

impl<'a> Startup<'a> {
    /// Checks the flags and loads the files that they name, before any socket is bound.
    pub fn validate(
        config: &'a Config,
        environment: &'a Environment,
        peer_runtime: &'a Handle,
        repair_began: &'a Arc<SetOnce<()>>,
    ) -> Result<Self, Error> {
        let disk = &environment.disk;
        let registry = metrics::registry(config);
        let jobs = Jobs::new(Arc::new(RealClock::new()));

        let (mut features, mut security) = validation::for_start(config, disk)?;
        security.monitor(&registry, &jobs);

        // The audit log opens before the listeners are bound, since they write refused certificates
        // to it.
        features.open_outputs(config, &registry, &mut security, &jobs)?;

        Ok(Self {
            config,
            environment,
            peer_runtime,
            repair_began,
            registry,
            jobs,
            security,
            features,
        })
    }

    /// Binds the listeners, like Go's `configurePeerListeners` and `configureClientListeners`.
    pub async fn bind(&self) -> Result<Sockets, Error> {
        let Self { config, security, peer_runtime, .. } = self;
        let peers = within(peer_runtime, Listeners::for_peers(config, security)).await?;
        let clients = ClientListeners::bind(config, security).await?;
        let metrics = Listeners::for_metrics(config, security).await?;

        if clients.sockets().all(Bound::is_local) {
            startup_log::hint_at_local_listeners(config);
        }
        Ok(Sockets { peers, clients, metrics })
    }

    /// Opens the member, starts the features that need it, and builds the handlers. This is where
    /// Go calls `NewServer` and `EtcdServer.Start`.
    pub async fn start_member(
        self,
        peers: Listeners,
        clients: &ClientListeners,
        metrics: &Listeners,
        peer_wait: &Arc<PeerWait>,
    ) -> Result<(Started<'a>, Peers), Error> {
        let Self {
            config,
            environment,
            peer_runtime,
            repair_began,
            registry,
            jobs,
            security,
            features,
        } = self;
        let disk = &environment.disk;
        let connector = Arc::new(security.peer_connector(config));
        let joiner = joining::joiner(config, disk)?;
        let is_first_start = options::is_first_start(config, &**disk);
        let bound = deployment::describe_listeners(clients, &peers, metrics);

        // A join, a restore or a repair can take minutes, so the listeners respond meanwhile.
        let (close, closed) = watch::channel(false);
        let service = PeerService::new(joiner.clone(), Arc::clone(peer_wait));
        let mut listeners = StartingPeers::new(config, peers, service, closed, peer_runtime, &jobs);
        if is_first_start {
            listeners.spawn();
        }
        let unopened = if is_first_start && joiner.is_some() {
            // Joining members query each other, so no connection may stay in their backlog.
            UnopenedListeners::serve(Unopened::Joining, None, clients, metrics)
        } else if is_first_start {
            UnopenedListeners::serve(Unopened::Joining, Some(&peer_wait.began), clients, metrics)
        } else {
            UnopenedListeners::serve(Unopened::Repairing, Some(repair_began), clients, metrics)
        };

        let signals = member::Signals { repair_began, peer_wait };
        let start = member::start(
            config,
            disk,
            connector,
            &registry,
            peer_runtime,
            joiner.as_deref(),
            signals,
        );
        let started = Box::pin(start).await;
        unopened.close().await;
        let (member, transport, network) = started?;

        let (member, mut features) =
            features.attach(member, config, disk, &registry, joiner, is_first_start)?;
        let node = member.node();
        node.jobs().adopt(&jobs);
        node.jobs().adopt(exporters::log_jobs());
        cpu::start_sampling(node, peer_runtime.clone());
        // `serve_when_ready` clears this once the member has caught up.
        node.outages().set(Outage::NotReady, true);

        let sources = Sources {
            listeners: bound,
            trials: Trials::start(config, disk, &security, node),
            peer_connections: PeerConnections::new(node, &transport),
            features: features.reports(config, network, node),
        };
        let api = api::Server::new(node.clone(), options::api_settings(config))
            .with_quotas(features.start_quotas(node, &registry))
            .with_deployment(Deployment::new(config, disk, &security, sources));
        let api = Arc::new(api);

        let optional = features.handlers(config, node, &api, &transport, &registry);
        let cert_auth = security.common_names_are_users();
        let routes = Routes::new(config, environment, node, &api, optional, cert_auth, &registry);

        let started = Started { config, routes, member, api, features, ready: Arc::default() };
        Ok((started, Peers { listeners, transport, close }))
    }
}

impl Started<'_> {
    /// Serves raft and the other peer routes, like Go's `servePeers`.
    pub fn serve_peers(&self, peers: Peers) -> Tasks {
        let running = peers.listeners.serve(self.member.node().clone(), peers.transport);
        Tasks { close: peers.close, running }
    }

    /// Serves clients once the member is ready, like Go's `serveClients`.
    pub fn serve_clients(&self, clients: ClientListeners) -> Tasks {
        let node = self.member.node();
        let (close, closed) = watch::channel(false);
        let mut running = JoinSet::new();

        let job = node.jobs().get(JobSpec::on_demand("client-listener"));
        let limits = client_limits(self.config, node);
        let serve = clients.serve(self.routes.clone(), limits, closed.clone(), job);

        let started = self.features.finish_start(self.config, node, &closed, &mut running);
        let ready = Arc::clone(&self.ready);
        running.spawn(serve_when_ready(node.clone(), started, serve, ready, closed));
        Tasks { close, running }
    }

    /// Serves `--listen-metrics-urls`, like Go's `serveMetrics`, as long as the peers' `tasks` run.
    pub fn serve_metrics(&self, metrics: Listeners, tasks: &mut Tasks) {
        let job = self.member.node().jobs().get(JobSpec::on_demand("metrics-listener"));
        let limits = listeners::limits(self.config);
        let closed = tasks.close.subscribe();
        tasks.running.spawn(metrics.serve_metrics(self.routes.clone(), limits, closed, job));
    }
}

fn client_limits(config: &Config, node: &Node) -> Limits {
    let availability = Availability::new(node.outages().subscribe(), is_data_path);
    Limits { drain_timeout: config.request_timeout(), availability, ..listeners::limits(config) }
}

/// Sets `ready` once the member has `started` and its data is confirmed.
///
/// Runs `serve` from then on. If that takes longer than [`START_GRACE`], `serve` begins anyway, so
/// that probes get a response.
pub async fn serve_when_ready(
    node: Node,
    started: impl Future<Output = ()>,
    serve: impl Future<Output = ()>,
    ready: Arc<SetOnce<()>>,
    closed: watch::Receiver<bool>,
) {
    let set_ready = async {
        started.await;
        if let Some(log) = node.audit_log() {
            log.start(node.view().read.revision());
        }

        node.outages().set(Outage::NotReady, false);
        node.outages().wait_for(|_| !node.outages().has(Outage::Unconfirmed)).await;

        // Set before the log lines, because a probe that follows them must succeed.
        let _ = ready.set(());
        // Testcontainers for Node waits for this status.
        tracing::info!(service = "", status = "SERVING", "grpc service status changed");
        tracing::info!("ready to serve client requests");
    };

    let serve = async {
        if unless_stopped(closed.clone(), tokio::time::timeout(START_GRACE, ready.wait())).await {
            serve.await;
        }
    };

    tokio::join!(unless_stopped(closed.clone(), set_ready), serve);
}
