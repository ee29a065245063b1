//! Leases: keys that are deleted unless a client keeps their lease alive.
//!
//! There are two independent state machines:
//! - [`Leases`] is the replicated part, owned by the applier: the leases, their TTLs and their
//!   keys. It has no clock, so it is identical on every member.
//! - [`Deadlines`] is the leader's part, owned by `node`: when each lease expires. The time is an
//!   argument. An expired lease becomes a revoke proposal, and only the applied proposal removes
//!   the lease.
//!
//! The crate does not depend on raft, the key-value store or auth.
//!
//! ```
//! use std::time::Duration;
//! use env::Monotonic;
//! use lease::{Deadlines, Lease, Options};
//! use types::{LeaseId, Term};
//!
//! let start = Monotonic(0);
//! let mut deadlines = Deadlines::new(Options::default());
//! deadlines.promote(Term(1), start, [], Duration::from_secs(1));
//! deadlines.granted(start, Lease { id: LeaseId(7), ttl: 10, remaining_ttl: 0 });
//! assert!(deadlines.expired(start + Duration::from_secs(9), 500).is_empty());
//! assert_eq!(deadlines.expired(start + Duration::from_secs(10), 500), [LeaseId(7)]);
//! ```

mod clock;
mod deadlines;
mod error;
mod leases;
mod view;

pub use deadlines::{
    CHECKPOINT_BATCH_MAX, CHECKPOINT_INTERVAL, Deadlines, LOOP_INTERVAL, Options, REVOKE_INTERVAL,
    Renewal,
};
pub use error::Error;
pub use leases::{Checkpoints, Leases, TTL_MAX};
pub use view::{Key, Keys, Lease, View};
