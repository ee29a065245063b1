//! The keys of a range at one revision, in order, and the errors of reading them. The modules read
//! keys from a backup, and changes from a backup or the members.

pub mod backup;
pub mod changes;
pub mod replay;

use std::collections::VecDeque;

use cli::failure::{ERROR, Failure};
use client::{EtcdError, Pages, Safety, StreamExt};
use kv_cli::range::prefix_range;
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;

use crate::{Caller, Cluster};
use backup::Backup;

/// A cursor over the desired keys, with the methods of [`Source`].
pub enum Desired<'a> {
    /// Members, at some revision.
    Cluster(Box<Source<'a>>),
    /// The source of `--from`.
    Backup(Box<Backup>),
    /// A file of exported keys.
    File(Box<kv_cli::key_file::Keys>),
}

impl Desired<'_> {
    /// 0 for a file.
    pub const fn revision(&self) -> i64 {
        match self {
            Self::Cluster(source) => source.revision(),
            Self::Backup(backup) => backup.revision,
            Self::File(_) => 0,
        }
    }

    /// As [`Source::peek`].
    pub async fn peek(&mut self) -> Result<Option<&KeyValue>, Failure> {
        match self {
            Self::Cluster(source) => source.peek().await,
            Self::Backup(backup) => Ok(backup.next.as_ref()),
            Self::File(keys) => Ok(keys.peek()),
        }
    }

    /// As [`Source::pop`]. A backup or a file reads the key after it, which can fail.
    pub async fn pop(&mut self) -> Result<Option<KeyValue>, Failure> {
        match self {
            Self::Cluster(source) => Ok(source.pop()),
            Self::Backup(backup) => backup.pop().await,
            Self::File(keys) => keys.pop(),
        }
    }

    /// As [`Source::has_longer_key`].
    pub async fn has_longer_key(&self) -> bool {
        match self {
            Self::Cluster(source) => source.has_longer_key().await,
            Self::Backup(backup) => backup.has_longer_key,
            Self::File(_) => false,
        }
    }
}

/// A cursor over a range of a cluster.
pub struct Source<'a> {
    cluster: Cluster<'a>,
    /// The client is that of `--from-endpoints`.
    is_restored: bool,
    /// The user did not choose the revision.
    is_newest: bool,
    /// The revision 0 stands for the newest, and is replaced when the first page arrives.
    range: RangeRequest,
    pages: Pages,
    /// The rest of the current page.
    kvs: VecDeque<KeyValue>,
}

impl<'a> Source<'a> {
    pub(crate) fn new(cluster: Cluster<'a>, range: RangeRequest) -> Self {
        let client = cluster.client.with_response_limit(cluster.caller.response_bytes_max());
        Self {
            cluster,
            is_restored: false,
            is_newest: range.revision == 0,
            pages: Pages::new(client, range.clone()),
            range,
            kvs: VecDeque::new(),
        }
    }

    /// Reads from the members of `--from-endpoints`, which errors then name.
    pub fn restored(cluster: Cluster<'a>, range: RangeRequest) -> Self {
        Self { is_restored: true, ..Self::new(cluster, range) }
    }

    /// The revision that is read. Known after the first [`peek`](Self::peek).
    pub const fn revision(&self) -> i64 {
        self.range.revision
    }

    /// Returns the next key without consuming it; `None` after the last.
    ///
    /// # Errors
    /// If a page cannot be read.
    pub async fn peek(&mut self) -> Result<Option<&KeyValue>, Failure> {
        while self.kvs.is_empty() {
            // Frees the last page before the next one arrives.
            self.kvs = VecDeque::new();
            let page = match self.cluster.transfer(self.pages.next()).await {
                Ok(Some(page)) => page,
                Ok(None) => break,
                Err(error) => return Err(Box::pin(self.failure(error)).await),
            };

            if self.range.revision == 0 {
                self.range.revision = page.header.unwrap_or_default().revision;
            }
            self.kvs = page.kvs.into();
        }
        Ok(self.kvs.front())
    }

    /// Consumes the key that [`peek`](Self::peek) returned.
    pub fn pop(&mut self) -> Option<KeyValue> {
        self.kvs.pop_front()
    }

    /// Whether the range's key, which is missing, is the prefix of a key that the user may read.
    pub async fn has_longer_key(&self) -> bool {
        let (key, range_end) = prefix_range(&self.range.key);
        let request = RangeRequest { key, range_end, count_only: true, ..self.range.clone() };
        let response = self.cluster.timed(self.cluster.client.send(Safety::Read, &request));
        response.await.is_ok_and(|response| response.count > 0)
    }

    /// Adds the nearest readable revision to an error about the revision.
    async fn failure(&self, error: client::Error) -> Failure {
        let Cluster { caller, client } = &self.cluster;
        let revision = self.range.revision;
        let cluster = if self.is_restored { "--from-endpoints" } else { "the cluster" };
        let message = match error.known() {
            Some(EtcdError::Compacted) if self.is_newest => {
                format!("{cluster} compacted revision {revision} while it was read; try again")
            }
            Some(EtcdError::Compacted) => {
                caller.on_compacted(client).await;
                let oldest = self.compact_revision().await;
                let oldest = oldest.map(|oldest| format!("; its oldest revision is {oldest}"));
                let advice = match self.is_restored {
                    true => "",
                    false => ". For an older one, restore it from a backup with --from",
                };
                let oldest = oldest.unwrap_or_default();
                format!("{cluster} has compacted revision {revision}{oldest}{advice}")
            }
            Some(EtcdError::FutureRev) => {
                let newest = self.cluster.revision(&self.range.key).await.ok();
                let newest = newest.map(|newest| format!("; its newest revision is {newest}"));
                format!("{cluster} has no revision {revision}{}", newest.unwrap_or_default())
            }
            _ if self.is_restored => {
                return restored_failure(*caller, ERROR, client.endpoints(), &error);
            }
            _ => return error.into(),
        };
        Failure::new(ERROR, message)
    }

    /// Only the cancellation of a watch reports the compact revision.
    async fn compact_revision(&self) -> Option<i64> {
        let watch = self.cluster.client.watch(&self.range.key[..]).start_revision(1);
        let response = self.cluster.timed(async { watch.await?.try_next().await }).await;
        response.err()?.compact_revision()
    }
}

/// Names `--from-endpoints` in the message, and has them probed instead of `--endpoints`.
pub fn restored_failure(
    caller: &dyn Caller,
    code: u8,
    endpoints: &[String],
    error: &client::Error,
) -> Failure {
    caller.on_failure(endpoints, error);
    let endpoints = display::name(endpoints.join(","));
    Failure::new(code, format!("failed to read from --from-endpoints={endpoints}: {error}"))
}
