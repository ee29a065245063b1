//! Charges a write to its quotas, from its admission to its result.

use std::sync::Arc;
use std::time::Duration;

use apply::Response;
use bytes::Bytes;
use flow::quota::{
    Charge, ExecutedPuts, Limit, PutKeys, RecordSizes, Refusal, Table, Value, charges, put_keys,
};
use node::ApplyResult;
use proto::access::Op;
use proto::error::Error as EtcdError;
use proto::etcdserverpb::TxnRequest;
use proto::raw;
use service::Error;
use types::locked;

use super::{InFlight, Quotas, Usage};
use crate::Server;
use crate::authorize::Principal;
use crate::read::read_error;

/// The longest wait for the locks of a write's keys. It is the default request timeout.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(7);

/// A write that its quotas have admitted. It counts as stored until it is finished or dropped.
pub(crate) struct Admitted<'a> {
    quotas: &'a Quotas,
    /// `None` once the write is finished.
    write: Option<InFlight>,
    /// A copy of the request, if its charge depends on the branches that run.
    txn: Option<TxnRequest>,
    is_proposed: bool,
}

impl Admitted<'_> {
    /// See [`flow::quota::Ticket::limited_bytes`].
    pub(crate) fn limited_bytes(&self) -> Option<u64> {
        self.write.as_ref()?.ticket.limited_bytes()
    }

    /// From now on the write may be applied even if its client leaves.
    pub(crate) const fn mark_proposed(&mut self) {
        self.is_proposed = true;
    }

    /// Releases the write, and corrects its charge by its result.
    pub(crate) fn finish(&mut self, result: &Result<ApplyResult, Error>) {
        let Some(write) = self.write.take() else { return };
        let now = self.quotas.node.now();
        if result.as_ref().is_err_and(was_not_proposed) {
            locked(&self.quotas.gate).refund(&write.ticket, now);
        } else if let Some(txn) = &self.txn
            && let Some(executed) = executed_puts(txn, result)
        {
            locked(&self.quotas.gate).settle(&write.ticket, &executed, now);
        }
        self.quotas.release(write);
    }
}

impl Drop for Admitted<'_> {
    fn drop(&mut self) {
        let Some(write) = self.write.take() else { return };
        if self.is_proposed {
            self.quotas.release_later(write);
        } else {
            locked(&self.quotas.gate).refund(&write.ticket, self.quotas.node.now());
            self.quotas.release(write);
        }
    }
}

fn was_not_proposed(error: &Error) -> bool {
    [EtcdError::RequestTooLarge, EtcdError::TooManyRequests].map(Error::from).contains(error)
}

/// `None` if the result does not show what was executed.
fn executed_puts<'a>(
    txn: &'a TxnRequest,
    result: &Result<ApplyResult, Error>,
) -> Option<ExecutedPuts<'a>> {
    const CHANGED_NOTHING: [EtcdError; 9] = [
        EtcdError::AuthOldRevision,
        EtcdError::Compacted,
        EtcdError::Corrupt,
        EtcdError::FutureRev,
        EtcdError::KeyNotFound,
        EtcdError::LeaseNotFound,
        EtcdError::NoSpace,
        EtcdError::PermissionDenied,
        EtcdError::UserEmpty,
    ];

    match result.as_ref().map(|applied| &applied.response) {
        Ok(Response::Txn(response)) => Some(ExecutedPuts::new(txn, response)),
        Ok(Response::Draft(draft)) => match &draft.response {
            raw::Response::ResponseTxn(response) => Some(ExecutedPuts::new(txn, response)),
            _ => None,
        },
        Ok(_) => None,
        Err(error) => CHANGED_NOTHING.map(Error::from).contains(error).then(ExecutedPuts::default),
    }
}

/// A write that puts at least one key with a quota.
struct Chargeable<'a> {
    op: Op<'a>,
    table: Arc<Table>,
    keys: PutKeys,
}

