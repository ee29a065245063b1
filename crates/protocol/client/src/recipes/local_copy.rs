//! A copy of a range in memory: lists the keys, watches them, and lists them again if the watch
//! cannot continue.
//!
//! Invariant: the copy equals the range at the revision that it reports.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::WatchCreateRequest;
use tokio_stream::StreamExt;

use crate::api::ResponseStream;
use crate::client::Client;
use crate::error::Error;
use crate::keys::{Keys, copy};
use crate::messages::{Event, EventType, KeyValue, ResponseHeader};
use crate::retry::repeat;
use crate::watch::Watch;

type Kvs = BTreeMap<Bytes, KeyValue>;

/// # Local copies
impl Client {
    /// Reads a range of [`Keys`] into a [`LocalCopy`]. Cancel safe.
    ///
    /// # Errors
    /// If a read fails.
    pub async fn local_copy(&self, keys: impl Into<Keys>) -> Result<LocalCopy, Error> {
        let source = Source { client: Arc::new(self.clone()), keys: keys.into() };
        let (header, kvs) = source.list().await?;
        Ok(LocalCopy { source, header, kvs, updates: None })
    }
}

/// A range of keys in memory, from [`Client::local_copy`]. It changes only during
/// [`changed`](Self::changed), and never shows a part of a transaction.
#[derive(Debug)]
pub struct LocalCopy {
    source: Source,
    header: ResponseHeader,
    kvs: Kvs,
    /// `None` at first and after an error. The mutex only makes the copy `Sync`.
    updates: Option<tokio::sync::Mutex<ResponseStream<Update>>>,
}

enum Update {
    Listed(ResponseHeader, Kvs),
    Events(Vec<Event>),
}

impl LocalCopy {
    /// The pairs, by key.
    #[must_use]
    pub fn kvs(&self) -> &BTreeMap<Bytes, KeyValue> {
        &self.kvs
    }

    /// The pair of one key.
    #[must_use]
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<&KeyValue> {
        self.kvs.get(key.as_ref())
    }

    /// The revision at which the store had exactly these pairs.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.header.revision
    }

    /// Waits for changes and applies them. Lists the keys again if the changes were compacted, or
    /// if the cluster was restored. Cancel safe.
    ///
    /// # Errors
    /// If the server rejects a read or the watch. The copy is unchanged, and the next call resumes.
    pub async fn changed(&mut self) -> Result<(), Error> {
        let updates = self.updates.get_or_insert_with(|| {
            let follower = Follower::new(self.source.clone(), self.header);
            ResponseStream::unfold(follower, Follower::next).into()
        });
        let update = updates.get_mut().next().await.unwrap_or(Err(Error::WatchLost));
        if update.is_err() {
            // A stream finishes after its first error, so the next call starts another.
            self.updates = None;
        }

        match update? {
            Update::Listed(header, kvs) => (self.header, self.kvs) = (header, kvs),
            Update::Events(events) => events.into_iter().for_each(|event| self.apply(event)),
        }
        Ok(())
    }

    fn apply(&mut self, event: Event) {
        let (kind, Some(kv)) = (event.r#type(), event.kv) else { return };
        self.header.revision = kv.mod_revision;
        match kind {
            EventType::Put => insert(&mut self.kvs, kv),
            EventType::Delete => _ = self.kvs.remove(&kv.key),
        }
    }
}

/// Copies the pair, since a slice would keep its whole response in memory.
fn insert(kvs: &mut Kvs, kv: KeyValue) {
    let kv = KeyValue { key: copy(&kv.key), value: copy(&kv.value), ..kv };
    kvs.insert(kv.key.clone(), kv);
}

#[derive(Clone, Debug)]
struct Source {
    client: Arc<Client>,
    keys: Keys,
}

impl Source {
    async fn list(&self) -> Result<(ResponseHeader, Kvs), Error> {
        let start = || (self.client.get(self.keys.clone()).pages(), None, Kvs::new());
        let (mut pages, mut header, mut kvs) = start();
        loop {
            match pages.next().await {
                Ok(Some(page)) => {
                    header = header.or(page.header);
                    page.kvs.into_iter().for_each(|kv| insert(&mut kvs, kv));
                }
                Ok(None) => return Ok((header.unwrap_or_default(), kvs)),
                Err(error) if error.known() == Some(EtcdError::Compacted) => {
                    (pages, header, kvs) = start()
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Produces the updates after a revision.
struct Follower {
    source: Source,
    /// The cluster, and the revision up to which all events were seen.
    seen: ResponseHeader,
    watch: Watch,
}

impl Follower {
    fn new(source: Source, seen: ResponseHeader) -> Self {
        let Keys { key, range_end } = source.keys.clone();
        let start_revision = seen.revision + 1;
        let request = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let watch = Watch::new(Arc::clone(&source.client), request).tracking_progress();
        Self { source, seen, watch }
    }

    async fn next(mut self) -> Result<Option<(Update, Self)>, Error> {
        loop {
            let response = self.watch.receive().await?.ok_or(Error::WatchLost)?;
            if response.compact_revision != 0 {
                break;
            }
            if response.canceled {
                return Err(Error::from_canceled_watch(&response));
            }

            if let Some(last) = response.events.last().and_then(|event| event.kv.as_ref()) {
                self.seen.revision = last.mod_revision;
                return Ok(Some((Update::Events(response.events), self)));
            }

            // A response without events reports progress, or that the watch was created or resumed.
            if !response.created {
                self.seen.revision =
                    self.seen.revision.max(response.header.unwrap_or_default().revision);
            } else if !repeat(|| self.has_history()).await? {
                break;
            }
        }

        // The watch cannot continue from `seen`, so the keys are listed again.
        let (header, kvs) = repeat(|| self.source.list()).await?;
        Ok(Some((Update::Listed(header, kvs), Self::new(self.source, header))))
    }

    /// Whether the cluster still has the revision that the watch continues from. A watch reports no
    /// restore, and older Go members drop the deletions at a compaction's own revision.
    async fn has_history(&self) -> Result<bool, Error> {
        let Source { client, keys } = &self.source;
        match client.get(&keys.key).revision(self.seen.revision).count_only().await {
            Ok(read) => Ok(read.header.unwrap_or_default().cluster_id == self.seen.cluster_id),
            Err(error) => match error.known() {
                Some(EtcdError::Compacted | EtcdError::FutureRev) => Ok(false),
                _ => Err(error),
            },
        }
    }
}
