//! The start after `etcdctl member resync`: replaces an intact database with a chosen peer's.
//!
//! The WAL keeps its votes and later entries, and gains a snapshot at the copy. Its earlier entries
//! do not lead to the new state, so they must never be replayed, or sent to a new member.
//!
//! Invariants: without a complete copy the member starts with its own database; a crash repeats the
//! resync.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use data_dir::state_file::StateFile;
use member_base::{Env, Error, Options};
use peer_api::{CopyKind, DigestRequest, routes};
use proto::raftpb::HardState;
use snap::Snapshots;
use types::{ClusterId, Index, MemberId, Term};
use wal::EntryId;

use super::{
    BUSY_TIMEOUT, COPY_TIMEOUT, FetchError, IntactWal, LocalCopy, RETRY_INTERVAL, Reason,
    RepairClient, records,
};
use crate::bootstrap::{BootContext, decode_metadata};
use crate::database;
use crate::received::record_of;

/// Follows the URLs in [`StateFile::Resync`] unless an operator has chosen the source.
pub const MAJORITY_LINE: &str = "majority";
/// Begins the line with the sources' record, if they have another history.
pub const HISTORY_PREFIX: &str = "history ";

/// The file with the former database, or the reason why a resync failed.
pub type Resynced = Result<PathBuf, String>;

/// Performs a pending resync, and returns its outcome.
pub async fn resync_if_requested(env: &Env, options: &Options) -> Result<Option<Resynced>, Error> {
    let markers = options.paths.state_files(&*env.disk);
    let urls = match markers.read(StateFile::Resync) {
        Ok(Some(urls)) => urls,
        Err(error) if !error.is_dir_inaccessible() => {
            tracing::error!(%error, "failed to resync; starting with this member's own database");
            markers.remove(StateFile::Resync)?;
            return Ok(Some(Err(error.to_string())));
        }
        _ => return Ok(None),
    };

    // Files that a running member has open must not be replaced.
    if database::is_in_use(&*env.disk, options) {
        return Ok(Some(Err("another process uses the data directory".to_owned())));
    }

    let snapshots =
        Snapshots::new(Arc::clone(&env.disk), Arc::clone(&env.clock), &options.paths.snap);
    let boot = &BootContext { env, options, snapshots: &snapshots };

    // The request has the sources' URLs and, if they have another history, its record.
    let record = urls.lines().find_map(|line| line.strip_prefix(HISTORY_PREFIX));
    let lines = urls.lines().filter(|line| !line.starts_with(HISTORY_PREFIX));
    let mut peer_urls: BTreeSet<_> = lines.map(str::to_owned).collect();
    let needs_majority = peer_urls.remove(MAJORITY_LINE);
    let client = RepairClient { boot, peer_urls, began: env.clock.now() };

    // The fetch opens the WAL, which an interrupted attempt may have left half replaced.
    wal::finish_replace(&*env.disk, &options.paths.wal)?;
    let keeps_wal = record.is_none();
    let outcome = match client.fetch_chosen(needs_majority, keeps_wal).await {
        Ok((log, me, copy)) => {
            let index = copy.index;
            let kept = if let Some(record) = record {
                // The WAL is closed before its segments are replaced.
                drop(log);
                client.change_history(me, copy, record)?
            } else {
                // A member that was never confirmed has uploaded nothing.
                if !markers.has(StateFile::Unconfirmed)? {
                    markers.write_numbers(StateFile::Resynced, &[index.get()])?;
                }
                // Before the installation, which keeps the old database only if it is marked.
                markers.write(StateFile::Unconfirmed, "")?;
                client.install_chosen(log, me, copy)?;
                options.paths.kept_database(index)
            };

            // After the installation, so that a crash never leaves diverged data unmarked.
            markers.remove(StateFile::Diverged)?;
            records::on_resync(&*env.disk, &options.paths, env.clock.wall());
            tracing::warn!(index = index.get(), kept = %kept.display(),
                "resynced the database from a peer");
            Ok(kept)
        }
        // An earlier attempt has moved the database aside, so there is none to start with.
        Err(reason)
            if record.is_some() && !env.disk.exists(&options.paths.database()).unwrap_or(false) =>
        {
            let reason = std::io::Error::other(reason);
            return Err(Error::io("finish the interrupted resync of", &options.paths.data, reason));
        }
        Err(reason) => {
            tracing::error!(reason, "failed to resync; starting with this member's own database");
            Err(reason)
        }
    };

    // The request is removed last, so that a crash repeats the resync.
    markers.remove(StateFile::Resync)?;
    Ok(Some(outcome))
}

