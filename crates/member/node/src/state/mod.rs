//! The state that a member's threads and request handlers share.
//!
//! Each owner has one subject and private fields. A driver or service holds only the owners that it
//! uses. Those that involve the queues between threads are in `pipeline`.

mod context;
mod deadlines;
mod disk_space;
mod events;
mod gauges;
mod held_pages;
mod outages;
mod peers;
mod published;
mod request_id;
mod signals;
mod stalls;
mod token_table;
mod write_gate;

pub(crate) use self::context::Context;
pub(crate) use self::deadlines::LeaseDeadlines;
pub(crate) use self::disk_space::DiskSpace;
pub use self::disk_space::Reservation;
pub(crate) use self::gauges::register_gauges;
pub(crate) use self::held_pages::needs_held_pages;
pub use self::outages::Outages;
pub(crate) use self::peers::KnownPeers;
pub(crate) use self::published::PublishedState;
pub use self::published::{Leadership, RaftStatus};
pub(crate) use self::request_id::RequestIds;
pub(crate) use self::token_table::TokenTable;
pub(crate) use fitness::{Allowance, Standing};
