//! The state of a member with `--join` or a backup: its record, its report, and its files.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use data_dir::Paths;
use env::Disk;
use futures_util::future::join_all;
use member_base::Error::{self, CannotJoin};
use member_base::{ClusterState, Env, Options};
use membership::{InitialCluster, Member};
use peer_api::{Method, Network, PeerRequest};
use proto::error::Error as EtcdError;
use types::{MemberId, locked};

use super::backup::BackupAccess;
use super::decide::{Earlier, Flags, Initial, Probe, Round, View};
use super::endpoints::{self, Endpoints, Survey};
use super::host::{CallError, Connection, Host, Settings};
use super::record::{Record, Report};
use super::waiting::Waiting;
use super::{driver, files, restored};

/// The rounds without any response after which a removed member exits.
const SILENT_ROUNDS_MAX: u32 = 3;

/// The join state of one start of a member.
pub struct Joiner {
    /// The member's flags.
    pub flags: Flags,
    client_urls: Vec<String>,
    /// The `--join` endpoints.
    pub endpoints: Endpoints,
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
        options: &Options,
        host: Box<dyn Host>,
        disk: Arc<dyn Disk>,
    ) -> Result<Self, Error> {
        let name = options.name.trim().to_owned();
        let initial = settings.initial_cluster.map(|(it, token)| initial_of(&it, &name, &token));
        let joiner = Self {
            flags: Flags {
                process: host.random(),
                name,
                peer_urls: options.peer_urls.iter().map(ToString::to_string).collect(),
                initial: initial.transpose()?,
                as_learner: settings.as_learner,
                learners_max: options.settings.learners_max,
                join_urls: settings.urls.clone(),
                restore: settings.restore,
                has_store: settings.has_store,
                allows_empty_start: options.allow_empty_start,
            },
            client_urls: options.client_urls.clone(),
            endpoints: Endpoints { urls: settings.urls, host },
            is_waiting: AtomicBool::new(false),
            reason: Mutex::default(),
            probe_timeout: settings.probe_timeout,
            disk,
            paths: options.paths.clone(),
            record: Mutex::default(),
        };

        *joiner.record() = Record::load(joiner.paths.state_files(&*joiner.disk))
            .map_err(|error| CannotJoin(error.to_string()))?;
        joiner.move_files()?;

        // A repair that crashed while it replaced the WAL must not look like a first start.
        if wal::is_replace_unfinished(&*joiner.disk, &joiner.paths.wal) {
            wal::finish_replace(&*joiner.disk, &joiner.paths.wal)
                .map_err(|error| CannotJoin(format!("finish the repair of the WAL: {error}")))?;
        }

        // A restore by `etcdutl` leaves no record.
        if joiner.record().is_none() {
            joiner.check_restored()?;
        }
        Ok(joiner)
    }

    /// Whether this directory took part in a bootstrap.
    #[must_use]
    pub fn has_bootstrapped(&self) -> bool {
        matches!(*self.record(), Some(Record::Agreed { .. }))
    }

    /// The JSON for [`peer_api::JOIN_REPORT`], which the peer listener must serve from before the
    /// member starts. `None` while the directory has no record.
    #[must_use]
    pub fn report(&self) -> Option<String> {
        let Flags { process, name, initial, restore, .. } = self.flags.clone();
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
    pub async fn rehearse(
        &self,
        me: MemberId,
        members: Vec<Member>,
        network: &dyn Network,
    ) -> Option<String> {
        let others = members.iter().filter(|member| member.id != me);
        let urls = others.flat_map(|member| member.peer_urls.clone()).collect();
        let probes = self.probe_all(network, urls).await;
        self.flags.rehearse(members, probes)
    }

    /// Sets the identity that the cluster gave to this data directory, if it joined.
    pub fn configure(&self, options: &mut Options) {
        options.added = self.record().as_ref().and_then(Record::added);
        if options.added.is_some() {
            options.cluster_state = ClusterState::Existing;
        }
    }

    /// For a member without a WAL: waits until it may create one, and sets the confirmed IDs in
    /// `options`, or until it is restored. `backup` is needed if the member has a store. Dropping
    /// the future is as safe as a crash.
    ///
    /// # Errors
    /// If the member has run before, the credentials are refused, or another member is in the way.
    pub async fn first_start(
        &self,
        env: &Env,
        options: &mut Options,
        backup: Option<&mut dyn BackupAccess>,
    ) -> Result<(), Error> {
        self.endpoints.host.read_credentials().map_err(CannotJoin)?;
        data_dir::create(&*self.disk, &self.paths)?;
        data_dir::sync_names(&*self.disk, &self.paths)?;
        self.discard_staged()?;

        self.is_waiting.store(true, Ordering::SeqCst);
        if self.flags.negotiates() {
            self.store(&self.record_or_new().without_wal())?;
        }
        let confirmed = driver::confirm(env, options, Some(self), backup, false).await;
        self.is_waiting.store(false, Ordering::SeqCst);

        options.confirmed = confirmed?;
        self.discard_staged()
    }

    /// Notes why the member waits.
    pub(super) fn note_wait(&self, reason: &str) -> Result<(), Error> {
        reason.clone_into(&mut locked(&self.reason));
        // `etcdutl` recognizes a waiting member by its record. It then accepts other files in the
        // data directory, and a WAL directory that exists.
        self.store(&self.record_or_new())
    }

    fn record_or_new(&self) -> Record {
        let stored = self.record().clone();
        stored.unwrap_or_else(|| Record::Empty { directory: self.endpoints.host.random() })
    }

    /// Accepts a directory that `etcdutl` has restored while the member waited.
    pub(super) fn adopt_restore(&self) -> Result<(), Error> {
        self.check_restored()?;
        tracing::info!("the data directory was restored; starting from it");
        if self.flags.negotiates() { self.store(&Record::Restored) } else { Ok(()) }
    }

    /// Moves the staged restore into place.
    pub(super) fn install(&self) -> Result<(), Error> {
        // The record comes first, so that a start after a crash finishes the move.
        self.store(&Record::Restoring)?;
        self.move_files()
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
            host.read_credentials().map_err(CannotJoin)?;
            let reason = match self.endpoints.survey().await?.view {
                View::Members(members) => break members,
                View::NoQuorum(cause) => cause,
                View::Silent(_) if silent_rounds == SILENT_ROUNDS_MAX => return Ok(false),
                View::Silent(cause) => {
                    silent_rounds += 1;
                    cause
                }
            };
            let message = "waiting to learn whether this member was replaced";
            host.sleep(waiting.fail(message, &reason)).await;
        };

        // A successor that responds is running, and must not be replaced.
        let Some(successor) = self.flags.successor(&members, removed) else { return Ok(false) };
        for url in successor.attributes.client_urls.iter().filter(|it| self.endpoints.may_use(it)) {
            if self.endpoints.member_at(url).await == Some(successor.id) {
                return Ok(false);
            }
        }

        self.store(&Record::Removed { member: removed.get() })?;
        Ok(true)
    }

    /// Whether this member has itself promoted after it joins as a learner.
    #[must_use]
    pub fn promotes(&self) -> bool {
        !self.flags.as_learner && !self.endpoints.urls.is_empty()
    }

    fn check_restored(&self) -> Result<(), Error> {
        restored::check(&*self.disk, &self.paths, &self.flags, &self.endpoints.urls)
    }

    fn has_wal(&self) -> bool {
        wal::exists(&*self.disk, &self.paths.wal).unwrap_or(false)
    }

    /// Stages a restore, or returns the reason to try again.
    pub(super) async fn build(
        &self,
        backup: &mut dyn BackupAccess,
        point: String,
        earlier: &mut Earlier,
    ) -> Result<Option<String>, Error> {
        tracing::warn!(point, "all initial members are empty; restoring the backup");
        earlier.built = None;
        earlier.is_staged = false;
        self.discard_staged()?;

        let token = format!("restored-{:x}", self.endpoints.host.random());
        match backup.build(token).await {
            Ok(members) => {
                earlier.built = Some(point);
                earlier.backup_members = members;
                earlier.is_staged = true;
                Ok(None)
            }
            Err(reason) => Ok(Some(reason)),
        }
    }

    pub(super) fn discard_staged(&self) -> Result<(), Error> {
        files::discard_staged(&*self.disk, &self.paths)
            .map_err(|error| CannotJoin(format!("remove an unfinished restore: {error}")))
    }

    /// Carries out the move that the record calls for, if any.
    fn move_files(&self) -> Result<(), Error> {
        let disk = &*self.disk;
        let paths = &self.paths;
        let record = self.record().clone();
        let failed = |error| CannotJoin(format!("move files in {}: {error}", paths.data.display()));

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

    /// Renews the observations in `round`. Returns a connection to a member that has a quorum.
    pub(super) async fn observe(
        &self,
        round: &mut Round,
        network: &dyn Network,
    ) -> Result<Option<Box<dyn Connection>>, Error> {
        self.endpoints.host.read_credentials().map_err(CannotJoin)?;
        let Survey { view, silent_urls, client } = self.endpoints.survey().await?;
        round.view = view;
        round.silent_urls = silent_urls;

        let mut targets = self.flags.targets(&round.view);
        targets.extend(round.earlier.backup_members.iter().flat_map(|it| it.peer_urls.clone()));
        round.probes = self.probe_all(network, targets).await;

        round.running.clear();
        if let View::Members(members) = &round.view {
            // A peer URL can be pointed here while the former member still runs on its old host.
            let former = members.iter().filter(|member| self.flags.shares_url(member));
            for url in former.flat_map(|member| &member.attributes.client_urls) {
                if !self.client_urls.contains(url) && self.endpoints.may_use(url) {
                    round.running.extend(self.endpoints.member_at(url).await);
                }
            }
        }
        Ok(client)
    }

    async fn probe_all(
        &self,
        network: &dyn Network,
        urls: BTreeSet<String>,
    ) -> BTreeMap<String, Probe> {
        let probe = async |url: String| (url.clone(), self.probe(network, url).await);
        join_all(urls.into_iter().map(probe)).await.into_iter().collect()
    }

    async fn probe(&self, network: &dyn Network, url: String) -> Probe {
        let request = PeerRequest {
            url,
            method: Method::Get,
            path: peer_api::JOIN_REPORT.path.to_owned(),
            cluster: None,
            token: None,
            body: None,
            timeout: self.probe_timeout,
        };
        match network.request(request).await {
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
    pub(super) async fn add(
        &self,
        client: &dyn Connection,
        is_learner: bool,
        round: &mut Round,
    ) -> Result<Option<String>, Error> {
        let response = match client.add(self.flags.peer_urls.clone(), is_learner).await {
            Ok(response) => response,
            Err(error) => {
                // The cluster's limit is below the local flag, which the next round must know.
                if error.known == Some(EtcdError::TooManyLearners)
                    && let View::Members(members) = &round.view
                {
                    round.earlier.refused_among = Some(members.clone());
                }
                return retry_reason("add this member", &error).map(Some);
            }
        };

        let (Some(header), Some(added)) = (response.header, response.member) else {
            return Err(CannotJoin("the response to MemberAdd lacks the new member".to_owned()));
        };
        let role = if is_learner { "learner" } else { "voter" };
        tracing::info!("local-member-id" = %MemberId(added.id), "added this member as a {role}");

        // A restart with a blank WAL takes its IDs from this record.
        let members = Member::list_to_json(&endpoints::members(response.members));
        self.store(&Record::Joined { cluster: header.cluster_id, member: added.id, members })?;
        Ok(None)
    }

    /// Makes `record` durable before [`report`](Self::report) can show it.
    pub(super) fn store(&self, record: &Record) -> Result<(), Error> {
        if self.record().as_ref() != Some(record) {
            let stored = record.store(self.paths.state_files(&*self.disk));
            stored.map_err(|error| CannotJoin(error.to_string()))?;
            *self.record() = Some(record.clone());
        }
        Ok(())
    }

    pub(super) fn record(&self) -> MutexGuard<'_, Option<Record>> {
        locked(&self.record)
    }
}

fn initial_of(cluster: &InitialCluster, name: &str, token: &str) -> Result<Initial, Error> {
    let members = cluster.verify_join(name).and_then(|()| cluster.members(token));
    let mut others = members.map_err(|error| CannotJoin(error.to_string()))?;
    let cluster = membership::ids::cluster_id(&others).get();
    others.retain(|member| member.attributes.name != name);
    Ok(Initial { cluster, others })
}

/// Removes the former member, or returns the reason to try again.
pub(super) async fn remove(client: &dyn Connection, id: MemberId) -> Result<Option<String>, Error> {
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
        return Err(CannotJoin(denial));
    }
    let reason = format!("failed to {action}: {}", error.cause);
    if error.known == Some(EtcdError::MemberBadUrls) { Err(CannotJoin(reason)) } else { Ok(reason) }
}
