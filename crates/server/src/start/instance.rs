//! One run of a server, from binding its listeners to closing them.

use std::io;
use std::sync::Arc;

use config::Config;
use diagnostics::Tracer;
use env::{Disk, RealClock};
use futures_util::FutureExt as _;
use httpd::{Availability, Limits};
use node::{Failure, JobSpec, Jobs, Member, Node};
use service::Outage;
use tokio::sync::{SetOnce, watch};
use tokio::task::JoinSet;

use crate::audit_log::AuditLog;
use crate::backup::continuous_backup::{self, BackupFlags};
use crate::backup::restored_alarms::disarm_when_ready;
use crate::backup::unrestored::Unrestored;
use crate::listen::listeners::{self, ClientListeners, Listeners, START_GRACE, unless_stopped};
use crate::listen::peers::{PeerConnections, StartingPeers};
use crate::listen::router::{OptionalHandlers, Routes};
use crate::listen::transport_security::TransportSecurity;
use crate::quota_file::QuotaFile;
use crate::report::deployment::Deployment;
use crate::report::metrics;
use crate::report::trial::Trials;
use crate::start::joining::{Rehearsal, promote};
use crate::start::root_password::warn_if_auth_is_off;
use crate::start::runtimes::within;
use crate::start::{member, repairing};
use crate::{Environment, Error, StartCause, StartError, go_error_text};

/// The reason that a running instance has to exit.
pub enum ExitReason {
    /// The caller requested it.
    Requested,
    /// The member was removed from its cluster.
    Removed,
    /// The member has stopped by itself.
    Failed(Failure),
}

/// A running member with its listeners.
pub struct Instance {
    member: Member,
    /// Set once the member's start has finished.
    ready: Arc<SetOnce<()>>,
    api: Arc<api::Server>,
    tracer: Option<Tracer>,
    backup: Option<backup::Service>,
    audit: Option<Arc<AuditLog>>,
    /// The client listeners.
    clients: Tasks,
    /// The peer and metrics listeners.
    others: Tasks,
}

/// Tasks that finish once `close` turns true.
struct Tasks {
    close: watch::Sender<bool>,
    running: JoinSet<()>,
}

impl Tasks {
    async fn finished(&mut self) {
        while self.running.join_next().await.is_some() {}
    }
}

