//! The interface between a connection's driver and the handlers of its requests.

use std::task::Context;
use std::time::Duration;

use crate::{Connection, Meaning, Stream};

/// A request and its response, which a driver runs without a task or a timer of its own. The driver
/// drops it once the stream is no longer open.
pub trait Exchange: Send + 'static {
    /// The parsed form of request headers.
    type Meaning: Meaning + Send + 'static;

    /// Buffers a piece of the request body. [`poll`](Self::poll) releases it.
    fn receive(&mut self, data: &[u8], end: bool);

    /// Does a bounded amount of work. Is called at the start, after [`receive`](Self::receive),
    /// when the stream becomes writable again, and when the context's waker has been woken.
    fn poll(
        &mut self,
        connection: &mut Connection<Self::Meaning>,
        stream: Stream,
        context: &mut Context<'_>,
    );

    /// False as long as it holds nothing that others wait for, so that the driver may delay it.
    fn has_started(&self) -> bool;

    /// Whether the next poll may run on a thread that carries heartbeats. It must then take
    /// microseconds, and wait for no disk.
    fn is_brief(&self) -> bool {
        false
    }

    /// The time from the request's head to the call of [`expire`](Self::expire).
    fn timeout(&self) -> Option<Duration> {
        None
    }

    /// Handles the timeout.
    fn expire(&mut self, _: &mut Connection<Self::Meaning>, _: Stream) {}
}
