//! Compresses response messages, off the threads that all connections share.
//!
//! An event usually reaches many streams as the same message, which is compressed only once.
//!
//! Invariant: however many calls want it, compression takes at most half of the cores, or one.
//! Messages take turns slice by slice, so a large one does not hold up the others.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{LazyLock, Mutex};

use bytes::Bytes;
use flate2::write::DeflateEncoder;
use flate2::{Compression, Crc};
use proto::error::{Code, Error as EtcdError, Status};
use service::Share;
use tokio::sync::{Semaphore, SemaphorePermit};
use types::locked;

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
/// The start of a gzip member: deflate, without a name, a time or an operating system (RFC 1952).
const GZIP_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
/// The number and the size of the messages that are kept with their compressed form.
const RECENT_MESSAGES_MAX: usize = 16;
const RECENT_MESSAGE_BYTES_MAX: usize = 32 << 10;

static COMPRESSOR: LazyLock<Compressor> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    Compressor::new((cores / 2).max(1))
});

/// The memory for compressing a message of `len` bytes. `None` if the message is to be sent as it
/// is, which gRPC allows for each one: it is small, or the budget has no room.
pub(crate) fn reserve(scope: &Scope, len: usize) -> Option<Share> {
    if len < MESSAGE_BYTES_MIN {
        return None;
    }
    scope.service().reserve_response(&scope.caller, len.saturating_mul(COPIES))
}

/// The compressed message with its prefix, which keeps `share` until it is sent.
pub(crate) async fn compress(message: Bytes, share: Share) -> Result<Bytes, Status> {
    Ok(share.attach(COMPRESSOR.compress(message).await?))
}

/// What the compressions of all calls share.
struct Compressor {
    threads: usize,
    turns: Semaphore,
    /// At most one for each thread. A new encoder allocates hundreds of kilobytes.
    idle: Mutex<Vec<Encoder>>,
    /// Messages with their results, newest first.
    recent: Mutex<VecDeque<(Box<[u8]>, Bytes)>>,
}

impl Compressor {
    fn new(threads: usize) -> Self {
        let turns = Semaphore::new(threads);
        Self { threads, turns, idle: Mutex::default(), recent: Mutex::default() }
    }

    async fn compress(&'static self, mut message: Bytes) -> Result<Bytes, Status> {
        if let Some(framed) = self.find_recent(&message) {
            return Ok(framed);
        }
        // The call that had the turn may have had the same message.
        let mut turn = self.next_turn().await;
        if let Some(framed) = self.find_recent(&message) {
            return Ok(framed);
        }

        let is_kept = message.len() <= RECENT_MESSAGE_BYTES_MAX;
        let mut encoder = None;
        while message.len() > SLICE_BYTES {
            let slice = message.split_to(SLICE_BYTES);
            encoder = Some(in_turn(turn, move || self.append(encoder, &slice)).await?);
            turn = self.next_turn().await;
        }

        let finish = move || {
            let framed = self.finish(self.append(encoder, &message)?)?;
            if is_kept {
                self.keep_recent(&message, &framed);
            }
            Ok(framed)
        };
        in_turn(turn, finish).await
    }

    async fn next_turn(&'static self) -> SemaphorePermit<'static> {
        self.turns.acquire().await.expect("the semaphore is never closed")
    }

    /// An encoder is large, so a message gets one only in its first turn.
    fn append(&self, encoder: Option<Encoder>, slice: &[u8]) -> Result<Encoder, Status> {
        let encoder = encoder.or_else(|| locked(&self.idle).pop());
        let mut encoder = encoder.unwrap_or_else(Encoder::new);
        encoder.append(slice).map_err(|error| failed(&error))?;
        Ok(encoder)
    }

    fn finish(&self, mut encoder: Encoder) -> Result<Bytes, Status> {
        let mut framed = encoder.finish().map_err(|error| failed(&error))?;
        let prefix = codec::prefix(framed.len() - PREFIX_BYTES)?;
        framed[..PREFIX_BYTES].copy_from_slice(&prefix);
        framed[0] = COMPRESSED_FLAG;

        let mut idle = locked(&self.idle);
        if idle.len() < self.threads {
            idle.push(encoder);
        }
        Ok(framed.into())
    }

    fn find_recent(&self, message: &[u8]) -> Option<Bytes> {
        let recent = locked(&self.recent);
        recent.iter().find(|(kept, _)| **kept == *message).map(|(_, framed)| framed.clone())
    }

    /// The message is copied, because its own buffer may hold a part of the memory budget.
    fn keep_recent(&self, message: &[u8], framed: &Bytes) {
        let entry = (message.into(), framed.clone());
        let mut recent = locked(&self.recent);
        recent.truncate(RECENT_MESSAGES_MAX - 1);
        recent.push_front(entry);
    }
}

/// Writes gzip after the room for a message's prefix. Unlike flate2's `GzEncoder`, it can be reused.
struct Encoder {
    deflate: DeflateEncoder<Vec<u8>>,
    crc: Crc,
}

impl Encoder {
    fn new() -> Self {
        Self {
            deflate: DeflateEncoder::new(Self::start(), Compression::default()),
            crc: Crc::new(),
        }
    }

