//! The watch thread: `driver` runs the hub of the `watch` crate, and `stream` is the client side.

mod driver;
mod stream;
mod timers;

pub(crate) use self::driver::WatchDriver;
pub(crate) use self::stream::WatchStreams;
pub use self::stream::{WatchRequests, WatchStream};
pub(crate) use self::timers::{notify_progress, release_history};
