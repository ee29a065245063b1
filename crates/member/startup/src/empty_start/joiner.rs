//! The driver of `decide`: gathers each round, carries out its step, and keeps the record.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use data_dir::Paths;
use env::Disk;
use futures_util::future::join_all;
use membership::{InitialCluster, Member};
use node::{ClusterState, Node, Options};
use peer_api::{Method, Network, PeerRequest, PeerResponse};
use proto::error::Error as EtcdError;
use types::{MemberId, locked};

use crate::backup::Backup;
use crate::decide::{Earlier, Identity, Initial, Probe, Round, Step, View, obstacle_to_bootstrap};
use crate::endpoints::{self, Endpoints, Survey};
use crate::host::{CallError, Connection, Host, Settings};
use crate::record::{Record, Report};
use crate::restorer::Restorer;
use crate::waiting::Waiting;
use crate::{Error, files, restored};

/// The path on the peer listener that must serve [`Joiner::report`], from before the member starts.
pub const REPORT_PATH: &str = peer_api::JOIN_REPORT.path;
/// Go etcd's path for the list of members.
const MEMBERS_PATH: &str = peer_api::MEMBER_LIST.path;
/// The rounds without any response after which a removed member exits.
const SILENT_ROUNDS_MAX: u32 = 3;

/// The join state of one start of a member.
pub struct Joiner {
    identity: Identity,
    client_urls: Vec<String>,
    endpoints: Endpoints,
    /// Set if the identity has a store.
    backup: Option<Backup>,
    /// True during [`Self::first_start`].
    is_waiting: AtomicBool,
    /// Why [`Self::first_start`] last waited.
    reason: Mutex<String>,
    probe_timeout: Duration,
    disk: Arc<dyn Disk>,
    paths: Paths,
    /// `None` until [`Self::first_start`] has stored one.
    record: Mutex<Option<Record>>,
}

impl Joiner {
    /// Reads the record in the data directory, and finishes any move of files that it calls for.
    ///
    /// # Errors
    /// If the record cannot be read, a file cannot be moved, `--initial-cluster` is invalid, or the
    /// directory was restored for another member.
    pub fn new(
        settings: Settings,
        host: Box<dyn Host>,
        disk: Arc<dyn Disk>,
    ) -> Result<Self, Error> {
        let name = settings.name.trim().to_owned();
        let initial = settings.initial_cluster.map(|(it, token)| initial_of(&it, &name, &token));
        let joiner = Self {
            identity: Identity {
                process: host.random(),
                name,
                peer_urls: settings.peer_urls,
                initial: initial.transpose()?,
                as_learner: settings.as_learner,
                learners_max: settings.learners_max,
                restore: None,
                has_store: false,
            },
            client_urls: settings.client_urls,
            endpoints: Endpoints { urls: settings.urls, host },
            backup: None,
            is_waiting: AtomicBool::new(false),
            reason: Mutex::default(),
            probe_timeout: settings.probe_timeout,
            disk,
            paths: settings.paths,
            record: Mutex::default(),
        };

        *joiner.record() = Record::load(joiner.paths.state_files(&*joiner.disk))
            .map_err(|error| Error(error.to_string()))?;
        joiner.move_files()?;

        // A repair that crashed while it replaced the WAL must not look like a first start.
        if wal::is_replace_unfinished(&*joiner.disk, &joiner.paths.wal) {
            wal::finish_replace(&*joiner.disk, &joiner.paths.wal)
                .map_err(|error| Error(format!("finish the repair of the WAL: {error}")))?;
        }

        // A restore by `etcdutl` leaves no record.
        if joiner.record().is_none() {
            joiner.check_restored()?;
        }
        Ok(joiner)
    }

    /// Sets `--backup-url` and `--restore-from-backup`.
    #[must_use]
    pub fn with_backup(mut self, backup: Backup) -> Self {
        self.identity.restore = backup.policy;
        self.identity.has_store = true;
        self.backup = Some(backup);
        self
    }

    /// Whether this directory took part in a bootstrap.
    #[must_use]
    pub fn has_bootstrapped(&self) -> bool {
        matches!(*self.record(), Some(Record::Agreed { .. }))
    }

    /// The JSON for [`REPORT_PATH`]; `None` while the directory has no record.
    #[must_use]
    pub fn report(&self) -> Option<String> {
        let Identity { process, name, initial, restore, .. } = self.identity.clone();
        let initial_cluster = initial.map(|it| it.cluster);
        let record = self.record().clone()?;
        // `etcdutl` may have restored the directory since the last round.
        let is_waiting = self.is_waiting.load(Ordering::SeqCst) && !self.has_wal();
        let promotes = self.promotes();
        let report =
            Report { process, name, initial_cluster, record, is_waiting, promotes, restore };
        serde_json::to_string(&report).ok()
    }

