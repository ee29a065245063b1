//! The loop around [`decide`]: observes, decides, and carries out one step.

use std::io::ErrorKind;

use data_dir::Paths;
use env::Disk;
use member_base::{Candidate, ClusterState, Env, Error, Options};
use peer_api::{FirstStart, MemberList, PeerClient, PeerResponse, Response as _};

use super::backup::BackupAccess;
use super::candidate;
use super::decide::{Directory, Flags, Refusal, Round, Step, Witnesses, decide};
use super::join_version::check_join_version;
use super::joiner::{Joiner, remove};
use super::queries::query_peers;
use super::record::Record;
use super::waiting::{PAUSE_MIN, PeersLog, REPORT_AFTER, Waiting};

/// Whether the member has no WAL yet, and will query its peers before it starts.
#[must_use]
pub fn is_first_start(disk: &dyn Disk, paths: &Paths) -> bool {
    matches!(wal::exists(disk, &paths.wal), Ok(false))
}

/// Returns the IDs with which the member may create its WAL, or use its blank one. `None` if it has
/// been restored, which needs a `joiner`. Without one, the member's database is already open.
pub async fn confirm(
    env: &Env,
    options: &Options,
    joiner: Option<&Joiner>,
    mut backup: Option<&mut dyn BackupAccess>,
    has_blank_wal: bool,
) -> Result<Option<Candidate>, Error> {
    let network = &*env.network;
    let plain = Flags { allows_empty_start: options.allow_empty_start, ..Flags::default() };
    let flags = joiner.map_or(&plain, |joiner| &joiner.flags);

    let mut round = Round::default();
    if !flags.negotiates() {
        round.witnesses = Some(witnesses_from_flags(env, options).await?);
    }

    let began = env.clock.now();
    let mut waiting = Waiting::default();
    let mut peers_log = PeersLog::default();
    let mut is_version_checked = false;
    loop {
        let mut client = None;
        if let Some(witnesses) = &mut round.witnesses {
            let peers = PeerClient::new(network, options.settings.peer_timeout());
            let outcomes = query_peers(peers, &witnesses.candidate).await;
            witnesses.record(env.clock.now(), outcomes);
        } else if let Some(joiner) = joiner {
            client = joiner.observe(&mut round, network).await?;
        }

        // The directory is read last, because it may have changed during the requests above.
        let directory = match has_blank_wal {
            true => Directory::BlankWal,
            false => read_directory(&*env.disk, &options.paths, joiner),
        };

        // One step for each round, so that every decision rests on a fresh observation.
        let step = decide(flags, &directory, &round);
        let holding = round.holding.take();
        let joining = || joiner.expect("only a joiner negotiates or restores");
        let store = backup.as_deref_mut();
        let store = || store.expect("only a member with a store looks at it");
        let client = || client.as_deref().expect("a change needs a member list");
        let reason_to_wait = match step {
            Step::Start => return Ok(round.witnesses.map(Witnesses::into_candidate)),
            Step::StartInDoubt(doubt) => {
                tracing::warn!(doubt, "starting without data, because --allow-empty-start is set");
                return Ok(round.witnesses.map(Witnesses::into_candidate));
            }
            Step::Restart => return joining().adopt_restore().map(|()| None),
            Step::Install => match store().record().await {
                Ok(()) => return joining().install().map(|()| None),
                Err(reason) => Some(reason),
            },
            Step::Refuse(refusal) => return Err(error_of(refusal, options, &round)),
            Step::Fail(reason) => return Err(Error::CannotJoin(reason)),
            Step::Wait(reason) => Some(reason),
            Step::WaitForPeers(reason) => {
                let witnesses = round.witnesses.as_ref().expect("the step is about them");
                let now = env.clock.now();
                let has_lasted = now.since(began) >= REPORT_AFTER;
                report_wait(env, witnesses, has_lasted);
                if has_lasted {
                    peers_log.write(now, reason);
                }

                // The store is not listed ten times a second for as long as a peer is down.
                round.holding = holding;
                env.tasks.sleep(PAUSE_MIN).await;
                None
            }
            Step::Store(record) => joining().store(&record).map(|()| None)?,
            Step::Bootstrap => {
                tracing::info!("all initial members confirm that the cluster is new");
                round.witnesses = Some(witnesses_from_flags(env, options).await?);
                None
            }
            // A member that cannot start in this cluster must not change its membership.
            Step::Remove(_) | Step::Add { .. } if !is_version_checked => {
                let others = round.members_with_data();
                let checked = check_join_version(network, &others, &options.settings).await;
                is_version_checked = checked.is_ok();
                checked.err()
            }
            Step::Remove(id) => remove(client(), id).await?,
            Step::Add { is_learner } => {
                let failure = joining().add(client(), is_learner, &mut round).await?;
                let added = joining().record().as_ref().and_then(Record::added);
                round.witnesses = added.map(|added| Witnesses::new(added, false));
                failure
            }
            Step::Examine => {
                // A store can take minutes to fail, and probes need a response meanwhile.
                network.report(FirstStart::Waits);
                round.holding = Some(store().examine().await);
                None
            }
            Step::Build(point) => joining().build(store(), point, &mut round.earlier).await?,
            Step::Defer(name) => Some(format!("{name:?} restores the backup; see its log")),
            Step::Withhold(reason) => {
                round.earlier.is_staged = false;
                joining().discard_staged()?;
                Some(reason)
            }
        };

        if let Some(reason) = reason_to_wait {
            is_version_checked = false;
            if let Some(joiner) = joiner {
                joiner.note_wait(&reason)?;
            }
            env.tasks.sleep(waiting.fail("waiting to join the cluster", &reason)).await;
        }
    }
}

