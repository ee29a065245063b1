//! Writes changes in guarded transactions.
//!
//! A transaction that is rejected, or whose comparisons fail, has written nothing. It is split in
//! halves until the parts succeed or a single key is left, which is then skipped. Nested
//! transactions would isolate a conflict in one request, but Go etcd 3.5 does not count their puts
//! against the quota. A refusal for any other reason than a size, a lease or a rate stops the run.
//!
//! Invariants: changes are written in the order given; a key is written only if its `mod_revision`
//! is still the one that was read; no key is deleted after a put was refused.

use client::messages::CompareResult;
use client::{Client, EtcdError, Safety};
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use std::collections::HashMap;

use super::diff::{Action, Change, Outcome};
use crate::command::batch::Limits;
use crate::context::Context;

/// The number of leases at which their cache is cleared.
const LEASES_MAX: usize = 4096;

/// Writes to the cluster of `--endpoints`.
pub struct Writer<'a> {
    context: &'a Context,
    client: &'a Client,
    is_dry_run: bool,
    limits: Limits,
    /// Whether a put was too large. The keys to delete may hold the only copy of its value.
    has_refused_put: bool,
    /// Whether each lease exists, by ID.
    leases: HashMap<i64, bool>,
}

impl<'a> Writer<'a> {
    /// In a dry run, the writer only checks the leases.
    pub fn new(context: &'a Context, client: &'a Client, is_dry_run: bool) -> Self {
        Self {
            context,
            client,
            is_dry_run,
            limits: Limits::default(),
            has_refused_put: false,
            leases: HashMap::new(),
        }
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

        // A deletion makes no room in a quota for the puts of its own transaction.
        let deletions = pending.iter().take_while(|it| it.action == Action::Delete).count();
        let (deletions, rest) = pending.split_at_mut(deletions);
        let mut parts = vec![rest, deletions];
        parts.retain(|part| !part.is_empty());

        // `parts` is a stack, so the part that is pushed last is written first.
        while let Some(part) = parts.pop() {
            let has_deletion = part.iter().any(|change| change.action == Action::Delete);
            let outcome = if has_deletion && self.has_refused_put {
                Outcome::AfterRefusedPut
            } else {
                self.send(transaction(part)).await?
            };
            if outcome != Outcome::Accepted && part.len() > 1 {
                let (first, second) = part.split_at_mut(part.len() / 2);
                parts.extend([second, first]);
                continue;
            }

            if outcome == Outcome::LeaseNotFound {
                // The lease has expired or was revoked since it was cached.
                self.leases.remove(&part[0].lease);
            }
            if outcome == Outcome::TooLarge && !has_deletion {
                self.has_refused_put = true;
            }
            for change in part {
                change.outcome = Some(outcome.clone());
            }
        }
        Ok(())
    }

    /// Whether a write may attach `lease`. The lease 0 stands for none. Results are cached.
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

    /// Sends one transaction, which writes all of its changes or none.
    pub async fn send(&mut self, request: TxnRequest) -> Result<Outcome, client::Error> {
        if !self.limits.allow(&request) || self.context.check_request_size(&request).is_err() {
            return Ok(Outcome::TooLarge);
        }
        let send = async || {
            let sending = self.client.send(Safety::Write, &request);
            self.context.timed_transfer(self.client, sending).await
        };
        match self.limits.throttled(&request, send).await {
            Ok(response) if response.succeeded => Ok(Outcome::Accepted),
            Ok(_) => Ok(Outcome::Conflict),
            Err(error) if error.known() == Some(EtcdError::LeaseNotFound) => {
                Ok(Outcome::LeaseNotFound)
            }
            Err(error) if self.limits.lower_after(&request, &error) => Ok(Outcome::TooLarge),
            Err(error) => Err(error),
        }
    }
}

/// Writes the changes if none of their keys was written since it was read.
pub fn transaction(changes: &[&mut Change]) -> TxnRequest {
    let mut request = TxnRequest::default();
    for change in changes {
        let key = change.key.clone();
        let value = change.value.clone();
        let lease = change.lease;
        request.compare.push(unchanged(&key, change.mod_revision));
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

/// Holds if `key` has this `mod_revision`, or for 0 if it is missing.
pub fn unchanged(key: &bytes::Bytes, mod_revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: key.clone(),
        target_union: Some(TargetUnion::ModRevision(mod_revision)),
        ..Compare::default()
    }
}