    /// Why [`Self::first_start`] last waited, as in the log.
    #[must_use]
    pub fn waiting_reason(&self) -> String {
        types::locked(&self.reason).clone()
    }

    /// For a running member: why the members' flags would keep it from restoring a backup after the
    /// loss of all volumes.
    pub async fn rehearse(&self, node: &Node, network: &dyn Network) -> Option<String> {
        let members: Vec<Member> = node.view().cluster.members().cloned().collect();
        let others = members.iter().filter(|member| member.id != node.ids().1);
        let urls = others.flat_map(|member| member.peer_urls.clone()).collect();
        let probes = self.probe_all(network, urls, self.probe_timeout).await;
        self.identity.rehearse(members, probes)
    }

    /// Sets the identity that the cluster gave to this data directory, if it joined.
    pub fn configure(&self, options: &mut Options) {
        options.is_bootstrap_agreed =
            matches!(*self.record(), Some(Record::Agreed { has_run: false, .. }));
        options.added = self.record().as_ref().and_then(Record::added);
        if options.added.is_some() {
            options.cluster_state = ClusterState::Existing;
        }
    }

    /// For a member without a WAL: waits until it is added or restored, or until it may bootstrap.
    /// Dropping the future is as safe as a crash.
    ///
    /// # Errors
    /// If the credentials are refused, or another member is in the way.
    pub async fn first_start(
        &self,
        network: &dyn Network,
        settings: &node::Settings,
    ) -> Result<(), Error> {
        let host = &*self.endpoints.host;
        host.read_credentials().map_err(Error)?;
        self.create_directories()?;

        let stored = self.record().clone();
        let record = stored.unwrap_or(Record::Empty { directory: host.random() }).without_wal();
        self.discard_staged()?;
        self.is_waiting.store(true, Ordering::SeqCst);
        self.store(&record)?;

        let outcome = self.run_rounds(record, network, settings).await;
        self.is_waiting.store(false, Ordering::SeqCst);
        outcome?;
        self.discard_staged()
    }

    /// For a member without a WAL and without `--join`, in place of [`Self::first_start`]: waits
    /// until the store has no backup, the other initial members run, or the operator has restored
    /// the directory. It restores nothing, and writes nothing unless it has to wait.
    ///
    /// Meanwhile the member must not tell its peers that it is new, since they would bootstrap.
    ///
    /// # Errors
    /// If the directory cannot be written, or was restored for another member.
    pub async fn wait_beside_backup(&self, network: &dyn Network) -> Result<(), Error> {
        let (Some(backup), Some(initial)) = (&self.backup, &self.identity.initial) else {
            return Ok(());
        };
        let mut restorer =
            Restorer::new(backup, &self.identity, &self.paths).with_peers(&initial.others);
        let mut waiting = Waiting::default();

        loop {
            // The store of a running cluster has that cluster's own backup.
            if self.is_cluster_running(initial, network).await {
                return Ok(());
            }
            let obstacle = obstacle_to_bootstrap(&restorer.examine().await);

            if let Some(reason) = self.denied_access() {
                self.wait(&mut waiting, reason).await;
                continue;
            }
            if self.has_wal() {
                tracing::info!("the data directory was restored; starting from it");
                return self.check_restored();
            }
            let Some(reason) = obstacle else { return Ok(()) };

            // `etcdutl` recognizes a waiting member by its record. It then accepts other files in
            // the data directory, and a WAL directory that exists.
            if self.record().is_none() {
                self.create_directories()?;
                self.store(&Record::Empty { directory: self.endpoints.host.random() })?;
            }
            self.wait(&mut waiting, reason).await;
        }
    }

    /// Whether another initial member shows that their cluster has had a quorum, without which no
    /// member publishes its client URLs.
    async fn is_cluster_running(&self, initial: &Initial, network: &dyn Network) -> bool {
        let has_run = async |url: String| {
            let response = get(network, url, MEMBERS_PATH, self.probe_timeout).await;
            let Ok(PeerResponse { cluster: Some(cluster), body, .. }) = response else {
                return false;
            };
            let members = Member::list_from_json(&body).unwrap_or_default();
            cluster.get() == initial.cluster && members.iter().any(Member::has_published)
        };
        let urls = Vec::from_iter(initial.others.iter().flat_map(|other| other.peer_urls.clone()));
        join_all(urls.into_iter().map(has_run)).await.contains(&true)
    }

