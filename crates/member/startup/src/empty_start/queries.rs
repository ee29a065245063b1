//! Keeps a member that lost its data from starting under its old ID.
//!
//! Such a member has forgotten its votes and the entries it acknowledged, so it could help elect a
//! leader that lacks committed entries. A member with an empty WAL therefore queries its peers for
//! whether it has run before, and exits if one reports that it has. A voter repeats the queries until
//! enough peers have responded (`witnesses`), without a time limit.
//!
//! If a member has skipped the wait, a leader's message still shows its loss later.

use std::time::Duration;

use env::Monotonic;
use fitness::StatusRequest;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use membership::Member;
use peer_api::{
    FirstStart, MemberList, NoBody, PeerClient, PeerError, PeerResponse, Response as _, routes,
};
use proto::version::{V3_6, Version};
use types::{ClusterId, MemberId};

use super::witnesses::{Outcome, Witnesses};
use super::{BootContext, is_first_start};
use crate::error::Error;
use crate::foreign_peers::{self, ForeignPeer};
use crate::options::ClusterState;

/// The pause between two rounds of queries: the interval at which a running member dials its peers.
const ROUND_PAUSE: Duration = Duration::from_millis(100);
/// Members that start together wait less than this, and report nothing.
const REPORT_AFTER: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

const HINT: &str = "Start those members, or correct what keeps them from responding. A first \
    bootstrap of three needs all three. If this member is certain never to have run, \
    --strict-reconfig-check=false skips the wait. If it has run and lost its data, that flag can \
    lose acknowledged writes.";

/// Whether `members` shows that member `id` has run: it publishes its client URLs before it serves.
pub(super) fn has_run(members: &[Member], id: MemberId) -> bool {
    members.iter().any(|member| member.id == id && member.has_published())
}

/// The identity under which a member is about to start.
pub(super) struct Candidate {
    pub(super) cluster: ClusterId,
    pub(super) me: MemberId,
    /// Includes the local member.
    pub(super) members: Vec<Member>,
    /// Whether the directory shows that this ID is new, so that silent peers do not matter.
    pub(super) is_known_to_be_new: bool,
}

