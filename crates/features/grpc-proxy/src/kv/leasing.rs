//! `--experimental-leasing-prefix`: serves linearizable reads of single keys from memory, by the
//! protocol of clientv3's `leasing` package.
//!
//! A reader becomes the owner of `key` by creating the *leasing key* `prefix + key` with its
//! session's lease. A writer may write only while no leasing key exists. It sets the value of one
//! to `REVOKE`; the owner then forgets the key's value and deletes the leasing key. The proxy's own
//! writes take the same steps.
//!
//! Invariant: only callers without a token acquire keys or read owned ones.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use client::Namespace;
use proto::error::Code;
use proto::etcdserverpb::compare::{CompareTarget, TargetUnion};
use proto::etcdserverpb::{self as pb, Compare, RangeRequest, RangeResponse, TxnRequest};
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;
use service::{Caller, Error};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use types::locked;

use super::keyspace::Keyspace;
use super::op::{self, Op, OpResponse, branch, response_as};
use super::ownership::Ownership;
use crate::session::{RETRY_DELAY, Session, bounded};
use crate::upstream::{ANONYMOUS, is_auth_refusal, malformed};
use crate::watches::{Cursor, Watches};

/// The value of a leasing key that its owner must give up.
const REVOKE: Bytes = Bytes::from_static(b"REVOKE");
/// As a key and as a range's end, selects all keys.
const ZERO: Bytes = Bytes::from_static(b"\0");

pub struct Leasing {
    keyspace: Arc<Keyspace>,
    watches: Arc<Watches>,
    /// Maps keys to their leasing keys.
    prefix: Namespace,
    owned: Mutex<Ownership>,
    /// Closes the current session.
    reset: Notify,
}

impl Leasing {
    /// Starts the task that keeps a session.
    pub fn start(keyspace: Arc<Keyspace>, watches: Arc<Watches>, prefix: &[u8]) -> Arc<Self> {
        let prefix = Namespace::default().nested(prefix);
        let leasing = Arc::new(Self {
            keyspace,
            watches,
            prefix,
            owned: Mutex::default(),
            reset: Notify::new(),
        });
        tokio::spawn(Arc::clone(&leasing).run());
        leasing
    }

    /// Gives up all keys.
    pub fn reset(&self) {
        locked(&self.owned).clear();
        self.reset.notify_one();
    }

    pub async fn range(&self, caller: &Caller, read: RangeRequest) -> Result<RangeResponse, Error> {
        let key = read.key.clone();
        let serializable = read.serializable;
        let is_plain = read == RangeRequest { serializable, ..get(key.clone(), Bytes::new()) };
        // A leasing key itself is never owned, because it changes without the protocol.
        let is_leasing_key = || self.prefix.strip_key(&mut key.clone());
        if !is_plain || caller.token.is_some() || is_leasing_key() {
            return self.keyspace.range(caller, read).await;
        }

        let revision_min = self.keyspace.revision_min();
        if let Some(mut value) = locked(&self.owned).get(&key, Instant::now()) {
            // The key is still owned, so it had this value at that revision too.
            let header = value.header.get_or_insert_default();
            header.revision = header.revision.max(revision_min);
            return Ok(value);
        }
        let attempt =
            if serializable { None } else { locked(&self.owned).begin(&key, Instant::now()) };
        let Some(attempt) = attempt else { return self.keyspace.range(caller, read).await };

        // Read the key, and in the same transaction acquire it if it has no owner.
        let (leasing_key, _) = self.leasing_range(key.clone(), Bytes::new());
        // A key with a lease of its own can disappear without a write.
        let has_no_lease = Compare {
            target: CompareTarget::Lease.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::Lease(0)),
            ..Compare::default()
        };
        let compare = vec![created_at(leasing_key.clone(), Bytes::new(), 0), has_no_lease];
        let acquisition =
            pb::PutRequest { key: leasing_key, lease: attempt.lease, ..Default::default() };
        let success = branch([Op::RequestRange(read.clone()), Op::RequestPut(acquisition)]);
        let failure = branch([Op::RequestRange(read.clone())]);

        // A read must not fail for a reason that applies only to writes, such as a full database.
        let Ok(response) =
            self.keyspace.txn(caller, TxnRequest { compare, success, failure }).await
        else {
            return self.keyspace.range(caller, read).await;
        };

