//! Writes changes in guarded transactions.
//!
//! A transaction that is rejected, or whose comparisons fail, has written nothing. It is split in
//! halves until the parts succeed or a single key is left, which is then skipped. That also finds
//! the server's limits, which no RPC reports. Nested transactions would isolate a conflict in one
//! request, but Go etcd 3.5 does not count their puts against the quota.
//!
//! Invariant: a key is written only if its `mod_revision` is still the one that was read.

use client::messages::CompareResult;
use client::{Client, EtcdError, Safety};
use prost::Message;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use std::collections::HashMap;

use super::diff::{Action, BATCH_BYTES, Change, Outcome};
use crate::context::Context;

/// The number of leases at which their cache is cleared.
const LEASES_MAX: usize = 4096;

/// Writes to the cluster of `--endpoints`.
pub struct Writer<'a> {
    context: &'a Context,
    client: &'a Client,
    is_dry_run: bool,
    /// The limits of a transaction with several keys. A rejection lowers them.
    ops_max: usize,
    bytes_max: usize,
    /// Whether each lease exists, by ID.
    leases: HashMap<i64, bool>,
}

impl<'a> Writer<'a> {
    /// In a dry run, the writer only checks the leases.
    pub fn new(context: &'a Context, client: &'a Client, is_dry_run: bool) -> Self {
        let (ops_max, bytes_max) = (usize::MAX, BATCH_BYTES);
        Self { context, client, is_dry_run, ops_max, bytes_max, leases: HashMap::new() }
    }

    /// Writes a batch, and sets the outcome of each change.
    ///
    /// # Errors
    /// If a request fails. Its changes may have been written nevertheless.
    pub async fn write(&mut self, batch: &mut [Change]) -> Result<(), client::Error> {
        let mut pending = Vec::new();
        for change in batch.iter_mut().filter(|change| change.outcome.is_none()) {
            if !self.lease_exists(change.lease).await? {
                change.outcome = Some(Outcome::LeaseNotFound);
            } else if self.is_dry_run {
                change.outcome = Some(Outcome::Accepted);
            } else {
                pending.push(change);
            }
        }
        let mut parts = vec![&mut pending[..]];
        while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
            let outcome = self.send(transaction(part)).await?;
            if outcome != Outcome::Accepted && part.len() > 1 {
                let (first, second) = part.split_at_mut(part.len() / 2);
                parts.extend([second, first]);
                continue;
            }
            if outcome == Outcome::LeaseNotFound {
                self.leases.remove(&part[0].lease);
            }
            part.iter_mut().for_each(|change| change.outcome = Some(outcome));
        }
        Ok(())
    }

    async fn lease_exists(&mut self, lease: i64) -> Result<bool, client::Error> {
        if lease == 0 {
            return Ok(true);
        }
        if let Some(&exists) = self.leases.get(&lease) {
            return Ok(exists);
        }
        if self.leases.len() == LEASES_MAX {
            self.leases.clear();
        }
        let exists = self.context.timed(self.client.lease_time_to_live(lease)).await?.ttl >= 0;
        self.leases.insert(lease, exists);
        Ok(exists)
    }

    async fn send(&mut self, request: TxnRequest) -> Result<Outcome, client::Error> {
        let (ops, bytes) = (request.success.len(), request.encoded_len());
        let is_over_limits = ops > 1 && (ops > self.ops_max || bytes > self.bytes_max);
        if is_over_limits || self.context.check_request_size(&request).is_err() {
            return Ok(Outcome::TooLarge);
        }
        let error = match self.context.timed(self.client.send(Safety::Write, &request)).await {
            Ok(response) if response.succeeded => return Ok(Outcome::Accepted),
            Ok(_) => return Ok(Outcome::Conflict),
            Err(error) => error,
        };
        match error.known() {
            Some(EtcdError::LeaseNotFound) => return Ok(Outcome::LeaseNotFound),
            Some(EtcdError::TooManyOps) if ops > 1 => self.ops_max = ops.div_ceil(2),
            known if known == Some(EtcdError::RequestTooLarge) || error.is_too_large() => {
                self.bytes_max = self.bytes_max.min(bytes * 3 / 4);
            }
            _ => return Err(error),
        }
        Ok(Outcome::TooLarge)
    }
}

fn transaction(changes: &[&mut Change]) -> TxnRequest {
    let mut request = TxnRequest::default();
    for change in changes {
        let (key, value, lease) = (change.key.clone(), change.value.clone(), change.lease);
        request.compare.push(Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::ModRevision(change.mod_revision)),
            ..Compare::default()
        });
        let operation = match change.action {
            Action::Delete => {
                Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() })
            }
            _ => Request::RequestPut(PutRequest { key, value, lease, ..PutRequest::default() }),
        };
        request.success.push(RequestOp { request: Some(operation) });
    }
    request
}
