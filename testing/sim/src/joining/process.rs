//! The start of a member with `--join`, in the order of the server's.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use join::{Backup, Restorer};
use node::stepped::SteppedNode;
use node::{Env, Options};
use peer_api::PeerResponse;
use startup::empty_start::{Joiner, Policy, Settings};
use telemetry::Registry;
use tokio::sync::oneshot;
use types::MemberId;

use super::faults;
use super::host::SimHost;
use super::store::SimStore;
use crate::backups::Bucket;
use crate::kernel::{Kernel, Owner};
use crate::sim::Sim;

/// The reasons for which a member may exit, and the name of each one's counter.
const EXITS: [(&str, &str); 3] = [
    ("cannot join the cluster: the cluster has member", "join: refused, the name is taken"),
    ("cannot join the cluster: another server is running", "join: refused, the URL is taken"),
    ("and is running: stop it", "join: refused, the URL is taken"),
];

/// The reason for the exit of a removed member.
pub(crate) const REMOVED: &str = "the member has been permanently removed from the cluster";

/// The `--join` state of a machine.
#[derive(Clone)]
pub(crate) struct Joining {
    pub(super) settings: Settings,
    pub(super) kernel: Kernel,
    /// `--restore-from-backup`, and the store, if the member looks at it.
    pub(super) restore: Option<(Option<Policy>, Arc<Bucket>)>,
    /// The member's ID, if its last start showed that it was removed.
    pub(crate) removed: Option<MemberId>,
    pub(super) owner: Owner,
    /// The joiner of the current process.
    pub(crate) joiner: Arc<OnceLock<Joiner>>,
}

impl Joining {
    /// Resets the state for a new process, and returns that process's handle.
    pub(crate) fn for_process(&mut self, owner: Owner) -> Self {
        (self.owner, self.joiner) = (owner, Arc::default());
        Self { removed: self.removed.take(), ..self.clone() }
    }

    /// Has a member without `--restore-from-backup` look at the store.
    pub(crate) fn look_at(&mut self, bucket: &Arc<Bucket>) {
        self.restore.get_or_insert_with(|| (None, Arc::clone(bucket)));
    }

    /// Joins if there is no WAL, and starts the member.
    pub(crate) async fn start(
        self,
        env: &Env,
        registry: &Registry,
        mut options: Options,
    ) -> Result<SteppedNode, String> {
        let open = || self.open(env, &options);
        if let Some(removed) = self.removed
            && !open()?.rejoins(removed).await.map_err(|error| error.to_string())?
        {
            return Err(REMOVED.to_owned());
        }
        let joiner = open()?;
        let slot = Arc::clone(&self.joiner);
        let joiner = slot.get_or_init(|| joiner);
        self.first_start(joiner, env, &mut options).await.map_err(|error| error.to_string())?;
        joiner.configure(&mut options);
        let started = SteppedNode::start(env, registry, &options).await;
        let stepped = started.map_err(|error| error.to_string())?;
        joiner.started().map_err(|error| error.to_string())?;
        let node = stepped.node();
        env.tasks.spawn(Box::pin(async move {
            if let Some(joiner) = slot.get().filter(|joiner| joiner.promotes()) {
                join::promote(&joiner.endpoints, &node).await;
            }
        }));
        Ok(stepped)
    }

    /// For a member without `--join`: waits while it would bootstrap beside a backup, and starts it.
    pub(crate) async fn start_without_join(
        self,
        env: &Env,
        registry: &Registry,
        mut options: Options,
    ) -> Result<SteppedNode, String> {
        if startup::is_first_start(&*env.disk, &options.paths) {
            let joiner = self.open(env, &options)?;
            let joiner = self.joiner.get_or_init(|| joiner);
            self.first_start(joiner, env, &mut options).await.map_err(|error| error.to_string())?;
        }
        SteppedNode::start(env, registry, &options).await.map_err(|error| error.to_string())
    }

    async fn first_start(
        &self,
        joiner: &Joiner,
        env: &Env,
        options: &mut Options,
    ) -> Result<(), node::Error> {
        let paths = options.paths.clone();
        if !startup::is_first_start(&*env.disk, &paths) {
            return Ok(());
        }
        Box::pin(startup::check_first_start(env, options)).await?;

        let name = options.name.clone();
        let peer_urls = options.peer_urls.clone();
        let backup = self.restore.clone().map(|(_, bucket)| Backup {
            url: "file:///simulated".to_owned(),
            log_interval: bucket.flags.log_interval,
            identity_file: None,
            is_encrypted: false,
            clock: Arc::clone(&env.clock),
            store: Box::new(SimStore { bucket, disk: Arc::clone(&env.disk), name, peer_urls }),
        });
        let mut restorer = backup.as_ref().map(|it| Restorer::new(it, &joiner.flags, &paths));
        Box::pin(joiner.first_start(env, options, restorer.as_mut().map(|it| it as _))).await
    }

    fn open(&self, env: &Env, options: &Options) -> Result<Joiner, String> {
        let tasks = Arc::clone(&env.tasks);
        let host = Box::new(SimHost { kernel: self.kernel.clone(), owner: self.owner, tasks });
        let restore = self.restore.as_ref().and_then(|(policy, _)| *policy);
        let settings =
            Settings { has_store: self.restore.is_some(), restore, ..self.settings.clone() };
        Joiner::new(settings, options, host, Arc::clone(&env.disk))
            .map_err(|error| error.to_string())
    }

    /// Whether a duplicate or an unreachable cluster explains an exit.
    pub(crate) fn expects_exit(&self, reason: &str) -> bool {
        if reason.ends_with(&node::Error::Incompatible.to_string()) {
            return true;
        }
        let exit = EXITS.iter().find(|(text, _)| reason.contains(text));
        exit.inspect(|(_, counter)| self.kernel.event(counter)).is_some()
    }

    /// Why the process waits to join; empty if it has not waited yet.
    pub(crate) fn waiting_reason(&self) -> String {
        self.joiner.get().map(Joiner::waiting_reason).unwrap_or_default()
    }

    /// Whether the process has a joiner, which waits until the member is opened.
    pub(super) fn is_waiting(&self) -> bool {
        self.report().is_some_and(|report| report.contains(r#""is_waiting":true"#))
    }

    /// The report that the process serves.
    pub(super) fn report(&self) -> Option<String> {
        self.joiner.get()?.report()
    }
}

impl Sim {
    /// Responds to a request for [`peer_api::JOIN_REPORT`], which a member serves before it runs.
    pub(crate) fn deliver_report(
        &self,
        from: usize,
        to: usize,
        sender: oneshot::Sender<PeerResponse>,
    ) {
        let Some(machine) = self.machines.get(to) else { return };
        if machine.is_down() || faults::is_cut(self, from, to) {
            return;
        }
        // The joiner already has a record whose write takes until then.
        if machine.disk_until > self.kernel.now() {
            let retry = move |sim: &mut Self| sim.deliver_report(from, to, sender);
            return self.kernel.at(machine.disk_until, retry);
        }
        let (status, body) = match machine.joining.as_ref().map(Joining::report) {
            Some(Some(report)) => (200, report.into()),
            Some(None) => (503, Bytes::new()),
            None => (404, Bytes::new()),
        };
        let response = PeerResponse { status, cluster: None, content_type: None, body };
        self.kernel.after(self.net.latency(), move |_| drop(sender.send(response)));
    }
}
