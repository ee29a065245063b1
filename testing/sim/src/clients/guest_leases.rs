//! Leases for guests. One client grants them and attaches keys. Guests attach more keys, renew and
//! revoke the leases, and list their keys, with or without permission for all of those keys.
//!
//! Invariant: a key never moves to another lease, and no lease is granted twice. A lease's key set
//! therefore only grows until the lease is gone, which the permission check relies on.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use checker::{Call, Outcome};
use env::Rng as _;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{LeaseGrantRequest, PutRequest, RequestOp, TxnRequest};
use types::LeaseId;

use crate::clients::session::Session;

/// The number of key prefixes. Permissions differ by prefix.
const PREFIXES: u64 = 20;
/// The ids of these leases are above this value.
const IDS: i64 = 1 << 60;
/// Guests choose among this many of the newest leases.
const NEWEST: usize = 3;
/// Lease TTLs in seconds: the minimum and the random spread above it.
const TTL_MIN: i64 = 4;
const TTL_SPREAD: u64 = 6;
/// Maximum pause between two grants.
const OFFER_PAUSE: Duration = Duration::from_secs(2);
/// Maximum pause between two calls of a guest.
const PAUSE: Duration = Duration::from_millis(100);

/// The leases offered to guests so far. Each has had a key.
#[derive(Clone, Default)]
pub(super) struct GuestLeases(Arc<Mutex<Vec<LeaseId>>>);

impl GuestLeases {
    /// Keeps granting leases and offering them to guests.
    pub(super) async fn run_granter(self, mut session: Session) {
        for number in 1.. {
            if self.offer(&mut session, number).await.is_none() {
                return;
            }
            session.pause(OFFER_PAUSE).await;
        }
    }

    /// Grants a lease, and offers it once it has a key. `None` once clients must stop.
    async fn offer(&self, session: &mut Session, number: i64) -> Option<()> {
        let id = LeaseId(IDS + number);
        let ttl = TTL_MIN + session.rng.below(TTL_SPREAD) as i64;
        session.call(Call::Grant(LeaseGrantRequest { ttl, id: id.get() })).await?;
        let mut has_key = false;
        for _ in 0..=session.rng.below(3) {
            let put = attach_put(session, id);
            has_key |= matches!(session.call(Call::Put(put)).await?, Outcome::Done { .. });
        }
        if has_key {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).push(id);
        }
        Some(())
    }

    /// Runs a guest that uses the offered leases.
    pub(super) async fn run_guest(self, mut session: Session) {
        loop {
            session.pause(PAUSE).await;
            if session.record.is_stopped() {
                return;
            }
            if let Some(lease) = self.random_recent(&mut session) {
                let call = random_call(&mut session, lease);
                session.call(call).await;
            }
        }
    }

    fn random_recent(&self, session: &mut Session) -> Option<LeaseId> {
        let offered = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let newest = &offered[offered.len().saturating_sub(NEWEST)..];
        let one = session.rng.below(newest.len().max(1) as u64);
        newest.get(one as usize).copied()
    }
}

/// A random call that needs permission for all keys of the lease.
fn random_call(session: &mut Session, lease: LeaseId) -> Call {
    match session.rng.below(10) {
        0..3 => Call::Put(attach_put(session, lease)),
        3..5 => Call::Txn(attach_txn(session, lease)),
        5 => Call::Revoke(lease),
        6 | 7 => Call::KeepAlive(lease),
        _ => Call::TimeToLive(lease),
    }
}

/// A put that attaches a unique key to the lease.
fn attach_put(session: &mut Session, lease: LeaseId) -> PutRequest {
    let (prefix, unique) = (session.rng.below(PREFIXES), session.rng.next_u64());
    PutRequest {
        key: Bytes::from(format!("g/{prefix:03}/{unique:x}")),
        value: format!("{}:{unique:x}", session.client).into(),
        lease: lease.get(),
        ..PutRequest::default()
    }
}

/// The same put inside a transaction, or inside a nested one.
fn attach_txn(session: &mut Session, lease: LeaseId) -> TxnRequest {
    let put = Request::RequestPut(attach_put(session, lease));
    let txn = |request| TxnRequest {
        success: vec![RequestOp { request: Some(request) }],
        ..TxnRequest::default()
    };
    if session.rng.below(2) == 0 { txn(put) } else { txn(Request::RequestTxn(txn(put))) }
}
