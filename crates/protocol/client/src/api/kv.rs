//! Reads, writes and compaction of keys.
//!
//! The type parameter of a builder is its sender. With a [`Client`] the builder can be awaited;
//! without one it is an operation of a transaction. So an operation cannot belong to another
//! client, or another namespace, than its transaction.

use std::ops::{Bound, RangeBounds};

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest};
use types::LeaseId;

use super::Pending;
use crate::client::Client;
use crate::error::Error;
use crate::keys::{Keys, copy};
use crate::messages::{
    CompactionResponse, DeleteRangeResponse, PutResponse, RangeResponse, RequestOp, SortOrder,
    SortTarget,
};
use crate::recipes::Pages;
use crate::retry::Safety;

/// # Keys
impl Client {
    /// Reads a key or a range of [`Keys`]. The response has no entry for a missing key.
    /// Cancel safe.
    pub fn get(&self, keys: impl Into<Keys>) -> Get<Self> {
        Get { client: self.clone(), request: Get::new(keys).request }
    }

    /// Sets the value of a key. Not cancel safe: the request may still take effect.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Put<Self> {
        Put { client: self.clone(), request: Put::new(key, value).request }
    }

    /// Deletes a key or a range of [`Keys`]. Not cancel safe: the request may still take effect.
    pub fn delete(&self, keys: impl Into<Keys>) -> Delete<Self> {
        Delete { client: self.clone(), request: Delete::new(keys).request }
    }

    /// Discards the history before `revision`, in all namespaces.
    /// Not cancel safe: the request may still take effect.
    pub async fn compact(&self, revision: i64) -> Result<CompactionResponse, Error> {
        let request = CompactionRequest { revision, physical: false };
        self.send(Safety::Write, &request).await
    }

    /// As [`compact`](Self::compact), but returns only when the history has left the database.
    /// Not cancel safe: the request may still take effect.
    pub async fn compact_physical(&self, revision: i64) -> Result<CompactionResponse, Error> {
        let request = CompactionRequest { revision, physical: true };
        self.send(Safety::Write, &request).await
    }

    pub(crate) async fn send_range(
        &self,
        mut request: RangeRequest,
    ) -> Result<RangeResponse, Error> {
        self.namespace.prefix_range(&mut request.key, &mut request.range_end);
        let mut response = self.send(Safety::Read, &request).await?;
        self.namespace.strip(&mut response.kvs);
        Ok(response)
    }
}

/// A read: [`Client::get`] returns one to await, and [`Get::new`] one for a transaction.
#[derive(Clone, Debug)]
#[must_use = "a request is sent only when it is awaited or added to a transaction"]
pub struct Get<C = ()> {
    client: C,
    request: RangeRequest,
}

impl Get {
    /// A read within a transaction.
    pub fn new(keys: impl Into<Keys>) -> Self {
        let Keys { key, range_end } = keys.into();
        Self { client: (), request: RangeRequest { key, range_end, ..RangeRequest::default() } }
    }
}

impl<C> Get<C> {
    /// Returns at most `limit` keys; 0 means no limit. The response's `more` shows if keys remain.
    pub fn limit(mut self, limit: i64) -> Self {
        self.request.limit = limit;
        self
    }

    /// Reads the keys as they were at `revision`; 0 means the latest.
    pub fn revision(mut self, revision: i64) -> Self {
        self.request.revision = revision;
        self
    }

    /// Sorts the keys, before the limit applies. The default is ascending by key.
    pub fn sort(mut self, target: SortTarget, order: SortOrder) -> Self {
        self.request.set_sort_target(target);
        self.request.set_sort_order(order);
        self
    }

    /// Reads a member's local state, which needs no quorum and may be stale.
    pub fn serializable(mut self) -> Self {
        self.request.serializable = true;
        self
    }

    /// Omits the values.
    pub fn keys_only(mut self) -> Self {
        self.request.keys_only = true;
        self
    }

    /// Returns only the number of keys.
    pub fn count_only(mut self) -> Self {
        self.request.count_only = true;
        self
    }

    /// Returns only the keys that were last modified at one of `revisions`, such as `10..`.
    pub fn modified_in(mut self, revisions: impl RangeBounds<i64>) -> Self {
        (self.request.min_mod_revision, self.request.max_mod_revision) = min_max(&revisions);
        self
    }

    /// Returns only the keys that were created at one of `revisions`, such as `..=20`.
    pub fn created_in(mut self, revisions: impl RangeBounds<i64>) -> Self {
        (self.request.min_create_revision, self.request.max_create_revision) = min_max(&revisions);
        self
    }
}

