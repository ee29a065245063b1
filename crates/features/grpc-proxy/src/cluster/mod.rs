//! What the proxy tracks about the cluster and about other proxies.

mod auto_sync;
mod leader;
mod registration;

pub use auto_sync::auto_sync;
pub use leader::LeaderMonitor;
pub use registration::{Registration, Resolver};
