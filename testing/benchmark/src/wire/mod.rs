//! A minimal gRPC client that sends the frames that Go's `clientv3` sends.
//!
//! The load generator shares the machine with the servers that it measures, so any CPU it uses is
//! taken from them. One thread serves all connections, with one read and one write per wake-up, and
//! no task or header map per call. The server's work per call stays that of a real client: see
//! [`headers`] and [`flow`].
//!
//! Token renewal, compression and retries are not supported. Any status but OK aborts the run,
//! unless the workload handles it.

mod flow;
mod frame;
mod headers;
mod huffman;
mod pool;
mod receiver;
mod sender;
mod socket;
mod status;

pub use headers::Method;
pub use pool::Pool;
pub use receiver::{Handler, Response};
pub use sender::{Call, Sender};
