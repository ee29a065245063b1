//! Serves one HTTP/2 connection: moves bytes between its socket and its state machine, and runs all
//! its requests in one task.
//!
//! Invariants: the work of a round is bounded, and other tasks run between two rounds; a connection
//! has one timer, which a request moves only if its deadline is the earliest.
//!
//! A round has three steps:
//!
//! 1. Read up to 64 KiB. A request with a gRPC content type becomes a `grpc::GrpcExchange`; any
//!    other goes to the HTTP router.
//! 2. Poll the requests that are ready, in order, until 1,024 polls or 256 KiB of output. Small
//!    reads are served here.
//! 3. Write the output of all of them at once. Streams with queued data take turns of 16 KiB.
//!
//! A thread that has the result of an idle connection's request may run the round itself
//! ([`lend`]). Such a round skips the first step, and polls only a few requests that are brief.
//!
//! gRPC clients ping after each response. While another response is due, the acknowledgement waits
//! for it, for at most 40 ms, so that both share a write.
//!
//! A call has no task, timer or header map. Its waker adds its slot to the connection's list, and
//! the connection's one timer covers all deadlines. Flow control is the backpressure: a stream
//! produces no response while its send buffer is full, and its client gets credit only for the
//! requests that it has taken.

mod body;
mod bridge;
mod driver;
mod scheduler;
mod wakers;

#[cfg(test)]
#[path = "multiplex_test.rs"]
mod tests;

pub use body::RequestBody;
#[cfg(test)]
pub(crate) use body::tests::empty_body;
pub(crate) use bridge::{BoxError, HttpService, ResponseFuture};
pub(crate) use driver::{Driver, Signals};
