//! Drives [`Fence`]: exchanges histories with the peers, and stores the member's record. Also notes
//! the raft requests of other clusters.

use std::time::Duration;

use apply::View;
use data_dir::state_file::{StateFile, StateFiles};
use env::Monotonic;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use jobs::Job;
use member_base::{Env, Error, Options};
use membership::history::{Fence, History, Local, Record, Response, Start, Terms};
use peer_api::routes;
use proto::outage::Outage;
use proto::oxetcd::v1::{ForeignRequest, ResyncRequest};
use raft::{MemoryStorage, Storage as _};
use types::{ClusterId, Index, MemberId};

use super::{AgreementService, INITIAL_TERM};

/// The pause between two steps of a settled member, and between two attempts to store the record.
const INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two log lines about the same peers.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// How long another cluster's request is reported, and for how many senders.
const FOREIGN_PERIOD: Duration = Duration::from_secs(10);
const FOREIGN_SENDERS_MAX: usize = 16;

/// What the fence needs to know of the raft log at the start.
#[derive(Clone, Copy)]
pub(crate) struct RecoveredLog {
    start: Start,
    committed: Index,
}

impl RecoveredLog {
    /// Only a restore, also Go's, leaves data or a vote in the first term.
    pub(crate) fn new(storage: &MemoryStorage, view: &View, env: &Env) -> Self {
        let state = storage.initial_state().0;
        let has_initial_vote = state.term == INITIAL_TERM.get() && state.vote != 0;
        let start = if storage.term(storage.last_index()).is_ok_and(|term| term > INITIAL_TERM) {
            Start::Used
        } else if !view.digest().is_empty() || has_initial_vote {
            Start::Restored((env.randomness)().next_u64().max(1))
        } else {
            Start::Empty
        };
        Self { start, committed: Index(state.commit) }
    }

    /// Whether the view lacks entries that were committed before the start.
    fn is_replaying(self, view: &View) -> bool {
        self.start == Start::Used && view.index < self.committed
    }
}

/// The last log line about a peer with another history.
struct Logged {
    at: Monotonic,
    outage: Option<Outage>,
}

/// Reads the record. The peers supply a corrupt one again.
pub(super) fn load_record(files: StateFiles<'_>) -> Result<Record, Error> {
    match files.parse(StateFile::History, Record::parse) {
        Err(error) if error.is_malformed() => {
            tracing::error!(%error, "taking this member's history from its peers");
            Ok(Record::default())
        }
        record => Ok(record?.unwrap_or_default()),
    }
}

impl AgreementService {
    /// Creates the fence from the stored record. This must precede the first raft message.
    pub(super) fn raise_fence(&self, options: &Options, terms: Terms, record: Record) {
        let own = History {
            member: self.context.member_id().get(),
            started_unix_ns: self.started.0,
            name: options.name.clone(),
            client_urls: options.client_urls.clone(),
            ..Default::default()
        };

        let view = self.state.view();
        let election = self.context.settings().election;
        let start = self.log.start;
        *self.context.fence() = Fence::new(own, start, terms, record, &view.cluster, election);
        self.step_fence(|_, _| {});
    }

