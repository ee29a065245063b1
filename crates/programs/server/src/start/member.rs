//! Starts the member: finds its initial cluster, opens it, and connects it to its peers.

use std::sync::Arc;

use config::{Config, Discovery};
use env::{Disk, RealClock};
use membership::InitialCluster;
use node::Member;
use peer::Transport;
use peer_api::Network;
use snap::Snapshots;
use startup::empty_start::Joiner;
use telemetry::Registry;
use tokio::runtime::Handle;

use crate::listen::peers::{PeerNetwork, PeerWait};
use crate::options::{is_first_start, options};
use crate::start::{joining, root_password, startup_log};
use crate::{Error, memory, threads};

/// Where a start reports the steps that can take minutes.
#[derive(Clone, Copy)]
pub struct Signals<'a> {
    pub repair_began: &'a Arc<tokio::sync::SetOnce<()>>,
    pub peer_wait: &'a Arc<PeerWait>,
}

/// Starts the member and its peer transport, which runs in `peer_runtime`. Blocks the calling
/// thread while it loads the data directory.
///
/// # Errors
/// If the member cannot start.
pub async fn start(
    config: &Config,
    disk: &Arc<dyn Disk>,
    connector: Arc<dyn peer::Connector>,
    registry: &Registry,
    peer_runtime: &Handle,
    joiner: Option<&Joiner>,
    signals: Signals<'_>,
) -> Result<(Member, Transport, Arc<dyn Network>), Error> {
    startup_log::log(config, &**disk);

    let mut options = options(config);
    options.repair_began = Arc::clone(signals.repair_began);
    options.settings.memory_bytes = memory::resolve(config.max_memory_bytes);
    options.limits = node::Limits::for_memory(options.settings.memory_bytes);
    options.limits.password_threads = threads::password_threads(threads::cores());
    if config.discovery.is_some() {
        options.initial_cluster = discover(config, &**disk).await?.to_string();
    }

    let clock = Arc::new(RealClock::new());
    let snapshots = Snapshots::new(disk.clone(), clock.clone(), &options.paths.snap);
    let peer_network = Arc::new(PeerNetwork::new(
        config,
        snapshots,
        clock.clone(),
        connector,
        registry,
        peer_runtime,
        signals.peer_wait,
    ));
    let network: Arc<dyn Network> = peer_network.clone();

    // A member without data waits here until it has joined, may bootstrap, or has been restored.
    let env = node::Env::new(disk.clone(), clock.clone(), Arc::clone(&network));
    joining::prepare(config, joiner, &env, &mut options).await?;

    root_password::prepare(config, &**disk, options.cluster_state)?;

    // Go's `NewServer`: opens the backend, chooses the start mode, and starts the transport.
    let mut opened = node::open(disk.clone(), clock.clone(), &network, registry, &options).await;

    // An empty WAL is left by an interrupted first start, which has not stored the cluster. The
    // discovery service still has it.
    let has_empty_wal = matches!(opened, Err(node::Error::OtherBeginning { .. }));
    if has_empty_wal && config.discovery.is_some() {
        options.initial_cluster = Box::pin(discovery::rejoin(config)).await?.to_string();
        opened = node::open(disk.clone(), clock, &network, registry, &options).await;
    }

    let member = opened.inspect_err(startup_log::log_failed_bootstrap)?;

    if let Some(joiner) = joiner
        && let Err(error) = joiner.started()
    {
        tokio::task::block_in_place(|| member.stop());
        return Err(error.into());
    }

    let transport = peer_network.attach(member.node());
    Ok((member, transport, network))
}

/// The initial cluster by discovery. A member with a WAL knows its cluster and contacts no service.
async fn discover(config: &Config, disk: &dyn Disk) -> Result<InitialCluster, Error> {
    if is_first_start(config, disk) {
        // A registration cannot be taken back, so an unusable data directory has to fail first.
        data_dir::create_root(disk, &config.data_dir).map_err(node::Error::DataDir)?;
        return Ok(Box::pin(discovery::join(config)).await?);
    }
    if !matches!(config.discovery, Some(Discovery::Srv { .. })) {
        tracing::warn!("wal-dir" = %config.wal_path().display(),
            "discovery token is ignored since cluster already initialized; valid logs are found");
    }
    Ok(discovery::local_member(config))
}
