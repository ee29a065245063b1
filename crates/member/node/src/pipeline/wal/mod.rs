//! The WAL thread: `writer` owns the files, and `driver` connects it to the member.

mod driver;
mod durable_index;
mod purged;
mod scrub;
mod writer;

pub(crate) use self::driver::WalDriver;
pub(crate) use self::durable_index::DurableIndex;
pub(crate) use self::scrub::WalScrub;
pub(crate) use self::writer::{Append, Shrink, WalRound, WalTask, WalWriter};
