//! The cluster that is read and written, with the timeouts and limits of the command line.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Client, Error};
use futures_util::future::LocalBoxFuture;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use proto::etcdserverpb::{RangeRequest, TxnRequest};
use proto::mvccpb::KeyValue;

use crate::source::Source;

/// The number of concurrent requests for single keys.
const GETS_MAX: usize = 64;

/// What the program decides about requests, and how it explains their failures.
pub trait Caller {
    /// The limit for a small request.
    fn timeout(&self) -> Duration;

    /// The limit for a search of the history, if the user has set one.
    fn search_timeout(&self) -> Option<Duration>;

    /// Completes when a request that may carry megabytes has taken too long.
    fn transfer_deadline<'a>(&'a self, client: &'a Client) -> LocalBoxFuture<'a, ()>;

    /// The size limit of a response.
    fn response_bytes_max(&self) -> usize;

    /// Whether the request is small enough to be sent.
    fn may_send(&self, request: &TxnRequest) -> bool;

    /// Called if a member has refused a revision as compacted.
    fn on_compacted<'a>(&'a self, client: &'a Client) -> LocalBoxFuture<'a, ()>;

    /// Called if a request to other endpoints than the cluster's has failed.
    fn on_failure(&self, endpoints: &[String], error: &Error);
}

/// A client and its [`Caller`].
#[derive(Clone)]
pub struct Cluster<'a> {
    /// Sets the limits of each request.
    pub caller: &'a dyn Caller,
    /// Has no timeout of its own.
    pub client: Arc<Client>,
}

impl<'a> Cluster<'a> {
    /// A cursor over a range. The revision 0 stands for the newest.
    pub fn read(&self, range: RangeRequest) -> Source<'a> {
        Source::new(self.clone(), range)
    }

    /// Runs a small request.
    pub(crate) async fn timed<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let timed = tokio::time::timeout(self.caller.timeout(), Box::pin(work)).await;
        timed.unwrap_or(Err(Error::Deadline))
    }

    /// Runs a request that may carry megabytes, or wait behind one that does.
    pub(crate) async fn transfer<T>(
        &self,
        work: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        tokio::select! {
            result = Box::pin(work) => result,
            () = self.caller.transfer_deadline(&self.client) => Err(Error::Deadline),
        }
    }

    /// The newest revision. The user must be allowed to read `key`.
    pub(crate) async fn revision(&self, key: &[u8]) -> Result<i64, Error> {
        let response = self.timed(self.client.get(key).keys_only().into_future()).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    pub(crate) async fn get(&self, key: &[u8]) -> Result<Option<KeyValue>, Error> {
        Ok(self.transfer(self.client.get(key).into_future()).await?.kvs.pop())
    }

    /// Those of the keys that exist.
    pub(crate) async fn get_all(
        &self,
        keys: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<HashMap<Bytes, KeyValue>, Error> {
        let gets = stream::iter(keys).map(|key| async move { self.get(key.as_ref()).await });
        let found: Vec<_> = gets.buffer_unordered(GETS_MAX).try_collect().await?;
        Ok(found.into_iter().flatten().map(|kv| (kv.key.clone(), kv)).collect())
    }
}
