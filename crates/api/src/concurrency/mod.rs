//! Locks and elections: recipes built on keys and leases (etcd `client/v3/concurrency`, which Go's
//! server runs on an internal client).
//!
//! The recipes use only [`Service`], so they have exactly the caller's permissions. As in Go,
//! etcd's errors lose their code and are returned as `Unknown`.

mod election;
mod lock;
mod queue;

pub use election::{campaign, leader, observe, proclaim, resign};
pub use lock::{lock, unlock};

use crate::{Caller, Error, Service};
use proto::etcdserverpb::LeaseGrantRequest;

/// The TTL, in seconds, of the lease granted to a session that has none (`defaultSessionTTL`).
const SESSION_TTL: i64 = 60;

/// The session's lease: `lease`, or a new one if that is 0.
async fn session<S: Service>(service: &S, caller: &Caller, lease: i64) -> Result<i64, Error> {
    if lease != 0 {
        return Ok(lease);
    }
    let request = LeaseGrantRequest { ttl: SESSION_TTL, id: 0 };
    Ok(service.lease_grant(caller, request).await.map_err(Error::into_unknown)?.id)
}

/// The session's key: `<name>/<lease in hexadecimal>`.
fn session_key(prefix: &[u8], lease: i64) -> Vec<u8> {
    let sign = if lease < 0 { "-" } else { "" };
    let mut key = prefix.to_vec();
    key.extend_from_slice(format!("{sign}{:x}", lease.unsigned_abs()).as_bytes());
    key
}

/// The prefix of all keys of a lock or election: `<name>/`.
fn prefix(name: &[u8]) -> Vec<u8> {
    let mut prefix = name.to_vec();
    prefix.push(b'/');
    prefix
}
