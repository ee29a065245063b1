//! The raft thread: `core` is the state machine, and `driver` connects it to the member.

mod appending;
mod core;
mod data_loss;
mod disk_gate;
mod driver;
mod events;
mod forwarded;
mod hold;
mod in_flight;
mod leader_change;
mod logger;
mod read_index;
mod removal;
mod unknown_leader;

pub(crate) use self::core::RaftCore;
pub(crate) use self::data_loss::DataLossGuard;
pub(crate) use self::driver::RaftDriver;
pub(crate) use self::events::RaftEvent;
pub(crate) use self::leader_change::Failover;
pub(crate) use self::logger::RaftLogger;
pub(crate) use self::read_index::READ_RETRY_INTERVAL;
