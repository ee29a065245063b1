//! A member whose files are damaged gets its data from the others before it takes part again.
//!
//! If the log is whole, it keeps all that was promised, and only the database is replaced: by a copy of
//! any state that the log goes on from. If a record of the log is damaged that another member can
//! replace, the log is whole again. Else it is not known what it held: entries that count as stored
//! here, and votes. Then the member begins a new log behind a copy that has an entry which a majority
//! has stored without it since ([`CopyKind::Settled`]):
//!
//! - every entry that may have been committed by its word is before that one, and in the copy;
//! - nobody can still be elected by a vote that it has forgotten, since the majority that has this
//!   entry votes for none who lacks it, or knows of a later term and would not have stored it.
//!
//! The corrupt segments are kept as `*.wal.damaged`. Where nobody can help, the member does not start.
//!
//! Invariants: until the copy is whole and durable nothing of what is there is touched; a crash at any
//! point leaves the damaged files, which are found again, or the whole ones.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{Disk, Monotonic};
use membership::{InitialCluster, Store as Members};
use proto::raftpb::{ConfState, HardState, Snapshot};
use proto::walpb;
use snap::Snapshots;
use telemetry::Registry;
use types::{ClusterId, Index, MemberId, Term};
use wal::{Contents, EntryId, Wal};

use crate::ask;
use crate::boot::{Base, Ground, identity, metadata};
use crate::lending::{BUSY, CopyKind};
use crate::log::{Append, Log, Task, record_of};
use crate::start::{Assembled, Error, Options, assemble_once};
use crate::world::World;
use crate::{document, install};

// Timeouts that wait for peers are given for the default election timeout, and scale with it.
/// How long others may take to give a copy, before the start is given up.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long others are waited for if none answers at all.
const PATIENCE_ALONE: Duration = Duration::from_secs(5);
/// How long others may be busy with members that asked before: copies of large databases take minutes.
const PATIENCE_BUSY: Duration = Duration::from_secs(600);
/// How long what cannot be read is tried again: its storage may only be out of reach for a moment, and
/// who gives up a log gives up what it has promised.
const PATIENCE_UNREAD: Duration = Duration::from_secs(5);
/// The rest between two attempts.
const REST: Duration = Duration::from_millis(500);
/// How long one piece of a copy is asked for again: less than the other member keeps the copy.
const PATIENCE_PIECE: Duration = Duration::from_secs(20);
/// How often a member may find damage in one start. More means that what it has just written does not
/// stay as it is.
const HEALINGS_MAX: usize = 3;

/// How many places of a log are mended by single entries, and how many entries one may have held.
const MENDINGS_MAX: usize = 64;
const ENTRIES_MAX: usize = 4;

/// What is damaged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Damage {
    Database,
    Log,
}

/// Whether something is known to be damaged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Certainty {
    /// It was read, and is not as it was written.
    Read,
    /// It could not be read, and perhaps can be the next time.
    Unread,
}

impl Damage {
    /// What an error says to be damaged, if it is that.
    fn of(error: &Error) -> Option<(Self, Certainty)> {
        use backend::Error as File;
        let file = match error {
            Error::Backend(file)
            | Error::Apply(apply::Error::Backend(file))
            | Error::Unreadable(mvcc::Error::Backend(file)) => file,
            Error::DatabaseMissing { .. } | Error::Snap(snap::Error::Corrupted { .. }) => {
                return Some((Self::Database, Certainty::Read));
            }
            Error::Metadata(_) | Error::Entry { .. } => return Some((Self::Log, Certainty::Read)),
            Error::Wal(log) if log.is_damage() => return Some((Self::Log, Certainty::Read)),
            Error::Wal(log) if log.is_unreadable() => return Some((Self::Log, Certainty::Unread)),
            _ => return None,
        };
        match file {
            File::Corrupted { .. } => Some((Self::Database, Certainty::Read)),
            File::File(file) if file.is_damage() => Some((Self::Database, Certainty::Read)),
            File::File(file) if file.is_unreadable() => Some((Self::Database, Certainty::Unread)),
            _ => None,
        }
    }
}

