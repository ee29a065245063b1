//! Repairs a member with corrupt files from its peers, before it takes part in raft again.
//!
//! If the WAL is intact, it still holds every promise, and only the database is replaced, by a copy
//! of any state that the log continues from. If a corrupt WAL record can be replaced from a peer,
//! the WAL is intact again. Otherwise the acknowledged entries and votes in it are unknown. The
//! member then starts a new WAL after a copy that includes an entry which a majority has since
//! stored without this member ([`CopyKind::Settled`]):
//!
//! - every entry that its acknowledgement may have committed precedes that entry, so it is in the
//!   copy;
//! - a forgotten vote can no longer elect a leader: the majority that has this entry votes for no
//!   candidate that lacks it, and would not have stored it had it known of a later term.
//!
//! A member whose directory was rolled back has forgotten the same, and needs the same kind of
//! copy.
//!
//! No copy is taken from a member that the local files record as removed. Members that
//! `--force-new-cluster` removed keep the cluster's ID, and can form a quorum with other data. The
//! record of their removal may be corrupt too, so a copy must also have reached the term of the
//! WAL's snapshot, as every later state of the same history has.
//!
//! The corrupt segments are kept as `*.wal.damaged`. If no peer can help, the member does not
//! start.
//!
//! Invariants: existing files are untouched until the copy is complete and durable; a crash at any
//! point leaves either the corrupt files, which are detected again, or the repaired ones.

mod other_history;
mod records;
mod resync;
mod stored_peers;

pub use self::records::{check_rollback, register_repair_counts};
pub use self::resync::{HISTORY_PREFIX, MAJORITY_LINE, Resynced, resync_if_requested};

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{Disk, Monotonic};
use futures_util::future::join_all;
use member_base::{Certainty, CorruptFile, Env, Error, Options};
use peer_api::{
    ChunkRequest, CopyKind, CopyRequest, EntryRequest, MemberList, NoBody, PeerClient, PeerError,
    routes,
};
use proto::raftpb::{ConfState, HardState, Snapshot};
use proto::walpb;
use snap::Snapshots;
use types::{ClusterId, Index, MemberId, Term};
use wal::{Contents, EntryId, Wal};

use self::stored_peers::StoredPeers;
use crate::bootstrap::{
    BaseSnapshot, BootContext, committed_removals, decode_metadata, encode_metadata,
};
use crate::received::{self, record_of};

// Timeouts that wait for peers are given for the default election timeout, and scale with it.
/// How long to wait for a peer to provide a copy before the start fails.
const COPY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait if no peer responds at all.
const NO_PEER_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for peers that are busy repairing other members. Copying a large database takes
/// minutes.
const BUSY_TIMEOUT: Duration = Duration::from_secs(600);
/// How long to retry unreadable files. The storage may be unreachable only briefly, and discarding
/// a WAL discards the member's promises.
const UNREADABLE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a peer may take to report whether it is in service.
const REPORT_TIMEOUT: Duration = Duration::from_millis(500);
/// The delay between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long to retry one chunk of a copy. Shorter than the time for which the peer keeps the copy.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(20);
/// The most repairs in one start. Needing more means that freshly written data is being corrupted.
const REPAIRS_MAX: usize = 3;

/// The most WAL records that are repaired individually, and the most entries that one corrupt range
/// may have held.
const RECORD_REPAIRS_MAX: usize = 64;
const ENTRIES_MAX: usize = 4;

/// The repairs of one start.
pub struct Repairs<'a> {
    env: &'a Env,
    options: &'a Options,
    count: usize,
    /// The first of the current series of failed attempts.
    unreadable_since: Option<Monotonic>,
}

impl<'a> Repairs<'a> {
    /// Must precede the first attempt, which must not open a WAL that is half replaced.
    pub fn begin(env: &'a Env, options: &'a Options) -> Result<Self, Error> {
        finish_wal_replacement(&*env.disk, &options.paths.wal)?;
        Ok(Self { env, options, count: 0, unreadable_since: None })
    }

