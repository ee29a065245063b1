//! Copies bytes in both directions between two connections.
//!
//! Large responses need large reads, but most connections are idle. So a buffer exists only from a
//! read to the end of its write. tokio's `copy_bidirectional` keeps buffers of a fixed size.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::{Poll, ready};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The size of a read, and so the most memory for a receiver that has stalled.
const CHUNK_BYTES: usize = 256 << 10;

/// Copies until both sides have closed, or either fails. Passes on a half-close.
pub(crate) async fn copy_both_ways(
    client: impl AsyncRead + AsyncWrite,
    member: impl AsyncRead + AsyncWrite,
) -> io::Result<()> {
    let (from_client, to_client) = tokio::io::split(client);
    let (from_member, to_member) = tokio::io::split(member);
    tokio::try_join!(copy(from_client, to_member), copy(from_member, to_client))?;
    Ok(())
}

async fn copy(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    loop {
        let read = poll_fn(|context| {
            // The memory is not initialized, so a small read touches little of it.
            let mut chunk = Vec::with_capacity(CHUNK_BYTES);
            ready!(pin!(from.read_buf(&mut chunk)).poll(context))?;
            Poll::Ready(io::Result::Ok(chunk))
        });
        let chunk = read.await?;
        if chunk.is_empty() {
            return to.shutdown().await;
        }

        to.write_all(&chunk).await?;
        to.flush().await?;
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Waker};

    use tokio::io::duplex;

    use super::*;

    /// Records each write.
    #[derive(Default)]
    struct Writes(Vec<Vec<u8>>);

    impl AsyncWrite for Writes {
        fn poll_write(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.0.push(bytes.to_vec());
            Poll::Ready(Ok(bytes.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn large_response_takes_few_writes() {
        let response: Vec<u8> = (0..251).cycle().take(1 << 20).collect();
        let mut writes = Writes::default();
        copy(&response[..], &mut writes).await.unwrap();
        assert!(writes.0.len() <= 8, "{} writes", writes.0.len());
        assert!(writes.0.concat() == response);
    }

    #[test]
    fn idle_connection_holds_no_buffer() {
        let (from, _sender) = duplex(1);
        let mut idle = pin!((&b"earlier"[..]).chain(from));
        let mut copying = pin!(copy(&mut idle, tokio::io::sink()));
        let memory = allocation_counter::measure(|| {
            assert!(copying.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        });
        assert_eq!(memory.bytes_current, 0);
    }

    #[tokio::test]
    async fn response_follows_a_half_close() {
        let (mut client, near) = duplex(4);
        let (far, mut member) = duplex(4);
        let copying = tokio::spawn(copy_both_ways(near, far));
        client.shutdown().await.unwrap();
        assert_eq!(member.read(&mut [0]).await.unwrap(), 0);

        tokio::spawn(async move { member.write_all(b"longer than a pipe").await });
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert_eq!(response, "longer than a pipe");
        copying.await.unwrap().unwrap();
    }
}