/// Whether a start that meets an error asks the others for their data.
pub(crate) fn is_damage(error: &Error) -> bool {
    Damage::of(error).is_some_and(|(_, certainty)| certainty == Certainty::Read)
}

/// Opens a member's files, and lets others heal what is damaged of them.
pub(crate) async fn assemble(
    world: &World,
    registry: &Registry,
    options: &Options,
) -> Result<Assembled, Error> {
    finish_wal_replacement(&*world.disk, &options.paths.wal)?;
    let (mut healings, mut unread_since) = (0, None);
    loop {
        let error = match assemble_once(world, registry, options).await {
            // Who makes a cluster of its own asks nobody.
            Err(error) if healings < HEALINGS_MAX && !options.force_new_cluster => error,
            outcome => return outcome,
        };
        let Some((damage, certainty)) = Damage::of(&error) else { return Err(error) };
        let now = world.clock.now();
        let unread = now.since(*unread_since.get_or_insert(now));
        if certainty == Certainty::Unread && unread < PATIENCE_UNREAD {
            tracing::warn!(%error, "trying again");
            world.tasks.sleep(REST).await;
            continue;
        }
        unread_since = None;
        healings += 1;
        tracing::error!(%error, ?damage, "found damaged data; looking for another member's");
        let snapshots =
            Snapshots::new(Arc::clone(&world.disk), Arc::clone(&world.clock), &options.paths.snap);
        let ground = Ground { world, options, snapshots: &snapshots };
        let patient =
            Patient { ground: &ground, named: named(&ground).await, began: world.clock.now() };
        match patient.heal(damage).await {
            Ok(index) => tracing::warn!(index = index.get(), ?damage, "replaced damaged data"),
            Err(reason) => {
                tracing::error!(reason, "nobody can replace the damaged data");
                return Err(error);
            }
        }
    }
}

/// Why somebody could not help, for people.
type Reason = String;

/// Why a member gave no copy.
enum Refusal {
    /// It gives one to somebody else first.
    Busy,
    /// It gave a part of one.
    Broken(Reason),
    Other(Reason),
}

impl From<Reason> for Refusal {
    fn from(reason: Reason) -> Self {
        Self::Other(reason)
    }
}

/// A member whose data is damaged.
struct Patient<'a> {
    ground: &'a Ground<'a>,
    /// The URLs of the other members, as far as they are known here.
    named: BTreeSet<String>,
    began: Monotonic,
}

/// A log that holds all that was ever promised.
struct WholeLog {
    wal: Wal,
    contents: Contents,
    base: Base,
}

/// A copy of another member's database that is on the disk.
struct Copy {
    snapshot: Snapshot,
    index: Index,
}

