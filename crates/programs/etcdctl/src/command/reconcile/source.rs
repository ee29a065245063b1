//! The keys of a range at one revision, in order, and the errors of reading them.

use std::collections::VecDeque;
use std::sync::Arc;

use cli::failure::{BAD_CONNECTION, ERROR, Failure};
use client::{Client, EtcdError, Pages, Safety, StreamExt};
use kv_cli::range::prefix_range;
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;

use super::backup::Backup;
use crate::context::{Context, Dialer};

/// A cursor over the desired keys, with the methods of [`Source`].
pub enum Desired<'a> {
    Cluster(Box<Source<'a>>),
    Backup(Box<Backup>),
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

    pub async fn peek(&mut self) -> Result<Option<&KeyValue>, Failure> {
        match self {
            Self::Cluster(source) => source.peek().await,
            Self::Backup(backup) => Ok(backup.next.as_ref()),
            Self::File(keys) => Ok(keys.peek()),
        }
    }

    pub async fn pop(&mut self) -> Result<Option<KeyValue>, Failure> {
        match self {
            Self::Cluster(source) => Ok(source.pop()),
            Self::Backup(backup) => backup.pop().await,
            Self::File(keys) => keys.pop(),
        }
    }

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
    context: &'a Context,
    client: Arc<Client>,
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
    /// Reads from the cluster of `--endpoints`.
    pub fn new(context: &'a Context, client: Arc<Client>, range: RangeRequest) -> Self {
        let pages = Pages::new(context.limited(&client), range.clone());
        Self {
            context,
            client,
            is_restored: false,
            is_newest: range.revision == 0,
            range,
            pages,
            kvs: VecDeque::new(),
        }
    }

    /// Reads from other `endpoints`, with the user and the certificates of `dialer`.
    ///
    /// # Errors
    /// If authentication fails.
    pub async fn restored(
        context: &'a Context,
        mut dialer: Dialer,
        endpoints: Vec<String>,
        range: RangeRequest,
    ) -> Result<Self, Failure> {
        dialer.config.endpoints.clone_from(&endpoints);
        let client = dialer.client().await;
        let client = client
            .map_err(|error| restored_failure(context, BAD_CONNECTION, &endpoints, &error))?;
        Ok(Self { is_restored: true, ..Self::new(context, Arc::new(client), range) })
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
            let page = Box::pin(self.pages.next());
            let page = match self.context.timed_transfer(&self.client, page).await {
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
        let response = Box::pin(self.context.timed(self.client.send(Safety::Read, &request)));
        response.await.is_ok_and(|response| response.count > 0)
    }

    /// Adds the nearest readable revision to an error about the revision.
    async fn failure(&self, error: client::Error) -> Failure {
        let revision = self.range.revision;
        let cluster = if self.is_restored { "--from-endpoints" } else { "the cluster" };
        let message = match error.known() {
            Some(EtcdError::Compacted) if self.is_newest => {
                format!("{cluster} compacted revision {revision} while it was read; try again")
            }
            Some(EtcdError::Compacted) => {
                crate::restored::note_compaction(self.context, &self.client).await;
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
                let newest = self.newest_revision().await;
                let newest = newest.map(|newest| format!("; its newest revision is {newest}"));
                format!("{cluster} has no revision {revision}{}", newest.unwrap_or_default())
            }
            _ if self.is_restored => {
                return restored_failure(self.context, ERROR, self.client.endpoints(), &error);
            }
            _ => return error.into(),
        };
        Failure::new(ERROR, message)
    }

    /// Only the cancellation of a watch reports the compact revision.
    async fn compact_revision(&self) -> Option<i64> {
        let watch = self.client.watch(&self.range.key[..]).start_revision(1);
        let response = self.context.timed(async { watch.await?.try_next().await }).await;
        response.err()?.compact_revision()
    }

    async fn newest_revision(&self) -> Option<i64> {
        let response = self.context.timed(self.client.get(&self.range.key[..]).into_future()).await;
        Some(response.ok()?.header?.revision)
    }
}

/// Names `--from-endpoints` in the message, and has them probed instead of `--endpoints`.
fn restored_failure(
    context: &Context,
    code: u8,
    endpoints: &[String],
    error: &client::Error,
) -> Failure {
    endpoints.iter().for_each(|endpoint| context.note_failure(endpoint, error));
    let endpoints = display::name(endpoints.join(","));
    Failure::new(code, format!("failed to read from --from-endpoints={endpoints}: {error}"))
}
