//! What the server records about calls: metrics and the request log.

pub(crate) mod calls;
pub(crate) mod foreign;
pub(crate) mod stats;
pub(crate) mod traffic;