impl Patient<'_> {
    /// Replaces what is damaged; the index of the state that the member has now.
    async fn heal(&self, damage: Damage) -> Result<Index, Reason> {
        if self.named.is_empty() {
            return Err("there is no other member".to_owned());
        }
        if damage == Damage::Log
            && let Some(last) = self.mend_log().await
        {
            return Ok(last);
        }
        let log = match damage {
            Damage::Log => None,
            Damage::Database => self
                .open_log()
                .inspect_err(|error| tracing::error!(%error, "the log is damaged as well"))
                .ok(),
        };
        let known = match &log {
            Some(log) => identity(&log.contents.metadata).ok(),
            None => self.known_identity(),
        };
        let oldest = log.as_ref().map(|log| Index(log.base.metadata.index));
        let (me, copy) = self.find_copy(known, oldest).await?;
        let index = copy.index;
        self.take(log, me, copy).map_err(|error| error.to_string())?;
        Ok(index)
    }

    /// Puts single entries of other members in the place of damaged records; the last one, if the log
    /// is whole after that.
    async fn mend_log(&self) -> Option<Index> {
        let cluster = self.known_identity()?.0;
        let (disk, dir) = (&*self.ground.world.disk, &self.ground.options.paths.wal);
        let mut mended = None;
        for _ in 0..MENDINGS_MAX {
            let Some(damaged) = wal::find_damaged(disk, dir).ok()? else { return mended };
            let mut is_mended = false;
            for url in &self.named {
                if self.mend(&damaged, url, cluster).await {
                    is_mended = true;
                    break;
                }
            }
            if !is_mended {
                return None;
            }
            tracing::warn!(file = %damaged.file().display(), offset = damaged.offset(),
                index = damaged.index().get(), "replaced a damaged record of the log");
            mended = Some(damaged.index());
        }
        None
    }

    async fn mend(&self, damaged: &wal::Damaged, url: &str, cluster: ClusterId) -> bool {
        let world = self.ground.world;
        let (mut entries, mut index) = (Vec::new(), damaged.index());
        while entries.len() < ENTRIES_MAX {
            let entry =
                ask::entry(&*world.network, url, (cluster, index), self.peer_timeout()).await;
            let Ok(entry) = entry else { return false };
            entries.push(entry);
            match damaged.mend(&*world.disk, &entries) {
                Ok(false) => index = index.next(),
                mended => return mended.is_ok(),
            }
        }
        false
    }

    fn open_log(&self) -> Result<WholeLog, Error> {
        let ground = self.ground;
        // The copy will be of its index or a later one.
        let base = ground.base(false, Index(u64::MAX))?;
        let (index, term) = (base.metadata.index, base.metadata.term);
        let at = walpb::Snapshot { index, term, conf_state: None };
        let (disk, dir) = (Arc::clone(&ground.world.disk), &ground.options.paths.wal);
        let (wal, contents, _) = Wal::recover(disk, dir, &at, ground.wal_options())?;
        Ok(WholeLog { wal, contents, base })
    }

    /// Who this member is, as any segment of its log says.
    fn known_identity(&self) -> Option<(ClusterId, MemberId)> {
        let found = wal::find_metadata(&*self.ground.world.disk, &self.ground.options.paths.wal);
        identity(&found.ok()??).ok()
    }

    /// Asks one after the other for a copy, until one is there.
    async fn find_copy(
        &self,
        known: Option<(ClusterId, MemberId)>,
        oldest: Option<Index>,
    ) -> Result<((ClusterId, MemberId), Copy), Reason> {
        let mut urls = self.named.clone();
        let mut reason = "no other member answers".to_owned();
        let mut has_answered = false;
        let mut since = self.began;
        loop {
            for url in urls.clone() {
                let Ok((cluster, members)) =
                    ask::members(&*self.ground.world.network, &url, self.peer_timeout()).await
                else {
                    continue;
                };
                has_answered = true;
                let own: Vec<String> =
                    self.ground.options.peer_urls.iter().map(ToString::to_string).collect();
                let by_url = members.iter().find(|member| member.peer_urls == own);
                let me = known.or_else(|| Some((cluster, by_url?.id)));
                let Some(me) = me.filter(|me| me.0 == cluster) else {
                    reason = format!("{url} is of another cluster, or does not know this member");
                    continue;
                };
                let others = members.into_iter().filter(|member| member.id != me.1);
                urls.extend(others.flat_map(|member| member.peer_urls));
                match self.fetch(&url, me, oldest).await {
                    Ok(copy) => return Ok((me, copy)),
                    Err(Refusal::Other(why)) => reason = format!("{url}: {why}"),
                    Err(Refusal::Broken(why)) => {
                        reason = format!("{url}: {why}");
                        since = self.ground.world.clock.now();
                    }
                    Err(Refusal::Busy) => {
                        reason = format!("{url}: it gives a copy to another member");
                        // Its turn comes.
                        since = self.ground.world.clock.now();
                    }
                }
            }
            let patience = if has_answered { PATIENCE } else { PATIENCE_ALONE };
            let now = self.ground.world.clock.now();
            if now.since(since) >= self.scaled(patience)
                || now.since(self.began) >= self.scaled(PATIENCE_BUSY)
            {
                return Err(reason);
            }
            self.ground.world.tasks.sleep(REST).await;
        }
    }

    /// Fetches a copy from one member. With a log that is whole it is of any state from the `oldest`
    /// on that the log goes on from.
    async fn fetch(
        &self,
        url: &str,
        (cluster, me): (ClusterId, MemberId),
        oldest: Option<Index>,
    ) -> Result<Copy, Refusal> {
        let Ground { world, options, snapshots } = self.ground;
        let network = &*world.network;
        let kind = if oldest.is_some() { CopyKind::Any } else { CopyKind::Settled };
        let timeout = options.settings.request_timeout + self.peer_timeout();
        let lent = ask::copy(network, url, (cluster, me), kind, timeout).await;
        let lent = lent.map_err(|error| match error {
            ask::Failure::Refused { status: BUSY, .. } => Refusal::Busy,
            ask::Failure::Refused { status: 404, .. } => {
                Refusal::Other("etcd itself lends no copies".to_owned())
            }
            error => Refusal::Other(error.to_string()),
        })?;
        let metadata = &lent.snapshot.metadata;
        let index = Index(metadata.index);
        if !is_member(&metadata.conf_state, me) {
            return Err(format!("this member, {me}, is none any more at index {index}").into());
        }
        if oldest.is_some_and(|oldest| index < oldest) {
            return Err(format!("its state is of index {index}, too old for the log here").into());
        }
        let failed = |error: snap::Error| error.to_string();
        if let Ok(there) = snapshots.database(index) {
            world.disk.remove_file(&there).map_err(|error| error.to_string())?;
        }
        let mut writer = snapshots.receive(index).map_err(failed)?;
        while writer.bytes() < lent.size {
            let place = (cluster, lent.copy, writer.bytes());
            let piece = self.fetch_piece(url, place, timeout).await;
            let has_begun = writer.bytes() > 0;
            let refusal = if has_begun { Refusal::Broken } else { Refusal::Other };
            let piece = piece.map_err(refusal)?;
            if piece.is_empty() {
                return Err(format!("the copy ends after {} bytes", writer.bytes()).into());
            }
            writer.write(&piece).map_err(failed)?;
        }
        writer.finish().map_err(failed)?;
        Ok(Copy { snapshot: lent.snapshot, index })
    }

    /// Fetches a piece of a copy, at the second or third attempt where a question or its answer is lost.
    async fn fetch_piece(
        &self,
        url: &str,
        place: (ClusterId, u64, u64),
        timeout: Duration,
    ) -> Result<Bytes, Reason> {
        let world = self.ground.world;
        let began = world.clock.now();
        loop {
            match ask::piece(&*world.network, url, place, timeout).await {
                Ok(piece) => return Ok(piece),
                Err(ask::Failure::NoAnswer(_))
                    if world.clock.now().since(began) < self.scaled(PATIENCE_PIECE) =>
                {
                    world.tasks.sleep(REST).await;
                }
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    /// Puts a copy in the place of the database, and lets the log go on behind it.
    fn take(
        &self,
        log: Option<WholeLog>,
        me: (ClusterId, MemberId),
        copy: Copy,
    ) -> Result<(), Error> {
        let Ground { world, options, snapshots } = self.ground;
        let term = copy.snapshot.metadata.term;
        match log {
            // It goes on behind the copy by itself.
            Some(log) if log.contents.has(EntryId { index: copy.index, term: Term(term) }) => {
                drop(log)
            }
            Some(log) => {
                let known = log.contents.hard_state;
                let vote = if term > known.term { 0 } else { known.vote };
                let state =
                    HardState { term: known.term.max(term), vote, commit: copy.index.get() };
                self.go_on_behind(log.wal, state, copy.snapshot)?;
            }
            None => {
                let state = HardState { term, vote: 0, commit: copy.index.get() };
                snapshots.save(&copy.snapshot)?;
                let start = (&record_of(&copy.snapshot.metadata), state);
                let wal_options = self.ground.wal_options();
                wal::replace(&world.disk, &options.paths.wal, &metadata(me), start, wal_options)?;
            }
        }
        let checksums = options.paths.checksums();
        install::replace(&*world.disk, snapshots, &checksums, copy.index)
    }

    fn peer_timeout(&self) -> Duration {
        self.ground.options.settings.peer_timeout()
    }

    fn scaled(&self, timeout: Duration) -> Duration {
        self.ground.options.settings.scaled(timeout)
    }

    /// Has a log go on behind a snapshot.
    fn go_on_behind(&self, wal: Wal, state: HardState, snapshot: Snapshot) -> Result<(), Error> {
        let Ground { world, options, snapshots } = self.ground;
        let mut log =
            Log::new(Arc::clone(&world.disk), wal, Snapshots::clone(snapshots), options.keep);
        let snapshot = Some(Box::new(snapshot));
        let append = Append { hard_state: Some(state), snapshot, ..Append::default() };
        log.run(&mut vec![Task::Append(append)])?;
        Ok(log.close()?)
    }
}

/// The URLs of the other members as flags, the newest snapshot's document and the database name them.
async fn named(ground: &Ground<'_>) -> BTreeSet<String> {
    let options = ground.options;
    let mut urls = BTreeSet::new();
    if let Ok(initial) = options.initial_cluster.parse::<InitialCluster>() {
        let others = initial.urls.iter().filter(|(name, _)| **name != options.name);
        urls.extend(others.flat_map(|(_, urls)| urls).map(ToString::to_string));
    }
    let metadata = wal::find_metadata(&*ground.world.disk, &options.paths.wal).ok().flatten();
    let me = metadata.and_then(|metadata| identity(&metadata).ok()).map(|(_, member)| member);
    let newest = ground.snapshots.load_newest().ok().and_then(|found| found.snapshot);
    let of_snapshot = newest.and_then(|found| document::decode(&found.data).ok());
    // Its rows of members may be whole though others are not.
    let database = install::open(ground.world, options).await;
    let of_database = database.ok().and_then(|(backend, _)| Members::open(&backend).ok());
    for cluster in of_snapshot.iter().chain(of_database.as_ref().map(Members::cluster)) {
        // This member may have been at another URL, where by now somebody else is.
        let is_alone = cluster.members().nth(1).is_none();
        let others = cluster.members().filter(|member| !is_alone && Some(member.id) != me);
        urls.extend(others.flat_map(|member| member.peer_urls.clone()));
    }
    for own in &options.peer_urls {
        urls.remove(&own.to_string());
    }
    urls
}

fn is_member(conf_state: &ConfState, id: MemberId) -> bool {
    let ConfState { voters, learners, .. } = conf_state;
    voters.iter().chain(learners).any(|member| *member == id.get())
}

/// Completes a WAL replacement that a crash interrupted.
fn finish_wal_replacement(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    // Earlier releases swapped directories, and could stop with `<dir>.new` not yet renamed.
    let (new, damaged) = (dir.with_added_extension("new"), dir.with_added_extension("damaged"));
    let has_wal = |dir: &Path| matches!(wal::exists(disk, dir), Ok(true));
    if matches!(disk.exists(dir), Ok(false)) && has_wal(&new) && has_wal(&damaged) {
        disk.rename(&new, dir).map_err(|source| Error::io("rename", &new, source))?;
        let parent = dir.parent().unwrap_or(dir);
        disk.sync_dir(parent).map_err(|source| Error::io("sync", parent, source))?;
    }
    Ok(wal::finish_replace(disk, dir)?)
}
