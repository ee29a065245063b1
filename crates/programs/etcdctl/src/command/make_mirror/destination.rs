//! Writes the source's changes to the destination.
//!
//! A write whose outcome is unknown is repeated before the next one is sent. Its first attempt may
//! still arrive later, so each write requires that its keys have not changed since it was built.

use bytes::Bytes;
use cli::failure::Failure;
use client::{Client, EtcdError, Safety};
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use proto::mvccpb::Event;
use proto::mvccpb::event::EventType;
use std::cell::Cell;
use std::sync::Arc;
use undo::limits::Limits;

use crate::command::retry::retry;
use crate::context::Context;

/// The cluster that receives the keys.
pub struct Destination<'a> {
    context: &'a Context,
    client: Arc<Client>,
    source_prefix: Bytes,
    /// Replaces `source_prefix` in the keys.
    prefix: Bytes,
    /// The number of puts and deletes that were written.
    changes: &'a Cell<usize>,
    /// The revision in the latest response.
    revision: i64,
    /// False if the user may write the keys, but not read them.
    may_compare: bool,
    limits: Limits,
}

/// What became of a transaction.
#[derive(PartialEq, Eq)]
enum Outcome {
    Written,
    NeedsSplit,
}

impl<'a> Destination<'a> {
    pub fn new(
        context: &'a Context,
        client: Arc<Client>,
        source_prefix: Bytes,
        prefix: Bytes,
        changes: &'a Cell<usize>,
    ) -> Self {
        let limits = Limits::default();
        Self {
            context,
            client,
            source_prefix,
            prefix,
            changes,
            revision: 0,
            may_compare: true,
            limits,
        }
    }

    /// Writes the changes in one transaction.
    ///
    /// # Errors
    /// If the destination refuses it.
    pub async fn write_together(&mut self, events: &[Event]) -> Result<(), Failure> {
        let may_split = false;
        self.transact(events, may_split).await?;
        Ok(())
    }

    /// Writes the changes in as many transactions as the destination's limits require.
    ///
    /// # Errors
    /// If the destination refuses a single change, or refuses for another reason than a size.
    pub async fn write_in_parts(&mut self, events: &[Event]) -> Result<(), Failure> {
        let mut parts = vec![events];
        while let Some(part) = parts.pop().filter(|part| !part.is_empty()) {
            let may_split = part.len() > 1;
            if self.transact(part, may_split).await? == Outcome::NeedsSplit {
                let (first, second) = part.split_at(part.len() / 2);
                parts.extend([second, first]);
            }
        }
        Ok(())
    }

    /// Writes `events` in one transaction. Returns `NeedsSplit` only if `may_split`; otherwise a
    /// size limit is an error.
    async fn transact(&mut self, events: &[Event], may_split: bool) -> Result<Outcome, Failure> {
        let success = events.iter().filter_map(|event| self.operation(event)).collect();
        let mut request = TxnRequest { success, ..TxnRequest::default() };
        if let Err(too_large) = self.context.check_request_size(&request) {
            return if may_split { Ok(Outcome::NeedsSplit) } else { Err(too_large) };
        }

        let mut is_guarded = self.may_compare;
        loop {
            request.compare = if is_guarded {
                request.success.iter().filter_map(|operation| self.guard(operation)).collect()
            } else {
                Vec::new()
            };
            if may_split && !self.limits.allow(&request) {
                return Ok(Outcome::NeedsSplit);
            }

            let attempt =
                async || self.context.send_kv(&self.client, Safety::Write, &request).await;
            let send = async || retry(&self.client, &attempt).await;
            match self.limits.throttled(&request, send).await {
                Ok(response) => {
                    self.revision = response.header.unwrap_or_default().revision;
                    // If a comparison has failed, an earlier attempt or another client has written
                    // one of the keys. The next round compares with the new revision.
                    if response.succeeded {
                        self.changes.set(self.changes.get() + request.success.len());
                        return Ok(Outcome::Written);
                    }
                }
                Err(error) if may_split && self.limits.lower_after(&request, &error) => {
                    return Ok(Outcome::NeedsSplit);
                }
                // The comparisons need read permission, and count towards the size limit.
                Err(error) if is_guarded => {
                    self.may_compare = error.known() != Some(EtcdError::PermissionDenied);
                    is_guarded = false;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn operation(&self, event: &Event) -> Option<RequestOp> {
        let kv = event.kv.as_ref()?;
        let suffix = kv.key.strip_prefix(&self.source_prefix[..]).unwrap_or(&kv.key);
        let key = Bytes::from([&self.prefix[..], suffix].concat());
        let request = match event.r#type() {
            EventType::Put => {
                let value = kv.value.clone();
                Request::RequestPut(PutRequest { key, value, ..PutRequest::default() })
            }
            EventType::Delete => {
                Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() })
            }
        };
        Some(RequestOp { request: Some(request) })
    }

    /// Holds unless the operation's key was written after the latest response.
    fn guard(&self, operation: &RequestOp) -> Option<Compare> {
        let key = match operation.request.as_ref()? {
            Request::RequestPut(put) => &put.key,
            Request::RequestDeleteRange(delete) => &delete.key,
            _ => return None,
        };
        Some(Compare {
            result: CompareResult::Less.into(),
            target: CompareTarget::Mod.into(),
            key: key.clone(),
            range_end: Bytes::new(),
            target_union: Some(TargetUnion::ModRevision(self.revision + 1)),
        })
    }
}