impl Get<Client> {
    /// Reads the keys in pages of bounded size, all at one revision. A range that is not sorted by
    /// key is a single page.
    pub fn pages(self) -> Pages {
        Pages::new(self.client, self.request)
    }
}

/// The inclusive bounds of a revision filter, in which 0 means "no bound".
fn min_max(revisions: &impl RangeBounds<i64>) -> (i64, i64) {
    let min = match revisions.start_bound() {
        Bound::Included(min) => *min,
        Bound::Excluded(before) => before.saturating_add(1),
        Bound::Unbounded => 0,
    };
    // The first write has revision 2, so a maximum of 1 selects nothing.
    let max = match revisions.end_bound() {
        Bound::Included(max) => (*max).max(1),
        Bound::Excluded(after) => after.saturating_sub(1).max(1),
        Bound::Unbounded => 0,
    };
    (min, max)
}

impl IntoFuture for Get<Client> {
    type Output = Result<RangeResponse, Error>;
    type IntoFuture = Pending<RangeResponse>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { self.client.send_range(self.request).await })
    }
}

impl From<Get> for RequestOp {
    fn from(get: Get) -> Self {
        Self { request: Some(Request::RequestRange(get.request)) }
    }
}

/// A write: [`Client::put`] returns one to await, and [`Put::new`] one for a transaction.
#[derive(Clone, Debug)]
#[must_use = "a request is sent only when it is awaited or added to a transaction"]
pub struct Put<C = ()> {
    client: C,
    request: PutRequest,
}

impl Put {
    /// A write within a transaction.
    pub fn new(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        let request = PutRequest { key: copy(key), value: copy(value), ..PutRequest::default() };
        Self { client: (), request }
    }
}

impl<C> Put<C> {
    /// Attaches the key to a lease, so that it is deleted when the lease expires.
    pub fn lease(mut self, lease: impl Into<LeaseId>) -> Self {
        self.request.lease = lease.into().0;
        self
    }

    /// Returns the previous key-value pair.
    pub fn prev_kv(mut self) -> Self {
        self.request.prev_kv = true;
        self
    }

    /// Keeps the current value. The key must exist, and the given value must be empty.
    pub fn ignore_value(mut self) -> Self {
        self.request.ignore_value = true;
        self
    }

    /// Keeps the current lease. The key must exist.
    pub fn ignore_lease(mut self) -> Self {
        self.request.ignore_lease = true;
        self
    }
}

impl IntoFuture for Put<Client> {
    type Output = Result<PutResponse, Error>;
    type IntoFuture = Pending<PutResponse>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { client, mut request } = self;
        Box::pin(async move {
            client.namespace.prefix_key(&mut request.key);
            let mut response = client.send(Safety::Write, &request).await?;
            client.namespace.strip(&mut response.prev_kv);
            Ok(response)
        })
    }
}

impl From<Put> for RequestOp {
    fn from(put: Put) -> Self {
        Self { request: Some(Request::RequestPut(put.request)) }
    }
}

/// A deletion: [`Client::delete`] returns one to await, and [`Delete::new`] one for a transaction.
#[derive(Clone, Debug)]
#[must_use = "a request is sent only when it is awaited or added to a transaction"]
pub struct Delete<C = ()> {
    client: C,
    request: DeleteRangeRequest,
}

impl Delete {
    /// A deletion within a transaction.
    pub fn new(keys: impl Into<Keys>) -> Self {
        let Keys { key, range_end } = keys.into();
        Self { client: (), request: DeleteRangeRequest { key, range_end, prev_kv: false } }
    }
}

impl<C> Delete<C> {
    /// Returns the deleted key-value pairs.
    pub fn prev_kv(mut self) -> Self {
        self.request.prev_kv = true;
        self
    }
}

impl IntoFuture for Delete<Client> {
    type Output = Result<DeleteRangeResponse, Error>;
    type IntoFuture = Pending<DeleteRangeResponse>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { client, mut request } = self;
        Box::pin(async move {
            client.namespace.prefix_range(&mut request.key, &mut request.range_end);
            let mut response = client.send(Safety::Write, &request).await?;
            client.namespace.strip(&mut response.prev_kvs);
            Ok(response)
        })
    }
}

impl From<Delete> for RequestOp {
    fn from(delete: Delete) -> Self {
        Self { request: Some(Request::RequestDeleteRange(delete.request)) }
    }
}
