//! The script for mixed clusters, and the warnings that Go etcd may log during it.

pub mod script;
pub mod snapshots;
pub mod warnings;