    fn create_directories(&self) -> Result<(), Error> {
        data_dir::create(&*self.disk, &self.paths)
            .and_then(|()| data_dir::sync_names(&*self.disk, &self.paths))
            .map_err(|error| Error(error.to_string()))
    }

    /// Observes the cluster and takes the decided step, until the member may start.
    async fn run_rounds(
        &self,
        mut record: Record,
        network: &dyn Network,
        settings: &node::Settings,
    ) -> Result<(), Error> {
        let host = &*self.endpoints.host;
        let mut waiting = Waiting::default();
        let mut earlier = Earlier::default();
        let mut holding = None;
        let mut is_version_checked = false;
        let mut restorer =
            self.backup.as_ref().map(|it| Restorer::new(it, &self.identity, &self.paths));

        loop {
            host.read_credentials().map_err(Error)?;
            let Survey { view, client } = self.endpoints.survey().await?;
            let mut round = self.observe(view, earlier.clone(), network).await;
            round.holding = holding.take();

            // `etcdutl` may have restored the directory during the requests above. Access is
            // checked first, because `has_wal` takes an unreadable WAL for a missing one.
            if let Some(reason) = self.denied_access() {
                self.wait(&mut waiting, reason).await;
                continue;
            }
            if self.has_wal() {
                self.check_restored()?;
                tracing::info!("the data directory was restored; starting from it");
                return self.store(&Record::Restored);
            }

            // One step for each round, so that every decision rests on a fresh observation.
            let restorer = restorer.as_mut();
            let backup = || restorer.expect("only a member with a store looks at it");
            let client = || client.as_deref().expect("a change needs a member list");
            let failure = match self.identity.decide(&record, &round) {
                Step::Wait(reason) => Some(reason),
                Step::Fail(reason) => return Err(Error(reason)),
                Step::Store(next) => {
                    record = next;
                    self.store(&record)?;
                    None
                }
                Step::Bootstrap => {
                    tracing::info!("all initial members confirm that the cluster is new");
                    return Ok(());
                }
                // A member that cannot start in this cluster must not change its membership.
                Step::Remove(_) | Step::Add { .. } if !is_version_checked => {
                    let others = round.members_with_data();
                    let checked = startup::check_join_version(network, &others, settings).await;
                    is_version_checked = checked.is_ok();
                    checked.err()
                }
                Step::Remove(id) => remove(client(), id).await?,
                Step::Add { is_learner } => {
                    match self.add(client(), is_learner, round.view, &mut earlier).await? {
                        None => return Ok(()),
                        failure => failure,
                    }
                }
                Step::Examine => {
                    holding = Some(backup().examine().await);
                    None
                }
                Step::Build(point) => self.build(backup(), point, &mut earlier).await?,
                Step::Defer(name) => Some(format!("{name:?} restores the backup; see its log")),
                Step::Withhold(reason) => {
                    earlier.is_staged = false;
                    self.discard_staged()?;
                    Some(reason)
                }
                Step::Install => match backup().record().await {
                    Ok(()) => {
                        // The record comes first, so that a start after a crash finishes the move.
                        self.store(&Record::Restoring)?;
                        return self.move_files();
                    }
                    Err(reason) => Some(reason),
                },
            };

            if let Some(reason) = failure {
                is_version_checked = false;
                self.wait(&mut waiting, reason).await;
            }
        }
    }

    async fn wait(&self, waiting: &mut Waiting, reason: String) {
        types::locked(&self.reason).clone_from(&reason);
        waiting.pause(&*self.endpoints.host, "waiting to join the cluster", reason).await;
    }

    /// The reason to wait after another user has restored into the member's directory.
    fn denied_access(&self) -> Option<String> {
        let error = self.disk.list(&self.paths.wal).err()?;
        if error.kind() != std::io::ErrorKind::PermissionDenied {
            return None;
        }
        Some(format!(
            "cannot read {}: {error}; give the restored files to this member's user with chown -R",
            self.paths.wal.display()
        ))
    }

    /// Records that the member has a WAL. To be called before it serves.
    ///
    /// # Errors
    /// If the record cannot be written.
    pub fn started(&self) -> Result<(), Error> {
        let stored = self.record().clone();
        match stored {
            Some(record) => self.store(&record.with_wal()),
            None => {
                // A WAL without a record means the same, so no file is written. A full disk then
                // prevents no restart.
                *self.record() = Some(Record::Joining);
                Ok(())
            }
        }
    }

