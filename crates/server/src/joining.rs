//! Connects `--join` to the start of a member.

use std::sync::Arc;

use config::Config;
use env::{Disk, RealClock};
use join::Joiner;
use node::peer_api::Network;
use node::{ClusterState, Node, Options};
use telemetry::Registry;
use tokio::sync::watch;

use crate::Error;
use crate::listeners::unless_stopped;

/// The join state of a member with `--join`.
pub fn joiner(config: &Config, disk: &Arc<dyn Disk>) -> Result<Option<Arc<Joiner>>, Error> {
    let joiner = config.join.as_ref().map(|join| Joiner::new(config, join, disk));
    Ok(joiner.transpose()?.map(Arc::new))
}

/// Waits until a member without a WAL may start, and sets its identity in `options`.
pub async fn prepare(
    joiner: &Joiner,
    disk: &Arc<dyn Disk>,
    network: &Arc<dyn Network>,
    options: &mut Options,
) -> Result<(), Error> {
    if node::data_dir::is_first_start(&**disk, &options.paths) {
        if options.force_new_cluster {
            let dir = options.paths.wal.display();
            return Err(Error::Start(format!(
                "--force-new-cluster needs a member's data, but there is no WAL in {dir}: correct \
                 --data-dir, or drop the flag to join"
            )));
        }
        check_database(disk, network, options).await?;
        Box::pin(joiner.first_start(&**network)).await?;
    }
    options.admission = joiner.admission();
    if options.admission.is_some() {
        options.cluster_state = ClusterState::Existing;
    }
    Ok(())
}

/// With `--join`, has a learner promoted, unless `stop` turns true first.
pub async fn promote(joiner: Option<Arc<Joiner>>, node: Node, stop: watch::Receiver<bool>) {
    if let Some(joiner) = joiner {
        unless_stopped(stop, joiner.promote(&node)).await;
    }
}

/// Refuses a database that has entries, as with a wrong `--wal-dir`, before its member is removed
/// from the cluster. A start without any initial member makes that check, and then fails.
async fn check_database(
    disk: &Arc<dyn Disk>,
    network: &Arc<dyn Network>,
    options: &Options,
) -> Result<(), Error> {
    if !disk.exists(&options.paths.database()).unwrap_or(true) {
        return Ok(());
    }
    let (initial_cluster, cluster_state) = (String::new(), ClusterState::Existing);
    let options = Options { initial_cluster, cluster_state, ..options.clone() };
    let (clock, registry) = (Arc::new(RealClock::new()), Registry::new());
    match Box::pin(node::open(disk.clone(), clock, network, &registry, &options)).await {
        Err(node::Error::InitialCluster(_)) => Ok(()),
        Err(error) => Err(error.into()),
        Ok(member) => {
            tokio::task::block_in_place(|| member.stop());
            Err(Error::Start("another process created a WAL in the data directory".to_owned()))
        }
    }
}
