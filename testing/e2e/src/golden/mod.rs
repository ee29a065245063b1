//! Data directories written by Go etcd and by earlier releases of oxetcd, and their contents.

pub mod archive;
pub mod contents;
pub mod etcd_3_4;
pub mod expected;
pub mod oxetcd;
