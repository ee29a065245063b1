//! Compresses response messages, off the threads that all connections share.
//!
//! Invariant: however many calls want it, compression takes at most half of the cores, or one.
//! Messages take turns slice by slice, so a large one does not hold up the others.

use std::io::{self, Write};
use std::sync::LazyLock;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use proto::error::{Code, Error as EtcdError, Status};
use service::Share;
use tokio::sync::Semaphore;

use super::codec::{self, PREFIX_BYTES};
use crate::scope::Scope;

/// A smaller message fits into one packet, and is not worth the switch of threads.
const MESSAGE_BYTES_MIN: usize = 1 << 10;
/// What is compressed in one turn, which takes a few milliseconds.
const SLICE_BYTES: usize = 256 << 10;
/// A message is in memory before and after compression, and may not shrink.
const COPIES: usize = 2;
/// The first byte of a compressed message's prefix.
const COMPRESSED_FLAG: u8 = 1;

static TURNS: LazyLock<Semaphore> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    Semaphore::new((cores / 2).max(1))
});

/// Writes after the room for a message's prefix.
type Encoder = GzEncoder<Vec<u8>>;

/// The memory for compressing a message of `len` bytes. `None` if the message is to be sent as it
/// is, which gRPC allows for each one: it is small, or the budget has no room.
pub(crate) fn reserve(scope: &Scope, len: usize) -> Option<Share> {
    if len < MESSAGE_BYTES_MIN {
        return None;
    }
    scope.service().reserve_response(&scope.caller, len.saturating_mul(COPIES))
}

/// The compressed message with its prefix, which keeps `share` until it is sent.
pub(crate) async fn compress(mut message: Bytes, share: Share) -> Result<Bytes, Status> {
    let mut encoder = None;
    while message.len() > SLICE_BYTES {
        let slice = message.split_to(SLICE_BYTES);
        encoder = Some(in_turn(move || append(encoder, &slice)).await?);
    }
    let mut framed = in_turn(move || append(encoder, &message)?.finish()).await?;

    let prefix = codec::prefix(framed.len() - PREFIX_BYTES)?;
    framed[..PREFIX_BYTES].copy_from_slice(&prefix);
    framed[0] = COMPRESSED_FLAG;
    Ok(share.attach(framed.into()))
}

/// An encoder is large, so it is created only in a message's first turn.
fn append(encoder: Option<Encoder>, slice: &[u8]) -> io::Result<Encoder> {
    let create = || GzEncoder::new(vec![0; PREFIX_BYTES], Compression::default());
    let mut encoder = encoder.unwrap_or_else(create);
    encoder.write_all(slice)?;
    Ok(encoder)
}

/// Runs `work` on a blocking thread, which keeps its turn even if the call is canceled.
async fn in_turn<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Status> {
    let turn = TURNS.acquire().await.expect("the semaphore is never closed");
    let task = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        work()
    });

    // The task fails only if the runtime is shutting down.
    let outcome = task.await.map_err(|_| EtcdError::Stopped)?;
    let failed = |error| format!("grpc: error while compressing: {error}");
    outcome.map_err(|error| Status::new(Code::Internal, failed(error)))
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::pin::pin;
    use std::sync::Arc;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn message_is_compressed_on_a_blocking_thread_and_keeps_its_share() {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.max_blocking_threads(1).build().unwrap();
        let (release, released) = std::sync::mpsc::sync_channel::<()>(1);
        runtime.spawn_blocking(move || released.recv());
        let message: Bytes = (0..SLICE_BYTES + 1).map(|at| (at % 251) as u8).collect();
        let permit = Arc::new(());

        let framed = runtime.block_on(async {
            let mut compressing = pin!(compress(message.clone(), Share::new(Arc::clone(&permit))));
            assert!(compressing.as_mut().now_or_never().is_none());
            release.send(()).unwrap();
            compressing.await.unwrap()
        });

        let (prefix, compressed) = framed.split_at(PREFIX_BYTES);
        assert_eq!(prefix, [&[1][..], &(compressed.len() as u32).to_be_bytes()].concat());
        let mut restored = Vec::new();
        flate2::bufread::GzDecoder::new(compressed).read_to_end(&mut restored).unwrap();
        assert!(restored == message);
        assert_eq!(Arc::strong_count(&permit), 2);
        drop(framed);
        assert_eq!(Arc::strong_count(&permit), 1);
    }
}
