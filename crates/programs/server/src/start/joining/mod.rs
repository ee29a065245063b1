//! Connects `--join` and `--restore-from-backup` to the start of a member.
//!
//! With `--join` or `--backup-url`, a member without a WAL runs `startup::empty_start` before
//! `node::open`, since it may still be restored, and so must hold no file open.
//!
//! `host` gives it gRPC, and `restore` the store. A restore is built at `Paths::staged`, and then
//! moved into place. The member now has a WAL, so `node::open` treats it as a restart.

mod host;
mod rehearsal;
mod restore;

use std::sync::Arc;

use config::{Config, Join, RestoreFromBackup};
use env::Disk;
use join::Restorer;
use membership::InitialCluster;
use node::{Env, JobSpec, Node, Options};
use startup::empty_start::{self, Joiner, Policy};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use types::MemberId;

pub use self::host::GrpcHost;
pub use self::rehearsal::Rehearsal;
pub use self::restore::check_keys;
use super::startup_log::log_failed_bootstrap;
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
fn looks_for_backup(config: &Config) -> bool {
    !config.backup_url.is_empty() && config.restore_from_backup != RestoreFromBackup::Never
}

fn new_joiner(config: &Config, join: &Join, disk: &Arc<dyn Disk>) -> Result<Joiner, Error> {
    let host = GrpcHost::new(config, join, disk);
    let token = config.initial_cluster_token.clone();
    let settings = empty_start::Settings {
        urls: join.urls.clone(),
        as_learner: join.as_learner,
        has_store: looks_for_backup(config),
        restore: policy(config),
        initial_cluster: join.initial_cluster.clone().map(|cluster| (cluster, token)),
        probe_timeout: host.probe_timeout,
    };

    // A member with data must start without the keys.
    if settings.has_store
        && let Err(error) = check_keys(config)
    {
        tracing::warn!(error = error.message(), "this member could not restore its backup");
    }
    Ok(Joiner::new(settings, &crate::options::options(config), Box::new(host), Arc::clone(disk))?)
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
    let members = Box::pin(empty_start::confirmed_members(join.urls.clone(), host)).await;
    let members = members.map_err(|error| error.to_string())?;

    // A join would undo the removal of a member that is being retired, or enter another cluster.
    if !members.iter().any(|member| member.id == former) {
        return Err("the cluster no longer lists this member; to add it, restart it".to_owned());
    }
    Ok(())
}

/// With `--join` or a backup, waits until a member without a WAL may create one, or is restored.
/// Then sets its IDs in `options`.
pub async fn prepare(
    config: &Config,
    joiner: Option<&Joiner>,
    env: &Env,
    options: &mut Options,
) -> Result<(), Error> {
    let is_empty = startup::is_first_start(&*env.disk, &options.paths);
    if let Some(joiner) = joiner {
        if is_empty && options.force_new_cluster {
            let dir = options.paths.wal.display();
            return Err(StartCause::DataDir.of(format!(
                "--force-new-cluster needs a member's data, but there is no WAL in {dir}: correct \
                 --data-dir, or drop the flag to join"
            )));
        }
        first_start(config, joiner, env, options).await?;
        joiner.configure(options);
    } else if is_empty
        && looks_for_backup(config)
        // A takeover without data is refused anyway.
        && !options.is_takeover()
        // These are the initial members also after a discovery.
        && let Some(join) = as_initial_member(config, &options.initial_cluster)
    {
        first_start(config, &new_joiner(config, &join, &env.disk)?, env, options).await?;
    }
    Ok(())
}

async fn first_start(
    config: &Config,
    joiner: &Joiner,
    env: &Env,
    options: &mut Options,
) -> Result<(), Error> {
    // The creation of the joiner may have finished an interrupted restore.
    let paths = options.paths.clone();
    if !startup::is_first_start(&*env.disk, &paths) {
        return Ok(());
    }

    // Joining removes the member's former self from the cluster, so a start that would fail
    // afterwards, as with a wrong `--wal-dir`, has to fail now.
    Box::pin(startup::check_first_start(env, options)).await?;
    if !startup::is_first_start(&*env.disk, &paths) {
        let reason = "another process created a WAL in the data directory".to_owned();
        return Err(StartCause::DataDir.of(reason));
    }

    let backup = looks_for_backup(config).then(|| restore::backup(config)).transpose()?;
    let mut restorer = backup.as_ref().map(|it| Restorer::new(it, &joiner.flags, &paths));
    let started = joiner.first_start(env, options, restorer.as_mut().map(|it| it as _));
    Ok(Box::pin(started).await.inspect_err(log_failed_bootstrap)?)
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

    if let Some(joiner) = joiner.filter(|joiner| joiner.promotes()) {
        let node = node.clone();
        let stop = stop.clone();
        let job = node.jobs().get(JobSpec::on_demand("promotion"));
        tasks.spawn(async move {
            let promoted = async {
                while let Err(panic) = job.attempt(join::promote(&joiner.endpoints, &node)).await {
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