impl RepairClient<'_> {
    /// Fetches a copy from one of the chosen peers, and from no other. With `needs_majority`, a
    /// diverged peer is skipped. `keeps_wal` is false for a source of another history.
    async fn fetch_chosen(
        &self,
        needs_majority: bool,
        keeps_wal: bool,
    ) -> Result<(IntactWal, (ClusterId, MemberId), LocalCopy), Reason> {
        if self.boot.options.force_new_cluster {
            return Err("the member starts with --force-new-cluster".to_owned());
        }

        let log = self.open_log().map_err(|error| error.to_string())?;
        let me = decode_metadata(&log.contents.metadata).map_err(|error| error.to_string())?;
        let oldest = keeps_wal.then_some(Index(log.base.metadata.index));
        // In another history, the member may have made promises with a directory that is gone.
        let kind = if needs_majority && !keeps_wal { CopyKind::Settled } else { CopyKind::Chosen };

        loop {
            let mut reason = "no peer was chosen".to_owned();
            let mut timeout = COPY_TIMEOUT;
            let mut diverged = 0;
            for url in &self.in_service_first(&self.peer_urls, Some(me.0)).await {
                if needs_majority && self.is_diverged(url, me.0).await {
                    reason = format!("{url} no longer has the majority's data");
                    diverged += 1;
                    continue;
                }
                // The chosen history may have any term.
                reason = match self.fetch(url, me, oldest, Term(0), kind).await {
                    Ok(copy) => return Ok((log, me, copy)),
                    Err(FetchError::Other(why) | FetchError::Broken(why)) => {
                        format!("{url}: {why}")
                    }
                    Err(FetchError::Busy) => {
                        timeout = BUSY_TIMEOUT;
                        format!("{url} is busy with another member's copy")
                    }
                };
            }

            // There is nothing to wait for once all sources have diverged.
            if diverged == self.peer_urls.len()
                || self.boot.env.clock.now().since(self.began) >= self.scaled(timeout)
            {
                return Err(reason);
            }
            self.boot.env.tasks.sleep(RETRY_INTERVAL).await;
        }
    }

    async fn is_diverged(&self, url: &str, cluster: ClusterId) -> bool {
        let request = DigestRequest { version: apply::Digest::VERSION, ..DigestRequest::default() };
        let client = self.client(self.peer_timeout()).of_cluster(cluster);
        client.query_url(routes::DIGEST, url, &request).await.is_ok_and(|it| it.is_diverged)
    }

    /// Like `install`, but records a snapshot even if the WAL has the copy's last entry, because
    /// the entries before it must never be replayed.
    fn install_chosen(
        &self,
        mut log: IntactWal,
        me: (ClusterId, MemberId),
        copy: LocalCopy,
    ) -> Result<(), Error> {
        let metadata = &copy.snapshot.metadata;
        let last = EntryId { index: copy.index, term: Term(metadata.term) };
        if log.contents.has(last) && metadata.index > log.base.metadata.index {
            let known = log.contents.hard_state;
            let commit = known.commit.max(metadata.index);
            log.wal.append(Some(HardState { commit, ..known }), &[])?;
            log.wal.flush(wal::Sync::Required)?;
            self.boot.snapshots.save(&copy.snapshot)?;
            log.wal.save_snapshot(&record_of(metadata))?;
        }
        self.install(Some(log), me, copy)
    }
}