        let is_acquired = response.succeeded;
        let value = response_as!(ResponseRange, first_response(response))?;
        if is_acquired {
            locked(&self.owned).finish(&key, &attempt, &value);
        }
        Ok(value)
    }

    /// Executes `op` once no key of the `written` ranges has an owner.
    pub async fn write(
        &self,
        caller: &Caller,
        op: Op,
        written: Vec<(Bytes, Bytes)>,
    ) -> Result<OpResponse, Error> {
        let ranges = written.into_iter().map(|(key, end)| self.leasing_range(key, end));
        let guarded = TxnRequest {
            compare: ranges.clone().map(|(key, end)| created_at(key, end, 0)).collect(),
            success: branch([op]),
            failure: branch(ranges.map(|(key, end)| Op::RequestRange(get(key, end)))),
        };

        // A reader can acquire a key again between its revocation and the next attempt.
        loop {
            let response = self.keyspace.txn(caller, guarded.clone()).await?;
            if response.succeeded {
                return first_response(response);
            }
            for owners in response.responses {
                if let Some(OpResponse::ResponseRange(owners)) = owners.response {
                    for leasing_key in owners.kvs {
                        self.revoke(caller, leasing_key).await?;
                    }
                }
            }
        }
    }

    /// Marks a leasing key as revoked, and waits until its owner or its lease's expiry deletes it.
    async fn revoke(&self, caller: &Caller, leasing_key: KeyValue) -> Result<(), Error> {
        let key = leasing_key.key.clone();
        let marker =
            pb::PutRequest { key, value: REVOKE, ignore_lease: true, ..Default::default() };
        let response =
            self.keyspace.txn(caller, if_same(&leasing_key, Op::RequestPut(marker))).await?;
        if response.succeeded {
            let next = op::revision(response.header) + 1;
            let mut changes = self.watch(caller, (leasing_key.key, Bytes::new()), next);
            while !changes.next_events().await?.iter().any(|it| it.r#type() == EventType::Delete) {}
        }
        Ok(())
    }

    async fn run(self: Arc<Self>) {
        let mut reported = None;
        loop {
            let Err(error) = self.run_session().await;
            if reported.as_ref() != Some(&error) {
                tracing::warn!(%error, "no leasing session; reads are forwarded to the cluster");
                reported = Some(error);
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Opens a session and keeps it until it is lost.
    async fn run_session(&self) -> Result<Infallible, Error> {
        let revision = self.check_access().await?;
        let mut session = Session::grant(&self.keyspace.upstream, client::SESSION_TTL).await?;
        let changes = self.watch(ANONYMOUS, self.leasing_range(ZERO, ZERO), revision + 1);
        let lease = session.lease;

        let result = tokio::select! {
            biased;
            () = self.reset.notified() => Err(Error::new(Code::Aborted, "auth was enabled")),
            result = self.keep_alive(&mut session) => result,
            result = self.release_on_request(lease, changes) => result,
        };

        locked(&self.owned).clear();
        session.close().await;
        result
    }

    /// Checks that the leasing keys can be read without a token. Returns the revision.
    async fn check_access(&self) -> Result<i64, Error> {
        let (key, end) = self.leasing_range(ZERO, ZERO);
        Ok(bounded(self.keyspace.authorize(ANONYMOUS, get(key, end))).await?.revision)
    }

    async fn keep_alive(&self, session: &mut Session) -> Result<Infallible, Error> {
        loop {
            locked(&self.owned).set_session(session.lease, session.deadline);
            session.renew().await?;
            // Some versions of etcd renew a lease for anyone.
            if let Err(error) = self.check_access().await
                && is_auth_refusal(&error)
            {
                return Err(error);
            }
        }
    }

    /// Follows the leasing keys, and gives up those of `lease` that are revoked.
    async fn release_on_request(
        &self,
        lease: i64,
        mut changes: Cursor,
    ) -> Result<Infallible, Error> {
        loop {
            for event in changes.next_events().await? {
                let is_deleted = event.r#type() == EventType::Delete;
                let leasing_key = event.kv.unwrap_or_default();
                let is_revoked = leasing_key.lease == lease && leasing_key.value == REVOKE;
                let mut key = leasing_key.key.clone();

                // The value must be forgotten first: the deletion of the leasing key lets the
                // writer go on.
                if (is_deleted || is_revoked) && self.prefix.strip_key(&mut key) {
                    locked(&self.owned).release(&key, Instant::now());
                }
                if is_revoked {
                    let key = leasing_key.key.clone();
                    let delete = pb::DeleteRangeRequest { key, ..Default::default() };
                    let delete = if_same(&leasing_key, Op::RequestDeleteRange(delete));
                    while bounded(self.keyspace.txn(ANONYMOUS, delete.clone())).await.is_err() {
                        sleep(RETRY_DELAY).await;
                    }
                }
            }
        }
    }

    fn leasing_range(&self, mut key: Bytes, mut range_end: Bytes) -> (Bytes, Bytes) {
        self.prefix.prefix_range(&mut key, &mut range_end);
        (key, range_end)
    }

    fn watch(&self, caller: &Caller, (key, range_end): (Bytes, Bytes), next: i64) -> Cursor {
        let request = pb::WatchCreateRequest { key, range_end, ..Default::default() };
        self.watches.subscribe(caller, &request, next, next)
    }
}

fn get(key: Bytes, range_end: Bytes) -> RangeRequest {
    RangeRequest { key, range_end, ..RangeRequest::default() }
}

/// Holds if every key of the range was created at `revision`; with 0, if there is no key.
fn created_at(key: Bytes, range_end: Bytes, revision: i64) -> Compare {
    let target_union = Some(TargetUnion::CreateRevision(revision));
    Compare {
        target: CompareTarget::Create.into(),
        key,
        range_end,
        target_union,
        ..Compare::default()
    }
}

/// Executes `op` unless `kv` has been deleted since it was read.
fn if_same(kv: &KeyValue, op: Op) -> TxnRequest {
    let compare = vec![created_at(kv.key.clone(), Bytes::new(), kv.create_revision)];
    TxnRequest { compare, success: branch([op]), failure: Vec::new() }
}

/// The response to a transaction's first operation, with the transaction's header.
fn first_response(txn: pb::TxnResponse) -> Result<OpResponse, Error> {
    let first = txn.responses.into_iter().next().and_then(|first| first.response);
    let mut first = first.ok_or_else(|| malformed(&"the transaction has no result"))?;
    *op::header_mut(&mut first) = txn.header;
    Ok(first)
}
