//! Assembles a member: recovers its storage, then wires up the shared state, the drivers and the
//! services.

use std::sync::Arc;

use apply::View;
use auth::TokenProvider;
use member_base::{Checks, Env, Error, Options};
use peer_api::Identity;
use proto::version::Version;
use raft::{Config, RawNode, Storage as _, StorageWrites};
use snap::Snapshots;
use startup::bootstrap::{
    self, Booted, auth_index, check_no_running_quorum, check_not_lost, check_restored_wal,
    discard_leftovers, learner_entries,
};
use startup::database::{self, Loaded};
use startup::repair::{Repairs, check_rollback, register_repair_counts, resync_if_requested};
use telemetry::Registry;
use types::{ClusterId, Index, MemberId};

use crate::agreement::{HashClient, InitialError, Provenance, RecoveredLog, committed_terms};
use crate::cluster::Claims;
use crate::handle::Node;
use crate::index_saver::IndexSaver;
use crate::pipeline::apply::{ApplyCore, ApplyDriver};
use crate::pipeline::commit::{CommitCore, CommitDriver};
use crate::pipeline::raft::{
    DataLossGuard, Failover, READ_RETRY_INTERVAL, RaftCore, RaftDriver, RaftLogger,
};
use crate::pipeline::wal::{WalDriver, WalWriter};
use crate::pipeline::watch::WatchDriver;
use crate::pipeline::{Drivers, Intervals, Owners, ReadWaiter};
use crate::snapshot::Installer;
use crate::state::{
    Context, KnownPeers, LeaseDeadlines, PublishedState, RequestIds, TokenTable, register_gauges,
};

/// A member that is wired up but not running yet.
pub(crate) struct Assembled {
    pub(crate) node: Node,
    pub(crate) owners: Owners,
    pub(crate) drivers: Drivers,
}

/// Builds a member from its files, creating them or repairing them from peers if needed.
pub(crate) async fn assemble(
    env: &Env,
    registry: &Registry,
    options: &Options,
) -> Result<Assembled, Error> {
    // These two checks change no file, and come first so that a refused start changes none.
    Box::pin(check_no_running_quorum(env, options)).await?;
    Box::pin(check_restored_wal(env, options)).await?;
    discard_leftovers(&*env.disk, &options.paths)?;

    let resynced = Box::pin(resync_if_requested(env, options)).await?;
    // After a resync, the initial corruption check could refuse the start: other peers may still
    // wait for their resync, and after a failed one this member still differs.
    let checks = Checks { initial: options.checks.initial && resynced.is_none(), ..options.checks };
    let options = &Options { checks, ..options.clone() };

    // Each corrupt file that an attempt finds is repaired, and the attempt is repeated.
    let mut repairs = Repairs::begin(env, options)?;
    let assembled = loop {
        match Box::pin(assemble_once(env, registry, options)).await {
            Ok(assembled) => break assembled,
            Err(error) => repairs.repair_after(error).await?,
        }
    };

    register_repair_counts(&*env.disk, &options.paths, registry);
    assembled.node.agreement().set_resynced(resynced);
    assembled.node.agreement().register_gauges(registry);
    Ok(assembled)
}

