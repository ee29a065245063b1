//! The driver of `decide`: gathers each round, carries out its step, and keeps the record.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::Disk;
use futures_util::future::join_all;
use membership::{InitialCluster, Member};
use node::data_dir::{self, Paths};
use node::peer_api::{Method, Network, PeerRequest};
use node::{ClusterState, Node, Options};
use proto::error::Error as EtcdError;
use types::MemberId;

use crate::Error;
use crate::decide::{Identity, Initial, Probe, Round, Step, View};
use crate::endpoints::{self, Endpoints, Survey};
use crate::host::{CallError, Connection, Host, Settings};
use crate::record::{Record, Report};
use crate::waiting::Waiting;

/// The path on the peer listener that must serve [`Joiner::report`], from before the member starts.
pub const REPORT_PATH: &str = "/members/join";

/// The join state of one start of a member.
pub struct Joiner {
    identity: Identity,
    client_urls: Vec<String>,
    endpoints: Endpoints,
    as_learner: bool,
    probe_timeout: Duration,
    disk: Arc<dyn Disk>,
    paths: Paths,
    /// `None` until [`Self::first_start`] has stored one.
    record: Mutex<Option<Record>>,
}

impl Joiner {
    /// Reads the record in the data directory. Changes nothing.
    ///
    /// # Errors
    /// If the record cannot be read, or `--initial-cluster` is invalid.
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
            },
            client_urls: settings.client_urls,
            endpoints: Endpoints { urls: settings.urls, host },
            as_learner: settings.as_learner,
            probe_timeout: settings.probe_timeout,
            disk,
            paths: settings.paths,
            record: Mutex::default(),
        };
        let path = joiner.path();
        *joiner.record() = Record::load(&*joiner.disk, &path)
            .map_err(|error| Error(format!("read {}: {error}", path.display())))?;
        Ok(joiner)
    }

    /// The JSON for [`REPORT_PATH`]; `None` while the directory has no record.
    #[must_use]
    pub fn report(&self) -> Option<String> {
        let Identity { process, name, initial, .. } = self.identity.clone();
        let (initial_cluster, record) = (initial.map(|it| it.cluster), self.record().clone()?);
        serde_json::to_string(&Report { process, name, initial_cluster, record }).ok()
    }

    /// Sets the identity that the cluster gave to this data directory, if it joined.
    pub fn configure(&self, options: &mut Options) {
        options.admission = self.record().as_ref().and_then(Record::admission);
        if options.admission.is_some() {
            options.cluster_state = ClusterState::Existing;
        }
    }

    /// For a member without a WAL: waits until it is added, or else until it may bootstrap.
    /// Dropping the future is as safe as a crash.
    ///
    /// # Errors
    /// If the credentials are refused, or another member is in the way.
    pub async fn first_start(&self, network: &dyn Network) -> Result<(), Error> {
        let host = &*self.endpoints.host;
        host.read_credentials().map_err(Error)?;
        let created = data_dir::create(&*self.disk, &self.paths)
            .and_then(|()| data_dir::sync_names(&*self.disk, &self.paths));
        created.map_err(|error| Error(error.to_string()))?;
        let stored = self.record().clone();
        let mut record = stored.unwrap_or(Record::Empty { directory: host.random() }).without_wal();
        self.store(&record)?;
        let mut waiting = Waiting::default();
        loop {
            host.read_credentials().map_err(Error)?;
            let Survey { view, client } = self.endpoints.survey().await?;
            let round = self.observe(view, network).await;
            let failure = match (self.identity.decide(&record, &round), client) {
                (Step::Wait(reason), _) => Some(reason),
                (Step::Fail(reason), _) => return Err(Error(reason)),
                (Step::Store(next), _) => {
                    record = next;
                    self.store(&record).map(|()| None)?
                }
                (Step::Bootstrap, _) => {
                    tracing::info!("all initial members confirm that the cluster is new");
                    return Ok(());
                }
                (Step::Remove(id), Some(client)) => remove(&*client, id).await?,
                (Step::Add, Some(client)) => match self.add(&*client, &round.view).await? {
                    None => return Ok(()),
                    failure => failure,
                },
                (Step::Remove(_) | Step::Add, None) => unreachable!("a change needs a member list"),
            };
            if let Some(reason) = failure {
                waiting.pause(host, "waiting to join the cluster", reason).await;
            }
        }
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
                // No file is needed to tell that from a WAL, so a full disk prevents no restart.
                *self.record() = Some(Record::Joining);
                Ok(())
            }
        }
    }

    /// Has the member promoted if it is a learner, unless it is to stay one.
    pub async fn promote(&self, node: &Node) {
        if !self.as_learner {
            crate::promote::promote(&self.endpoints, node).await;
        }
    }

    async fn observe(&self, view: View, network: &dyn Network) -> Round {
        let probe = async |url: String| (url.clone(), self.probe(network, url).await);
        let probes = join_all(self.identity.targets(&view).into_iter().map(probe)).await;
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
        Round { view, probes: probes.into_iter().collect(), running }
    }

    async fn probe(&self, network: &dyn Network, url: String) -> Probe {
        let request = PeerRequest {
            url,
            method: Method::Get,
            path: REPORT_PATH.to_owned(),
            cluster: None,
            token: None,
            body: None,
            timeout: self.probe_timeout,
        };
        match network.request(request).await {
            Ok(response) if response.status >= 500 => {
                Probe::Silent(format!("status {}", response.status))
            }
            Ok(response) => {
                serde_json::from_slice(&response.body).map_or(Probe::Other, Probe::Report)
            }
            Err(cause) => Probe::Silent(cause),
        }
    }

    /// Adds the local member and stores its admission, or returns the reason to try again.
    async fn add(&self, client: &dyn Connection, view: &View) -> Result<Option<String>, Error> {
        let response = match client.add_learner(self.identity.peer_urls.clone()).await {
            Ok(response) => response,
            Err(error) => {
                let reason = retry_reason("add this member", &error)?;
                return Ok(Some(match (error.known, view) {
                    (Some(EtcdError::TooManyLearners), View::Members(members)) => {
                        format!("{reason}: {}", learners(members))
                    }
                    _ => reason,
                }));
            }
        };
        let (Some(header), Some(added)) = (response.header, response.member) else {
            return Err(Error("the response to MemberAdd lacks the new member".to_owned()));
        };
        tracing::info!("local-member-id" = %MemberId(added.id), "added this member as a learner");
        let members = Member::list_to_json(&endpoints::members(response.members));
        self.store(&Record::Joined { cluster: header.cluster_id, member: added.id, members })?;
        Ok(None)
    }

    fn store(&self, record: &Record) -> Result<(), Error> {
        if self.record().as_ref() != Some(record) {
            let path = self.path();
            let stored = record.store(&*self.disk, &path);
            stored.map_err(|error| Error(format!("write {}: {error}", path.display())))?;
            *self.record() = Some(record.clone());
        }
        Ok(())
    }

    fn record(&self) -> MutexGuard<'_, Option<Record>> {
        self.record.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn path(&self) -> PathBuf {
        self.paths.snap.with_file_name("join")
    }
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

/// Names the learners that are in the way.
fn learners(members: &[Member]) -> String {
    let learners = members.iter().filter(|member| member.is_learner);
    let ids: Vec<String> = learners.map(|learner| learner.id.to_string()).collect();
    format!("waiting for the promotion or removal of a learner [{}]", ids.join(" "))
}
