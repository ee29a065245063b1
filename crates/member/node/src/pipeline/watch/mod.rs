//! The watch thread: `driver` runs the hub of the `watch` crate, `feed` passes it the views, and
//! `stream` is the client side, with an `outbox` for each stream. `lag` reports the lagging
//! watchers.

mod driver;
mod feed;
mod lag;
mod outbox;
mod permissions;
mod stream;
mod timers;

pub(crate) use self::driver::WatchDriver;
pub(crate) use self::stream::WatchStreams;
pub use self::stream::{WatchRequests, WatchStream};
pub(crate) use self::timers::{notify_progress, tick_hub};