    /// Has the member promoted if it is a learner, unless it is to stay one.
    pub async fn promote(&self, node: &Node) {
        if self.promotes() {
            crate::promote::promote(&self.endpoints, node).await;
        }
    }

    /// For a member that has stopped because it was `removed`: whether a stopped member has its
    /// name and peer URLs, as after one start with a wrong data directory. If so, the next start
    /// sets the files aside, and replaces that member.
    ///
    /// # Errors
    /// If the credentials are refused, or the record cannot be written.
    pub async fn rejoins(&self, removed: MemberId) -> Result<bool, Error> {
        let host = &*self.endpoints.host;
        let mut waiting = Waiting::default();
        let mut silent_rounds = 0;

        // A cluster without a quorum may regain it, but a silent one may be gone for good.
        let members = loop {
            host.read_credentials().map_err(Error)?;
            let reason = match self.endpoints.survey().await?.view {
                View::Members(members) => break members,
                View::NoQuorum(cause) => cause,
                View::Silent(_) if silent_rounds == SILENT_ROUNDS_MAX => return Ok(false),
                View::Silent(cause) => {
                    silent_rounds += 1;
                    cause
                }
            };
            waiting.pause(host, "waiting to learn whether this member was replaced", reason).await;
        };

        // A successor that responds is running, and must not be replaced.
        let Some(successor) = self.identity.successor(&members, removed) else { return Ok(false) };
        for url in successor.attributes.client_urls.iter().filter(|it| self.endpoints.may_use(it)) {
            if self.endpoints.member_at(url).await == Some(successor.id) {
                return Ok(false);
            }
        }

        self.store(&Record::Removed { member: removed.get() })?;
        Ok(true)
    }

    /// Whether this member has itself promoted after it joins as a learner.
    fn promotes(&self) -> bool {
        !self.identity.as_learner && !self.endpoints.urls.is_empty()
    }

    fn check_restored(&self) -> Result<(), Error> {
        restored::check(&*self.disk, &self.paths, &self.identity, &self.endpoints.urls)
    }

    fn has_wal(&self) -> bool {
        wal::exists(&*self.disk, &self.paths.wal).unwrap_or(false)
    }

    /// Stages a restore, or returns the reason to try again.
    async fn build(
        &self,
        restorer: &mut Restorer<'_>,
        point: String,
        earlier: &mut Earlier,
    ) -> Result<Option<String>, Error> {
        tracing::warn!(point, "all initial members are empty; restoring the backup");
        earlier.built = None;
        earlier.is_staged = false;
        self.discard_staged()?;

        let token = format!("restored-{:x}", self.endpoints.host.random());
        match restorer.build(token).await {
            Ok(members) => {
                earlier.built = Some(point);
                earlier.backup_members = members;
                earlier.is_staged = true;
                Ok(None)
            }
            Err(reason) => Ok(Some(reason)),
        }
    }

    fn discard_staged(&self) -> Result<(), Error> {
        files::discard_staged(&*self.disk, &self.paths)
            .map_err(|error| Error(format!("remove an unfinished restore: {error}")))
    }

    /// Carries out the move that the record calls for, if any.
    fn move_files(&self) -> Result<(), Error> {
        let disk = &*self.disk;
        let paths = &self.paths;
        let record = self.record().clone();
        let failed = |error| Error(format!("move files in {}: {error}", paths.data.display()));

        match record {
            Some(Record::Restoring) => {
                files::install_staged(disk, paths).map_err(failed)?;
                tracing::warn!("restored the cluster from its backup");
                self.store(&Record::Restored)
            }
            Some(Record::Removed { member }) => {
                let aside = files::set_aside(disk, paths, MemberId(member)).map_err(failed)?;
                tracing::warn!("removed-member-id" = %MemberId(member), path = %aside.display(),
                    "a stopped member has replaced this one; moved the old data aside to join again");
                self.store(&Record::Joining)
            }
            _ => Ok(()),
        }
    }

    async fn observe(&self, view: View, earlier: Earlier, network: &dyn Network) -> Round {
        let mut targets = self.identity.targets(&view);
        targets.extend(earlier.backup_members.iter().flat_map(|it| it.peer_urls.clone()));
        let probes = self.probe_all(network, targets, self.probe_timeout).await;

        let mut running = BTreeSet::new();
        if let View::Members(members) = &view {
            // A peer URL can be pointed here while the former member still runs on its old host.
            let former = members.iter().filter(|member| self.identity.shares_url(member));
            for url in former.flat_map(|member| &member.attributes.client_urls) {
                if !self.client_urls.contains(url) && self.endpoints.may_use(url) {
                    running.extend(self.endpoints.member_at(url).await);
                }
            }
        }
        Round { view, probes, running, holding: None, earlier }
    }

