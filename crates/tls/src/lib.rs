//! TLS with Go etcd's rules.

mod options;

pub use options::{Options, Version};