impl BootContext<'_> {
    /// Returns the members once `candidate` may start. A running cluster can change them meanwhile.
    ///
    /// # Errors
    /// If a peer knows that the member has run, or the peers run in another cluster.
    pub(super) async fn rule_out_data_loss(
        &self,
        candidate: Candidate,
    ) -> Result<Vec<Member>, Error> {
        let Candidate { cluster, me, members, is_known_to_be_new } = candidate;
        let is_voter = members.iter().any(|member| member.id == me && !member.is_learner);
        if is_known_to_be_new || !is_voter || !self.options.settings.strict_reconfig_check {
            self.query_lists(me, &members).await?;
            return Ok(members);
        }

        // A joining member has only a copy of one peer's list, which must not count twice.
        let is_bootstrap = self.options.cluster_state == ClusterState::New;
        if is_bootstrap {
            let list = MemberList { cluster, members: members.clone() }.write();
            self.env
                .network
                .report(FirstStart::Lists(PeerResponse { cluster: Some(cluster), ..list }));
        }

        let began = self.env.clock.now();
        let mut witnesses = Witnesses::new(me, members, is_bootstrap);
        let mut log = WaitLog::default();
        loop {
            let lists = self.query_lists(me, witnesses.members()).await?;
            let foreign = Vec::from_iter(lists.iter().filter_map(|it| it.foreign(cluster)));
            let round = self.judge(cluster, lists).await;
            let now = self.env.clock.now();
            witnesses.record(now, round);

            self.check_directory_is_unchanged()?;
            if witnesses.are_enough() {
                return Ok(witnesses.members().to_vec());
            }

            let mut reason = format!(
                "this member has no data, and too few peers confirm that it is new; waiting for {}",
                witnesses.describe_missing()
            );
            match foreign_peers::mismatch(cluster, me, witnesses.members(), foreign) {
                Some(mismatch) if is_bootstrap && mismatch.has_common_member => {
                    return Err(mismatch.error);
                }
                Some(mismatch) if is_bootstrap => reason = mismatch.error.to_string(),
                _ => {}
            }

            self.env.network.report(FirstStart::Waits);
            if now.since(began) >= REPORT_AFTER {
                log.write(now, reason);
                if witnesses.has_quorum() {
                    self.env.network.report(FirstStart::WaitsWithQuorum);
                }
            }
            self.env.tasks.sleep(ROUND_PAUSE).await;
        }
    }

    fn peer_client(&self) -> PeerClient<'_> {
        PeerClient::new(&*self.env.network, self.options.settings.peer_timeout())
    }

    /// Queries each URL of the other `members`. Fails as soon as a list shows that `me` has run.
    async fn query_lists(&self, me: MemberId, members: &[Member]) -> Result<Vec<Query>, Error> {
        let client = self.peer_client();
        let mut pending = FuturesUnordered::new();
        for peer in members.iter().filter(|member| member.id != me) {
            pending.extend(peer.peer_urls.iter().map(|url| async move {
                let result = client.query_url(routes::MEMBERS, url, &NoBody).await;
                Query { peer: peer.id, url: url.clone(), result }
            }));
        }

        let mut queries = Vec::new();
        while let Some(query) = pending.next().await {
            if query.result.as_ref().is_ok_and(|list| has_run(&list.members, me)) {
                return Err(match self.options.cluster_state {
                    ClusterState::New => Error::AlreadyBootstrapped { member: me },
                    ClusterState::Existing => Error::LostData { member: me },
                });
            }
            queries.push(query);
        }
        Ok(queries)
    }

    /// Decides what each query is worth to a member of `cluster`.
    async fn judge(&self, cluster: ClusterId, queries: Vec<Query>) -> Vec<(MemberId, Outcome)> {
        let judge = async |Query { peer, url, result }| {
            let outcome = match result {
                Ok(list) if list.cluster != cluster => Outcome::Silent(format!(
                    "it is in cluster {}, and this member in {cluster}; compare their \
                     --initial-cluster and --initial-cluster-token",
                    list.cluster
                )),
                Ok(list) if list.members.is_empty() => {
                    Outcome::Silent("it lists no members yet".to_owned())
                }
                Ok(list) if self.may_be_go_3_5(&url, cluster).await => {
                    Outcome::ListedDuringReplay(list.members)
                }
                Ok(list) => Outcome::Listed(list.members),
                Err(PeerError::NoAnswer(failure)) if failure.is_tls_refusal => {
                    Outcome::TlsRefusal(failure.cause)
                }
                Err(PeerError::Refused { status: 503, .. }) => Outcome::Silent(
                    "it has no data either, and its log says why it waits; in a new cluster, all \
                     members need --initial-cluster-state=new, and all or none need --join"
                        .to_owned(),
                ),
                Err(error) => Outcome::Silent(error.to_string()),
            };
            (peer, outcome)
        };
        futures_util::future::join_all(queries.into_iter().map(judge)).await
    }

    async fn may_be_go_3_5(&self, url: &str, cluster: ClusterId) -> bool {
        // oxetcd can report version 3.5 too. Go lacks this route, and never responds with 503.
        let client = self.peer_client().of_cluster(cluster);
        let status = client.query_url(routes::STATUS, url, &StatusRequest::default()).await;
        if matches!(status, Ok(_) | Err(PeerError::Refused { status: 503, .. })) {
            return false;
        }

        let versions = client.query_url(routes::VERSION, url, &NoBody).await.ok();
        let server = versions.and_then(|versions| versions.server.parse::<Version>().ok());
        server.is_none_or(|server| server < V3_6)
    }

    /// A volume may be mounted during the wait. A first start would then delete its snapshots, or
    /// pair its WAL with the database that the mount hides.
    fn check_directory_is_unchanged(&self) -> Result<(), Error> {
        let disk = &*self.env.disk;
        let paths = &self.options.paths;
        if is_first_start(disk, paths) && disk.exists(&paths.database()).unwrap_or(false) {
            return Ok(());
        }
        Err(Error::DirectoryChanged { dir: paths.data.clone() })
    }
}

/// One `GET /members`.
struct Query {
    peer: MemberId,
    url: String,
    result: Result<MemberList, PeerError>,
}

impl Query {
    fn foreign(&self, own: ClusterId) -> Option<ForeignPeer> {
        ForeignPeer::of(self.peer, &self.url, self.result.as_ref().ok()?, own)
    }
}

/// Logs the reason of a wait when it changes, and otherwise at [`LOG_INTERVAL`].
#[derive(Default)]
struct WaitLog {
    last: Option<(Monotonic, String)>,
}

impl WaitLog {
    fn write(&mut self, now: Monotonic, reason: String) {
        let is_due = self.last.as_ref().is_none_or(|(at, last)| {
            now.since(*at) >= if *last == reason { LOG_INTERVAL } else { REPORT_AFTER }
        });
        if is_due {
            tracing::warn!(reason, hint = HINT, "waiting to join the cluster");
            self.last = Some((now, reason));
        }
    }
}
