//! Reads a range through `KV.RangeStream`.
//!
//! The server spawns a stream's producer on its caller's tokio runtime. So each call has a runtime
//! without threads or timers, which runs only within the call's own steps. A run stays
//! deterministic, and the producer pauses and exits with its process.

use std::future::poll_fn;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use proto::error::Status;
use proto::etcdserverpb::RangeRequest;
use proto::raw::RangeResponse;
use service::{Caller, Service as _};

use crate::servers::ServerHandle;

/// How often the producer runs. Writes and compactions can thus fall between two chunks.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Reads all chunks, and merges them into the response that `KV.Range` would return.
pub(super) async fn read(
    handle: &ServerHandle,
    caller: &Caller,
    request: RangeRequest,
) -> Result<RangeResponse, Status> {
    let runtime = tokio::runtime::Builder::new_current_thread().build();
    let runtime = runtime.expect("a runtime without drivers needs no resources");
    let mut open = handle.server.range_stream(caller, request);
    let open = poll_fn(|context| {
        let _entered = runtime.enter();
        open.as_mut().poll(context)
    });
    let mut replies = open.await?;

    let mut kvs = Vec::new();
    loop {
        runtime.block_on(tokio::task::yield_now());
        let polled = replies.poll_next(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(reply) = polled else {
            handle.node.sleep(POLL_INTERVAL).await;
            continue;
        };

        let reply = reply.expect("a stream ends with a header or an error")?;
        let mut chunk = reply.range_response.expect("every reply has a chunk");
        kvs.append(&mut chunk.kvs);
        if chunk.header.is_some() {
            return Ok(RangeResponse { kvs, ..chunk });
        }
    }
}
