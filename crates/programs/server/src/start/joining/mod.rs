//! Connects `--join` and `--restore-from-backup` to the start of a member.
//!
//! With `--join` or `--restore-from-backup`, a member without a WAL does the following before
//! `node::open`. Paths are under `crates`. Both flags use a `Joiner`: a sole member that may
//! restore itself gets one without `--join`.
//!
//! 1. `prepare` (`server/src/start/joining/mod.rs`) checks the directory with
//!    `startup::check_first_start`, and calls `Joiner::first_start`.
//! 2. The joiner (`join/src/joiner.rs`) polls the other members in rounds. After each,
//!    `join/src/decide` chooses to wait, to join, to bootstrap or to restore. A join or a bootstrap
//!    continues as a first start.
//! 3. For a restore, `join/src/restorer.rs` chooses the timeline, and calls the trait
//!    `BackupStore`. Its implementation (`server/src/start/joining/restore.rs`) calls
//!    `restore_newest` (`offline/src/continuous/automatic.rs`), which builds a data directory at
//!    `Paths::staged` (`data-dir/src/paths.rs`). After a `RestoreError`, a later round tries again.
//! 4. If the next round still finds the other members empty, `join/src/files.rs` moves the files
//!    into place. The member now has a WAL, so `node::open` treats it as a restart. The other
//!    members join it. If a crash interrupts the move, `Joiner::new` finishes it at the next start.
//!
//! With `--backup-url` and neither flag, `wait_beside_backup` takes the place of these steps.

mod host;
mod rehearsal;
mod restore;

use std::sync::Arc;

use config::{Config, Join, RestoreFromBackup};
use env::{Disk, RealClock};
use join::{Joiner, Policy};
use membership::{InitialCluster, Url};
use node::{JobSpec, Node, Options};
use peer_api::Network;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use types::MemberId;

pub use self::host::GrpcHost;
pub use self::rehearsal::Rehearsal;
pub use self::restore::check_keys;
use crate::listen::listeners::unless_stopped;
use crate::{Error, StartCause};

/// The join state of a member with `--join`, or of a sole member that may restore itself.
pub fn joiner(config: &Config, disk: &Arc<dyn Disk>) -> Result<Option<Arc<Joiner>>, Error> {
    let join = match &config.join {
        Some(join) => Some(join.clone()),
        None if policy(config).is_some() => as_initial_member(config, &config.initial_cluster),
        None => None,
    };
    let Some(join) = &join else { return Ok(None) };
    Ok(Some(Arc::new(new_joiner(config, join, disk)?)))
}

const fn policy(config: &Config) -> Option<Policy> {
    match config.restore_from_backup {
        RestoreFromBackup::Auto => Some(Policy::Auto),
        RestoreFromBackup::Wait => Some(Policy::Wait),
        _ => None,
    }
}

/// Whether the member must look at its store before it bootstraps.
pub fn looks_for_backup(config: &Config) -> bool {
    !config.backup_url.is_empty() && config.restore_from_backup != RestoreFromBackup::Never
}

fn new_joiner(config: &Config, join: &Join, disk: &Arc<dyn Disk>) -> Result<Joiner, Error> {
    let texts = |urls: &[Url]| urls.iter().map(Url::to_string).collect();
    let host = GrpcHost::new(config, join, disk);
    let token = config.initial_cluster_token.clone();
    let settings = join::Settings {
        name: config.name.clone(),
        peer_urls: texts(&config.advertise_peer_urls),
        client_urls: texts(&config.advertise_client_urls),
        paths: config.paths(),
        urls: join.urls.clone(),
        as_learner: join.as_learner,
        learners_max: config.max_learners,
        initial_cluster: join.initial_cluster.clone().map(|cluster| (cluster, token)),
        probe_timeout: host.probe_timeout,
    };

    let mut joiner = Joiner::new(settings, Box::new(host), Arc::clone(disk))?;
    if looks_for_backup(config) {
        joiner = joiner.with_backup(restore::backup(config, policy(config))?);
    }
    Ok(joiner)
}

/// The settings of a member that would bootstrap `initial_cluster`, and has no URL to join at.
fn as_initial_member(config: &Config, initial_cluster: &str) -> Option<Join> {
    let mut join = Join::default();
    let initial: InitialCluster = initial_cluster.parse().ok()?;
    // An empty member then fails its start, and one with data must ignore the flag.
    initial.verify_join(config.name.trim()).ok()?;
    join.initial_cluster = Some(initial);
    (config.cluster_state == config::ClusterState::New).then_some(join)
}

