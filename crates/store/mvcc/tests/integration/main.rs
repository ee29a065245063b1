//! The store against a model and recorded databases.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod cold;
mod compaction;
mod digest;
mod events;
mod golden;
mod index_file;
mod inspect;
mod kept_leaves;
mod large_values;
mod locations;
mod model;
mod queues;
mod restore;
mod stream;
mod support;
mod txn;