    async fn probe_all(
        &self,
        network: &dyn Network,
        urls: BTreeSet<String>,
        timeout: Duration,
    ) -> BTreeMap<String, Probe> {
        let probe = async |url: String| (url.clone(), Self::probe(network, url, timeout).await);
        join_all(urls.into_iter().map(probe)).await.into_iter().collect()
    }

    async fn probe(network: &dyn Network, url: String, timeout: Duration) -> Probe {
        match get(network, url, REPORT_PATH, timeout).await {
            Ok(response) if response.status == 503 => Probe::Silent(
                "status 503, as from a member that waits without --join: in a new cluster, all or \
                 none need that flag"
                    .to_owned(),
            ),
            Ok(response) if response.status >= 500 => {
                Probe::Silent(format!("status {}", response.status))
            }
            Ok(response) => match serde_json::from_slice(&response.body) {
                Ok(report) => Probe::Report(report),
                Err(_) => Probe::Other,
            },
            Err(cause) => Probe::Silent(cause),
        }
    }

    /// Adds the local member and stores the response, or returns the reason to try again.
    async fn add(
        &self,
        client: &dyn Connection,
        is_learner: bool,
        view: View,
        earlier: &mut Earlier,
    ) -> Result<Option<String>, Error> {
        let response = match client.add(self.identity.peer_urls.clone(), is_learner).await {
            Ok(response) => response,
            Err(error) => {
                // The cluster's limit is below the local flag, which the next round must know.
                if error.known == Some(EtcdError::TooManyLearners)
                    && let View::Members(members) = view
                {
                    earlier.refused_among = Some(members);
                }
                return retry_reason("add this member", &error).map(Some);
            }
        };

        let (Some(header), Some(added)) = (response.header, response.member) else {
            return Err(Error("the response to MemberAdd lacks the new member".to_owned()));
        };
        let role = if is_learner { "learner" } else { "voter" };
        tracing::info!("local-member-id" = %MemberId(added.id), "added this member as a {role}");

        // A restart with a blank WAL takes its IDs from this record.
        let members = Member::list_to_json(&endpoints::members(response.members));
        self.store(&Record::Joined { cluster: header.cluster_id, member: added.id, members })?;
        Ok(None)
    }

    /// Makes `record` durable before [`report`](Self::report) can show it.
    fn store(&self, record: &Record) -> Result<(), Error> {
        if self.record().as_ref() != Some(record) {
            let stored = record.store(self.paths.state_files(&*self.disk));
            stored.map_err(|error| Error(error.to_string()))?;
            *self.record() = Some(record.clone());
        }
        Ok(())
    }

    fn record(&self) -> MutexGuard<'_, Option<Record>> {
        locked(&self.record)
    }
}

async fn get(
    network: &dyn Network,
    url: String,
    path: &str,
    timeout: Duration,
) -> Result<PeerResponse, String> {
    let request = PeerRequest {
        url,
        method: Method::Get,
        path: path.to_owned(),
        cluster: None,
        token: None,
        body: None,
        timeout,
    };
    network.request(request).await.map_err(|failure| failure.cause)
}

fn initial_of(cluster: &InitialCluster, name: &str, token: &str) -> Result<Initial, Error> {
    let members = cluster.verify_join(name).and_then(|()| cluster.members(token));
    let mut others = members.map_err(|error| Error(error.to_string()))?;
    let cluster = membership::ids::cluster_id(&others).get();
    others.retain(|member| member.attributes.name != name);
    Ok(Initial { cluster, others })
}

/// Removes the former member, or returns the reason to try again.
async fn remove(client: &dyn Connection, id: MemberId) -> Result<Option<String>, Error> {
    match client.remove(id).await {
        Ok(()) => {
            tracing::warn!("removed-member-id" = %id,
                "removed the member that had these peer URLs: it is not running, and its data is \
                 not here");
            Ok(None)
        }
        Err(error) => retry_reason(&format!("remove the former member {id}"), &error).map(Some),
    }
}

/// The reason to try again after a failed change, unless the failure is permanent.
fn retry_reason(action: &str, error: &CallError) -> Result<String, Error> {
    if let Some(denial) = endpoints::denial(error) {
        return Err(denial);
    }
    let reason = format!("failed to {action}: {}", error.cause);
    if error.known == Some(EtcdError::MemberBadUrls) { Err(Error(reason)) } else { Ok(reason) }
}