/// Whether a member that has stopped because it was `removed` is to start again and rejoin.
pub async fn rejoins(config: &Config, disk: &Arc<dyn Disk>, removed: MemberId) -> bool {
    let check = async {
        let Some(joiner) = joiner(config, disk)? else { return Ok(false) };
        Ok(Box::pin(joiner.rejoins(removed)).await?)
    };
    check.await.unwrap_or_else(|error: Error| {
        tracing::warn!(%error, "failed to check whether this removed member was replaced");
        false
    })
}

/// Checks that a start without data would replace the `former` member, and so repair it.
pub async fn check_replacement(
    config: &Config,
    join: &Join,
    disk: &Arc<dyn Disk>,
    former: MemberId,
) -> Result<(), String> {
    let host = Box::new(GrpcHost::new(config, join, disk));
    let members = Box::pin(join::confirmed_members(join.urls.clone(), host)).await;
    let members = members.map_err(|error| error.to_string())?;

    // A join would undo the removal of a member that is being retired, or enter another cluster.
    if !members.iter().any(|member| member.id == former) {
        return Err("the cluster no longer lists this member; to add it, restart it".to_owned());
    }
    Ok(())
}

/// Waits until a member without a WAL has joined, may bootstrap, or has restored the backup. Then
/// sets its identity in `options`.
pub async fn prepare(
    joiner: &Joiner,
    disk: &Arc<dyn Disk>,
    network: &Arc<dyn Network>,
    options: &mut Options,
) -> Result<(), Error> {
    if startup::is_first_start(&**disk, &options.paths) {
        if options.force_new_cluster {
            let dir = options.paths.wal.display();
            return Err(StartCause::DataDir.of(format!(
                "--force-new-cluster needs a member's data, but there is no WAL in {dir}: correct \
                 --data-dir, or drop the flag to join"
            )));
        }

        // Joining removes the member's former self from the cluster, so a start that would fail
        // afterwards, as with a wrong `--wal-dir`, has to fail now.
        let clock = Arc::new(RealClock::new());
        Box::pin(startup::check_first_start(disk.clone(), clock, network, options)).await?;
        if !startup::is_first_start(&**disk, &options.paths) {
            let reason = "another process created a WAL in the data directory".to_owned();
            return Err(StartCause::DataDir.of(reason));
        }

        Box::pin(joiner.first_start(&**network, &options.settings)).await?;
    }
    joiner.configure(options);
    Ok(())
}

/// For a member without a joiner: waits while it would bootstrap beside a backup.
pub async fn wait_beside_backup(
    config: &Config,
    disk: &Arc<dyn Disk>,
    network: &Arc<dyn Network>,
    options: &Options,
) -> Result<(), Error> {
    // A takeover without data is refused anyway.
    let is_empty = || startup::is_first_start(&**disk, &options.paths);
    if !looks_for_backup(config) || !is_empty() || options.is_takeover() {
        return Ok(());
    }
    // These are the initial members also after a discovery.
    let Some(join) = as_initial_member(config, &options.initial_cluster) else { return Ok(()) };

    // A database without its WAL needs another remedy than the backup.
    let clock = Arc::new(RealClock::new());
    Box::pin(startup::check_first_start(disk.clone(), clock, network, options)).await?;

    // This finishes any move of files that a crash has interrupted.
    let joiner = new_joiner(config, &join, disk)?;
    if is_empty() {
        Box::pin(joiner.wait_beside_backup(&**network)).await?;
    }
    Ok(())
}

/// With `--join`, has a learner promoted in one of `tasks`, unless `stop` turns true first.
///
/// The result waits for that, for at most the request timeout from its first poll. Clients are
/// served only afterwards, because not all of them repeat a request that a learner has refused.
pub fn promote(
    config: &Config,
    joiner: Option<Arc<Joiner>>,
    node: &Node,
    stop: &watch::Receiver<bool>,
    tasks: &mut JoinSet<()>,
) -> impl Future<Output = ()> + use<> {
    // Carries no message: dropping `running` is the signal.
    let (running, finished) = oneshot::channel::<()>();
    let timeout = config.request_timeout();

    if let Some(joiner) = joiner {
        let node = node.clone();
        let stop = stop.clone();
        let job = node.jobs().get(JobSpec::on_demand("promotion"));
        tasks.spawn(async move {
            let promoted = async {
                while let Err(panic) = job.attempt(joiner.promote(&node)).await {
                    node.sleep(panic.pause).await;
                }
            };
            unless_stopped(stop, promoted).await;
            // Ends the wait of the returned future. Without a joiner, the sender drops on return.
            drop(running);
        });
    }

    async move { _ = tokio::time::timeout(timeout, finished).await }
}
