//! Starts and stops a member. [`open`] is the entry point: it has `startup` build the member,
//! then starts the threads and the `background` tasks.

mod background;
mod pinned_disk;

pub(crate) use self::background::{start_background_tasks, start_sampling};

use std::sync::Arc;

use env::{Clock, Disk};
use member_base::{Env, Error, Options};
use peer_api::Network;
use startup::bootstrap::{copied, log_remedy};
use telemetry::Registry;

use self::pinned_disk::PinnedDisk;
use crate::assemble::{Assembled, assemble};
use crate::handle::Node;
use crate::pipeline::Threads;
use crate::state::{Context, KnownPeers};

/// A running member and its threads. Dropping it [stops](Self::stop) it.
pub struct Member {
    node: Node,
    /// `None` only during the drop.
    threads: Option<Threads>,
    peers: Arc<KnownPeers>,
    context: Arc<Context>,
    disk: Arc<PinnedDisk>,
}

impl Member {
    /// The handle for requests to this member.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Whether a directory of the member has been replaced or removed since the start. Blocks.
    #[must_use]
    pub fn has_lost_directory(&self) -> bool {
        self.disk.has_lost_directory()
    }

    /// Shuts down gracefully: commits what was applied to the database, then closes the WAL.
    /// Blocks.
    pub fn stop(self) {
        drop(self);
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let Some(threads) = self.threads.take() else { return };

        self.peers.stop();
        if std::thread::panicking() {
            // A thread may hang on its disk, and waiting for it would hide the panic.
            return threads.abort();
        }
        threads.stop();
        self.context.write_gate().close();
        self.node.agreement().store_last_record();
    }
}

/// Blocks on [`open`]; to be called on a thread that has entered a tokio runtime.
///
/// # Errors
/// See [`open`].
pub fn start(
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    network: &Arc<dyn Network>,
    registry: &Registry,
    options: &Options,
) -> Result<Member, Error> {
    tokio::runtime::Handle::current().block_on(open(disk, clock, network, registry, options))
}

/// Opens or creates a member's files and starts it, like Go's `NewServer` and `EtcdServer.Start`.
/// The current tokio runtime runs its timers.
///
/// Disk I/O blocks the polling thread. Dropping the future is as safe as a crash.
///
/// # Errors
/// If the member cannot start. No data is lost.
pub async fn open(
    disk: Arc<dyn Disk>,
    clock: Arc<dyn Clock>,
    network: &Arc<dyn Network>,
    registry: &Registry,
    options: &Options,
) -> Result<Member, Error> {
    let disk = PinnedDisk::new(disk);
    let env = Env::new(disk.clone(), clock, Arc::clone(network));

    // Go's `NewServer`: the backend, the start mode and the transport.
    let assembled = Box::pin(assemble(&env, registry, options)).await;
    let Assembled { node, owners, drivers } =
        assembled.inspect_err(|error| log_remedy(&*env.disk, options, error))?;
    disk.pin(&options.paths);

    // Only a start that has succeeded marks the directory.
    data_dir::record_format(&*env.disk, &options.paths);
    copied::stamp(&*env.disk, &options.paths);

    // Go's `EtcdServer.Start`.
    let threads = Threads::start(drivers, &owners).map_err(|source| {
        // Stops the threads that have started.
        owners.lifecycle.abort();
        Error::io("start the threads of", &options.paths.data, source)
    })?;
    start_background_tasks(&node, &owners, options);
    start_sampling(&node);
    Arc::clone(&disk).start_checks(&node, Arc::clone(&owners.context));
    Ok(Member { node, threads: Some(threads), peers: owners.peers, context: owners.context, disk })
}
