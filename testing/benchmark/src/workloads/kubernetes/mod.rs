//! The Kubernetes load: objects that are written in random key order, updated with
//! compare-and-swap under a watch with `prev_kv`, and listed in pages.
//!
//! An object's key and value size follow from its number, so separate runs share a store.

pub mod fill;
pub mod list;
mod objects;
pub mod replay;
mod series;
pub mod updates;
mod watcher;
