//! Keeps leader changes short: when to replace a leader early, and which proposals that loses.

mod contact;
mod failover;
mod handover;
mod orphans;
mod thaw;

pub(crate) use self::contact::Contacts;
pub(crate) use self::failover::Failover;
pub(crate) use self::handover::Replication;
pub(crate) use self::orphans::Orphans;
pub(crate) use self::thaw::Thaw;
