//! Data directories written by Go etcd, and their contents.
#![allow(dead_code, reason = "each test program uses a part of this")]

pub mod archive;
pub mod contents;
pub mod etcd_3_4;
pub mod expected;