async fn witnesses_from_flags(env: &Env, options: &Options) -> Result<Witnesses, Error> {
    let candidate = candidate::of(env, options).await?;
    Ok(Witnesses::new(candidate, options.cluster_state == ClusterState::New))
}

fn read_directory(disk: &dyn Disk, paths: &Paths, joiner: Option<&Joiner>) -> Directory {
    // Another user may have restored into the directory. Its WAL would look like a missing one.
    if let Err(error) = disk.list(&paths.wal)
        && error.kind() == ErrorKind::PermissionDenied
    {
        return Directory::Unreadable(format!(
            "cannot read {}: {error}; give the restored files to this member's user with chown -R",
            paths.wal.display()
        ));
    }

    let is_replaced = match joiner {
        Some(_) => wal::exists(disk, &paths.wal).unwrap_or(false),
        // Without a joiner the database is open, and a mount would hide it.
        None => !is_first_start(disk, paths) || !disk.exists(&paths.database()).unwrap_or(false),
    };
    if is_replaced {
        return Directory::Replaced;
    }
    Directory::Empty(joiner.filter(|it| it.flags.negotiates()).and_then(|it| it.record().clone()))
}

/// Tells the listeners and the supervisor that the member waits for its peers.
fn report_wait(env: &Env, witnesses: &Witnesses, has_lasted: bool) {
    // A joining member has only a copy of one peer's list, which must not count twice.
    if let Some(Candidate { cluster, members, .. }) = witnesses.initial.clone() {
        let list = MemberList { cluster, members }.write();
        env.network.report(FirstStart::Lists(PeerResponse { cluster: Some(cluster), ..list }));
    }

    env.network.report(FirstStart::Waits);
    if has_lasted && witnesses.has_quorum() {
        env.network.report(FirstStart::WaitsWithQuorum);
    }
}

fn error_of(refusal: Refusal, options: &Options, round: &Round) -> Error {
    match (refusal, &round.witnesses) {
        (Refusal::ForeignPeers(text), _) => Error::ForeignPeers(text),
        (Refusal::HasRun(member), Some(Witnesses { initial: Some(_), .. })) => {
            Error::AlreadyBootstrapped { member }
        }
        (Refusal::HasRun(member), _) => Error::LostData { member },
        (Refusal::DirectoryChanged, _) => {
            Error::DirectoryChanged { dir: options.paths.data.clone() }
        }
    }
}
