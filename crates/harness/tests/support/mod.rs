//! Shared by the acceptance tests: the server under test, a member that can be stopped in several
//! ways, and gRPC clients.
//!
//! Invariant: every process is killed when the value that owns it is dropped, also on a panic.
#![allow(dead_code, unused_imports, reason = "each test program uses a part of this")]

mod api;
mod member;
mod parallel;
mod script;
mod under_test;

pub use api::{Api, runtime};
pub use member::{Member, Start};
pub use parallel::in_parallel;
pub use script::script;
pub use under_test::{count, reference_is_under_test, server_under_test};