impl Instance {
    /// Starts an instance in the order of Go's `embed.StartEtcd`. Peers are served in
    /// `peer_runtime`, everything else in the current runtime.
    pub async fn start(
        config: &Config,
        environment: &Environment,
        peer_runtime: &tokio::runtime::Handle,
        repair_began: &Arc<SetOnce<()>>,
    ) -> Result<Self, StartError> {
        let (disk, registry) = (&environment.disk, metrics::registry(config));
        // The jobs that start before the member.
        let jobs = Jobs::new(Arc::new(RealClock::new()));

        // Validate.
        check_data_dir(config, &**disk)?;
        let backup = BackupFlags::parse(config)?;
        let quotas = QuotaFile::load(config, &**disk)?;
        let mut security =
            TransportSecurity::load(config, disk).map_err(|it| StartCause::Tls.of(it))?;
        security.monitor(&registry, &jobs);
        let tracer = start_tracer(config)?;
        let audit = AuditLog::open(config, &registry, &mut security, &jobs)?;

        // Bind before the data directory is opened: a port conflict must leave it untouched.
        let (peers, clients, metrics) = bind(config, &security, peer_runtime).await?;

        // Start the member.
        let connector = Arc::new(security.peer_connector(config));
        let joiner = crate::start::joining::joiner(config, disk)?;
        let is_first_start = member::is_first_start(config, &**disk);
        let deployment = Deployment::new(config, disk, &clients, &peers, &metrics, &security);
        let (close_others, others_closed) = watch::channel(false);
        let mut peers = StartingPeers::new(
            config,
            peers,
            joiner.clone(),
            others_closed.clone(),
            peer_runtime,
            &jobs,
        );
        let joins = joiner.as_deref();
        let start =
            member::start(config, disk, connector, &registry, peer_runtime, joins, repair_began);
        let start = repairing::serve_during(start, repair_began, &clients, &metrics);
        let (member, transport, network) =
            peers.during(Box::pin(start), is_first_start, &clients, &metrics).await?;
        let (member, backup) = continuous_backup::start(backup, config, member, disk, &registry)?;
        let node = member.node().clone();
        node.jobs().adopt(&jobs);
        node.jobs().adopt(diagnostics::log_jobs());
        audit.iter().for_each(|audit| node.audit_to(&audit.log));
        node.outages().set(Outage::NotReady, true);
        let unrestored = Unrestored::new(config, disk, backup.as_ref(), is_first_start, joins);
        let deployment = deployment
            .with_backup(backup.as_ref(), Rehearsal::new(config, joiner.clone(), network, &node))
            .with_audit_log(audit.clone())
            .with_trials(Trials::start(config, disk, &security, &node))
            .with_watches(PeerConnections::new(&node, &transport), unrestored.clone());
        let quotas = quotas.map(|file| file.start(disk, &node, &registry));
        let api = api::Server::new(node.clone(), member::api_settings(config)).with_quotas(quotas);
        let (api, ready) = (Arc::new(api.with_deployment(deployment)), Arc::new(SetOnce::new()));
        let v2 = member::v2_api(config, &node, &api, &transport, &registry);
        let console = crate::report::console_source::console(config, &node, &api);
        let optional = OptionalHandlers { v2, console, tracer: tracer.clone() };
        let cert_auth = security.common_names_are_users();
        let routes = Routes::new(config, environment, &node, &api, optional, cert_auth, &registry);

        // Serve peers, then clients and metrics.
        let mut other_tasks = peers.serve(node.clone(), transport);
        let mut client_tasks = JoinSet::new();
        let (close_clients, closed) = watch::channel(false);
        let client_job = node.jobs().get(JobSpec::on_demand("client-listener"));
        let metrics_job = node.jobs().get(JobSpec::on_demand("metrics-listener"));
        let serve =
            clients.serve(routes.clone(), client_limits(config, &node), closed.clone(), client_job);
        let promoted = promote(config, joiner, &node, &closed, &mut client_tasks);
        if let Some(unrestored) = unrestored {
            unrestored.spawn(&node);
        }
        let disarmed = disarm_when_ready(node.clone(), Arc::clone(disk), config.member_dir());
        let variable = config.root_password_variable;
        let ready_node = node.clone();
        let started =
            disarmed.then(|()| promoted).map(move |()| warn_if_auth_is_off(variable, &ready_node));
        client_tasks.spawn(serve_clients(node, started, serve, Arc::clone(&ready), closed));
        other_tasks.spawn(metrics.serve_metrics(
            routes,
            listeners::limits(config),
            others_closed,
            metrics_job,
        ));

        let clients = Tasks { close: close_clients, running: client_tasks };
        let others = Tasks { close: close_others, running: other_tasks };
        Ok(Self { member, ready, api, tracer, backup, audit, clients, others })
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
            failure = node.failed() => ExitReason::Failed(failure),
            () = node.removed() => ExitReason::Removed,
            () = stop_requested => ExitReason::Requested,
            never = report_ready => never,
        }
    }

    /// The member's ID, unless it has been ready.
    pub fn unready_member(&self) -> Option<types::MemberId> {
        (!self.ready.initialized()).then(|| self.member.node().ids().1)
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
        self.clients.close.send_replace(true);
        self.api.drain();
        self.clients.finished().await;
        tokio::task::block_in_place(|| self.backup.iter().for_each(backup::Service::stop));
        // Only now: the calls needed the peers.
        self.others.close.send_replace(true);
        tokio::task::block_in_place(|| self.member.stop());
        self.others.finished().await;
        tokio::task::block_in_place(|| self.audit.iter().for_each(|audit| audit.close()));
        tokio::task::block_in_place(|| self.tracer.iter().for_each(Tracer::shut_down));
        match node.failure() {
            Some(reason) if is_requested => Err(Error::Fatal(reason)),
            _ => Ok(()),
        }
    }

    /// Sends the clients to other members before a repair. A write that is on its way then gets a
    /// refusal, which its client can repeat, and not a broken connection.
    pub async fn leave_for_repair(&mut self) {
        self.member.node().outages().set(Outage::Repairing, true);
        self.clients.close.send_replace(true);
        let _ = tokio::time::timeout(repairing::DRAIN_TIMEOUT, self.clients.finished()).await;
    }

    /// Aborts all connections and joins the threads of the member.
    pub async fn abort(mut self) {
        self.clients.running.shutdown().await;
        self.others.running.shutdown().await;
        tokio::task::block_in_place(|| self.backup.iter().for_each(backup::Service::abort));
        tokio::task::block_in_place(|| self.tracer.iter().for_each(Tracer::shut_down));
        tokio::task::block_in_place(|| self.member.stop());
        tokio::task::block_in_place(|| self.audit.iter().for_each(|audit| audit.close()));
    }
}

