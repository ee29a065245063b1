//! The start after `etcdctl member resync`: replaces an intact database with a chosen peer's.
//!
//! The WAL keeps its votes and later entries, and gains a snapshot at the copy. Its earlier entries
//! do not lead to the new state, so they must never be replayed, or sent to a new member.
//!
//! Invariants: without a complete copy the member starts with its own database; a crash repeats the
//! resync.

use std::sync::Arc;

use proto::raftpb::HardState;
use snap::Snapshots;
use types::{ClusterId, Index, MemberId, Term};
use wal::EntryId;

use super::{
    BUSY_TIMEOUT, COPY_TIMEOUT, FetchError, IntactWal, LocalCopy, RETRY_INTERVAL, Reason,
    RepairClient, records,
};
use crate::agreement::Resynced;
use crate::bootstrap::{BootContext, decode_metadata};
use crate::environment::Env;
use crate::error::Error;
use crate::markers::{Marker, Markers};
use crate::options::Options;
use crate::peer_api::CopyKind;
use crate::pipeline::wal::record_of;
use crate::{database, number_file};

/// Performs a pending resync, and returns its outcome.
pub(crate) async fn resync_if_requested(
    env: &Env,
    options: &Options,
) -> Result<Option<Resynced>, Error> {
    let markers = Markers { disk: &*env.disk, paths: &options.paths };
    let Ok(urls) = markers.read(Marker::Resync) else { return Ok(None) };
    if database::is_in_use(&*env.disk, options) {
        return Ok(Some(Err("another process uses the data directory".to_owned())));
    }
    let snapshots =
        Snapshots::new(Arc::clone(&env.disk), Arc::clone(&env.clock), &options.paths.snap);
    let boot = &BootContext { env, options, snapshots: &snapshots };
    let peer_urls = urls.lines().map(str::to_owned).collect();
    let client = RepairClient { boot, peer_urls, began: env.clock.now() };
    let outcome = match client.fetch_chosen().await {
        Ok((log, me, copy)) => {
            let index = copy.index;
            // A member that was never confirmed has uploaded nothing.
            if !markers.has(Marker::Restored)? {
                let path = options.paths.resynced();
                number_file::write(&*env.disk, &path, &[index.get()])
                    .map_err(|source| Error::io("write", &path, source))?;
            }
            markers.write(Marker::Restored, "")?;
            client.install_chosen(log, me, copy)?;
            markers.remove(Marker::Diverged)?;
            records::on_resync(&*env.disk, &options.paths);
            tracing::warn!(index = index.get(), "resynced the database from a peer");
            Ok(markers.kept_database(index))
        }
        Err(reason) => {
            tracing::error!(reason, "failed to resync; starting with this member's own database");
            Err(reason)
        }
    };
    markers.remove(Marker::Resync)?;
    Ok(Some(outcome))
}

impl RepairClient<'_> {
    /// Fetches a copy from one of the chosen peers, and from no other.
    async fn fetch_chosen(&self) -> Result<(IntactWal, (ClusterId, MemberId), LocalCopy), Reason> {
        if self.boot.options.force_new_cluster {
            return Err("the member starts with --force-new-cluster".to_owned());
        }
        let log = self.open_log().map_err(|error| error.to_string())?;
        let me = decode_metadata(&log.contents.metadata).map_err(|error| error.to_string())?;
        let oldest = Some(Index(log.base.metadata.index));
        loop {
            let (mut reason, mut timeout) = ("no peer was chosen".to_owned(), COPY_TIMEOUT);
            for url in &self.peer_urls {
                reason = match self.fetch(url, me, oldest, CopyKind::Chosen).await {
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
            if self.boot.env.clock.now().since(self.began) >= self.scaled(timeout) {
                return Err(reason);
            }
            self.boot.env.tasks.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Like `install`, which records a snapshot only if the WAL lacks the copy's last entry.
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
