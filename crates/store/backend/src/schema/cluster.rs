//! Keys of the `cluster` bucket, since 3.5 (docs/dev/formats/schema.md).
//!
//! The values are text and JSON that the `membership` crate reads and writes.

/// The cluster's version, text `3.5.0`.
pub const VERSION: &[u8] = b"clusterVersion";

/// The downgrade in progress, JSON `{"target-version":"3.5.0","enabled":true}`.
pub const DOWNGRADE: &[u8] = b"downgrade";