/// The listeners for peers, clients and metrics.
async fn bind(
    config: &Config,
    security: &TransportSecurity,
    peer_runtime: &tokio::runtime::Handle,
) -> Result<(Listeners, ClientListeners, Listeners), StartError> {
    let peers = within(peer_runtime, Listeners::for_peers(config, security)).await?;
    let clients = ClientListeners::bind(config, security).await?;
    let metrics = Listeners::for_metrics(config, security).await?;
    Ok((peers, clients, metrics))
}

fn client_limits(config: &Config, node: &Node) -> Limits {
    let availability =
        Availability::new(node.outages().subscribe(), crate::listen::data_requests::is_data_path);
    Limits { drain_timeout: config.request_timeout(), availability, ..listeners::limits(config) }
}

fn start_tracer(config: &Config) -> Result<Option<Tracer>, Error> {
    config.diagnostics.tracing.as_ref().map(Tracer::start).transpose().map_err(Error::Start)
}

/// Refuses a data directory that exists but cannot be listed, and a link to a missing directory,
/// which is what an unmounted disk looks like.
fn check_data_dir(config: &Config, disk: &dyn Disk) -> Result<(), StartError> {
    for dir in [&config.data_dir].into_iter().chain(&config.wal_dir) {
        if let (Ok(target), Ok(false)) = (disk.read_link(dir), disk.exists(dir)) {
            let (dir, target) = (dir.display(), target.display());
            let reason = format!("{dir} is a symbolic link to {target}, which does not exist");
            return Err(StartCause::DataDir.of(Error::Start(reason)));
        }
    }
    match disk.list(&config.data_dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::Fatal(format!(
            "readdirent {}: {}",
            config.data_dir.display(),
            go_error_text(&error)
        ))
        .into()),
        _ => Ok(()),
    }
}

/// Sets `ready` once the member has `started`, and its data is confirmed.
/// Runs `serve` from then on, or after [`START_GRACE`].
async fn serve_clients(
    node: Node,
    started: impl Future<Output = ()>,
    serve: impl Future<Output = ()>,
    ready: Arc<SetOnce<()>>,
    closed: watch::Receiver<bool>,
) {
    let set_ready = async {
        started.await;
        node.audit_log().iter().for_each(|log| log.start(node.view().read.revision()));
        node.outages().set(Outage::NotReady, false);
        node.outages().wait_for(|_| !node.outages().has(Outage::Unconfirmed)).await;
        // Before the line, because a probe that follows it must succeed.
        let _ = ready.set(());
        tracing::info!("ready to serve client requests");
    };
    let serve = async {
        if unless_stopped(closed.clone(), tokio::time::timeout(START_GRACE, ready.wait())).await {
            serve.await;
        }
    };
    tokio::join!(unless_stopped(closed.clone(), set_ready), serve);
}

#[cfg(test)]
#[path = "instance_test.rs"]
mod tests;

#[cfg(test)]
#[cfg(debug_assertions)]
#[path = "jobs_test.rs"]
mod jobs_tests;
