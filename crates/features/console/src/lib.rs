//! The read-only web console that `--enable-ui` serves under `/ui/`.
//!
//! [`Console`] routes requests and keeps the logins. Its pages are rendered from a [`Source`],
//! which authorizes every call, and from the other members, which do the same. So this crate
//! decides no permission itself.
//!
//! Invariants: pages contain no script and load nothing from elsewhere; all text passes through
//! `maud`, which escapes it; the size of a page does not depend on the size of the store or of a
//! value.

mod cluster;
mod form;
mod link;
mod pages;
mod reply;
mod router;
mod session;
mod source;
mod widgets;

pub use reply::Reply;
pub use router::{Console, serves};
pub use source::{Lease, Outage, Source, Unconnected};

#[cfg(test)]
mod pages_test;
