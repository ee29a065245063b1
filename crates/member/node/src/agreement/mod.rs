//! Compares this member's data with its peers', and keeps it out of service while a majority
//! differs, or there is none (`docs/agreement.md`).
//!
//! `compare` and `respond` are the two sides of one comparison, and `round` is its result.
//! `monitor` repeats comparisons for the `fitness` core, and `hash_kv` covers the peers that have
//! no digest. `hash_vote` lets those outvote this member after an entry on which Go's releases
//! disagree. `report` and `resync` serve operators. `history` checks beforehand that the members
//! share a raft log at all, for which `committed_terms` reads that log. `hash_check` has etcd's own corruption checks, which run beside all
//! this and raise the CORRUPT alarm.
//!
//! Invariants: apart from that alarm, a member decides only about itself; a peer without a
//! comparable digest counts against it only after such an entry; no data is discarded.

mod committed_terms;
mod compare;
mod hash_check;
mod hash_kv;
mod hash_vote;
mod history;
mod monitor;
mod report;
mod respond;
mod resync;
mod round;
mod sample;

pub(crate) use self::committed_terms::committed_terms;
pub(crate) use self::hash_check::{HashChecks, HashClient, InitialError};
pub(crate) use self::history::RecoveredLog;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use apply::{DigestLog, View};
use data_dir::Paths;
use data_dir::state_file::{self, StateFile, StateFiles};
use env::{Monotonic, WallTime};
use fitness::Admission;
use jobs::{Job, JobSpec};
use member_base::{Error, Options};
use membership::history::{Record, Terms};
use mvcc::ReadView;
use proto::outage::Outage;
use startup::repair::Resynced;
use telemetry::{Kind, Registry};
use tokio::sync::Notify;
use types::{Index, MemberId, Term, locked};

use crate::pipeline::{Lifecycle, Owners, Queues};
use crate::state::{Context, KnownPeers, PublishedState};

/// The term of the entries that a bootstrap or a restore writes. Every leader has a later one.
const INITIAL_TERM: Term = Term(1);

/// What a start finds out about the member's data.
pub(crate) struct Provenance {
    log: RecoveredLog,
    terms: Terms,
    record: Record,
    digests: DigestLog,
    is_restored: bool,
    is_diverged: bool,
    is_uncompared: bool,
    is_new: bool,
    resynced_at: Index,
}

impl Provenance {
    /// Reads the markers. No restore tool writes one, so this marks a database that has data but no
    /// entry of any leader. A sole voter is its own quorum.
    pub(crate) fn load(
        markers: StateFiles<'_>,
        view: &View,
        digests: DigestLog,
        is_sole_voter: bool,
        log: RecoveredLog,
        terms: Terms,
    ) -> Result<Self, Error> {
        let is_empty = view.digest().is_empty();
        if !is_sole_voter && view.term <= INITIAL_TERM && !is_empty {
            markers.write(StateFile::Unconfirmed, "")?;
        }
        Ok(Self {
            log,
            terms,
            record: history::load_record(markers)?,
            digests,
            resynced_at: resync::resynced_at(markers, view.index)?,
            is_restored: markers.has(StateFile::Unconfirmed)?,
            is_diverged: markers.has(StateFile::Diverged)?,
            is_uncompared: markers.has(StateFile::Uncompared)?,
            is_new: is_empty && !is_sole_voter,
        })
    }
}

/// What the comparisons have found so far.
#[derive(Default)]
struct Findings {
    admission: Admission,
    /// A recomputation has contradicted the digest, so the member acts as if it had none.
    is_digest_faulty: bool,
    /// The peers that differed when they were last compared, by digest or by `HashKV`. A peer that
    /// cannot be compared stays here.
    differing: BTreeSet<MemberId>,
    /// Whether a peer differed in the last round. Only this withholds the database, because a
    /// differing peer that stays down must not keep the other members from catching up.
    is_contested: bool,
    /// The peers that responded to the last round without a comparable digest.
    without_digest: Vec<MemberId>,
    /// The peers that responded to the last round with a comparable digest, or for another index.
    with_digest: Vec<MemberId>,
    /// [`StateFile::Uncompared`] exists.
    is_uncompared: bool,
    /// A majority has another `HashKV`, and the monitor has yet to act on that.
    is_outvoted_by_hash: bool,
    /// The mod revisions of the values that differed most recently.
    suspect: Option<Range<i64>>,
    /// This member has yet to compare `suspect` with all peers, after a peer's request or return.
    is_suspect_new: bool,
    /// When a quorum last agreed, or else when the member started.
    agreed_at: Monotonic,
    resynced: Option<Resynced>,
    /// The peers of another history that an operator wants resynced, each with its start time.
    relayed_resyncs: BTreeSet<(u64, u64)>,
    /// When each member of another cluster last sent a raft request, by cluster and member ID.
    foreign: BTreeMap<(u64, u64), Monotonic>,
}

/// Compares this member's data with its peers'.
#[derive(Clone)]
pub struct AgreementService {
    context: Arc<Context>,
    state: Arc<PublishedState>,
    lifecycle: Arc<Lifecycle>,
    queues: Arc<Queues>,
    peers: Arc<KnownPeers>,
    digests: DigestLog,
    findings: Arc<Mutex<Findings>>,
    /// Notified when [`Findings::without_digest`] gains a peer.
    found_peer_without_digest: Arc<Notify>,
    resync_job: Job,
    paths: Arc<Paths>,
    started: WallTime,
    log: RecoveredLog,
    resynced_at: Index,
    scrub_interval: Duration,
    is_forced_cluster: bool,
}