    /// Gives the fence an input, and returns this member's history after it.
    fn step_fence(&self, input: impl FnOnce(&mut Fence, Local<'_>)) -> History {
        let view = self.state.view();
        let raft = self.state.raft_status();
        let local = Local {
            now: self.context.now(),
            cluster: &view.cluster,
            has_entries: self.log.start == Start::Used || raft.last.0 > INITIAL_TERM,
            is_replaying: self.log.is_replaying(&view),
            has_leader: self.state.has_leader(),
            is_ready: self.lifecycle.is_ready(),
            is_confirmed: !self.admission().is_unconfirmed(),
        };

        let mut fence = self.context.fence();
        let before = fence.own().outage();
        input(&mut fence, local);
        fence.step(local);
        self.lifecycle.follow_removal(&fence, self.context.outages());

        // The `fitness` core sets the outage, so it must see the change.
        if fence.own().outage() != before {
            self.context.signals().wake();
        }
        fence.own().clone()
    }

    /// Serves `POST /members/history`.
    pub(crate) fn exchange_history(&self, its: History) -> History {
        let is_due = self.findings().relayed_resyncs.remove(&(its.member, its.started_unix_ns));
        let mut own = self.step_fence(|fence, local| fence.on_request(its, local.now));
        own.requests_resync = is_due;
        own
    }

    /// Queries the peers that the fence names, for as long as the member runs.
    pub(crate) async fn check_histories(self, job: Job) {
        let mut pending = FuturesUnordered::new();
        let mut logged = None;
        loop {
            let was_ready = self.lifecycle.is_ready();
            let was_removed = self.has_outage(Outage::Removed);

            let mut connected = self.state.other_members();
            connected.retain(|it| self.peers.transport().active_since(it.id).is_some());
            let now = self.context.now();
            let mut due = Vec::new();
            let own = self.step_fence(|fence, local| {
                due = fence.queries(local, |id| connected.iter().any(|it| it.id == id));
            });
            pending.extend(due.into_iter().map(|id| self.query_history(id, own.clone())));

            self.log_other_histories(&own, now, &mut logged);
            job.succeeded();

            // Until the fence has settled, raft may be waiting for it, so it steps at every tick.
            let is_settled = was_ready && self.context.fence().is_settled();
            let pause = if is_settled { INTERVAL } else { self.context.settings().tick };
            let step = async {
                self.store_record().await;
                let is_reported = |_| !was_removed && self.has_outage(Outage::Removed);
                let reported = self.context.outages().wait_for(is_reported);
                let _ = self.context.timeout(self.context.until_tick(pause), reported).await;
            };

            // The queries run during the pause, and those that are unfinished carry over to the
            // next.
            let responses = async {
                while pending.next().await.is_some() {}
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                () = responses => {}
                () = step => {}
            }
        }
    }

    /// Logs a mismatch when it begins, changes or is resolved, and again in each [`LOG_INTERVAL`].
    fn log_other_histories(&self, own: &History, now: Monotonic, logged: &mut Option<Logged>) {
        // A forced start may have yet to apply the removal of the peers whose logs conflict.
        if !own.conflicting.is_empty() && self.log.is_replaying(&self.state.view()) {
            return;
        }

        let outage = own.outage();
        let shut_out = own.shut_out.iter().copied().map(MemberId).find(|id| self.is_present(*id));
        if shut_out.is_none() && outage.is_none() && logged.is_some() {
            *logged = None;
            tracing::info!("no peer has another history any more");
        }

        if let Some(last) = logged
            && (now.since(last.at) >= LOG_INTERVAL || last.outage != outage)
        {
            *logged = None;
        }

        let has_mismatch = outage.is_some() || shut_out.is_some();
        if logged.is_none() && has_mismatch {
            log_mismatch(own, shut_out);
            *logged = Some(Logged { at: now, outage });
        }
    }

    /// Whether `id` is a member, or has reported lately. Any other peer stays shut out in silence.
    fn is_present(&self, id: MemberId) -> bool {
        let sides = self.context.fence().sides(self.context.now());
        sides.iter().any(|it| it.member == id.get())
            || self.state.view().cluster.member(id).is_some()
    }

    async fn store_record(&self) {
        let Some(record) = self.context.fence().unstored() else { return };
        let text = record.text();
        match self.change_markers(move |files| files.write(StateFile::History, &text)).await {
            Ok(()) => self.context.fence().on_stored(record),
            Err(error) => {
                tracing::warn!(%error, "failed to record this member's history; retrying");
                self.context.sleep(INTERVAL).await;
            }
        }
    }

    /// Stores what the job had yet to store when the member stopped. The next start could not find
    /// the terms before a recent snapshot in the WAL, and would miss a conflict in them. Blocks.
    pub(crate) fn store_last_record(&self) {
        let Some(record) = self.context.fence().unstored() else { return };
        let files = self.paths.state_files(self.context.disk());
        if let Err(error) = files.write(StateFile::History, &record.text()) {
            tracing::warn!(%error, "failed to record this member's history");
        }
    }

    async fn query_history(&self, id: MemberId, own: History) {
        let member = self.state.view().cluster.member(id).cloned().unwrap_or_default();
        let client = self.context.peer_client(self.context.settings().peer_timeout());
        let response = match client.query(routes::HISTORY, &member, &own).await {
            Ok(its) => Response::History(Box::new(its)),
            Err(error) if error.is_not_found() => Response::Unsupported,
            Err(_) => Response::Failed,
        };

        let is_due = matches!(&response, Response::History(its) if its.requests_resync);
        let own = self.step_fence(|fence, local| fence.on_response(id, response, local.now));
        if is_due
            && own.outage().is_some()
            && let Err(error) = self.resync(ResyncRequest { member: own.member, from: 0 }).await
        {
            tracing::error!(%error, "failed to begin the resync that a peer has relayed");
        }
    }

    /// Notes that `member` of another `cluster` has sent a raft request to this member's URL.
    pub fn note_foreign_request(&self, cluster: ClusterId, member: MemberId) {
        let now = self.context.now();
        let mut findings = self.findings();
        if findings.foreign.len() >= FOREIGN_SENDERS_MAX {
            findings.foreign.pop_first();
        }
        findings.foreign.insert((cluster.get(), member.get()), now);
    }

    pub(super) fn foreign_requests(&self) -> Vec<ForeignRequest> {
        let now = self.context.now();
        let findings = self.findings();
        let recent = findings.foreign.iter().filter(|(_, at)| now.since(**at) < FOREIGN_PERIOD);
        recent.map(|(&(cluster, member), _)| ForeignRequest { cluster, member }).collect()
    }
}

/// Logs that a quorum has another history, or else that this member shuts a peer out.
fn log_mismatch(own: &History, shut_out: Option<MemberId>) {
    if own.is_superseded {
        tracing::error!(
            "a quorum of the voters has another history, because of a restore; to take it, and set \
             this member's database and WAL aside, run: etcdctl member resync {:x}",
            own.member
        );
    } else if own.conflicts_with_quorum {
        tracing::error!(
            "a quorum of the voters lacks entries that this member has committed, as after a start \
             on old or empty data directories; this member keeps its files, and etcdctl doctor \
             shows both sides and the commands to choose one"
        );
    } else if let Some(peer) = shut_out.filter(|peer| own.conflicting.contains(&peer.get())) {
        tracing::error!("remote-peer-id" = %peer,
            "exchanging no raft messages with a peer, because their committed entries conflict, as \
             after a quorum's start on old or empty data directories; etcdctl doctor shows both \
             sides and the commands to choose one");
    } else if let Some(peer) = shut_out {
        tracing::warn!("remote-peer-id" = %peer,
            "exchanging no raft messages with a peer, because only one of the two was restored; \
             etcdctl doctor shows both sides and the commands to choose one");
    }
}