    /// Repairs the file that an attempt has failed on. The next attempt may then follow.
    ///
    /// # Errors
    /// `error`, if it is no corruption or if no peer can repair it.
    pub async fn repair_after(&mut self, error: Error) -> Result<(), Error> {
        let Self { env, options, .. } = *self;
        // With `--force-new-cluster` there are no peers to repair from.
        if self.count >= REPAIRS_MAX || options.force_new_cluster {
            return Err(error);
        }
        let Some((corruption, certainty)) = CorruptFile::of(&error) else { return Err(error) };

        // A read error may be transient, so the file is replaced only if the error persists.
        let now = env.clock.now();
        let unreadable = now.since(*self.unreadable_since.get_or_insert(now));
        if certainty == Certainty::Unreadable && unreadable < UNREADABLE_TIMEOUT {
            tracing::warn!(%error, "trying again");
            env.tasks.sleep(RETRY_INTERVAL).await;
            return Ok(());
        }

        // An earlier repair may have set it already.
        let _ = options.repair_began.set(());
        self.unreadable_since = None;
        self.count += 1;
        tracing::error!(%error, ?corruption, "found corrupt data; repairing it from a peer");

        // If the repair fails, the start reports the original error, which names the file.
        let snapshots =
            Snapshots::new(Arc::clone(&env.disk), Arc::clone(&env.clock), &options.paths.snap);
        let boot = BootContext { env, options, snapshots: &snapshots };
        let peers = StoredPeers::read(&boot).await;
        let client = RepairClient { boot: &boot, peer_urls: peers.urls, began: env.clock.now() };
        match client.repair(corruption, peers.removed).await {
            Ok(index) => tracing::warn!(index = index.get(), ?corruption, "repaired corrupt data"),
            Err(reason) => {
                tracing::error!(reason, "no peer can repair the corrupt data");
                return Err(error);
            }
        }

        // This clears the marker of a rollback, so it must follow the repair.
        records::on_repair(&*env.disk, &options.paths, corruption, env.clock.wall())
    }
}

/// A human-readable reason why a repair failed.
type Reason = String;

/// Why a peer provided no copy.
enum FetchError {
    /// The peer is sending a copy to another member.
    Busy,
    /// The transfer broke off partway.
    Broken(Reason),
    Other(Reason),
}

impl From<Reason> for FetchError {
    fn from(reason: Reason) -> Self {
        Self::Other(reason)
    }
}

/// Repairs this member's files from its peers.
struct RepairClient<'a> {
    boot: &'a BootContext<'a>,
    /// The peer URLs of the other members, as far as they are known locally.
    peer_urls: BTreeSet<String>,
    began: Monotonic,
}

/// An intact WAL, which holds all of the member's promises.
struct IntactWal {
    wal: Wal,
    contents: Contents,
    base: BaseSnapshot,
}

/// A copy of a peer's database, stored on the local disk.
struct LocalCopy {
    snapshot: Snapshot,
    index: Index,
}