impl AgreementService {
    /// Creates the service with the doubts that the member starts with.
    pub(crate) fn new(owners: &Owners, options: &Options, provenance: Provenance) -> Self {
        let Provenance {
            log,
            terms,
            record,
            digests,
            is_restored,
            is_diverged,
            is_uncompared,
            is_new,
            resynced_at,
        } = provenance;
        let agreed_at = owners.context.now();

        // The markers that the start has found decide whether the member begins out of service.
        let grace = options.settings.scaled(Admission::GRACE);
        let mut admission = Admission::new(options.enforce_agreement, grace);
        if is_restored || is_new {
            admission.await_confirmation(is_restored);
        }
        if is_diverged {
            admission.exclude();
        }
        if is_uncompared {
            owners.context.signals().request_hash_vote();
        }

        let findings = Findings { admission, is_uncompared, agreed_at, ..Findings::default() };
        let service = Self {
            context: Arc::clone(&owners.context),
            state: Arc::clone(&owners.state),
            lifecycle: Arc::clone(&owners.lifecycle),
            queues: Arc::clone(&owners.queues),
            peers: Arc::clone(&owners.peers),
            digests,
            findings: Arc::new(Mutex::new(findings)),
            found_peer_without_digest: Arc::default(),
            resync_job: owners.context.jobs().get(JobSpec::on_demand("resync-request")),
            paths: Arc::new(options.paths.clone()),
            started: owners.context.clock().wall(),
            resynced_at,
            log,
            scrub_interval: options.scrub_interval,
            is_forced_cluster: options.force_new_cluster,
        };

        // An empty change still publishes whether the database is disputed.
        service.update(|_| ());
        service.raise_fence(options, terms, record);
        service
    }

    pub(crate) fn register_gauges(&self, registry: &Registry) {
        let findings = Arc::clone(&self.findings);
        let help = "Peers whose data differed from this member's at the last comparison.";
        registry.collect("oxetcd_data_mismatch_peers", help, Kind::Gauge, move |samples| {
            samples.add("", &[], locked(&findings).differing.len() as f64);
        });
        let findings = Arc::clone(&self.findings);
        let context = Arc::downgrade(&self.context);
        let help = "Seconds since a quorum last had this member's data, or since its start.";
        registry.collect("oxetcd_agreement_age_seconds", help, Kind::Gauge, move |samples| {
            let Some(context) = context.upgrade() else { return };
            let agreed_at = locked(&findings).agreed_at;
            samples.add("", &[], context.now().since(agreed_at).as_secs_f64());
        });
    }

    /// Whether any peer's data differed when it was last compared.
    #[must_use]
    pub fn has_mismatch(&self) -> bool {
        !self.findings().differing.is_empty()
    }

    /// Whether the database must reach no peer and no backup without an operator's choice.
    #[must_use]
    pub fn is_disputed(&self) -> bool {
        self.peers.is_disputed() || self.context.outages().all().any(Outage::is_other_history)
    }

    /// The index at which a resync last replaced data that this member had served; 0 for never. A
    /// backup that began earlier may hold the replaced data.
    #[must_use]
    pub const fn resynced_at(&self) -> Index {
        self.resynced_at
    }

    pub(crate) fn admission(&self) -> Admission {
        self.findings().admission.clone()
    }

    /// Changes the admission, and has the `fitness` core act on it.
    fn update<T>(&self, change: impl FnOnce(&mut Admission) -> T) -> T {
        let mut findings = self.findings();
        let before = findings.admission.clone();
        let result = change(&mut findings.admission);
        self.peers.set_disputed(findings.admission.is_disputed(findings.is_contested));
        if findings.admission != before {
            self.context.signals().wake();
        }
        result
    }

    fn findings(&self) -> MutexGuard<'_, Findings> {
        locked(&self.findings)
    }

    fn has_outage(&self, outage: Outage) -> bool {
        self.context.outages().has(outage)
    }

    /// Reads the newest view on a blocking thread. `None` after an error, such as a compacted
    /// revision. A corrupt database also fails the member.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&ReadView) -> mvcc::Result<T> + Send + 'static,
    ) -> Option<T> {
        let view = self.state.view();
        let result = self.context.blocking(move || read(&view.read)).await?;
        // All members read a chunk at once, so an I/O error of shared storage must not stop them.
        if let Err(error @ mvcc::Error::Backend(_)) = &result
            && self.state.view().read.committed().is_damaged()
        {
            self.lifecycle.fail(format!("read the database: {error}"));
        }
        result.ok()
    }

    /// Changes the markers on a blocking thread.
    async fn change_markers(
        &self,
        change: impl FnOnce(StateFiles<'_>) -> Result<(), state_file::Error> + Send + 'static,
    ) -> Result<(), Error> {
        let context = Arc::clone(&self.context);
        let paths = Arc::clone(&self.paths);
        let work = move || context.write_gate().run(|| change(paths.state_files(context.disk())));
        let changed = self.context.blocking(work).await.flatten().ok_or(Error::Stopped)?;
        Ok(changed?)
    }
}
