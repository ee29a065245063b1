//! Applies KV requests through `mvcc`, and updates the lease attachments of the changed keys.

use bytes::Bytes;
use mvcc::{Applied, Changed, Counts, Draft, Ranges};
use proto::etcdserverpb::InternalRaftRequest;
use proto::raw;

use crate::applied::{Effect, Response};
use crate::applier::{Applier, Error, Waiter};
use crate::request::Outcome;

impl Applier {
    /// Applies a KV request. Returns `None` for any other request.
    pub(crate) fn kv(
        &mut self,
        request: &InternalRaftRequest,
        waiter: Waiter,
        effects: &mut Vec<Effect>,
    ) -> Result<Option<Outcome>, Error> {
        let store = &mut self.store;
        let backend = &mut self.backend;
        let leases = self.leases.view();
        let is_lease = |id| leases.lookup(id).is_some();

        let done = if let Some(put) = &request.put {
            store
                .put(backend, put, &is_lease)
                .map(|applied| split(applied, Response::Put, raw::Response::ResponsePut))
        } else if let Some(txn) = &request.txn {
            // Ranges change nothing, so only a member with a waiting client reads them.
            let ranges = if waiter == Waiter::Present { Ranges::Execute } else { Ranges::Skip };
            store
                .txn(backend, txn, &is_lease, ranges)
                .map(|applied| split(applied, Response::Txn, raw::Response::ResponseTxn))
        } else if let Some(delete) = &request.delete_range {
            store.delete_range(backend, delete).map(|applied| {
                split(applied, Response::DeleteRange, raw::Response::ResponseDeleteRange)
            })
        } else if let Some(range) = &request.range {
            let result = store.view(backend).range(range);
            let counts = Counts { ranges: 1, ..Counts::default() };
            result.map(|response| (Response::Range(response), Vec::new(), counts))
        } else if let Some(compaction) = &request.compaction {
            store.compact(backend, compaction.revision).map(|scheduled| {
                effects.push(Effect::Compact(scheduled));
                (Response::Empty, Vec::new(), Counts::default())
            })
        } else {
            return Ok(None);
        };

        // A refusal is the same on every member. A backend error is local, so this member must stop
        // instead of going on with another state.
        match done {
            Ok((response, changes, counts)) => {
                self.counts = counts;
                self.changed_keys = changes.len();
                self.update_lease_attachments(&changes);
                Ok(Some(Ok(response)))
            }
            Err(mvcc::Error::Backend(error)) => Err(error.into()),
            Err(refusal) => {
                let error = refusal.client_error().expect("only backend errors are fatal");
                Ok(Some(Err(error)))
            }
        }
    }

    /// Deletes the keys of a revoked lease.
    pub(crate) fn delete_keys(&mut self, keys: &[lease::Key]) {
        let keys: Vec<Bytes> = keys.iter().map(|key| Bytes::copy_from_slice(key)).collect();
        let deleted = self.store.delete_keys(&mut self.backend, &keys);
        self.counts = deleted.counts;
        self.changed_keys = deleted.changes.len();
    }

    /// Attaches the changed keys to their leases, in the order of the changes. A put with
    /// `ignore_lease` keeps the key's lease id even if that lease does not exist: in a restored
    /// database a key may name a lease whose row is missing. Go etcd's members all crash on such a
    /// put, again after each restart; oxetcd leaves the key unattached.
    fn update_lease_attachments(&mut self, changes: &[Changed]) {
        for Changed { key, lease } in changes {
            if !lease.is_some() {
                self.leases.detach(key);
                continue;
            }

            let attached = self.leases.attach(*lease, key);
            if attached.is_err() {
                tracing::warn!("lease-id" = %lease, "a key references a lease that does not exist");
                self.leases.detach(key);
            }
        }
    }
}

/// Splits the result of a write into its response, changes and counts. `whole` wraps a complete
/// response, and `outline` one whose key-values are deferred.
fn split<R>(
    Applied { response, deferred, changes, counts }: Applied<R>,
    whole: impl FnOnce(R) -> Response,
    outline: impl FnOnce(R) -> raw::Response,
) -> (Response, Vec<Changed>, Counts) {
    let response = if deferred.is_empty() {
        whole(response)
    } else {
        Response::Draft(Box::new(Draft { response: outline(response), deferred }))
    };
    (response, changes, counts)
}
