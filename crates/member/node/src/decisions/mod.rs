//! Drives the `fitness` core, which decides whether this member serves and leads.
//!
//! One task collects the core's inputs from the services (`own`), polls the peers (`poll`), and
//! performs the actions. Jobs run concurrently within that task, so none delays a decision.

mod own;
mod poll;

use std::sync::Arc;

use env::Monotonic;
use fitness::{Action, Core, Job, Peer, Reason, Report};
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use member_base::Options;
use types::Index;

use crate::agreement::AgreementService;
use crate::cluster::ClusterService;
use crate::disk::DiskGuard;
use crate::pipeline::{Lifecycle, Owners};
use crate::raft_client::RaftClient;
use crate::state::{Context, KnownPeers, PublishedState};

/// The parts of the member that the core observes and acts on.
pub(crate) struct Decisions {
    settings: fitness::Settings,
    context: Arc<Context>,
    state: Arc<PublishedState>,
    lifecycle: Arc<Lifecycle>,
    peers: Arc<KnownPeers>,
    raft: Arc<RaftClient>,
    agreement: AgreementService,
    cluster: ClusterService,
    disk: DiskGuard,
}

/// The result of a job.
enum Outcome {
    Done,
    Failed,
    /// The arguments of [`Peer::on_poll`].
    Polled {
        began: Monotonic,
        report: Option<Report>,
        matched: Index,
    },
}

struct Driver {
    member: Arc<Decisions>,
    core: Core,
    peers: Vec<Peer>,
    jobs: FuturesUnordered<BoxFuture<'static, (Job, Outcome)>>,
    /// The current reasons that have a line in the log.
    logged: Vec<Reason>,
}

impl Decisions {
    pub(crate) fn new(
        owners: &Owners,
        raft: &Arc<RaftClient>,
        options: &Options,
        agreement: &AgreementService,
        cluster: &ClusterService,
        disk: &DiskGuard,
    ) -> Arc<Self> {
        Arc::new(Self {
            settings: fitness::Settings {
                id: owners.context.member_id(),
                tick: options.settings.tick,
                election: options.settings.election,
                priority: options.settings.leader_priority,
                enforces_agreement: options.enforce_agreement,
                has_hash_checks: options.checks.period.or(options.checks.compaction).is_some(),
                guards_disk: disk.guards_disk(),
            },
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            lifecycle: Arc::clone(&owners.lifecycle),
            peers: Arc::clone(&owners.peers),
            raft: Arc::clone(raft),
            agreement: agreement.clone(),
            cluster: cluster.clone(),
            disk: disk.clone(),
        })
    }

    /// Sets the outages that the member starts with, and returns the task.
    pub(crate) fn start(self: Arc<Self>, task: jobs::Job) -> impl Future<Output = ()> + Send {
        let context = Arc::clone(&self.context);
        let mut leadership = self.state.watch_leadership();
        let mut outages = context.outages().subscribe();
        let mut driver = Driver {
            member: self,
            core: Core::default(),
            peers: Vec::new(),
            jobs: FuturesUnordered::new(),
            logged: Vec::new(),
        };

        // This step runs before the task does, so that the initial outages are set on return.
        driver.step();
        async move {
            loop {
                tokio::select! {
                    biased;
                    Some((job, outcome)) = driver.jobs.next() => driver.finish(job, outcome),
                    () = context.signals().woken() => {}
                    _ = leadership.changed() => {}
                    _ = outages.changed() => {}
                    () = context.tick(driver.core.interval()) => {}
                }
                driver.step();
                task.succeeded();
            }
        }
    }

    async fn run(&self, job: Job) -> Outcome {
        let outcome = |has_succeeded| if has_succeeded { Outcome::Done } else { Outcome::Failed };
        match job {
            Job::Poll(id) => return self.poll(id).await,
            Job::HandOver(to, cause) => return outcome(self.cluster.hand_over(to, cause).await),
            Job::CatchUp => return outcome(self.raft.linearize().await.is_ok()),
            Job::ReleasePages => self.disk.release_compacted_pages().await,
            Job::RaiseAlarm => self.disk.raise_alarm().await,
            Job::DisarmAlarm => self.disk.disarm_alarm().await,
            Job::DisarmAbandoned(owner, at) => self.disk.disarm_abandoned(owner, at).await,
            Job::SyncAttribution => self.disk.sync_attribution().await,
            Job::Resync => self.agreement.restart_for_resync().await,
        }
        Outcome::Done
    }
}

impl Driver {
    fn step(&mut self) {
        let member = &self.member;
        let signals = self.member.context.signals();

        let mut own = member.own();
        signals.deliver(&mut own);
        own.disk.has_demand = member.disk.take_demand();
        member.update_peers(&mut self.peers);

        let actions = self.core.step(member.context.now(), &own, &self.peers);
        let conclusions = self.core.conclusions();
        signals.publish(conclusions);

        // A reason is logged once, and again only after it has been absent.
        let is_starting = own.outage.is_some_and(proto::outage::Outage::is_startup);
        self.logged.retain(|reason| conclusions.reasons.contains(reason));
        for &reason in &conclusions.reasons {
            if reason.is_logged(is_starting) && !self.logged.contains(&reason) {
                self.logged.push(reason);
                tracing::warn!("this member {}", reason.text(&|id| id.to_string()));
            }
        }

        for action in actions {
            match action {
                Action::Outage(outage, applies) => member.context.outages().set(outage, applies),
                Action::Standing(verdict) => member.disk.set_verdict(verdict),
                Action::Window(bytes) => member.context.disk_space().set_window(bytes),
                Action::Successor(to) => signals.announce_successor(to),
                Action::Start(job) => {
                    let member = Arc::clone(member);
                    self.jobs.push(Box::pin(async move { (job, member.run(job).await) }));
                }
            }
        }
    }

    fn finish(&mut self, job: Job, outcome: Outcome) {
        let has_succeeded = !matches!(outcome, Outcome::Failed);
        self.core.finish(self.member.context.now(), job, has_succeeded);

        if let Outcome::Polled { began, report, matched } = outcome
            && let Some(peer) = self.peers.iter_mut().find(|peer| job == Job::Poll(peer.id))
        {
            peer.on_poll(began, report, matched);
        }
    }
}