/// One attempt, with the steps of Go's `NewServer`: opens the database and the WAL in one of the
/// three start modes, loads the state, starts the transport, and builds the drivers.
async fn assemble_once(
    env: &Env,
    registry: &Registry,
    options: &Options,
) -> Result<Assembled, Error> {
    let Env { disk, clock, .. } = env;
    // A rolled-back directory would open without an error, so its marker is checked first.
    check_rollback(&**disk, options)?;

    let mut tokens = TokenProvider::new(&options.auth_token, options.auth_token_ttl, &**disk)
        .map_err(|error| Error::AuthToken(error.to_string()))?;

    // The backend (`openBackend`), and then one of the start modes.
    let snapshots = Snapshots::new(Arc::clone(disk), Arc::clone(clock), &options.paths.snap);
    let booted = Box::pin(bootstrap::boot(env, options, &snapshots)).await?;

    let member_id = booted.member_id;
    let cluster_id = booted.cluster_id;
    let records_loss = check_not_lost(env, options, &booted)?;
    log_start(&booted);

    let raft = raft_core(options, env, &booted)?;
    let auth_index = auth_index(&booted.storage);
    let learner_entry = learner_entries::last_depending_on_limit(&booted)?;
    let is_alone = booted.is_sole_voter();
    let bootstraps_alone = booted.initial_members.len() == 1;
    let restored = booted.members.restored_version();

    // Load the replicated state. Its hash is checked before any raft message is exchanged.
    let at = (booted.applied_term, booted.conf_state);
    let Loaded { applier, compaction } = database::load(
        options,
        member_id,
        (booted.backend, booted.store_loader),
        (booted.members, booted.v2.clone()),
        at,
    )?;
    let view = applier.view();
    tokens.reset(view.auth.is_enabled());
    check_data(env, options, cluster_id, member_id, &view).await?;

    let markers = options.paths.state_files(&**disk);
    let log = RecoveredLog::new(&booted.storage, &view, env);
    let terms = committed_terms(&booted.storage, &booted.wal);
    let provenance = Provenance::load(markers, &view, applier.digest_log(), is_alone, log, terms)?;
    let claims = Claims::load(&**disk, options, bootstraps_alone.then(|| clock.now()))?;

    // The transport. From here on, peers can reach the member.
    let peers =
        start_transport(env, options, (cluster_id, member_id), &view, booted.joined, restored);
    peers.join(&booted.remotes);

    // The state that the threads and the services share.
    let context = Arc::new(Context::new((cluster_id, member_id), options, env, registry));
    let state = PublishedState::new(
        Arc::clone(&context),
        view,
        booted.v2,
        applier.sizes(),
        booted.joined,
        restored,
    );
    let deadlines = LeaseDeadlines::new(options);
    let saver = IndexSaver::new(env, options, applier.sizes());
    let owners = Owners::new(context, state, peers, deadlines, TokenTable::new(tokens), saver);
    register_gauges(registry, &owners.state, &owners.peers);
    if let Some(index) = learner_entry {
        owners.queues.replace_with_snapshot(index);
    }

    // The cores of the threads, and their drivers.
    let installer = Installer {
        disk: Arc::clone(disk),
        options: options.clone(),
        snapshots: snapshots.clone(),
        member: member_id,
        sizes: applier.sizes(),
        has_corrupt_file: owners.lifecycle.corrupt_file_flag(),
    };
    let wal = WalWriter::new(Arc::clone(disk), booted.wal, snapshots, options.keep);
    let apply = ApplyCore::new(applier, compaction, options.snapshot_count, booted.last_snapshot)
        .with_snapshot_due(booted.is_snapshot_due)
        .batching_for(options.batch_age, options.settings.quota)
        .slow_beyond(options.settings.warning_apply)
        .compacting_index_by(options.limits.compacted_leaves);

    let intervals = Intervals::new(options);
    let now = clock.now();
    let data_loss = DataLossGuard::new(records_loss, &options.paths, &owners);
    let drivers = Drivers {
        raft: RaftDriver::new(raft, intervals, data_loss, &owners, now),
        wal: WalDriver::new(wal, intervals, &owners),
        apply: ApplyDriver::new(apply, intervals, installer, &owners, now),
        commit: CommitDriver::new(CommitCore::new(booted.committer), &owners),
        watch: WatchDriver::new(&owners),
    };
    let node = Node::new(&owners, options, auth_index, provenance, claims);
    Ok(Assembled { node, owners, drivers })
}