impl RepairClient<'_> {
    /// Replaces the corrupt data. Returns the index of the resulting state.
    async fn repair(
        &self,
        corruption: CorruptFile,
        mut removed: BTreeSet<MemberId>,
    ) -> Result<Index, Reason> {
        if self.peer_urls.is_empty() {
            return Err("there is no other member".to_owned());
        }

        // Replacing single records keeps the WAL's promises, and needs no copy of a database.
        if corruption == CorruptFile::Wal
            && let Some(last) = self.repair_records().await
        {
            return Ok(last);
        }

        // Otherwise a peer's database replaces this one. An intact WAL is kept.
        let log = match corruption {
            CorruptFile::Wal => None,
            CorruptFile::Database | CorruptFile::LostEntries => self
                .open_log_and_add_removals(&mut removed)
                .inspect_err(|error| tracing::error!(%error, "the WAL is corrupt as well"))
                .ok(),
        };
        let known = match &log {
            Some(log) => decode_metadata(&log.contents.metadata).ok(),
            None => self.known_identity(),
        };
        // A rolled-back WAL is intact, but has forgotten promises like a corrupt one.
        let oldest = match &log {
            Some(log) if corruption != CorruptFile::LostEntries => {
                Some(Index(log.base.metadata.index))
            }
            _ => None,
        };

        let term_min = log.as_ref().map_or(Term(0), |log| Term(log.base.metadata.term));

        let (me, copy) = self.find_copy(known, oldest, term_min, &removed).await?;
        let index = copy.index;
        self.install(log, me, copy).map_err(|error| error.to_string())?;
        Ok(index)
    }

    /// Replaces corrupt WAL records with entries from peers. Returns the index of the last one if
    /// the WAL is then intact.
    async fn repair_records(&self) -> Option<Index> {
        let cluster = self.known_identity()?.0;
        let disk = &*self.boot.env.disk;
        let dir = &self.boot.options.paths.wal;
        let mut repaired = None;
        for _ in 0..RECORD_REPAIRS_MAX {
            let Some(damaged) = wal::find_damaged(disk, dir).ok()? else { return repaired };

            let mut is_repaired = false;
            for url in &self.peer_urls {
                if self.repair_record(&damaged, url, cluster).await {
                    is_repaired = true;
                    break;
                }
            }
            if !is_repaired {
                return None;
            }

            tracing::warn!(file = %damaged.file().display(), offset = damaged.offset(),
                index = damaged.index().get(), "repaired a corrupt WAL record");
            repaired = Some(damaged.index());
        }
        None
    }

    /// Offers one peer's entries for the corrupt range, one more at a time, because the range does
    /// not show how many it held. Returns whether the range is repaired.
    async fn repair_record(&self, damaged: &wal::Damaged, url: &str, cluster: ClusterId) -> bool {
        let env = self.boot.env;
        let mut entries = Vec::new();
        let mut index = damaged.index();
        let client = self.client(self.peer_timeout()).of_cluster(cluster);

        while entries.len() < ENTRIES_MAX {
            let entry = client.query_url(routes::ENTRIES, url, &EntryRequest(index)).await;
            let Ok(entry) = entry else { return false };
            entries.push(entry.0);

            match damaged.repair(&*env.disk, &entries) {
                Ok(false) => index = index.next(),
                repaired => return repaired.is_ok(),
            }
        }
        false
    }

    fn open_log(&self) -> Result<IntactWal, Error> {
        let boot = self.boot;
        let needs_file = false;
        // The copy will be at the base snapshot's index or later.
        let base = boot.base_snapshot(needs_file, Index(u64::MAX))?;

        let index = base.metadata.index;
        let term = base.metadata.term;
        let at = walpb::Snapshot { index, term, conf_state: None };
        let disk = Arc::clone(&boot.env.disk);
        let dir = &boot.options.paths.wal;
        let (wal, contents, _) = Wal::recover(disk, dir, &at, boot.wal_options())?;
        Ok(IntactWal { wal, contents, base })
    }

    /// Opens the WAL, and adds its removals since the snapshot to `removed`. A corrupt database may
    /// have lost them.
    fn open_log_and_add_removals(
        &self,
        removed: &mut BTreeSet<MemberId>,
    ) -> Result<IntactWal, Error> {
        let log = self.open_log()?;
        let snapshot = Index(log.base.metadata.index);
        removed.extend(committed_removals(&log.wal, &log.contents, snapshot)?);
        Ok(log)
    }

    /// The cluster and member IDs, from any readable WAL segment.
    fn known_identity(&self) -> Option<(ClusterId, MemberId)> {
        let found = wal::find_metadata(&*self.boot.env.disk, &self.boot.options.paths.wal);
        decode_metadata(&found.ok()??).ok()
    }

    /// Requests a copy from each peer in turn until one is stored. `known` has the IDs in the WAL.
    /// `oldest` is the index that the WAL continues from, or `None` if it has lost promises.
    async fn find_copy(
        &self,
        known: Option<(ClusterId, MemberId)>,
        oldest: Option<Index>,
        term_min: Term,
        removed: &BTreeSet<MemberId>,
    ) -> Result<((ClusterId, MemberId), LocalCopy), Reason> {
        let kind = if oldest.is_some() { CopyKind::Any } else { CopyKind::Settled };
        let mut urls = self.peer_urls.clone();
        let mut reason = "no other member responds".to_owned();
        let mut has_response = false;
        let mut since = self.began;

        loop {
            for url in self.in_service_first(&urls, known.map(|(cluster, _)| cluster)).await {
                let client = self.client(self.peer_timeout());
                let list = client.query_url(routes::MEMBERS, &url, &NoBody).await;
                let Ok(MemberList { cluster, members }) = list else { continue };

                // The ID decides, because a new member may have a removed member's URL.
                let peer = members.iter().find(|member| member.peer_urls.contains(&url));
                if peer.is_some_and(|peer| removed.contains(&peer.id)) {
                    reason = format!("{url} is a member that was removed");
                    continue;
                }
                has_response = true;

                // Check the cluster before using the peer's members or data. Without readable IDs,
                // the member finds itself by its peer URLs.
                let own: Vec<String> =
                    self.boot.options.peer_urls.iter().map(ToString::to_string).collect();
                let by_url = members.iter().find(|member| member.peer_urls == own);
                let me = match (known, by_url) {
                    (Some((own_cluster, id)), _) if own_cluster == cluster => id,
                    (None, Some(member)) => member.id,
                    _ => {
                        reason =
                            format!("{url} is of another cluster, or does not know this member");
                        continue;
                    }
                };

                // The next pass also tries the members that only this peer knows.
                let others = members.into_iter().filter(|member| member.id != me);
                urls.extend(others.flat_map(|member| member.peer_urls));

                match self.fetch(&url, (cluster, me), oldest, term_min, kind).await {
                    Ok(copy) => return Ok(((cluster, me), copy)),
                    Err(FetchError::Other(why)) => reason = format!("{url}: {why}"),
                    Err(FetchError::Broken(why)) => {
                        reason = format!("{url}: {why}");
                        // Restart the timeout, which the transfer may have used up.
                        since = self.boot.env.clock.now();
                    }
                    Err(FetchError::Busy) => {
                        reason = format!("{url}: it is sending a copy to another member");
                        // Restart the timeout: this member is next in line.
                        since = self.boot.env.clock.now();
                    }
                }
            }

            // Give up only after a whole pass. `BUSY_TIMEOUT` bounds the restarted timeouts.
            let timeout = if has_response { COPY_TIMEOUT } else { NO_PEER_TIMEOUT };
            let now = self.boot.env.clock.now();
            if now.since(since) >= self.scaled(timeout)
                || now.since(self.began) >= self.scaled(BUSY_TIMEOUT)
            {
                return Err(reason);
            }
            self.boot.env.tasks.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Orders the peers: those in service, those that do not say, and those out of service.
    async fn in_service_first(
        &self,
        urls: &BTreeSet<String>,
        cluster: Option<ClusterId>,
    ) -> Vec<String> {
        let mut client = self.client(self.scaled(REPORT_TIMEOUT));
        // Members up to 0.7.0 respond only if they get the ID.
        if let Some(cluster) = cluster {
            client = client.of_cluster(cluster);
        }

        let request = fitness::StatusRequest::default();
        let queries = urls.iter().map(|url| client.query_url(routes::STATUS, url, &request));
        let mut peers: Vec<_> = join_all(queries).await.into_iter().zip(urls).collect();
        peers.sort_by_key(|(report, _)| match report {
            Ok(report) if report.space.is_serving => 0,
            Err(_) => 1,
            Ok(_) => 2,
        });
        peers.into_iter().map(|(_, url)| url.clone()).collect()
    }

    /// Fetches a copy from one peer. With an intact WAL, any state at or after `oldest` will do.
    async fn fetch(
        &self,
        url: &str,
        (cluster, me): (ClusterId, MemberId),
        oldest: Option<Index>,
        term_min: Term,
        kind: CopyKind,
    ) -> Result<LocalCopy, FetchError> {
        let BootContext { env, options, snapshots } = self.boot;
        let timeout = options.settings.request_timeout + self.peer_timeout();
        let client = self.client(timeout).of_cluster(cluster);
        let copy =
            client.query_url(routes::COPIES, url, &CopyRequest { kind, requester: me }).await;
        let copy = copy.map_err(|error| match error {
            error if error.is_busy() => FetchError::Busy,
            error if error.is_not_found() => {
                FetchError::Other("Go etcd does not serve database copies".to_owned())
            }
            error => FetchError::Other(error.to_string()),
        })?;

        // Check that the copy fits before it is transferred.
        let metadata = &copy.snapshot.metadata;
        let index = Index(metadata.index);
        if !is_member(&metadata.conf_state, me) {
            return Err(format!("{me} is no longer a member at index {index}").into());
        }
        if oldest.is_some_and(|oldest| index < oldest) {
            return Err(format!("its state at index {index} is too old for this WAL").into());
        }
        if Term(metadata.term) < term_min {
            let term = metadata.term;
            return Err(format!("its term {term} is below that of this member's snapshot").into());
        }

        let failed = |error: snap::Error| error.to_string();
        // The copy replaces a database that was received earlier for the same index.
        if let Ok(existing) = snapshots.database(index) {
            env.disk.remove_file(&existing).map_err(|error| error.to_string())?;
        }
        let mut writer = snapshots.receive(index).map_err(failed)?;
        while writer.bytes() < copy.size {
            let position = ChunkRequest { copy: copy.id, offset: writer.bytes() };
            let chunk = match self.fetch_chunk(client, url, position).await {
                Ok(chunk) => chunk,
                Err(reason) if writer.bytes() > 0 => return Err(FetchError::Broken(reason)),
                Err(reason) => return Err(FetchError::Other(reason)),
            };
            if chunk.is_empty() {
                return Err(format!("the copy ends after {} bytes", writer.bytes()).into());
            }
            writer.write(&chunk).map_err(failed)?;
        }
        writer.finish().map_err(failed)?;
        Ok(LocalCopy { snapshot: copy.snapshot, index })
    }

    /// Fetches one chunk of a copy, retrying if the request or response is lost.
    async fn fetch_chunk(
        &self,
        client: PeerClient<'_>,
        url: &str,
        position: ChunkRequest,
    ) -> Result<Bytes, Reason> {
        let env = self.boot.env;
        let began = env.clock.now();
        loop {
            match client.query_url(routes::CHUNKS, url, &position).await {
                Ok(chunk) => return Ok(chunk.0),
                Err(PeerError::NoAnswer(_))
                    if env.clock.now().since(began) < self.scaled(CHUNK_TIMEOUT) =>
                {
                    env.tasks.sleep(RETRY_INTERVAL).await;
                }
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    /// Installs a copy as the database and makes the WAL continue after it.
    fn install(
        &self,
        log: Option<IntactWal>,
        me: (ClusterId, MemberId),
        copy: LocalCopy,
    ) -> Result<(), Error> {
        let BootContext { env, options, snapshots } = self.boot;
        let term = copy.snapshot.metadata.term;
        match log {
            // The WAL already contains the copy's last entry, so it only needs to be closed.
            Some(log) if log.contents.has(EntryId { index: copy.index, term: Term(term) }) => {
                drop(log)
            }
            // The WAL continues at the copy, and keeps its vote unless the copy has a later term.
            Some(log) => {
                let known = log.contents.hard_state;
                let vote = if term > known.term { 0 } else { known.vote };
                let state =
                    HardState { term: known.term.max(term), vote, commit: copy.index.get() };
                self.continue_after(log.wal, state, copy.snapshot)?;
            }
            // The WAL is corrupt, so a new one begins at the copy.
            None => {
                let state = HardState { term, vote: 0, commit: copy.index.get() };
                snapshots.save(&copy.snapshot)?;
                let start = (&record_of(&copy.snapshot.metadata), state);
                let wal_options = self.boot.wal_options();
                wal::replace(
                    &env.disk,
                    &options.paths.wal,
                    &encode_metadata(me),
                    start,
                    wal_options,
                )?;
            }
        }

        // The database comes last, because it must never be ahead of the WAL.
        received::install_database(&*env.disk, snapshots, &options.paths, copy.index)
    }

    fn client(&self, timeout: Duration) -> PeerClient<'_> {
        PeerClient::new(&*self.boot.env.network, timeout)
    }

    fn peer_timeout(&self) -> Duration {
        self.boot.options.settings.peer_timeout()
    }

    fn scaled(&self, timeout: Duration) -> Duration {
        self.boot.options.settings.scaled(timeout)
    }

    /// Records a snapshot in the WAL, so that the log continues after it.
    fn continue_after(
        &self,
        mut wal: Wal,
        state: HardState,
        snapshot: Snapshot,
    ) -> Result<(), Error> {
        received::save(self.boot.snapshots, &mut wal, &snapshot, state)?;
        wal.append(Some(state), &[])?;
        wal.flush(wal::Sync::Required)?;
        wal.close()?;
        Ok(())
    }
}

fn is_member(conf_state: &ConfState, id: MemberId) -> bool {
    let ConfState { voters, learners, .. } = conf_state;
    voters.iter().chain(learners).any(|member| *member == id.get())
}

/// Completes a WAL replacement that a crash interrupted.
pub(super) fn finish_wal_replacement(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    // Earlier releases swapped directories, and could stop with `<dir>.new` not yet renamed.
    let [new, damaged] = data_dir::swapped_wal_dirs(dir);
    let has_wal = |dir: &Path| matches!(wal::exists(disk, dir), Ok(true));
    if matches!(disk.exists(dir), Ok(false)) && has_wal(&new) && has_wal(&damaged) {
        disk.rename(&new, dir).map_err(|source| Error::io("rename", &new, source))?;
        let parent = dir.parent().unwrap_or(dir);
        disk.sync_dir(parent).map_err(|source| Error::io("sync", parent, source))?;
    }
    Ok(wal::finish_replace(disk, dir)?)
}
