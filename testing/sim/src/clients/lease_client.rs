//! A lease client: it renews its leases for a while, then revokes them or lets them expire.
//!
//! Besides each lease's own keys, there are shared keys that move between leases. The expiry of a
//! lease must not delete a key that has moved away.
//!
//! Invariant: a lease is revoked only while it has a key that no other client touches. Otherwise
//! the revocation might change nothing, and the checker could not order it among other writes.

use std::time::Duration;

use bytes::Bytes;
use checker::{Call, Outcome, Reply};
use env::Rng as _;
use proto::etcdserverpb::{DeleteRangeRequest, LeaseGrantRequest, PutRequest};
use proto::mvccpb::KeyValue;
use types::LeaseId;

use crate::clients::session::Session;

/// The number of each lease's own keys.
const KEYS: u64 = 2;
/// The number of keys that move between leases.
const SHARED_KEYS: u64 = 2;
/// Lease TTLs in seconds: the minimum and the random spread above it.
const TTL_MIN: i64 = 2;
const TTL_SPREAD: u64 = 8;
/// Late renewals fall in a window of this length around the deadline.
const LATE: Duration = Duration::from_millis(400);
/// Maximum number of renewals per lease.
const RENEWALS_MAX: u64 = 12;

/// A granted lease.
struct Lease {
    id: i64,
    ttl: Duration,
    /// Whether the lease certainly has a key of its own.
    has_own: bool,
}

pub(super) async fn run(mut session: Session) {
    let mut leases_requested = 0;
    loop {
        leases_requested += 1;
        if lease(&mut session, leases_requested).await.is_none() {
            return;
        }
    }
}

/// Runs one lease from grant to expiry or revocation. `None` once clients must stop.
async fn lease(session: &mut Session, leases_requested: i64) -> Option<()> {
    // The client number and the counter make the id unique.
    let id = (i64::from(session.client) + 1) << 32 | leases_requested;
    let ttl = TTL_MIN + session.rng.below(TTL_SPREAD) as i64;
    let granted = session.call(Call::Grant(LeaseGrantRequest { ttl, id })).await?;
    if !matches!(granted, Outcome::Done { .. }) {
        session.pause(Duration::from_millis(200)).await;
        return Some(());
    }
    let ttl = Duration::from_secs(ttl.unsigned_abs());
    let mut lease = Lease { id, ttl, has_own: false };
    if session.rng.below(4) > 0 {
        for key in 0..KEYS {
            attach(session, &mut lease, key).await?;
        }
    }
    share(session, &lease).await?;
    if !keep(session, &mut lease).await? {
        return Some(());
    }
    if lease.has_own && session.rng.below(3) == 0 {
        session.call(Call::Revoke(LeaseId(id))).await?;
    } else {
        session.pause(3 * ttl).await;
        session.call(Call::TimeToLive(LeaseId(id))).await?;
    }
    Some(())
}

/// Renews a lease for a while and writes its keys. Returns whether the lease may still exist.
async fn keep(session: &mut Session, lease: &mut Lease) -> Option<bool> {
    let id = LeaseId(lease.id);
    for _ in 0..session.rng.below(RENEWALS_MAX) {
        if session.rng.below(4) == 0 {
            // Renew when the expiry is in flight or about to be.
            session.record.sleep(lease.ttl - LATE / 4).await;
            session.pause(LATE).await;
        } else {
            session.pause(lease.ttl / 2).await;
        }
        // Any member can renew a lease that another one granted.
        session.pick_random_member();
        let renewed = session.call(Call::KeepAlive(id)).await?;
        if let Outcome::Done { reply: Reply::KeepAlive { ttl: ..=0 }, .. } = renewed {
            return Some(false);
        }
        match session.rng.below(8) {
            0 => drop(session.call(Call::TimeToLive(id)).await?),
            1 if lease.has_own => {
                let key = session.rng.below(KEYS);
                attach(session, lease, key).await?;
            }
            2..6 => share(session, lease).await?,
            _ => {}
        }
    }
    Some(true)
}

async fn attach(session: &mut Session, lease: &mut Lease, key: u64) -> Option<()> {
    let id = lease.id;
    let put = PutRequest {
        key: Bytes::from(format!("l/{id:x}/{key}")),
        value: value(session),
        lease: id,
        ..PutRequest::default()
    };
    let outcome = session.call(Call::Put(put)).await?;
    lease.has_own |= matches!(outcome, Outcome::Done { .. });
    Some(())
}

/// Attaches a shared key to this lease, or detaches it from any lease.
async fn share(session: &mut Session, lease: &Lease) -> Option<()> {
    let key = Bytes::from(format!("l/shared/{}", session.rng.below(SHARED_KEYS)));
    let put = PutRequest {
        key: key.clone(),
        value: value(session),
        lease: lease.id,
        prev_kv: true,
        ..PutRequest::default()
    };
    let (call, given) = match session.rng.below(10) {
        0 => {
            let delete = DeleteRangeRequest { key, prev_kv: true, ..DeleteRangeRequest::default() };
            (Call::Delete(delete), 0)
        }
        1 | 2 => (Call::Put(PutRequest { lease: 0, ..put }), 0),
        3 => {
            let put = PutRequest { lease: 0, ignore_lease: true, ..put };
            session.call(Call::Put(put)).await?;
            return Some(());
        }
        4 => {
            let put = PutRequest { value: Bytes::new(), ignore_value: true, ..put };
            (Call::Put(put), lease.id)
        }
        _ => (Call::Put(put), lease.id),
    };
    let outcome = session.call(call).await?;
    let had = before(&outcome).map_or(0, |kv| kv.lease);
    session.count(|tally| {
        tally.keys_moved += u64::from(had != 0 && given != 0 && had != given);
        tally.keys_freed += u64::from(had != 0 && given == 0);
    });
    Some(())
}

/// The previous pair that a put or delete returned.
fn before(outcome: &Outcome) -> Option<&KeyValue> {
    match outcome {
        Outcome::Done { reply: Reply::Put(put), .. } => put.prev_kv.as_ref(),
        Outcome::Done { reply: Reply::Delete(delete), .. } => delete.prev_kvs.first(),
        _ => None,
    }
}

/// A value that is unique across all calls.
fn value(session: &mut Session) -> Bytes {
    format!("{}:{:x}", session.client, session.rng.next_u64()).into()
}