    fn start() -> Vec<u8> {
        [&[0; PREFIX_BYTES][..], &GZIP_HEADER].concat()
    }

    fn append(&mut self, slice: &[u8]) -> io::Result<()> {
        self.crc.update(slice);
        self.deflate.write_all(slice)
    }

    /// Returns the output, and resets the encoder, so that no later message refers to this one.
    fn finish(&mut self) -> io::Result<Vec<u8>> {
        let mut output = self.deflate.reset(Self::start())?;
        output.extend(self.crc.sum().to_le_bytes());
        output.extend(self.crc.amount().to_le_bytes());
        self.crc.reset();
        Ok(output)
    }
}

fn failed(error: &io::Error) -> Status {
    Status::new(Code::Internal, format!("grpc: error while compressing: {error}"))
}

/// Runs `work` on a blocking thread, which keeps its turn even if the call is canceled.
async fn in_turn<T: Send + 'static>(
    turn: SemaphorePermit<'static>,
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let task = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        work()
    });

    // The task fails only if the runtime is shutting down.
    task.await.map_err(|_| EtcdError::Stopped)?
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::io::Read;
    use std::pin::pin;
    use std::sync::Arc;

    use futures_util::FutureExt;

    use super::*;

    fn restore(framed: &[u8]) -> Vec<u8> {
        let (prefix, compressed) = framed.split_at(PREFIX_BYTES);
        assert_eq!(prefix, [&[1][..], &(compressed.len() as u32).to_be_bytes()].concat());
        let mut restored = Vec::new();
        flate2::bufread::GzDecoder::new(compressed).read_to_end(&mut restored).unwrap();
        restored
    }

    /// Compresses messages at the same time, and checks the results.
    fn compress_all(compressor: &'static Compressor, messages: &[Bytes]) -> Vec<Bytes> {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let calls = messages.iter().map(|it| runtime.spawn(compressor.compress(it.clone())));
        let calls: Vec<_> = calls.collect();
        let results = calls.into_iter().map(|call| runtime.block_on(call).unwrap().unwrap());
        let results: Vec<Bytes> = results.collect();

        assert!(results.iter().zip(messages).all(|(framed, message)| restore(framed) == *message));
        results
    }

    /// Messages of one length differ only in their last byte.
    fn message(len: usize, last: u8) -> Bytes {
        (1..len).map(|at| (at % 251) as u8).chain([last]).collect()
    }

    #[test]
    fn same_message_to_many_streams_is_compressed_once() {
        let compressor = Box::leak(Box::new(Compressor::new(1)));
        let messages: Vec<_> = (0..300).map(|at| message(2000, (at % 3) as u8)).collect();

        let results = compress_all(compressor, &messages);
        let buffers: BTreeSet<_> = results.iter().map(|framed| framed.as_ptr()).collect();
        assert_eq!(buffers.len(), 3);
    }

    #[test]
    fn reused_encoder_keeps_nothing_of_earlier_messages_and_little_is_retained() {
        let compressor: &Compressor = Box::leak(Box::new(Compressor::new(1)));
        let small: Vec<_> = (0..20).map(|last| message(2000, last)).collect();
        let large = [0, 1].map(|last| message(SLICE_BYTES + 1000, last));
        let results = compress_all(compressor, &[&small[..], &large].concat());

        let fresh = Box::leak(Box::new(Compressor::new(1)));
        assert_eq!(compress_all(fresh, &small[19..]), results[19..20]);
        assert_eq!(locked(&compressor.idle).len(), 1);
        let kept: Vec<_> = locked(&compressor.recent).iter().map(|(it, _)| it.len()).collect();
        assert_eq!(kept, [2000; RECENT_MESSAGES_MAX]);

        let encoder = compressor.append(None, b"next").unwrap();
        assert!(locked(&compressor.idle).is_empty());
        assert_eq!(restore(&compressor.finish(encoder).unwrap()), b"next");
    }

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

        assert!(restore(&framed) == message);
        assert_eq!(Arc::strong_count(&permit), 2);
        drop(framed);
        assert_eq!(Arc::strong_count(&permit), 1);
    }
}
