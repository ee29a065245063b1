//! Detects silent and hung members, for the client and the proxies.
//!
//! The kernel accepts connections and data for a stopped process, so only a response shows that a
//! member is alive. A [`Monitor`] probes each [`Member`] that has been silent. One that stays
//! silent for a second is *avoided*: new calls go elsewhere. Much later it is *hung*: its
//! [`Monitored`] connections fail, so that their calls and streams move to another member.
//!
//! Does not know: any protocol, or how members are chosen. The caller supplies the probes.
//!
//! Invariants: a member is declared hung only after another member has responded promptly, so a
//! cluster that is slow as a whole loses no connection. Avoiding a member aborts nothing. A member
//! has at most one probe in flight.

mod detector;
mod monitor;
mod stream;

pub use detector::Schedule;
pub use monitor::{Member, Monitor, PROBE_TIMEOUT, Probe};
pub use stream::{Monitored, Reconnected};
