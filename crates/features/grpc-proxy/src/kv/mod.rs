//! `etcdserverpb.KV`: the cache of serializable ranges, in front of leasing and the keyspace.

mod cache;
mod keyspace;
mod leasing;
pub mod op;
mod ownership;

use std::sync::{Arc, Mutex};
use std::time::Instant;

use proto::etcdserverpb::RangeRequest;
use proto::raw;
use service::{Caller, Error};
use types::{KeyRange, locked};

use crate::metrics::Metrics;
use cache::{Cache, Key};
pub use keyspace::Keyspace;
pub use leasing::Leasing;
use op::{Op, OpResponse};

pub struct Kv {
    pub keyspace: Arc<Keyspace>,
    pub leasing: Option<Arc<Leasing>>,
    cache: Mutex<Cache>,
    metrics: Metrics,
}

impl Kv {
    pub fn new(keyspace: Arc<Keyspace>, leasing: Option<Arc<Leasing>>, metrics: Metrics) -> Self {
        let cache = Mutex::new(Cache::new(metrics.cache_keys.clone()));
        Self { keyspace, leasing, cache, metrics }
    }

    pub async fn range(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<raw::RangeResponse, Error> {
        if !request.serializable {
            return self.fetch(caller, request).await;
        }

        let key = Key::new(caller.token.as_deref(), &request);
        let cached = locked(&self.cache).get(&key, Instant::now());
        if let Some(cached) = cached
            && op::revision(cached.header) >= self.keyspace.revision_min()
        {
            // The token may have expired, or its user may have lost the permission.
            if caller.token.is_some() {
                self.keyspace.authorize(caller, request).await?;
            }
            self.metrics.cache_hits.inc();
            return Ok(cached);
        }

        self.metrics.cache_misses.inc();
        // A write that finishes during the read removes the reservation, and so prevents the fill.
        let reservation = locked(&self.cache).reserve(&key, &request, Instant::now());
        let response = self.fetch(caller, request).await;
        match &response {
            Ok(response) => locked(&self.cache).fill(&key, reservation, response),
            Err(_) => locked(&self.cache).remove(&key),
        }
        response
    }

    async fn fetch(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<raw::RangeResponse, Error> {
        let response = match &self.leasing {
            Some(leasing) => Box::pin(leasing.range(caller, request)).await?,
            None => self.keyspace.range(caller, request).await?,
        };
        Ok((&response).into())
    }

    /// Executes a put, a delete or a transaction.
    pub async fn execute(&self, caller: &Caller, op: Op) -> Result<OpResponse, Error> {
        let written = op::written(&op);
        if written.is_empty() {
            return self.keyspace.execute(caller, op).await;
        }

        let ranges = written.iter().cloned().map(|(key, end)| KeyRange::parse(key, end));
        let _invalidation = Invalidation { cache: &self.cache, ranges: ranges.collect() };
        match &self.leasing {
            Some(leasing) => Box::pin(leasing.write(caller, op, written)).await,
            None => self.keyspace.execute(caller, op).await,
        }
    }

    /// For a request that may affect any key.
    pub fn invalidate_all_on_drop(&self) -> Invalidation<'_> {
        Invalidation { cache: &self.cache, ranges: vec![KeyRange::All] }
    }
}

/// Removes cached ranges when it is dropped: after a write has succeeded, failed or been canceled.
#[must_use]
pub struct Invalidation<'a> {
    cache: &'a Mutex<Cache>,
    ranges: Vec<KeyRange>,
}

impl Drop for Invalidation<'_> {
    fn drop(&mut self) {
        locked(self.cache).invalidate(&self.ranges);
    }
}
