//! Private networks with fault injection: namespaces joined by a hub, cuts between members, and
//! proxies that delay traffic.
//!
//! [`Namespaces`] creates and partitions the network; a [`Proxy`] forwards connections with a
//! delay. Needs root, `ip` and `nft`. A missing tool is installed from Debian's packages under
//! `target/tools`.
//!
//! Invariant: the machine's own network is never changed. Every namespace is named after the
//! process that created it, and is removed by that process or by the next one that creates
//! namespaces.

mod cuts;
mod namespaces;
mod proxy;
mod tool;

pub use cuts::Cuts;
pub use namespaces::{Namespaces, Proxies};
pub use proxy::{LinkDelay, Proxy, Route};
pub use tool::Tool;
pub(crate) use tool::run_checked;
