//! Serves one HTTP/2 connection: moves bytes between its socket and its state machine, and runs all
//! its requests in one task.
//!
//! A turn reads what has arrived, polls the exchanges that are ready, and writes their output with
//! one system call.
//!
//! Invariants: the work of a turn is bounded, and other tasks run between two turns; a connection
//! has one timer, which a request moves only if its deadline is the earliest.

mod body;
mod bridge;
mod driver;
mod scheduler;
mod wakers;

#[cfg(test)]
#[path = "multiplex_test.rs"]
mod tests;

pub use body::RequestBody;
pub(crate) use bridge::{BoxError, HttpService};
pub(crate) use driver::{Driver, Signals};
