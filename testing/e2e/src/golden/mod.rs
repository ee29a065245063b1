//! Data directories written by Go etcd and by earlier releases of oxetcd, and their contents.

pub mod archive;
pub mod contents;
pub mod expected;
pub mod fill;
pub mod oxetcd;
