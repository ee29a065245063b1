//! What a server reports about itself: to `etcdctl doctor`, to the console, and as metrics.

pub mod console_source;
pub mod cpu;
pub mod deployment;
pub mod metrics;
pub mod trial;