impl Server {
    /// Admits a valid and permitted write to its quotas. Returns `None` if it has none.
    pub(crate) async fn admit_to_quotas(
        &self,
        principal: &Principal<'_>,
        op: Op<'_>,
    ) -> Result<Option<Box<Admitted<'_>>>, Error> {
        let Some(quotas) = &self.quotas else { return Ok(None) };
        let table = quotas.table();
        let keys = put_keys(&table, op);
        if keys.is_empty() {
            return Ok(None);
        }
        // Boxed, so that a member without quotas does not carry this state in every write.
        let charge = Box::pin(self.charge(quotas, principal, Chargeable { op, table, keys }));
        let start = self.node.now();
        let admitted = charge.await;

        if let Some(source) = &principal.caller.source {
            source.waited_for_quota(start, self.node.now());
        }
        Ok(Some(Box::new(admitted?)))
    }

    async fn charge<'a>(
        &self,
        quotas: &'a Arc<Quotas>,
        principal: &Principal<'_>,
        write: Chargeable<'_>,
    ) -> Result<Admitted<'a>, Error> {
        let keys = tokio::select! {
            biased;
            keys = quotas.key_locks.lock(&write.keys) => keys,
            () = self.node.sleep(LOCK_WAIT_MAX) => return Err(EtcdError::TooManyRequests.into()),
        };

        let mut verdict = quotas.try_admit(self.charges(quotas, principal, &write).await?).await?;
        if let Err(Refusal { prefix, limit, .. }) = &verdict
            && *limit != Limit::Rate
        {
            // The caller may have made room through another member.
            Box::pin(self.linearize(principal)).await?;
            if *limit == Limit::Bytes {
                quotas.wait_for_scan(prefix).await;
            }
            verdict = quotas.try_admit(self.charges(quotas, principal, &write).await?).await?;
        }

        let ticket = match verdict {
            Ok(ticket) => ticket,
            Err(refusal) => {
                // Explaining the refusal can take a scan.
                drop(keys);
                return Err(Box::pin(quotas.refuse(refusal)).await);
            }
        };

        let wait = ticket.wait();
        let txn = match write.op {
            Op::Txn(txn) if ticket.needs_settling() => Some(txn.clone()),
            _ => None,
        };
        let write = Some(InFlight { ticket, keys });
        let admitted = Admitted { quotas, write, txn, is_proposed: false };
        if !wait.is_zero() {
            quotas.delayed.inc();
            self.node.sleep(wait).await;
        }
        Ok(admitted)
    }

    /// The charges in the newest view. The caller holds the locks of the keys.
    async fn charges(
        &self,
        quotas: &Quotas,
        principal: &Principal<'_>,
        write: &Chargeable<'_>,
    ) -> Result<Vec<Charge>, Error> {
        let mut sizes = RecordSizes::new();
        let mut uncached = Vec::new();
        for (key, _) in write.keys.iter().filter(|(_, value)| **value == Value::Kept) {
            let view = &self.node.view().read;
            if let Some(bytes) = view.cached_record_bytes(key) {
                sizes.insert(key.clone(), bytes as u64);
            } else if view.has_key(key) {
                uncached.push(key.clone());
            }
        }
        if !uncached.is_empty() {
            sizes.extend(Box::pin(self.read_record_sizes(principal, uncached)).await?);
        }

        let view = &self.node.view().read;
        Ok(charges(&write.table, write.op, &Usage { view, counter: &quotas.counter }, &sizes))
    }

    /// Reads records from the disk, on a blocking thread.
    async fn read_record_sizes(
        &self,
        principal: &Principal<'_>,
        keys: Vec<Bytes>,
    ) -> Result<RecordSizes, Error> {
        let node = self.node.clone();
        let read = move || -> mvcc::Result<RecordSizes> {
            let mut sizes = RecordSizes::new();
            for key in keys {
                if let Some(record) = node.view().read.get(&key, 0)? {
                    sizes.insert(key, record.len() as u64);
                }
            }
            Ok(sizes)
        };
        let sizes = self.spawn_read_for(principal.caller, read).await?;
        sizes.map_err(|error| read_error(&self.node, error))
    }
}