/// Logs the start, and then Go's line that tells a first start from a restart.
fn log_start(booted: &Booted) {
    let Booted { cluster_id, member_id, .. } = booted;
    tracing::info!("cluster-id" = %cluster_id, "local-member-id" = %member_id,
        "applied-index" = booted.applied.get(), "starting member");

    if booted.storage.last_index() == Index(0) {
        tracing::info!("local-member-id" = %member_id, "cluster-id" = %cluster_id,
            "starting local member");
    } else {
        tracing::info!("cluster-id" = %cluster_id, "local-member-id" = %member_id,
            "commit-index" = booted.storage.initial_state().0.commit, "restarting local member");
    }
}

/// Starts the raft transport and adds the known members as its peers.
fn start_transport(
    env: &Env,
    options: &Options,
    (cluster, member): (ClusterId, MemberId),
    view: &View,
    joined: Option<Version>,
    restored: Option<Version>,
) -> KnownPeers {
    let known = view.cluster.version().or(joined);
    let limit = options.settings.version_limit(known);
    let identity = Identity {
        cluster,
        member,
        removed: view.cluster.contents().removed.iter().copied().collect(),
        advertised_version: limit.advertised_version(known.max(restored)),
    };
    KnownPeers::new(member, env.network.enter(&identity), &view.cluster)
}

/// Runs the initial corruption check, if it is enabled.
async fn check_data(
    env: &Env,
    options: &Options,
    cluster: ClusterId,
    me: MemberId,
    view: &View,
) -> Result<(), Error> {
    if !options.checks.initial || view.index == Index(0) {
        return Ok(());
    }

    let timeout = options.settings.request_timeout;
    let others: Vec<_> = view.cluster.members().filter(|member| member.id != me).cloned().collect();
    let network = &*env.network;
    let tasks = &*env.tasks;
    let client = HashClient { network, tasks, cluster, timeout };
    let checked = client.initial(view.read.clone(), &others).await;
    checked.map_err(|error| match error {
        InitialError::Different => Error::Inconsistent { member: me },
        InitialError::Unreadable(error) => Error::Unreadable(error),
        InitialError::Stopped => Error::Stopped,
    })
}

/// Builds the raft state. In a new cluster, also bootstraps the log, like Go's `raft.StartNode`.
fn raft_core(options: &Options, env: &Env, booted: &Booted) -> Result<RaftCore<ReadWaiter>, Error> {
    let limits = &options.limits;
    let mut config = Config::new(booted.member_id, (env.randomness)());
    config.election_tick = options.election_ticks;
    config.applied = booted.applied;
    config.storage_writes = StorageWrites::Asynchronous;
    config.size_per_message_max = limits.append_bytes;
    config.inflight_messages_max = limits.inflight_appends;
    config.inflight_bytes_max = limits.inflight_bytes;
    config.unstable_size_max = limits.unstored_bytes;
    config.check_quorum = true;
    config.pre_vote = options.pre_vote;
    config.requester_confirms_reads = true;
    config.skips_commit_acknowledgements = true;
    config.step_down_on_stalled_append = true;
    config.logger = Arc::new(RaftLogger);

    let wrong = |error: raft::Error| Error::Raft(error.to_string());
    let mut raw = RawNode::new(config, booted.storage.clone()).map_err(wrong)?;
    if !booted.initial_members.is_empty() {
        raw.bootstrap(&booted.initial_members).map_err(wrong)?;
    }

    let ids = RequestIds::new(booted.member_id, env.clock.wall());
    let initial_members = booted.initial_members.len();
    let is_abandoned = ReadWaiter::is_closed;
    let request_timeout = options.settings.request_timeout;
    let core = RaftCore::new(booted.member_id, raw, ids, is_abandoned, request_timeout);
    let read_retry = options.settings.scaled(READ_RETRY_INTERVAL);
    let tick = options.settings.tick;
    let election = options.settings.election;
    let failover = options.pre_vote.then(|| Failover::new(tick, election));
    let handover =
        options.slow_leader_handover.then(|| fitness::SlowDiskDetector::new(tick, election));
    let core = core.replacing_leaders(failover, handover).noticing_freezes(election);
    Ok(core.bootstrapped_with(initial_members).retrying_reads_after(read_retry))
}
